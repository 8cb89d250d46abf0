"""A client on every running node that reads and writes a table of its own, which no history names.

On a stock server, no step could make it fail, and no open transaction could make it wait.
"""

import threading
from contextlib import contextmanager

from history import Failure
from session import SqlError

PAUSE = 0.05


class Bystander:
    def __init__(self, cluster):
        self.cluster = cluster
        # In a relaxed cluster, one of them makes strong reads too.
        self.sessions = {n: node.session({"multimaster.read_consistency": "strong"} if n == 2 else {})
                         for n, node in cluster.nodes.items()}
        self.commits = dict.fromkeys(cluster.nodes, 0)
        self.lock = threading.Lock()

    def create_tables(self):
        self.cluster.nodes[1].admin.execute("CREATE SCHEMA bystander;" + "".join(
            f"CREATE TABLE bystander.t{n} (id int PRIMARY KEY, n int); INSERT INTO bystander.t{n} VALUES (1, 0);"
            for n in self.sessions))

    def commit(self):
        """Commits once on every running node."""
        with self.lock:
            for n in self.sessions.keys() - self.cluster.down:
                try:
                    stored = self.sessions[n].value(f"UPDATE bystander.t{n} SET n = n + 1 RETURNING n")
                except SqlError as error:
                    raise Failure(f"the bystander is disturbed: {error}", f"on node {n}") from None
                self.commits[n] += 1
                if stored != self.commits[n]:
                    raise Failure("the bystander reads a wrong value", f"{stored} after {self.commits[n]} commits on node {n}")

    @contextmanager
    def running(self):
        """Keeps committing while the caller runs a step."""
        done = threading.Event()
        failures = []

        def client():
            try:
                while not done.wait(PAUSE):
                    self.commit()
            except Failure as failure:
                failures.append(failure)

        thread = threading.Thread(target=client, daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        if failures:
            raise failures[0]
