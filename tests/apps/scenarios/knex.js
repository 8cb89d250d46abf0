// Knex, which cancels a statement by calling pg_cancel_backend() on another connection of its pool.
'use strict';

const db = require('knex')({ client: 'pg', connection: {}, pool: { min: 4, max: 4 } });
const { inParallel, runChecks, waitForFailover } = require('./scenario');

const tables = ['regret'];
const migrationSource = {
  getMigrations: async () => tables,
  getMigrationName: (name) => name,
  getMigration: (name) => ({
    up: (knex) => knex.schema.createTable(name, (table) => table.increments()),
    down: (knex) => knex.schema.dropTable(name),
  }),
};

const checks = {
  migrate: () => db.migrate.latest({ migrationSource }),

  async 'a timeout cancels the statement'() {
    for (const transaction of await inParallel(() => db.transaction())) await transaction.commit();
    const errors = await inParallel(() =>
      db.raw('INSERT INTO regret SELECT FROM pg_sleep(4)').timeout(700, { cancel: true }).catch((error) => error.name), 2);
    // The lock waits for statements that are still running.
    await db.transaction((transaction) => transaction.raw('LOCK TABLE regret'));
    return { errors, committed: await db('regret').delete() };
  },
};

(async () => {
  await runChecks(checks);
  await waitForFailover();
  tables.push('second');
  await runChecks(checks);
  await db.destroy();
})();
