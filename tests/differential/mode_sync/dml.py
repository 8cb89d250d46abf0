"""Generates queries, changes of rows, and the transactions around them."""

from .model import LARGE_ROW_LIMITS, ROW_LIMITS, TABLE_LIMITS


def value(g, column, key, single):
    """If "single" is true, only a row or two will get the value, so it may be long or a constant."""
    kind = column.type
    if single and kind.long and g.has("long_values") and g.chance(0.35):
        return f"({kind.long.replace('@s', g.long_text())})::{kind.name}"
    if single and kind.edges and g.chance(0.3):
        return f"'{g.choice(kind.edges)}'::{kind.name}"
    if not column.in_key and g.chance(0.1):
        return f"NULL::{kind.name}"
    return kind.value(key)


def some_ids(g, table):
    return g.choice(table.ids or [(1, 9)])


def some_rows(g, table):
    first, last = some_ids(g, table)
    return g.one_of(f"id BETWEEN {first} AND {last}", f"id BETWEEN {first} AND {last}", f"id % 3 = {g.randrange(3)}",
                    f"id = {first}")


def column_list(table):
    return ", ".join(["id", "n", *(column.name for column in table.columns)])


def row_values(g, table, single=False):
    # Some indexes cannot take n = -1.  Whether a build meets such a row after its deletion depends on timing.
    n = "-1" if g.client is not None and g.chance(0.15) else "k % 5"
    return ", ".join(["k", n, *(value(g, column, "k", single) for column in table.columns)])


def insert(g, table, count=None):
    first, last = g.new_ids(count or g.one_of(1, 1, 1, 3, 8))
    table.ids.append((first, last))
    twice = not count and not table.key and not any(column.unique for column in table.columns) and g.chance(0.3)
    return (f"INSERT INTO {table.name} ({column_list(table)}) SELECT {row_values(g, table, first == last)} "
            f"FROM generate_series({first}, {last}) k{', generate_series(1, 2)' if twice else ''}")


def upsert(g, table):
    first, _ = some_ids(g, table)
    source = f"(VALUES ({first}), ({g.new_ids(1)[0]})) s (k)"
    if g.chance(0.5):
        return (f"MERGE INTO {table.name} t USING {source} ON t.id = k "
                f"WHEN MATCHED THEN {g.one_of('DELETE', 'UPDATE SET n = t.n + 1')} "
                f"WHEN NOT MATCHED THEN INSERT ({column_list(table)}) VALUES ({row_values(g, table)})")
    action = f"({table.key}) DO UPDATE SET n = t.n + 1" if table.key else "DO NOTHING"
    return (f"INSERT INTO {table.name} AS t ({column_list(table)}) SELECT {row_values(g, table)} FROM {source} "
            f"ON CONFLICT {action}")


def update_values(g, table):
    changes = [f"{column.name} = {value(g, column, g.new_ids(1)[0], True)}" for column in g.some_of(table.columns, 2)]
    return f"UPDATE {table.name} SET {', '.join(changes) or 'n = n'} WHERE id = {g.randint(*some_ids(g, table))}"


def update_counter(g, table):
    return f"UPDATE {table.name} SET n = n + 1 WHERE {some_rows(g, table)}{g.maybe(' RETURNING id, n')}"


def update_key(g, table):
    first, last = some_ids(g, table)
    moved = g.new_ids(last - first + 1)
    table.ids = [moved if ids == (first, last) else ids for ids in table.ids]
    return f"UPDATE {table.name} SET id = id + {moved[0] - first} WHERE id BETWEEN {first} AND {last}"


def copy_value(g, table):
    """A stored value keeps its compression when it is assigned to another column."""
    pairs = [(column, other, source) for column in table.columns for other in g.tables for source in other.columns
             if source.type == column.type and source is not column and not column.in_key]
    if not pairs:
        return update_values(g, table)
    column, other, source = g.choice(pairs)
    text = f'{source.name}::text COLLATE "C"'
    return (f"UPDATE {table.name} SET {column.name} = (SELECT {source.name} FROM {other.name} "
            f"ORDER BY length({text}) DESC NULLS LAST, id, {text} LIMIT 1) WHERE id = {some_ids(g, table)[0]}")


def delete(g, table):
    statement = f"DELETE FROM {table.name} WHERE {some_rows(g, table)}"
    return g.one_of(statement, f"WITH gone AS ({statement} RETURNING id) INSERT INTO app.audit SELECT 'gone', id FROM gone")


def lock_rows(g, table):
    return (f"SELECT count(*), sum(n) FROM (SELECT n FROM {table.name} WHERE {some_rows(g, table)} "
            f"FOR {g.one_of('UPDATE', 'NO KEY UPDATE', 'SHARE', 'KEY SHARE')}) locked")


