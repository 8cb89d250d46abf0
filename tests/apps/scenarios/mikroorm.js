// MikroORM's schema generator, with the setting that the manual gives for it.
'use strict';

const { readFileSync } = require('fs');
const { runInNewContext } = require('vm');
const { EntitySchema, MikroORM } = require('@mikro-orm/postgresql');
const { runChecks, waitForFailover } = require('./scenario');

const [, setting] = readFileSync(process.env.GUIDE, 'utf8').match(/```js\n(.*?)```/s);
const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env;
const properties = { id: { type: 'number', primary: true } };

async function addProperty(name) {
  properties[name] = { type: 'string', nullable: true };
  const orm = await MikroORM.init({
    host: PGHOST, port: Number(PGPORT), user: PGUSER, dbName: PGDATABASE,
    entities: [new EntitySchema({ name: 'Book', properties: structuredClone(properties) })],
    ...runInNewContext(`({${setting}})`),
  });
  const plan = await orm.schema.getUpdateSchemaSQL();
  await orm.schema.update();
  const rest = await orm.schema.getUpdateSchemaSQL();
  await orm.close();
  return [plan, rest];
}

(async () => {
  await runChecks({ 'update the schema': () => addProperty('title') });
  await waitForFailover();
  await runChecks({ 'update the schema': () => addProperty('author') });
})();
