"""Generates tables, and the DDL and maintenance commands that work on one table."""

from dataclasses import replace

from datatypes import Type, function

from . import dml
from .model import ARBITRARY, Column, Table

INDEX_FUNCTIONS = ["lower", "md5", "lib.by_path", "lib.by_setting", "lib.by_extension", "lib.restricted"]


def alter(g, table, *statements):
    """Adds DDL, sometimes in one transaction with rows of the new definition."""
    g.sql(*statements, *([dml.statement(g, table)] if g.chance(0.2) else []))


def new_column(g):
    return Column(g.name("c"), g.choice(g.types))


def definition(g, column):
    compression = f" COMPRESSION {g.one_of('lz4', 'pglz')}" if column.type.long and g.has("compression") else ""
    return f"{column.name} {column.type.name}{g.maybe(compression)}"


def choose_partitions(g, table):
    """Returns the PARTITION BY clause."""
    method = g.one_of("HASH", "HASH", "RANGE", "LIST")
    needed = {"btree", "hash"} if method == "HASH" else {"btree"}
    column = Column("id", Type("bigint", "@k"))
    # Built-in types are the least likely to hash or sort differently on another node.
    kinds = [kind for kind in g.types if needed <= set(kind.methods) for _ in range(4 if "." in kind.name else 1)]
    if kinds and g.chance(0.75):
        column = Column(g.name("c"), g.choice(kinds))
        table.columns.append(column)
    column.pinned = column.in_key = True
    if table.key and column.name != "id":
        table.key += f", {column.name}"
    bound = column.type.value(g.next_id + 3)
    bounds = {"HASH": [f"FOR VALUES WITH (MODULUS 3, REMAINDER {i})" for i in range(3)],
              "RANGE": [f"FOR VALUES FROM (MINVALUE) TO ({bound})", "DEFAULT"],
              "LIST": [f"FOR VALUES IN ({bound}, NULL)", "DEFAULT"]}[method]
    table.partitions = {f"{table.name}_{letter}": bound for letter, bound in zip("abc", bounds)}
    return f"PARTITION BY {method} ({column.name})"


def create_table(g):
    table = Table(g.name("t"), [new_column(g) for _ in range(g.randint(1, 4))], g.one_of("id", "id", "id", None))
    partition_by = g.has("partitions") and g.chance(0.5) and choose_partitions(g, table)
    first = table.columns[0]
    if table.key and not first.in_key and "btree" in first.type.methods and g.chance(0.3):
        first.pinned = first.in_key = True
        table.key += f", {first.name}"
    parts = ["id bigint NOT NULL", "n int DEFAULT 0", *(definition(g, column) for column in table.columns)]
    if table.key:
        parts.append(f"{g.one_of('PRIMARY KEY', 'PRIMARY KEY', 'UNIQUE')} ({table.key})"
                     f"{g.maybe(' DEFERRABLE INITIALLY DEFERRED', 0.1)}")
    layout = f"{table.name} ({', '.join(parts)})"
    if partition_by:
        g.sql(f"CREATE TABLE {layout} {partition_by}",
              *(f"CREATE TABLE {name} PARTITION OF {table.name} {bound}" for name, bound in table.partitions.items()))
    # If the partition key is refused, the history goes on with a plain table.
    g.sql(f"CREATE TABLE {'IF NOT EXISTS ' if partition_by else ''}{layout}")
    g.tables.append(table)
    g.sql(dml.insert(g, table, 8))


def drop_or_rename_table(g):
    table = g.table()
    if table.pinned:
        return
    if len(g.tables) > 2 and g.chance(0.5):
        g.tables.remove(table)
        g.sql(f"DROP TABLE {table.name} CASCADE")
    else:
        before, other = dml.statement(g, table), g.name("renamed")
        g.sql(before, f"ALTER TABLE {table.name} RENAME TO {other}", f"UPDATE {other} SET n = n + 1",
              f"ALTER TABLE {other} RENAME TO {table.name}")


def add_column(g):
    table, column = g.table(), new_column(g)
    default = g.maybe(f" DEFAULT {column.type.value(7)}")
    g.sql(f"ALTER TABLE {table.name} ADD {definition(g, column)}{default}")
    column.pinned = bool(default)
    # Other clients cannot rely on DDL that runs concurrently with them.
    if g.client is None:
        table.columns.append(column)


