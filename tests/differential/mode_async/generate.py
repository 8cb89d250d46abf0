"""Generates schemas, and rounds of transactions on few enough keys that they meet."""

import itertools
import random
from dataclasses import dataclass, field

from history import Step

FEATURES = ("column_merge", "concurrent_index", "ddl", "delta", "join", "key_changes", "maintenance", "partitions",
            "replica_triggers", "rest", "restart", "substitute_key", "tally", "triggers", "truncate")
SLOW_FEATURES = ("join", "rest")

NODES = (1, 2, 3)

# In a disjoint round, node n uses only keys and unique values from 100 * n on.
ROWS = 5
KEYS = 8
CODES = 12

KEY_TYPES = {"int": "{}", "bigint": "{}0000000000", "text": "'key {}'", "numeric": "{}.5"}
ACTIONS = ("NO ACTION", "RESTRICT", "CASCADE", "SET NULL")

SETUP = (
    "CREATE SCHEMA app",
    "CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.edits := OLD.edits + 1; RETURN NEW; END'",
    "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
    "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''not here''; END'",
    "CREATE TABLE tally (id int PRIMARY KEY, n bigint NOT NULL, note text, born int)",
)

# The tester loads merged rows into the stock server as a replica would.
NOT_LOADING = "WHEN (current_setting('app.loading', true) IS DISTINCT FROM 'on')"


@dataclass
class Table:
    name: str
    key_type: str
    unique_code: bool = False
    # column: (parent table, its column)
    references: dict = field(default_factory=dict)

    def literal(self, column, number):
        return KEY_TYPES[self.key_type if column == "id" else "int"].format(number)


