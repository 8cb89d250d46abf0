"""Runs statements on a stock server and through node 1, and compares the table locks of the two.

The locks of the stock server's session are the expectation for the proxies on the other nodes.  Both are read by a
second connection before the transaction ends.  It sees the committed catalogs, and so exactly the relations that
existed before the transaction, under the names that they had then.
"""

import re
import time
from collections import Counter
from dataclasses import dataclass

from psycopg2.extensions import TRANSACTION_STATUS_IDLE, TRANSACTION_STATUS_INTRANS

from history import Failure
from servers import wait_until
from session import CONNECTION_LOST, SqlError

MODES = ["ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE", "SHARE", "SHARE ROW EXCLUSIVE",
         "EXCLUSIVE", "ACCESS EXCLUSIVE"]
READS_AND_WRITES = frozenset(MODES[:3])
EVERYTHING = frozenset(MODES)

# What each mode of pg_locks conflicts with.  Weaker modes stay on their own node.
CONFLICTS = {
    "ShareUpdateExclusiveLock": frozenset(MODES[3:]),
    "ShareLock": frozenset(MODES[2:]) - {"SHARE"},
    "ShareRowExclusiveLock": frozenset(MODES[2:]),
    "ExclusiveLock": frozenset(MODES[1:]),
    "AccessExclusiveLock": EVERYTHING,
}
# Any union of these sets is one of them.
MODE_NAMES = dict(zip(CONFLICTS.values(), MODES[3:])) | {frozenset(): "none"}

MISSING, STRONGER, MISSING_FOR_DDL = "missing", "stronger", "missing for DDL only"

RELATION_KINDS = {"r": "table", "p": "partitioned table", "i": "index", "I": "partitioned index", "S": "sequence",
                  "v": "view", "m": "materialized view", "f": "foreign table", "c": "composite type",
                  "t": "TOAST table"}

# The name of a TOAST table contains an OID, so it is identified by its owner, and so is its index.
LOCKS = """
    SELECT c.relkind, format('%s.%I', t.relnamespace::regnamespace, t.relname),
           CASE WHEN c.oid = t.oid THEN NULL
                WHEN c.relnamespace = 'pg_toast'::regnamespace THEN '(TOAST)' ELSE quote_ident(c.relname) END, l.mode
    FROM pg_locks l JOIN pg_class c ON c.oid = l.relation,
         LATERAL (SELECT coalesce((SELECT indrelid FROM pg_index WHERE indexrelid = c.oid), c.oid) AS oid) AS heap,
         pg_class t
    WHERE t.oid = CASE WHEN c.relnamespace = 'pg_toast'::regnamespace
                       THEN (SELECT oid FROM pg_class WHERE reltoastrelid = heap.oid) ELSE heap.oid END
      AND l.locktype = 'relation' AND l.granted AND l.mode IN {modes} AND l.pid IN ({holders})
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
      AND t.oid >= 16384 AND t.relpersistence = 'p' AND t.relnamespace::regnamespace::text <> 'mtm'"""
PROXIES = "SELECT pid FROM pg_stat_get_activity(NULL) WHERE application_name = 'multimaster table locks of node 1'"

# A statement that locks a system catalog can block the observer.
OBSERVER_SETTINGS = {"search_path": "pg_catalog", "lock_timeout": "500ms", "enable_seqscan": "on", "work_mem": "4MB",
                     "enable_indexscan": "on", "plan_cache_mode": "force_generic_plan",
                     "multimaster.allow_stale_reads": "on", "multimaster.read_consistency": "local"}
LOCK_NOT_AVAILABLE = "55P03"

# The cluster has refused the statement before it had any effect.
REFUSED = ("0A000", "55000")

# Statements that must begin their own transactions
NOT_IN_BLOCK = ("25001", "2D000")

# How long a proxy may take to release the locks of a subtransaction that was rolled back
RELEASE_SECONDS = 1


def pattern(text):
    return re.compile(text, re.IGNORECASE | re.DOTALL)


IGNORED = pattern(r"(CREATE|ALTER|DROP) (DATABASE|SUBSCRIPTION|SYSTEM)\b|(COMMIT|ROLLBACK) PREPARED|"
                  r"SET (client_encoding|NAMES)|(INSERT|WITH|UPDATE)\b.*\b(generate_series|RECURSIVE)\b")
ON_EACH_NODE = pattern(r"(CREATE|DROP) TABLESPACE\b")
DDL = pattern(r"(CREATE|ALTER|DROP|TRUNCATE|LOCK|COMMENT|GRANT|REVOKE|REFRESH|REINDEX|CLUSTER|REASSIGN|SECURITY|IMPORT|"
              r"DO)\b|SELECT\b.*\bINTO\b|EXPLAIN\b.*\bANALY[SZ]E\b.*\bCREATE\b")
