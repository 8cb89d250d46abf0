"""Keeps a transaction prepared at every moment of a concurrent statement, and so also across its last step.

Each transaction ends only after the next one is prepared.  They hold a writer's lock on all tables, but change nothing,
so that the stock server can do without them.
"""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

TABLES = "SELECT string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relnamespace = to_regnamespace('app') AND relkind = 'r'"


@contextmanager
def prepared_across(server, counts):
    done = threading.Event()

    def relay(session, tables):
        previous = None
        for name in (f"relay{n}" for n in itertools.count()):
            # PREPARE can lose against a step of the statement.
            prepared = not done.is_set() and not session.run(
                ["BEGIN", f"LOCK {tables} IN ROW EXCLUSIVE MODE NOWAIT", f"PREPARE TRANSACTION '{name}'"]).error
            if previous:
                session.execute(f"COMMIT PREPARED '{previous}'")
            previous = name if prepared else None
            counts["transactions prepared across a concurrent statement"] += prepared
            if done.wait(0.02) and not previous:
                return

    with closing(server.session()) as session, ThreadPoolExecutor(1) as pool:
        running = pool.submit(relay, session, session.value(TABLES))
        try:
            yield
        finally:
            done.set()
        running.result()
