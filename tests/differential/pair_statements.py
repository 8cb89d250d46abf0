"""The objects and statements of pairs.py, and the ways in which the writer may differ from a stock server.

{s} is a schema, and {r} the prefix of roles, that belong to one pair.  The schema exists in both databases.
"""

from dataclasses import dataclass

EXTENSIONS = "CREATE SCHEMA ext; CREATE EXTENSION hstore SCHEMA ext; CREATE EXTENSION citext SCHEMA ext; CREATE EXTENSION unaccent SCHEMA ext"
ROLES = "CREATE ROLE {r}reader; CREATE ROLE {r}team; CREATE ROLE {r}lease LOGIN"
ROLE_NAMES = frozenset({"reader", "team", "lease"})
PLAIN = "FUNCTION {s}.plain(text) RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT {s}.helper(ext.unaccent('ext.unaccent', $1))$$"
OBJECTS = f"""
    CREATE SCHEMA {{s}};
    CREATE SCHEMA {{s}}_old;
    CREATE TYPE mood AS ENUM ('new', 'done');
    CREATE TYPE color AS ENUM ('red');
    CREATE DOMAIN positive AS int;
    CREATE TEXT SEARCH CONFIGURATION words (COPY = simple);
    CREATE FUNCTION helper(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower($1); END';
    CREATE {PLAIN};
    CREATE FUNCTION stamp() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
    CREATE FUNCTION unused() RETURNS int LANGUAGE sql AS 'SELECT 1';
    CREATE TABLE log (source regclass, id int);
    CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN EXECUTE 'INSERT INTO {{s}}.log VALUES ($1, $2)' USING TG_RELID, NEW.id; RETURN NEW; END$$;
    CREATE FUNCTION ignore() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN EXECUTE 'SELECT 1'; RETURN NULL; END$$;
    CREATE TABLE item (id int PRIMARY KEY, name text, mail citext, tags hstore, state mood DEFAULT 'new', at int DEFAULT stamp());
    CREATE INDEX item_name ON item (plain(name));
    CREATE INDEX item_color ON item ((tags -> 'color'));
    CREATE UNIQUE INDEX item_mail ON item (mail) WHERE mail <> '';
    CREATE INDEX item_words ON item USING gin (to_tsvector('words', name));
    CREATE TRIGGER audit AFTER INSERT OR UPDATE ON item FOR EACH ROW EXECUTE FUNCTION audit();
    CREATE TRIGGER everywhere AFTER INSERT ON item FOR EACH ROW EXECUTE FUNCTION ignore();
    ALTER TABLE item ENABLE ALWAYS TRIGGER everywhere;
    CREATE TABLE line (id int PRIMARY KEY, item int REFERENCES item);
    CREATE TABLE spare (id int PRIMARY KEY, v text);
    CREATE INDEX spare_v ON spare (v);
    CREATE TABLE spare_new (id int PRIMARY KEY, v text);
    CREATE TABLE event (day int) PARTITION BY LIST (day);
    CREATE TABLE event_1 PARTITION OF event FOR VALUES IN (1);
    CREATE SEQUENCE counter;
    INSERT INTO item (id, name, mail, tags) VALUES (1, 'One', 'a@b', 'color => red'), (2, 'Two', 'c@d', '');
    INSERT INTO spare VALUES (1, 'x')"""
CONTENTS = "SELECT (SELECT string_agg(id || name, ' ' ORDER BY id) FROM {s}.item), (SELECT count(*) FROM {s}.line), (SELECT count(*) FROM {s}.log)"


@dataclass(frozen=True)
class Statement:
    """What the manual says about a statement.  The names are those of objects, "schema" and "role"."""

    sql: str
    is_ddl: bool = False
    exclusive: bool = False
    in_block: bool = True
    targets: frozenset = frozenset()
    uses: frozenset = frozenset()
    redefines: frozenset = frozenset()


def write(sql, uses=""):
    return Statement(sql, uses=frozenset(uses.split()))


