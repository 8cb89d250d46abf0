"""The load, and the record of what the servers have acknowledged."""

import itertools
import random
import threading

import psycopg2.errors

from servers import connect, query, wait_for

TABLE = "CREATE TABLE items (id int PRIMARY KEY, note text NOT NULL)"
# More than the tools fetch at once, so that they have delivered a part of the snapshot at the marker.
INITIAL_ROWS = 24000
LARGE_ROWS = 2000
SNAPSHOT_MARKER = "late in the snapshot"
STREAM_MARKER = "amid the large transaction"


def insert(rows):
    return "INSERT INTO items VALUES " + ", ".join(f"({key}, '{note}')" for key, note in rows)


def apply(rows, key, note):
    """A change is a key and its new note, which is None for a deletion.  No two changes are equal."""
    if note is None:
        rows.pop(key, None)
    else:
        rows[key] = note


class Writer:
    """Commits one transaction at a time, each on the next node, so the order of "transactions" is the commit order."""

    def __init__(self, server):
        self.ports = itertools.cycle(server.node_ports)
        self.connections = {}
        self.rows = {key: "initial" for key in range(INITIAL_ROWS)} | {INITIAL_ROWS - 2000: SNAPSHOT_MARKER}
        self.transactions = []
        self.keys = itertools.count(INITIAL_ROWS)
        self.changeable = list(range(0, INITIAL_ROWS - 2000, 500))
        self.random = random.Random(0)
        self.thread = None
        self.stopping = threading.Event()
        self.error = None
        query(server.port, TABLE)
        initial = list(self.rows.items())
        for first in range(0, INITIAL_ROWS, 2000):
            query(server.port, insert(initial[first:first + 2000]))

    def start(self):
        if not self.thread:
            self.stopping.clear()
            self.thread = threading.Thread(target=self._run, daemon=True)
            self.thread.start()

    def stop(self):
        if self.thread:
            self.stopping.set()
            self.thread.join()
            self.thread = None

    def advance(self):
        """Starts the load if necessary, and waits for some commits."""
        goal = len(self.transactions) + 9
        self.start()
        wait_for("the writer's commits", lambda: self.error or len(self.transactions) >= goal)
        if self.error:
            raise self.error

    def commit_large(self):
        """Leaves the load stopped."""
        self.stop()
        changes = [(next(self.keys), STREAM_MARKER if n == LARGE_ROWS // 2 else "large") for n in range(LARGE_ROWS)]
        self._commit(insert(changes), changes)

    def _run(self):
        try:
            while not self.stopping.wait(0.1):
                new, note = next(self.keys), f"transaction {len(self.transactions)}"
                updated, deleted = self.random.sample(self.changeable, 2)
                self.changeable[self.changeable.index(deleted)] = new
                # One row of each transaction is never changed again, so that its loss shows in the final state.
                inserted = [(next(self.keys), note), (new, note)]
                self._commit(f"{insert(inserted)}; UPDATE items SET note = '{note}' WHERE id = {updated};"
                             f"DELETE FROM items WHERE id = {deleted}", [*inserted, (updated, note), (deleted, None)])
        except Exception as error:
            self.error = error

    def _commit(self, sql, changes):
        wait_for("a commit", lambda: self._attempt(sql))
        for change in changes:
            apply(self.rows, *change)
        self.transactions.append(changes)

    def _attempt(self, sql):
        port = next(self.ports)
        connection = self.connections.pop(port, None) or connect(port)
        try:
            connection.cursor().execute(sql)
        except psycopg2.errors.UniqueViolation:
            pass  # An earlier attempt of unknown outcome has committed.
        self.connections[port] = connection
        return True