COMMIT = pattern(r"(COMMIT|END|PREPARE TRANSACTION)\b")
# Rows decide whether some DDL succeeds, and the rest sets up the session for it.
CONTEXT = pattern(r"(INSERT|UPDATE|DELETE|MERGE|SET|RESET|DISCARD|PREPARE|DEALLOCATE|BEGIN|START|SAVEPOINT|RELEASE|"
                  r"ROLLBACK|ABORT)\b")
ROUTINE_WITH_DDL = pattern(r"CREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE) (?:\w+\.)?(\w+)"
                           r".*\b(?:CREATE|ALTER|DROP|TRUNCATE|LOCK|REFRESH) ")


@dataclass(frozen=True, order=True)
class Difference:
    verdict: str
    relation_kind: str
    relation: str
    expected: str
    actual: str

    def __str__(self):
        return f"{self.verdict}: {self.relation_kind} {self.relation}: stock {self.expected}, proxy {self.actual}"


def differences(expected, actual):
    """The arguments map (kind, table, index or TOAST) to the modes that the locks on this relation conflict with."""
    def excludes_all(locks, table):
        return any(key[1:] == (table, None) and modes == EVERYTHING for key, modes in locks.items())

    for key in expected.keys() | actual.keys():
        kind, table, part = key
        theirs, ours = expected.get(key, frozenset()), actual.get(key, frozenset())
        verdicts = []
        if theirs - ours and not (part and excludes_all(actual, table)):
            verdicts.append(MISSING if (theirs - ours) & READS_AND_WRITES else MISSING_FOR_DDL)
        if ours - theirs and not (part and excludes_all(expected, table)):
            verdicts.append(STRONGER)
        for verdict in verdicts:
            yield Difference(verdict, RELATION_KINDS[kind], f"{part} of {table}" if part else table,
                             MODE_NAMES[theirs], MODE_NAMES[ours])


class Observer:
    def __init__(self, server, holders):
        self.name = server.name
        self.session = server.session(OBSERVER_SETTINGS)
        self.session.execute(f"PREPARE locks (int) AS {LOCKS.format(modes=tuple(CONFLICTS), holders=holders)}")

    def locks(self, pid=0):
        locks = {}
        for kind, table, part, mode in self.session.rows(f"EXECUTE locks({pid})"):
            locks[kind, table, part] = locks.get((kind, table, part), frozenset()) | CONFLICTS[mode]
        return locks


def error_of(session, statement):
    try:
        session.execute(statement)
    except SqlError as error:
        if error.sqlstate == CONNECTION_LOST:
            raise Failure("a connection was lost", f"{session.conninfo}: {statement}: {error}") from None
        return error
    return None


def status(session):
    return session.connection.info.transaction_status if session.connection else TRANSACTION_STATUS_IDLE


