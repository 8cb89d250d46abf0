// The job queue pg-boss, with three instances.  Jobs are sent and run during the failover.
'use strict';

const { setTimeout: sleep } = require('timers/promises');
const { PgBoss } = require('pg-boss');
const { inParallel, runChecks, waitForFailover } = require('./scenario');

const bosses = [0, 1, 2].map(() => new PgBoss({ host: process.env.PGHOST, max: 2, supervise: false, schedule: false })
  .on('error', (error) => console.log(error.message)));
const onAll = (work) => inParallel((n) => work(bosses[n]), bosses.length);

let queues = 0;

// Each queue is a new partition.
async function newQueue(options) {
  const name = `queue${++queues}`;
  await bosses[queues % 3].createQueue(name, { partition: true, ...options });
  return name;
}

async function work(boss, queue, done) {
  for (let job; ([job] = await boss.fetch(queue), job);) {
    done.push(job.data.n);
    await boss.complete(queue, job.id);
  }
}

const checks = {
  async 'each job runs once'() {
    const queue = await newQueue();
    const done = [];
    await inParallel((n) => bosses[n % 3].send(queue, { n }), 30);
    await onAll((boss) => work(boss, queue, done));
    return done.sort((a, b) => a - b);
  },

  async 'a short queue accepts one job'() {
    const queue = await newQueue({ policy: 'short' });
    return (await onAll((boss) => boss.send(queue, {}))).filter(Boolean).length;
  },

  async 'a failed job is retried'() {
    const queue = await newQueue();
    const id = await bosses[0].send(queue, {}, { retryLimit: 2 });
    const states = [];
    for (const boss of bosses) {
      await boss.fetch(queue);
      await boss.fail(queue, id);
      states.push((await bosses[0].getJobById(queue, id)).state);
    }
    return states;
  },
};

async function jobsDuringTheFailover() {
  const queue = await newQueue();
  const acknowledged = [];
  const done = [];
  let n = 0;
  let stop = false;
  const workers = onAll(async (boss) => {
    while (!stop) {
      try {
        acknowledged.push(await boss.send(queue, { n: n++ }));
        await work(boss, queue, done);
      } catch (error) {
        console.log('during the failover:', error.code, error.message);
      }
      await sleep(100);
    }
  });
  while (done.length < 3) await sleep(50);
  await waitForFailover();
  stop = true;
  await workers;
  const stored = await inParallel((i) => bosses[0].getJobById(queue, acknowledged[i]), acknowledged.length);
  return { lost: stored.filter((job) => !job).length, ranTwice: done.length - new Set(done).size };
}

(async () => {
  // All try to install the schema, under an advisory lock.
  await onAll((boss) => boss.start());
  await runChecks(checks);
  await runChecks({ jobsDuringTheFailover });
  await runChecks(checks);
  await onAll((boss) => boss.stop({ graceful: false }));
})();