def ddl(sql, targets="", uses="", redefines="", **options):
    return Statement(sql, True, targets=frozenset(f"{targets} {redefines}".split()), uses=frozenset(f"{targets} {redefines} {uses}".split()),
                     redefines=frozenset(redefines.split()), **options)


def maintenance(sql, uses=""):
    return Statement(sql, in_block=False, uses=frozenset(uses.split()))


ITEM = "plain words mood schema"
WRITES = [
    write("INSERT INTO item (id, name, mail, tags) VALUES (10, 'Zehn', 'X@y', 'color => blue')", ITEM),
    write("INSERT INTO item (id, name, mail) VALUES (11, 'Elf', 'x@Y') ON CONFLICT DO NOTHING", ITEM),
    write("UPDATE item SET name = name || '!', state = 'done' WHERE id = 1", ITEM),
    write("DELETE FROM item WHERE id = 2", ITEM),
    write("INSERT INTO line VALUES (1, 2)", "mood schema"),
    write("SELECT id FROM item WHERE id = 1 FOR UPDATE", "mood schema"),
    write("INSERT INTO log VALUES ('spare', 0)", "spare schema"),
    write("UPDATE spare SET v = 'y'", "schema"),
    write("INSERT INTO event VALUES (1)", "schema"),
    write("SELECT count(*) FROM item, spare"),
]
OTHERS = [
    ddl("CREATE TABLE fresh (id serial PRIMARY KEY, state mood, n positive DEFAULT stamp())", "fresh", "mood positive stamp"),
    ddl("CREATE TABLE copied AS SELECT id FROM spare", "copied"),
    ddl("CREATE TABLE shadow (LIKE spare)", "shadow", "spare"),
    ddl("CREATE TABLE event_2 PARTITION OF event FOR VALUES IN (2)", "event event_2"),
    ddl("CREATE VIEW report AS SELECT id, v FROM spare", "report", "spare"),
    ddl("CREATE INDEX spare_plain ON spare (plain(v))", "spare", "plain"),
    ddl("CREATE INDEX item_at ON item (at)", "item"),
    ddl("CREATE SCHEMA {s}_twin; CREATE TABLE {s}_twin.item (id int); CREATE FUNCTION {s}_twin.plain(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1'", "twin"),
    ddl("ALTER TABLE spare ADD COLUMN w int DEFAULT 3", "spare"),
    ddl("ALTER TABLE item ADD COLUMN note text", "item"),
    ddl("ALTER TABLE line ADD CONSTRAINT small CHECK (id < 100)", "line"),
    ddl("ALTER TABLE spare RENAME TO spare_old; ALTER TABLE spare_new RENAME TO spare", redefines="spare"),
    ddl("DROP TABLE spare_new", redefines="spare_new spare"),
    ddl("DROP INDEX item_color", "item"),
    ddl("DROP FUNCTION unused()", redefines="unused"),
    ddl("COMMENT ON TABLE item IS 'things'", "item"),
    ddl(f"CREATE OR REPLACE {PLAIN}", "plain", "helper"),
    ddl(f"CREATE OR REPLACE {PLAIN.replace('$1', '$1::text')}", uses="helper", redefines="plain"),
    ddl("CREATE OR REPLACE FUNCTION helper(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower($1) ; END'", redefines="helper"),
    ddl("CREATE OR REPLACE FUNCTION stamp() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2; END'", redefines="stamp"),
    ddl("CREATE OR REPLACE FUNCTION ignore() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'", redefines="ignore"),
    ddl("ALTER TYPE mood ADD VALUE 'late'", "mood"),
    ddl("ALTER SEQUENCE counter INCREMENT 2", "counter"),
    ddl("CREATE EXTENSION IF NOT EXISTS tablefunc; DROP EXTENSION tablefunc", exclusive=True),
    ddl("ALTER TYPE color RENAME VALUE 'red' TO 'rot'", exclusive=True),
    ddl("ALTER TYPE mood RENAME VALUE 'done' TO 'over'", redefines="mood", exclusive=True),
    ddl("ALTER SCHEMA {s}_old RENAME TO {s}_older", exclusive=True),
    ddl("ALTER DOMAIN positive ADD CHECK (VALUE > 0)", redefines="positive", exclusive=True),
    ddl("ALTER TEXT SEARCH CONFIGURATION words ALTER MAPPING FOR word WITH english_stem", redefines="words", exclusive=True),
    ddl("DROP OWNED BY {r}lease", "lease", exclusive=True),
    ddl("GRANT SELECT ON spare TO {r}reader", "spare", "reader"),
    ddl("GRANT SELECT ON ALL TABLES IN SCHEMA {s} TO {r}reader", "schema", "reader"),
    ddl("GRANT USAGE ON SCHEMA {s} TO {r}reader", "schema", "reader"),
    ddl("GRANT EXECUTE ON FUNCTION plain(text) TO {r}reader", "plain", "reader"),
    ddl("ALTER DEFAULT PRIVILEGES IN SCHEMA {s} GRANT SELECT ON TABLES TO {r}reader", "schema", "reader"),
    ddl("GRANT CONNECT ON DATABASE other TO {r}team; REVOKE CONNECT ON DATABASE other FROM {r}team", "database", "team"),
    ddl("CREATE ROLE {r}new", "new"),
    ddl("ALTER ROLE {r}lease PASSWORD 'rotated'", "lease"),
    ddl("ALTER ROLE {r}lease VALID UNTIL '2100-01-01'", "lease"),
    ddl("ALTER ROLE {r}reader SET work_mem = '8MB'", "reader"),
    ddl("GRANT {r}team TO {r}lease", "lease", "team"),
    ddl("DROP ROLE {r}lease", redefines="lease"),
    write("TRUNCATE spare"),
    Statement("LOCK TABLE spare IN SHARE MODE", targets=frozenset({"spare"})),
    write("ANALYZE item", "mood"),
    Statement("REINDEX TABLE spare", targets=frozenset({"spare"})),
    maintenance("VACUUM (ANALYZE) item", "mood"),
    maintenance("VACUUM FULL spare"),
    maintenance("CLUSTER spare USING spare_pkey"),
    maintenance("CREATE INDEX CONCURRENTLY line_item ON line (item)"),
    maintenance("DROP INDEX CONCURRENTLY spare_v"),
]