class Oracle:
    """Keeps the two servers in step: what fails on one of them has no effect on the other.

    "found" collects (place, statement, difference), and "refused" (place, statement, error) of the statements that
    only the cluster rejects.
    """

    def __init__(self, cluster, stock, settings, returning=None):
        self.returning = returning
        self.other_nodes = [node for n, node in cluster.nodes.items() if n not in (1, returning and returning.n)]
        # Otherwise a strict cluster would ignore UNLOGGED, and so run another statement than the stock server.
        self.ours = cluster.nodes[1].session(settings | {"multimaster.share_unlogged_tables": "off"})
        self.theirs = stock.session(settings)
        self.stock_observer = Observer(stock, "$1")
        self.observers = [Observer(node, PROXIES) for node in self.other_nodes]
        self.counts = Counter()
        self.found = []
        self.refused = []
        self.routines_with_ddl = set()
        self.reported = set()           # the differences of the open transaction, as of its previous statement
        self.proxies_used = False
        self.rolled_back = False
        self.place = None

    def reconnect(self):
        self.ours.close()
        self.theirs.close()

    def run(self, place, statement):
        self.place = place
        text = " ".join(statement.split())
        if routine := ROUTINE_WITH_DDL.match(text):
            self.routines_with_ddl.add(routine[1].lower())
        is_ddl = DDL.match(text) or self._calls_ddl(text)
        if IGNORED.match(text) or not (is_ddl or COMMIT.match(text) or CONTEXT.match(text)):
            self.counts["skipped"] += 1
            return

        self.counts["run"] += 1
        in_block = status(self.theirs) != TRANSACTION_STATUS_IDLE
        if not in_block:
            self._await_release()
        if COMMIT.match(text):
            self._commit(statement if text.upper().endswith("AND CHAIN") else "COMMIT", statement)
        elif ON_EACH_NODE.match(text) and not in_block:
            self._on_each_node(statement)
        elif not is_ddl:
            self.rolled_back |= text.upper().startswith("ROLLBACK")
            (self._in_block if in_block else self._alone)(statement)
        elif not in_block:
            self._wrapped(statement)
        elif self._in_block(statement):
            self._compare(statement)

    def _calls_ddl(self, text):
        return (re.match(r"(SELECT|CALL)\b", text, re.IGNORECASE) and
                self.routines_with_ddl.intersection(re.findall(r"(\w+) ?\(", text.lower())))

    def _await_release(self):
        """A proxy releases its locks some time after the transaction has ended."""
        if self.proxies_used:
            for observer in self.observers:
                wait_until(f"a proxy on {observer.name} keeps its locks", observer.locks)
        self.proxies_used = self.rolled_back = False
        self.reported = set()

    def _refusal(self, statement, error):
        self.counts["failed on the cluster only"] += 1
        self.refused.append((self.place, statement, error))

    def _alone(self, statement):
        """The cluster goes first, because the statement cannot be undone.  It may also fail after it has committed."""
        error = error_of(self.ours, statement)
        if (error and error.sqlstate in REFUSED) or error_of(self.theirs, statement):
            self.counts["failed outside a transaction block"] += 1
        elif error:
            self._refusal(statement, error)

    def _on_each_node(self, statement):
        self._alone(statement)
        for node in self.other_nodes:
            node.admin.execute("SET allow_in_place_tablespaces = on")
            error_of(node.admin, statement)

    def _in_block(self, statement):
        """Returns whether the statement has succeeded on both servers."""
        if error_of(self.theirs, statement):
            self.counts["failed on the stock server"] += 1
            survivor = self.ours
        elif error := error_of(self.ours, statement):
            self._refusal(statement, error)
            survivor = self.theirs
        else:
            return True
        self.proxies_used = True
        if status(survivor) == TRANSACTION_STATUS_INTRANS:
            error_of(survivor, "SELECT 1 / 0")
        return False

    def _wrapped(self, statement):
        self.theirs.execute("BEGIN")
        if error := error_of(self.theirs, statement):
            self.theirs.execute("ROLLBACK")
            if error.sqlstate in NOT_IN_BLOCK:
                self.counts["cannot run in a transaction block"] += 1
                self.proxies_used = True
                self._alone(statement)
            else:
                self.counts["failed on the stock server"] += 1
            return
        self.ours.execute("BEGIN")
        if error := error_of(self.ours, statement):
            self._refusal(statement, error)
            self.proxies_used = True
            self.ours.execute("ROLLBACK")
            self.theirs.execute("ROLLBACK")
        else:
            self._compare(statement)
            self._commit("COMMIT", statement)

    def _commit(self, command, statement):
        if self.returning and status(self.ours) == TRANSACTION_STATUS_INTRANS:
            self.returning.before_commit(self.ours, self.place, statement)
        if error := error_of(self.ours, command):
            # A deferred constraint or a misplaced COMMIT would have failed on the stock server too.
            if not error.sqlstate.startswith(("23", "25")):
                self._refusal(statement, error)
            error_of(self.ours, "ROLLBACK")
            command = "ROLLBACK"
        error_of(self.theirs, command)
        self.rolled_back = True         # for a chained transaction

    def _compare(self, statement):
        deadline = time.monotonic() + (RELEASE_SECONDS if self.rolled_back else 0)
        self.rolled_back = False
        try:
            expected = self.stock_observer.locks(self.theirs.connection.info.backend_pid)
            while True:
                held = [observer.locks() for observer in self.observers]
                present = {difference for actual in held for difference in differences(expected, actual)}
                new = present - self.reported
                if time.monotonic() >= deadline or all(difference.verdict != STRONGER for difference in new):
                    break
                time.sleep(0.01)
        except SqlError as error:
            if error.sqlstate != LOCK_NOT_AVAILABLE:
                raise
            self.counts["not observable, because a system catalog is locked"] += 1
            self.proxies_used = True
            return
        self.proxies_used |= any(held)
        self.reported = present
        self.counts["compared"] += 1
        self.counts["compared, with a lock on the stock server"] += bool(expected)
        self.counts["equal"] += not new
        self.found += [(self.place, statement, difference) for difference in sorted(new)]
