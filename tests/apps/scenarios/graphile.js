// The job queue graphile-worker, with two runners that stay up through the failover.
'use strict';

const { setTimeout: sleep } = require('timers/promises');
const { run } = require('graphile-worker');
const { inParallel, runChecks, waitForFailover } = require('./scenario');

const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env;
const connectionString = `postgresql://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`;

let runners;
let done = [];
const taskList = { note: ({ n }) => { done.push(n); } };

// Its pool replaces a broken connection only after a query has failed.
async function add(n, options) {
  for (let tries = 1; ; tries++) {
    try {
      return await runners[n % 2].addJob('note', { n }, options);
    } catch (error) {
      if (tries === 10 || /^(40|23)/.test(error.code)) throw error;
    }
  }
}

async function results(count) {
  while (done.length < count) await sleep(50);
  return done.splice(0);
}

const checks = {
  async 'each job runs once'() {
    await inParallel(add, 30);
    return (await results(30)).sort((a, b) => a - b);
  },

  async 'a named queue runs in order'() {
    for (let n = 0; n < 10; n++) await add(n, { queueName: 'serial' });
    return results(10);
  },

  async 'a job key replaces the waiting job'() {
    await inParallel((n) => add(n, { jobKey: 'one', runAt: new Date(Date.now() + 3600000) }));
    await add(99, { jobKey: 'one' });
    return results(1);
  },
};

(async () => {
  const start = () => run({ connectionString, taskList, concurrency: 2, maxPoolSize: 3, pollInterval: 500, noHandleSignals: true });
  runners = [await start(), await start()];
  await runChecks(checks);
  await waitForFailover();
  await runChecks(checks);
  await inParallel((n) => runners[n].stop(), 2);
})();