def has_ddl(statement):
    return statement.is_ddl or statement.sql.startswith(("CLUSTER", "CREATE INDEX", "DROP INDEX"))


def have_same_target(one, other):
    if "REINDEX" in one.sql + other.sql:
        return bool(one.targets & other.targets)
    return has_ddl(one) and has_ddl(other) and bool(one.targets & other.targets or "schema" in one.targets | other.targets)


def renames_label_in_use(one, other):
    return "RENAME VALUE" in one.sql and not other.is_ddl and one.redefines & other.uses


# The manual's list of what differs on the writer port has the same entries.  Each is a reason, and a test of the open
# transaction and the later statement, which are in the same database or about the same role.
EXTRA_WAITS = {
    "DDL that can reach objects which it does not name waits for other open DDL, and the reverse":
        lambda first, second: has_ddl(first) and has_ddl(second) and (first.exclusive or second.exclusive),
    "DDL waits for open DDL on the same object or on its schema, and REINDEX has its table to itself":
        have_same_target,
    "Rows are sent with the labels of enums, so renaming one waits for the writers and vacuums of its tables, and the reverse":
        lambda first, second: renames_label_in_use(first, second) or renames_label_in_use(second, first),
}
EXTRA_FAILURES = {
    "A writer fails if a function of its table's indexes, or an object that its rows name, is changed before it commits":
        lambda first, second: not first.is_ddl and second.redefines & first.uses,
    "DDL fails if an object that it names is replaced, renamed or dropped before it commits":
        lambda first, second: first.is_ddl and (second.redefines | {name for name in second.targets if "REPLACE" in second.sql}) & first.uses,
}
