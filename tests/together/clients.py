"""Clients, what they were told, and which errors they may get.

Clients have no timeouts, so that a hang stays visible.
"""

import contextlib
import itertools
import random
import re
import threading
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import psycopg2
from psycopg2.extensions import TRANSACTION_STATUS_IDLE

from commands import CommandFailed
from deployment import Deployment, Route
from report import Report, one_line
from servers import Rows

# After these errors the transaction must be absent.
NOT_COMMITTED = {"40001", "40P01", "57P03", "57014"}

# What a fault may cause besides a lost connection.  08P01 is PgBouncer's code for all its errors.
DURING_FAULTS = NOT_COMMITTED | {"57P01", "57P02", "08006", "08007", "08P01"}

# libpq reports no SQLSTATE for a login.  After these refusals it would not try the next host.
FINAL_REFUSAL = re.compile(r"does not exist|authentication failed|too many|permission denied")


@dataclass(frozen=True)
class Workload:
    """One kind of client.  "expected" has the SQLSTATEs that it can get on a single healthy server too."""

    operation: Callable[["Client"], None]
    mean_pause: float
    databases: tuple[str, ...]
    clients_per_database: int = 1
    expected: tuple[str, ...] = ()
    expected_during_faults: tuple[str, ...] = ()
    needs_cluster: bool = False

    @property
    def name(self) -> str:
        return self.operation.__name__


class History:
    """What the clients know.  The oracle compares the databases with it."""

    def __init__(self) -> None:
        self.acknowledged: dict[tuple[str, str], set[str]] = defaultdict(set)   # tokens by database and table
        self.refused: dict[tuple[str, str], set[str]] = defaultdict(set)
        self.greatest_id: dict[str, int] = defaultdict(int)                     # by database
        self.preparing: set[str] = set()                                        # transactions whose client is alive
        self.consumed: Counter[str] = Counter()                                 # tokens received from the slot
        self.consumed_lsn = 0
        self.work_mem: str | None = None                                        # None if the last change has failed


class Context:
    """What the clients of a run share."""

    def __init__(self, deployment: Deployment, report: Report) -> None:
        self.deployment = deployment
        self.options = deployment.options
        self.report = report
        self.history = History()
        self.phase = 0                          # odd from the start of a fault until the cluster has recovered
        self.finishing = threading.Event()      # each client ends after one more successful operation


class Client(threading.Thread):
    """Repeats one operation, and sometimes changes its route."""

    def __init__(self, context: Context, workload: Workload, database: str, number: int) -> None:
        super().__init__(name=f"{workload.name}.{database}.{number}", daemon=True)
        self.context = context
        self.workload = workload
        self.database = database
        self.random = random.Random(f"{context.options.seed} {self.name}")
        self.route = self.any_route()
        self.connections: dict[Route, Any] = {}
        self.busy_since: float | None = None
        self.doing = ""
        self.last_error = ""
        self.successes = 0
        self.longest = 0.0
        self._tokens = itertools.count()

    def __str__(self) -> str:
        return f"{self.name} ({self.doing:.90})"

    def any_route(self) -> Route:
        return self.random.choice(self.context.deployment.routes)

    def new_token(self) -> str:
        return f"<{self.name}-{next(self._tokens)}>"

    def check(self, good: object, failure: str) -> None:
        self.context.report.check(good, f"{failure}: {self}")

    def connect(self, route: Route, database: str, user: str = "app", **arguments: Any) -> Any:
        return psycopg2.connect(route.conninfo(database, user), application_name=self.name, **arguments)

    def sql(self, statement: str, route: Route | None = None, user: str = "app") -> Rows:
        route = route or self.route
        self.doing = f"{route.name}: {statement}"
        if route not in self.connections:
            self.connections[route] = self.connect(route, self.database, user)
            self.connections[route].autocommit = True
        cursor = self.connections[route].cursor()
        cursor.execute(statement)
        return cursor.fetchall() if cursor.description else []

    @contextlib.contextmanager
    def recording(self, table: str) -> Iterator[str]:
        """Provides a token for the block to commit into a table, and records what the client was told."""
        token, history = self.new_token(), self.context.history
        try:
            yield token
        except psycopg2.Error as error:
            if error.pgcode in NOT_COMMITTED:
                history.refused[self.database, table].add(token)
            raise
        history.acknowledged[self.database, table].add(token)

    def reset_connections(self) -> None:
        """Like a pool, keeps the connections that still work."""
        for route, connection in list(self.connections.items()):
            try:
                if connection.get_transaction_status() != TRANSACTION_STATUS_IDLE:
                    self.sql("ROLLBACK", route)
                self.sql("SELECT pg_advisory_unlock_all()", route)
            except psycopg2.Error:
                self.connections.pop(route).close()

    def _judge(self, error: Exception, calm: bool) -> None:
        sqlstate = getattr(error, "pgcode", None)
        self.last_error = f"{sqlstate or '-'} {one_line(error):.400}"
        if sqlstate in self.workload.expected:
            return
        report, description = self.context.report, f"{self.last_error}: {self}"
        report.write("errors.txt", f"{'calm' if calm else 'fault'} {description}")
        if calm:
            report.fail(f"without a fault, a client got {description}")
        elif not self._fault_explains(sqlstate, str(error)):
            report.fail(f"no fault explains {description}")

    def _fault_explains(self, sqlstate: str | None, message: str) -> bool:
        if sqlstate:
            return sqlstate in DURING_FAULTS or sqlstate in self.workload.expected_during_faults
        return not FINAL_REFUSAL.search(message)

    def _operate(self, phase: int) -> bool:
        """Returns whether the operation has succeeded."""
        try:
            self.workload.operation(self)
            return True
        except (psycopg2.Error, CommandFailed) as error:
            self._judge(error, calm=phase == self.context.phase and phase % 2 == 0)
        self.reset_connections()
        self.route = self.any_route()
        return False

    def _repeat(self) -> None:
        context, pause = self.context, self.workload.mean_pause
        phase = context.phase
        while True:
            is_last = context.finishing.wait(self.random.uniform(0, 2 * pause))
            self.busy_since = began = time.monotonic()
            if phase != context.phase:
                phase = context.phase
                self.reset_connections()
            if self.random.random() < min(0.5, pause / 5):
                self.route = self.any_route()
            succeeded = self._operate(phase)
            self.successes += succeeded
            self.longest = max(self.longest, time.monotonic() - began)
            self.busy_since = None
            if is_last and succeeded:
                return
            if is_last:
                time.sleep(0.3)

    def run(self) -> None:
        try:
            self._repeat()
        except Exception:
            # The run must not pass with a client missing.
            self.context.report.fail(f"client {self} has died: {traceback.format_exc()}")
            self.busy_since = None
        self.close()

    def close(self) -> None:
        while self.connections:
            self.connections.popitem()[1].close()