def add_generated_column(g):
    table = g.table()
    column = g.choice(table.columns)
    column.pinned = True
    kind, expression = g.one_of((column.type.name, column.name), ("bigint", "id * 2 + n"),
                                ("text", f"{g.choice(INDEX_FUNCTIONS)}('G' || id::text)"))
    alter(g, table, f"ALTER TABLE {table.name} ADD {g.name('g')} {kind} GENERATED ALWAYS AS ({expression}) STORED")


def add_serial_column(g):
    table, name = g.table(), g.name("any_")
    kind = "bigserial" if table.partitions else g.one_of(
        "serial UNIQUE", "bigint GENERATED ALWAYS AS IDENTITY (INCREMENT -3 CACHE 5) UNIQUE", "int UNIQUE")
    statements = [f"ALTER TABLE {table.name} ADD {name} {kind}"]
    if kind == "int UNIQUE":
        # This trigger calls nextval() from C.
        statements.append(f"CREATE TRIGGER {g.name('fill')} BEFORE INSERT ON {table.name} FOR EACH ROW "
                          f"EXECUTE FUNCTION ext.autoinc({name}, 'lib.counter')")
    alter(g, table, *statements)


def fill_arbitrary_column(g):
    table = g.table()
    if not table.arbitrary or g.chance(0.3):
        table.arbitrary.append(g.name("any_"))
        default = g.maybe(f" DEFAULT ({g.choice(ARBITRARY)})::text", 0.7)
        g.sql(f"ALTER TABLE {table.name} ADD {table.arbitrary[-1]} text{default}")
    if g.chance(0.6):
        source = g.one_of(g.choice(ARBITRARY), g.one_of("ctid", "tableoid", "xmin"))
        alter(g, table, f"ALTER TABLE {table.name} ALTER {g.choice(table.arbitrary)} TYPE text USING ({source})::text")


def change_column(g):
    table = g.table()
    column = g.choice(table.columns)
    prefix, kind = f"ALTER TABLE {table.name}", column.type
    if column.pinned or g.client is not None:
        change = g.one_of("ALTER n TYPE int", "ALTER n TYPE int USING n + 1", "ALTER n SET NOT NULL",
                          f"ALTER {column.name} SET DEFAULT {kind.value(3)}", f"ALTER {column.name} SET STATISTICS 5")
        alter(g, table, f"{prefix} {change}")
    elif len(table.columns) > 1 and g.chance(0.2):
        table.columns.remove(column)
        g.sql(f"{prefix} DROP {column.name} CASCADE")
    elif g.chance(0.2):
        old, column.name = column.name, g.name("c")
        g.sql(f"{prefix} RENAME {old} TO {column.name}")
    elif g.chance(0.4):
        column.type = replace(kind, name="text", make=kind.value("@k"), methods=("btree", "hash"), long="@s")
        g.sql(f"{prefix} ALTER {column.name} TYPE text")
    else:
        column.type = g.choice(g.types)
        g.sql(f"{prefix} ALTER {column.name} TYPE {column.type.name} USING {column.type.value('id')}")


def change_storage(g):
    table = g.table()
    for column in g.some_of([column for column in table.columns if column.type.long], 1):
        change = g.one_of("COMPRESSION lz4", "COMPRESSION pglz", "STORAGE EXTERNAL", "STORAGE MAIN")
        alter(g, table, f"ALTER TABLE {table.name} ALTER {column.name} SET {change}")


def change_table(g):
    table, check = g.table(), g.name("check")
    prefix, leaf = f"ALTER TABLE {table.name}", g.choice(list(table.partitions) or [table.name])
    alter(g, table, *g.one_of(
        [f"{prefix} REPLICA IDENTITY {g.one_of('FULL', 'NOTHING', 'DEFAULT')}"],
        [f"ALTER TABLE {leaf} SET (fillfactor = 20, toast_tuple_target = 128)"],
        [f"ALTER TABLE {leaf} SET UNLOGGED", f"UPDATE {leaf} SET n = n + 1", f"ALTER TABLE {leaf} SET LOGGED"],
        [f"{prefix} ADD CONSTRAINT {check} CHECK ({g.choice(INDEX_FUNCTIONS)}(id::text) <> '') NOT VALID",
         f"{prefix} VALIDATE CONSTRAINT {check}"],
        [f"COMMENT ON TABLE {table.name} IS 'it''s ß {check}'"],
        [f"CREATE STATISTICS {g.name('statistics')} ON id, n FROM {table.name}"],
        [f"TRUNCATE {table.name} {g.maybe('RESTART IDENTITY ')}CASCADE", dml.insert(g, table, 8)]))