class Generator:
    def __init__(self, seed, without):
        self.rng = random.Random(seed)
        self.features = {feature for feature in FEATURES if self.rng.random() < 0.6} - set(without)
        self.serial = itertools.count(1)
        self.tables = []
        self.steps = []

    def uses(self, feature, chance=1):
        return feature in self.features and self.rng.random() < chance

    def add(self, action, *sql, node=None, **options):
        self.steps.append(Step(action, node or self.rng.choice(NODES), sql, options))

    def create_table(self):
        rng = self.rng
        table = Table(f"t{len(self.tables) + 1}", rng.choice(list(KEY_TYPES)))
        name, partitioned = table.name, self.uses("partitions", 0.3)
        key = "NOT NULL UNIQUE" if self.uses("substitute_key", 0.4) else "PRIMARY KEY"
        sql = [f"CREATE TABLE {name} (id {table.key_type} {key}, tag int, code int, mail text, active bool, note text,"
               " edits int DEFAULT 0, n bigint NOT NULL DEFAULT 0, twice bigint GENERATED ALWAYS AS (2 * n + edits) STORED)"
               + (" PARTITION BY HASH (id)" if partitioned else "")]
        if partitioned:
            sql += [f"CREATE TABLE {name}_{i} PARTITION OF {name} FOR VALUES WITH (MODULUS 2, REMAINDER {i})" for i in (0, 1)]
        else:
            table.unique_code = rng.random() < 0.7
            indexes = rng.sample(["(lower(mail))", "(mail) WHERE active", "(code, active)"], rng.randint(0, 2))
            sql += [f"CREATE UNIQUE INDEX ON {name} {index}" for index in indexes + ["(code)"] * table.unique_code]
        parents = rng.sample(self.tables, min(len(self.tables), rng.choice([1, 1, 2])))
        for parent in parents + [table] * (not partitioned and rng.random() < 0.15):
            column, target = f"to_{parent.name}", "code" if parent.unique_code and rng.random() < 0.5 else "id"
            table.references[column] = parent, target
            sql.append(f"ALTER TABLE {name} ADD {column} {parent.key_type if target == 'id' else 'int'}"
                       f" REFERENCES {parent.name} ({target}) ON DELETE {rng.choice(ACTIONS)}"
                       f" ON UPDATE {rng.choice(ACTIONS + ('CASCADE',) * 2)}" + " INITIALLY DEFERRED" * (rng.random() < 0.2))
        self.add("ddl", *sql, *self.triggers(name))
        if self.uses("delta", 0.5):
            self.add("ddl", f"SELECT mtm.set_delta_column('{name}', 'n')", stock="no")
        if self.uses("column_merge", 0.4):
            self.add("ddl", f"SELECT mtm.set_column_merge('{name}')", stock="no")
        self.tables.append(table)

    def triggers(self, name):
        if self.uses("triggers", 0.5):
            yield f"CREATE TRIGGER stamp BEFORE UPDATE OF note ON {name} FOR EACH ROW EXECUTE FUNCTION stamp()"
            if self.uses("replica_triggers", 0.5):
                yield f"ALTER TABLE {name} ENABLE ALWAYS TRIGGER stamp"
        if self.uses("replica_triggers", 0.3):
            yield (f"CREATE TRIGGER hinder {self.rng.choice(['BEFORE', 'AFTER'])} {self.rng.choice(['INSERT', 'UPDATE', 'DELETE'])}"
                   f" ON {name} FOR EACH ROW {NOT_LOADING} EXECUTE FUNCTION {self.rng.choice(['keep', 'fail'])}()")
            yield f"ALTER TABLE {name} ENABLE REPLICA TRIGGER hinder"

    def new_row(self, table, area):
        rng, tag = self.rng, next(self.serial)
        row = {"id": table.literal("id", area + rng.randrange(KEYS)), "tag": str(tag), "code": str(area + rng.randrange(CODES)),
               "mail": f"'{rng.choice('aA')}{area + rng.randrange(CODES)}'", "active": rng.choice(["true", "false"]),
               "note": f"'note {tag}'" if rng.random() < 0.9 else f"repeat('long {tag}', 1000)"}
        for column, (parent, target) in table.references.items():
            # Mostly a parent that exists, so that the transaction commits
            row[column] = (f"(SELECT p.{target} FROM {parent.name} p WHERE p.id BETWEEN {parent.literal('id', area + rng.randrange(KEYS - 2))}"
                           f" AND {parent.literal('id', area + KEYS)} ORDER BY p.id LIMIT 1)")
        return row

    @staticmethod
    def insert(table, row):
        return f"INSERT INTO {table.name} ({', '.join(row)}) VALUES ({', '.join(row.values())}) ON CONFLICT DO NOTHING"

    def fill(self):
        self.add("serial", *(
            self.insert(table, self.new_row(table, 100 * n) | {
                "id": table.literal("id", 100 * n + i), "code": str(100 * n + i), "mail": f"'a{100 * n + i}'"})
            for table in self.tables for n in NODES for i in range(ROWS)))

    def statements(self, kind, area):
        rng = self.rng
        table = rng.choice(self.tables)
        row, update = self.new_row(table, area), f"UPDATE {table.name} SET"
        where = f"WHERE id = {table.literal('id', area + rng.randrange(ROWS + 1))}"
        columns = ["code", "code", "mail", "active", "note", *table.references] + ["id"] * self.uses("key_changes")
        changed = sorted(set(rng.sample(columns, rng.choice([1, 1, 2]))))
        one, other = (area + code for code in rng.sample(range(KEYS), 2))
        spare = area + CODES - 1
        if kind in ("serial", "apart") and self.uses("truncate", 0.015):
            return [f"TRUNCATE {table.name} CASCADE", self.insert(table, row)]
        if self.uses("tally", 0.15):
            return [f"INSERT INTO tally VALUES ({area + rng.randrange(3)}, {rng.randint(1, 9)}, {row['note']}, {row['tag']})"
                    " ON CONFLICT (id) DO UPDATE SET n = tally.n + excluded.n, note = excluded.note RETURNING born"]
        choices = [
            (5, [self.insert(table, row)]),
            (9, [f"{update} {', '.join(f'{column} = {row[column]}' for column in changed)} {where}"]),
            (1, [f"{update} n = n + {rng.randint(-5, 9)} {where}"]),
            (3, [f"DELETE FROM {table.name} {where}"]),
            (1, [f"DELETE FROM {table.name} WHERE id = {row['id']}", self.insert(table, row)]),
            (1, ["SAVEPOINT s", f"DELETE FROM {table.name} {where}", "ROLLBACK TO s"]),
            (2 * table.unique_code, [f"{update} code = {new} WHERE code = {old}"
                                     for old, new in ((one, spare), (other, one), (spare, other))]),
        ]
        return rng.choices([sql for _, sql in choices], [weight for weight, _ in choices])[0]

    def disturb(self, kind):
        rng = self.rng
        name, number = rng.choice(self.tables).name, next(self.serial)
        if self.uses("restart", 0.03):
            self.add("stop", how=rng.choice(["stop", "kill"]))
        if self.uses("maintenance", 0.08):
            command = rng.choice(["VACUUM FREEZE", "VACUUM FULL", "REINDEX TABLE", "REINDEX TABLE CONCURRENTLY"])
            self.add("maintain", f"{command} {rng.choice([name, name, f'mtm.row_versions{rng.choice(NODES)}'])}")
        if kind == "serial" and self.uses("ddl", 0.15):
            self.add("ddl", *rng.choice([
                [f"ALTER TABLE {name} ADD extra{number} int DEFAULT {number}"],
                [f"ALTER TABLE {name} ALTER tag TYPE {rng.choice(['int', 'bigint'])}"],
                [f"ALTER TABLE {name} RENAME TO moved", "UPDATE moved SET n = n + 1", f"ALTER TABLE moved RENAME TO {name}"],
                [f"CREATE INDEX {'CONCURRENTLY ' * self.uses('concurrent_index')}index{number} ON {name} (mail, tag)"]]))

    def round(self):
        rng = self.rng
        kind = rng.choice(["serial", "disjoint", "apart", "apart", "apart", "live"])
        area = 100 * rng.choice(NODES)
        if self.uses("rest", 0.15):
            self.add("rest")
        for _ in range(rng.choice([4, 10, 25]) * (2 if kind == "live" else 1)):
            node = rng.choice(NODES)
            self.add(kind, *(statement for _ in range(rng.choice([1, 1, 2, 3]))
                             for statement in self.statements(kind, 100 * node if kind == "disjoint" else area)), node=node)
            self.disturb(kind)
        self.add("heal", order="".join(map(str, rng.sample(NODES, rng.randint(0, 2)))))
        if self.uses("join", 0.1):
            self.add("join")


def generate(seed, without):
    generator = Generator(seed, without)
    generator.add("ddl", *SETUP)
    generator.add("ddl", "SELECT mtm.set_delta_column('tally', 'n')", stock="no")
    for _ in range(generator.rng.randint(1, 4)):
        generator.create_table()
    generator.fill()
    for _ in range(5):
        generator.round()
    return generator.steps
