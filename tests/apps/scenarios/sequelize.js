// Sequelize, which looks up the OIDs of types once for its whole pool.
'use strict';

const { DataTypes, Sequelize } = require('sequelize');
const { inParallel, runChecks, waitForFailover } = require('./scenario');

const { PGHOST, PGPORT, PGUSER, PGDATABASE } = process.env;
const db = new Sequelize(`postgres://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`, { logging: false, pool: { max: 4 } });
const User = db.define('user', {
  name: { type: DataTypes.TEXT, unique: true },
  roles: DataTypes.ARRAY(DataTypes.ENUM('admin', 'shop_admin')),
  options: DataTypes.HSTORE,
  credit: { type: DataTypes.INTEGER, defaultValue: 0 },
});

// Transactions that are open at the same time use different connections.
async function onEachConnection(work) {
  const transactions = await inParallel(() => db.transaction());
  const results = [];
  try {
    for (const transaction of transactions) results.push(await work(transaction));
  } finally {
    await Promise.all(transactions.map((transaction) => transaction.commit()));
  }
  return results;
}

const checks = {
  'delete earlier rows': () => User.destroy({ where: {} }),

  async 'order of keys'() {
    let n = 0;
    for (let round = 0; round < 2; round++) await onEachConnection((transaction) => User.create({ name: `${n++}` }, { transaction }));
    return (await User.findAll({ order: ['id'] })).map((user) => user.name).join('');
  },

  async 'enum array and hstore'() {
    const { id } = await User.create({ name: 'ann', roles: ['shop_admin'], options: { theme: 'dark' } });
    return onEachConnection((transaction) => User.findByPk(id, { attributes: ['roles', 'options'], transaction }));
  },

  // This creates a temporary function in each transaction.
  async findOrCreate() {
    return (await inParallel(() => User.findOrCreate({ where: { name: 'bob' } }))).map(([, created]) => created).sort();
  },

  async increment() {
    const user = await User.create({ name: 'eve' });
    await inParallel(() => user.increment('credit'), 30);
    return (await user.reload()).credit;
  },

  async 'skip locked'() {
    return onEachConnection(async (transaction) =>
      (await User.findOne({ order: ['name'], lock: true, skipLocked: true, transaction })).name);
  },
};

(async () => {
  await db.sync();
  await runChecks(checks);
  await waitForFailover();
  await runChecks(checks);
  await db.close();
})();