def look_up(g, table):
    """Finds rows by value, which tests the node's indexes and partition pruning."""
    key = g.randint(*some_ids(g, table))
    conditions = [f"{column.name} = {column.type.value(key)}" for column in table.columns
                  if "btree" in column.type.methods]
    return f"SELECT count(*), sum(id), sum(n) FROM {table.name} WHERE {g.choice([f'id = {key}', *conditions])}"


def statement(g, table=None):
    make = g.choices([insert, upsert, update_values, update_counter, update_key, copy_value, delete, lock_rows, look_up],
                     [8, 3, 5, 4, 2, 2, 2, 1, 2])[0]
    return make(g, table or g.table())


def single_statement(g):
    g.sql(statement(g), role=g.one_of("keeper", "clerk", "clerk", None))


def transaction_block(g):
    body = []
    for _ in range(g.randint(2, 4)):
        if g.chance(0.6):
            body.append(f"SET LOCAL ROLE {g.one_of('keeper', 'clerk', 'clerk', 'NONE')}")
        if g.has("settings") and g.chance(0.2):
            body.append(f"SET LOCAL app.tenant = {g.randint(1, 3)}")
        if g.chance(0.2):
            body += ["SAVEPOINT s", statement(g), g.one_of("ROLLBACK TO s", "RELEASE s")]
        elif g.chance(0.15):
            body.append(f"DO $$BEGIN {insert(g, g.table())}; BEGIN {update_values(g, g.table())}; "
                        f"PERFORM 1 / {g.randrange(2)}; EXCEPTION WHEN division_by_zero THEN NULL; END; END$$")
        else:
            body.append(statement(g))

    end = ["ROLLBACK" if g.chance(0.05) else "COMMIT"]
    if g.client is not None:
        body += [f"INSERT INTO app.receipt VALUES ({next(g.numbers)})", f"SELECT pg_sleep({g.one_of(0, 0, 0.02, 0.3)})"]
    elif g.has("prepared") and g.chance(0.3):
        name = g.name("prepared")
        end = ["RESET ROLE", f"PREPARE TRANSACTION '{name}'", f"{end[0]} PREPARED '{name}'"]
    g.sql("BEGIN", *body, *end, role=None)


def many_rows(g, large=False):
    table = g.table()
    large = large and not table.triggers and not table.pinned
    count = g.choice(LARGE_ROW_LIMITS if large else ROW_LIMITS) + g.randint(-1, 1)
    if g.chance(0.3) and not any(column.in_key for column in table.columns):
        table.ids.append(g.new_ids(count))
        g.sql("COPY {} (id) FROM PROGRAM 'seq {} {}'".format(table.name, *table.ids[-1]), role=None)
    else:
        g.sql(insert(g, table, count))
    rows = "id BETWEEN {} AND {}".format(*table.ids[-1])
    g.sql(*g.some_of([f"UPDATE {table.name} SET n = n + 1 WHERE {rows}",
                      f"SELECT count(*) FROM (SELECT FROM {table.name} WHERE {rows} FOR UPDATE) locked"], 2))
    if large:
        # Keep the rest of the history fast.
        table.ids.pop()
        g.sql(f"DELETE FROM {table.name} WHERE {rows}")


def many_tables(g, large=False):
    # The large variant has more indexes than the lock table has room for.
    count, indexes = (200, 30) if large else (g.choice(TABLE_LIMITS) + g.randint(-1, 1), 1)
    prefix = g.name("tenant")

    def for_tables(first, last, command):
        return f"DO $$BEGIN FOR i IN {first}..{last} LOOP EXECUTE format('{command}', '{prefix}_' || i); END LOOP; END$$"

    columns = "".join(f", u{i} int UNIQUE" for i in range(indexes))
    for first in range(1, count + 1, 20):
        g.sql(for_tables(first, min(first + 19, count), f"CREATE TABLE %I (id int{columns})"))
    g.sql(for_tables(1, count, "INSERT INTO %I VALUES (1, 1)"), role="clerk")
    g.sql(for_tables(1, count, g.one_of("UPDATE %I SET u0 = 2", "DELETE FROM %I")), role="clerk")


def large_object(g):
    oid = 4000000000 + next(g.numbers)
    g.sql(f"SELECT lo_from_bytea({oid}, convert_to({g.long_text()}, 'UTF8'))")
    g.sql(g.one_of(f"SELECT lo_put({oid}, {g.one_of(0, 2047, 2048, 100000)}, 'patch')", f"SELECT lo_unlink({oid})",
                   f"GRANT SELECT ON LARGE OBJECT {oid} TO clerk"), statement(g))


# Weight, feature, and the function that adds the steps
OPERATIONS = [
    (30, None, single_statement),
    (25, None, transaction_block),
    (3, "many_rows", many_rows),
    (1, "many_tables", many_tables),
    (2, "large", lambda g: many_rows(g, large=True)),
    (0.5, "large", lambda g: many_tables(g, large=True)),
    (2, "large_objects", large_object),
]