def reattach_partition(g):
    table = g.table()
    for name in g.some_of(list(table.partitions), 1):
        alter(g, table, f"ALTER TABLE {table.name} DETACH PARTITION {name}", f"UPDATE {name} SET n = n + 1",
              f"ALTER TABLE {table.name} ATTACH PARTITION {name} {table.partitions[name]}")


def add_foreign_key(g):
    table = g.table()
    # Referring only to older tables avoids cycles, in which the order of cascades would matter.
    for parent in g.some_of([other for other in g.tables[:g.tables.index(table)] if other.key == "id"], 1):
        parent.pinned = True
        kind = Type("bigint", f"lib.id_of_{parent.name}(@k)", distinct=False)
        column = Column(g.name("ref"), kind, pinned=True)
        finder = function(f"lib.id_of_{parent.name}(k bigint)", "bigint",
                          f"RETURN (SELECT id FROM app.{parent.name} ORDER BY id OFFSET k % 5 LIMIT 1)", "STABLE")
        g.sql(finder.replace("CREATE", "CREATE OR REPLACE"), f"ALTER TABLE {table.name} ADD {column.name} bigint")
        g.sql(f"ALTER TABLE {table.name} ADD FOREIGN KEY ({column.name}) REFERENCES {parent.name} (id) ON UPDATE CASCADE "
              f"ON DELETE {g.one_of('CASCADE', 'SET NULL', 'NO ACTION')}{g.maybe(' DEFERRABLE INITIALLY DEFERRED')}")
        if g.client is None:
            table.columns.append(column)


def concurrently(g, table):
    return g.maybe("CONCURRENTLY ") if g.has("concurrent_indexes") and not table.partitions else ""


def create_index(g):
    table, name = g.table(), g.name("i")
    column = g.choice(table.columns)
    column.pinned = True
    method, key, distinct = "btree", "(100 / (n + 1))", False
    if column.type.methods and g.chance(0.5):
        method, key, distinct = g.choice(column.type.methods), column.name, column.type.distinct
    elif g.chance(0.7 if g.client is None else 0.3):
        argument = column.name if column.type.long == "@s" else "id"
        key, distinct = f"{g.choice(INDEX_FUNCTIONS)}({argument}::text)", True
    unique = method == "btree" and distinct and not table.partitions and g.chance(0.5)
    column.unique |= unique
    predicate = g.maybe(" WHERE " + g.one_of("(id % 2 = 0)", f"({g.choice(INDEX_FUNCTIONS)}(id::text) > '2')"), 0.3)
    if unique and g.chance(0.15):
        g.sql(f"ALTER TABLE {table.name} ADD EXCLUDE ({key} WITH =){predicate}")
        return
    include = g.maybe(" INCLUDE (id)", 0.2) if method == "btree" else ""
    g.sql(f"CREATE {'UNIQUE ' if unique else ''}INDEX {concurrently(g, table)}{name} ON {table.name} "
          f"USING {method} ({key}){include}{predicate}")
    table.indexes.append(name)


def drop_index(g):
    table = g.table()
    for name in g.some_of(table.indexes, 1):
        table.indexes.remove(name)
        g.sql(f"DROP INDEX {concurrently(g, table)}{name}")


def trigger_body(g, table, timing, for_row):
    row_id = "coalesce(NEW.id, OLD.id)" if for_row else "NULL"
    label = g.one_of("TG_OP", "current_user", "current_setting('app.tenant')::int", "lib.by_path(TG_OP)")
    actions = [f"INSERT INTO app.audit VALUES ({label}, {row_id})",
               f"IF {row_id} % 41 = 0 THEN RAISE 'rejected'; END IF",
               "PERFORM pg_notify('changes', TG_OP)",
               "PERFORM nextval('lib.counter')"]
    counts = ["UPDATE app.tally SET total = total + 1"]
    if g.has("looping_triggers"):
        counts.append(f"LOOP {counts[0]}; EXIT WHEN FOUND; END LOOP")
    # Another client may be writing a large batch, and repeated updates of one row take quadratic time in PostgreSQL.
    if for_row and g.client is not None and g.has("large"):
        counts = [f"IF {row_id} % 16 = 0 THEN {count}; END IF" for count in counts]
    actions += counts
    if for_row and timing == "BEFORE":
        actions += ["NEW.n := NEW.n + 10", "NEW.n := NEW.n % 7 + 1", f"IF {row_id} % 4 = 0 THEN RETURN NULL; END IF",
                    *(f"NEW.{name} := {g.choice(ARBITRARY)}" for name in table.arbitrary)]
    return "; ".join([*g.some_of(actions, 2), "IF TG_OP = 'DELETE' THEN RETURN OLD; END IF", "RETURN NEW"])


