"""Generates statements about the rest of the database: derived tables, types, roles, extensions and catalogs."""

from datatypes import function

from . import dml
from .model import ARBITRARY, SETTINGS


def derive_table(g):
    table, name = g.table(), g.name("derived")
    column = g.choice(table.columns)
    column.pinned = True
    arbitrary = f", ({g.choice(ARBITRARY + ['ctid'])})::text AS any_value" if g.has("arbitrary_values") else ""
    query = f"SELECT id, {column.name}, {column.name}::text AS shown{arbitrary} FROM {table.name}"
    if g.chance(0.4):
        g.sql(f"CREATE MATERIALIZED VIEW {name} AS {query}", f"CREATE {'UNIQUE ' if table.key else ''}INDEX ON {name} (id)")
        g.sql(dml.statement(g, table))
        g.sql(f"REFRESH MATERIALIZED VIEW {g.maybe('CONCURRENTLY ') if table.key else ''}{name}")
    else:
        g.sql(*g.one_of([f"CREATE TABLE {name} AS {query}"],
                        [f"DO $$BEGIN EXECUTE $q$EXPLAIN ANALYZE CREATE TABLE {name} AS {query}$q$; END$$"],
                        [f"CREATE TEMP TABLE work AS {query}", f"SELECT * INTO {name} FROM work"],
                        [f"CREATE TABLE {name} AS {query} WITH NO DATA", f"INSERT INTO {name} {query}"]))


def change_type(g):
    g.sql(g.one_of(f"ALTER TYPE lib.mood ADD VALUE '{g.name('mood')}'" + g.maybe(" BEFORE 'ok'"),
                   f"ALTER DOMAIN lib.positive ADD CHECK (VALUE <> {g.randint(1, g.next_id)}) NOT VALID",
                   "ALTER DOMAIN lib.label ADD CHECK (lib.by_setting(VALUE) <> 'worse')",
                   f"ALTER DOMAIN lib.positive SET DEFAULT {g.randint(1, 9)}"), role=None)


def change_privileges(g):
    g.sql(*g.one_of(["REVOKE ALL ON FUNCTION lib.restricted FROM PUBLIC", "GRANT ALL ON FUNCTION lib.restricted TO clerk"],
                    ["GRANT ALL ON FUNCTION lib.restricted TO PUBLIC"],
                    [f"REVOKE {g.one_of('INSERT', 'UPDATE', 'DELETE')} ON {g.table().name} FROM keeper"],
                    ["GRANT ALL ON ALL TABLES IN SCHEMA app TO keeper, clerk"],
                    [f"ALTER ROLE clerk {g.maybe('NO')}BYPASSRLS VALID UNTIL '01/02/2090 12:00 IST'"],
                    [f"CREATE ROLE {g.name('role')} IN ROLE clerk"]), role=None)


def store_setting(g):
    name = g.choice([name for name in SETTINGS if not name.startswith("multimaster.")])
    value = g.choice(SETTINGS[name])
    target = g.one_of("ALTER ROLE clerk", "ALTER ROLE keeper IN DATABASE mydb",
                      f"CREATE FUNCTION lib.{g.name('f')}() RETURNS int LANGUAGE sql AS 'SELECT 1'")
    g.sql(f"SET {name} = {value}", f"{target} SET {name} {g.one_of('FROM CURRENT', f'= {value}')}", role=None)


def move_extension(g):
    g.require(["ext.unaccent"])
    for schema in ("lib", "ext"):
        g.sql(f"ALTER EXTENSION unaccent SET SCHEMA {schema}", role=None)


def event_trigger(g):
    name = g.name("event")
    g.sql(function(f"lib.{name}()", "event_trigger", "INSERT INTO app.audit VALUES (TG_TAG)"),
          f"CREATE EVENT TRIGGER {name} ON {g.one_of('ddl_command_start', 'ddl_command_end', 'table_rewrite')} "
          f"WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION lib.{name}()",
          f"ALTER EVENT TRIGGER {name} ENABLE {g.one_of('ALWAYS', 'REPLICA', '') if g.has('replica_triggers') else ''}",
          role=None)


def extension(g):
    """Installs and updates an extension whose scripts write rows.  A node that is down later finds the newer files."""
    name = g.name("generated")

    def script():
        value = f"({g.choice(ARBITRARY) if g.has('arbitrary_values') else 1})::text"
        return g.some_of([f"INSERT INTO {name} SELECT i, {value} FROM generate_series(1, 3) i",
                          f"UPDATE {name} SET any_value = {value}",
                          f"CREATE TABLE {g.name('made')} AS SELECT {value} AS any_value",
                          f"ALTER TABLE {name} ADD {g.name('any_')} text DEFAULT {value}",
                          f"CREATE TEMP TABLE work (id int); INSERT INTO work VALUES (7); INSERT INTO {name} TABLE work",
                          f"INSERT INTO app.audit VALUES ('{name}')"], 3)

    g.add("install", [f"CREATE TABLE {name} (id int, any_value text)", *script()], name=name, version="1")
    g.sql(f"CREATE EXTENSION {name} SCHEMA ext", role=None)
    g.add("install", script(), name=name, version="1--2")
    if g.chance(0.7):
        g.sql(f"ALTER EXTENSION {name} UPDATE", role=None)


def hidden_write(g):
    """Changes that bypass ordinary replication, inside the various statements that can run a query."""
    query = g.one_of("SELECT pg_import_system_collations('lib') > 0 AS done",
                     f"WITH changed AS (UPDATE pg_class SET reloptions = '{{fillfactor={g.randint(50, 90)}}}' "
                     "WHERE oid = 'app.audit'::regclass RETURNING 1) SELECT count(*) FROM changed",
                     "WITH changed AS (DELETE FROM mtm.sequence_positions RETURNING 1) SELECT count(*) FROM changed")
    g.sql(g.one_of(query, f"CREATE TEMP TABLE work AS {query}", f"CREATE TABLE {g.name('derived')} AS {query}",
                   f"COPY ({query}) TO '/dev/null'", f"DO $$BEGIN EXECUTE $q$EXPLAIN ANALYZE {query}$q$; END$$"), role=None)


# Weight, feature, and the function that adds the steps
OPERATIONS = [
    (3, "derived_tables", derive_table),
    (2, "user_types", change_type),
    (3, "privileges", change_privileges),
    (2, "stored_settings", store_setting),
    (1, "extensions", move_extension),
    (2, "extensions", extension),
    (1, "event_triggers", event_trigger),
    (2, "hidden_writes", hidden_write),
]
