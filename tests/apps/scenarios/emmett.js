// The event store Emmett, whose consumers read in the order of the transaction IDs that it stores.
'use strict';

const { setTimeout: sleep } = require('timers/promises');
const { getPostgreSQLEventStore } = require('@event-driven-io/emmett-postgresql');
const { Client } = require('pg');
const { runChecks, waitForFailover } = require('./scenario');

const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env;
const uri = `postgresql://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`;
const PATIENCE_MS = 30000;

let appended = 0;

async function withStore(work) {
  const store = getPostgreSQLEventStore(uri);
  try {
    return await work(store);
  } finally {
    await store.close();
  }
}

// Rollbacks use transaction IDs on this node alone, which leaves the next writer with a lower counter.
async function rollBack(times) {
  const client = new Client(uri);
  await client.connect();
  await client.query(`DO $$ BEGIN FOR i IN 1 .. ${times} LOOP PERFORM pg_current_xact_id(); ROLLBACK; END LOOP; END $$`);
  await client.end();
}

// Returns the events from the first one on, in the order of delivery
async function consume(store) {
  const received = [];
  const consumer = store.consumer({ pulling: { batchSize: 5 } });
  consumer.reactor({ processorId: `reader${appended}`, eachMessage: (event) => { received.push(event.data.n); } });
  const running = consumer.start();
  for (const end = Date.now() + PATIENCE_MS; received.length < appended && Date.now() < end;) await sleep(100);
  await consumer.close();
  await running;
  return received;
}

const checks = {
  'a consumer receives every event in order': () => withStore(async (store) => {
    await rollBack(20000);
    for (let i = 0; i < 12; i++) await store.appendToStream(`cart-${i % 3}`, [{ type: 'Added', data: { n: ++appended } }]);
    return consume(store);
  }),
};

(async () => {
  await runChecks(checks);
  await waitForFailover();
  await runChecks({ 'a consumer receives the old events': () => withStore(consume) });
  await runChecks(checks);
})();
