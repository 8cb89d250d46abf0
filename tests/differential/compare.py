"""Compares the contents of servers.  It uses nothing of the product, so it works with every release.

A column whose name begins with "any_" holds values that a second execution need not reproduce, such as random
numbers.  It must be equal on all nodes, but is not compared with the stock server.
"""

import os
import re
from collections import Counter

from history import Failure
from servers import pg_program, run_program

TABLES = """
    SELECT c.oid::regclass::text, pg_get_partition_constraintdef(c.oid),
           array_agg(ARRAY[quote_ident(attname), typname::text] ORDER BY attname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 JOIN pg_type t ON t.oid = atttypid
    WHERE relkind IN ('r', 'm') AND relispopulated AND relpersistence = 'p'
        AND nspname !~ '^(pg_.*|information_schema|mtm|bdr|bystander)$'
    GROUP BY c.oid"""

NOT_IN_DUMP = """
    SELECT concat_ws(' ', 'role', rolname, rolsuper, rolinherit, rolcanlogin, rolbypassrls, rolconnlimit, rolvaliduntil)
        FROM pg_roles
    UNION ALL SELECT concat_ws(' ', 'member', roleid::regrole, member::regrole, admin_option) FROM pg_auth_members
    UNION ALL SELECT concat_ws(' ', CASE WHEN setrole = 0 AND item ~ '^multimaster[.]' THEN 'consistency level' ELSE 'setting' END,
                               setrole::regrole, datname, item)
        FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) item
        WHERE item !~ '^mtm[.]xid_epochs='  -- the cluster's own record
    UNION ALL SELECT concat_ws(' ', 'extension', extname, extversion) FROM pg_extension
        WHERE extname NOT IN ('multimaster', 'bdr')
    UNION ALL SELECT concat_ws(' ', 'large object', oid, lomowner::regrole, lomacl, md5(lo_get(oid)))
        FROM pg_largeobject_metadata
    ORDER BY 1"""

# Types whose text form hides part of the value
EXACT_FORM = {"seg": "({0}, seg_lower({0}), seg_upper({0}))", "_seg": "({0}, seg_lower({0}[1]))"}

# A partition bound with such a constant changes when it is printed and parsed again.  These partitions are still
# compared with the stock server's.
INEXACT_CONSTANT = re.compile(r"'::(seg|tsquery)\b")


def read_definitions(server):
    dump = run_program(pg_program("pg_dump"), "--schema-only", "-N", "mtm", "-N", "bdr", "-N", "bystander", server.conninfo,
                       env=os.environ | {"PGOPTIONS": server.admin.options}).stdout
    noise = re.compile(r"$|--|\\|.* EXTENSION (IF NOT EXISTS )?(multimaster|bdr) ")
    return [line for line in dump.splitlines() if not noise.match(line)] + [
        line for line, in server.admin.rows(NOT_IN_DUMP)]


def row_text(columns):
    """An SQL expression that shows these columns, with a digest in place of a long row's tail."""
    row = "ROW(" + ", ".join(EXACT_FORM.get(kind, "{0}").format(name) for name, kind in columns) + ")::text"
    return f"(SELECT CASE WHEN octet_length(r) < 300 THEN r ELSE left(r, 250) || '... ' || md5(r) END FROM concat({row}) r)"


def read_rows(server):
    """Returns, for each row, the text of its reproducible columns and that of the others."""
    rows = []
    for table, bound, columns in server.admin.rows(TABLES):
        if bound and not INEXACT_CONSTANT.search(bound) and server.admin.rows(
                f"SELECT 1 FROM ONLY {table} WHERE NOT ({bound}) LIMIT 1"):
            raise Failure("a row is in the wrong partition", f"{table} on {server.name}")
        arbitrary = [column for column in columns if column[0].startswith("any_")]
        reproducible = [column for column in columns if column not in arbitrary]
        query = f"SELECT {row_text(reproducible)}, {row_text(arbitrary)} FROM ONLY {table}"
        rows += [(f"{table} {first}", second) for first, second in server.admin.rows(query)]
    return sorted(rows)


def require_equal(kind, one, lines, other, other_lines):
    if lines != other_lines:
        ours, theirs = Counter(lines), Counter(other_lines)
        detail = "".join(f"\nonly on {server.name}: {line}"
                         for server, extra in ((one, ours - theirs), (other, theirs - ours)) for line in list(extra)[:4])
        raise Failure(kind, detail or f"{one.name} and {other.name} have the same lines in a different order")


def compare(nodes, stock=None):
    """Fails unless the nodes, which must have applied everything, equal each other and the stock server."""
    first, *others = nodes
    definitions, rows = read_definitions(first), read_rows(first)
    for node in others:
        require_equal("definitions differ between nodes", first, definitions, node, read_definitions(node))
        require_equal("rows differ between nodes", first, [" ".join(row) for row in rows],
                      node, [" ".join(row) for row in read_rows(node)])
    if stock:
        require_equal("definitions differ from the stock server's",
                      stock, [line for line in read_definitions(stock) if "any_" not in line],
                      first, [line for line in definitions if "any_" not in line and not line.startswith("consistency level ")])
        require_equal("rows differ from the stock server's", stock, [row[0] for row in read_rows(stock)],
                      first, [row[0] for row in rows])


def compare_all(nodes, stock=None):
    """The same for every database."""
    names = nodes[0].databases()
    for server in nodes[1:] + [stock] * bool(stock):
        require_equal("the lists of databases differ", nodes[0], names, server, server.databases())
    compare(nodes, stock)
    for name in names:
        views, oracle = [node.in_database(name) for node in nodes], stock and stock.in_database(name)
        try:
            compare(views, oracle)
        finally:
            for view in filter(None, (*views, oracle)):
                view.admin.close()