def firing_mode(g):
    return g.one_of("ENABLE", "DISABLE", *(["ENABLE ALWAYS"] * 3 + ["ENABLE REPLICA"] if g.has("replica_triggers") else []))


def create_trigger(g):
    table, name = g.table(), g.name("trigger")
    timing, for_row = g.one_of("BEFORE", "AFTER"), g.chance(0.75)
    events = g.some_of(["INSERT", "UPDATE", "DELETE"] + ([] if for_row else ["TRUNCATE"]), 4)
    kind, clause = "TRIGGER", ""
    if timing == "AFTER" and for_row and g.chance(0.4):
        kind, clause = "CONSTRAINT TRIGGER", " DEFERRABLE INITIALLY DEFERRED"
    elif timing == "AFTER" and events in (["INSERT"], ["UPDATE"]) and not table.partitions:
        clause = " REFERENCING NEW TABLE AS changed"
    condition = g.maybe(f" WHEN ({g.choice(INDEX_FUNCTIONS)}('a') <> '')", 0.2)
    table.triggers.append(name)
    alter(g, table,
          function(f"lib.{name}()", "trigger", trigger_body(g, table, timing, for_row), g.maybe("SECURITY DEFINER", 0.2)),
          f"CREATE {kind} {name} {timing} {' OR '.join(events)} ON {table.name}{clause} "
          f"FOR EACH {'ROW' if for_row else 'STATEMENT'}{condition} EXECUTE FUNCTION lib.{name}()",
          f"ALTER TABLE {table.name} {firing_mode(g)} TRIGGER {name}")


def change_trigger(g):
    table = g.table()
    for name in g.some_of(table.triggers, 1):
        if g.chance(0.3):
            table.triggers.remove(name)
            alter(g, table, f"DROP TRIGGER {name} ON {table.name}")
        else:
            alter(g, table, f"ALTER TABLE {table.name} {firing_mode(g)} TRIGGER {name}")


def create_policy(g):
    table = g.table()
    visible = g.one_of("id % 7 <> current_setting('app.tenant')::int", "current_user = 'clerk' OR id % 5 > 0")
    alter(g, table, f"ALTER TABLE {table.name} ENABLE ROW LEVEL SECURITY{g.maybe(', FORCE ROW LEVEL SECURITY')}",
          f"CREATE POLICY {g.name('policy')} ON {table.name} USING ({visible}) WITH CHECK (n < 100)")


def maintain(g):
    table = g.table()
    g.sql(g.one_of(f"VACUUM ({g.one_of('FULL', 'FULL', 'FREEZE', 'ANALYZE')}) {table.name}",
                   f"REINDEX TABLE {concurrently(g, table)}{table.name}",
                   f"CLUSTER {table.name} USING {g.choice(table.indexes or [table.name + '_pkey'])}"))


def skew(g):
    """Makes one node's OIDs and row positions differ from the others'."""
    table = g.table()
    # Later rows fill the holes that the aborted ones leave, and so come before older rows on this node only.
    g.add("local", ["CREATE TEMP TABLE skew (t text)", "BEGIN", f"UPDATE {table.name} SET n = n", "ROLLBACK"])
    node = g.steps[-1].node
    g.sql(dml.insert(g, table, 3))
    g.add("local", ["SET multimaster.maintenance = local", f"VACUUM {g.maybe('FULL ', 0.2)}{table.name}"])
    g.steps[-1] = replace(g.steps[-1], node=node)
    g.sql(dml.insert(g, table, 3))


# Weight, feature, and the function that adds the steps.  A history begins with some of the DEFINITIONS.
DEFINITIONS = [
    (7, None, create_index),
    (5, "triggers", create_trigger),
    (2, "generated_columns", add_generated_column),
    (2, "sequences", add_serial_column),
    (3, "arbitrary_values", fill_arbitrary_column),
    (2, "foreign_keys", add_foreign_key),
    (1, "row_security", create_policy),
    (2, "compression", change_storage),
]
OPERATIONS = DEFINITIONS + [
    (1, None, drop_or_rename_table),
    (2, None, add_column),
    (6, None, change_column),
    (4, None, change_table),
    (2, None, drop_index),
    (2, None, skew),
    (2, "partitions", reattach_partition),
    (2, "triggers", change_trigger),
    (4, "maintenance", maintain),
]
