"""Compares each node with what the clients were told, after they have ended.

Equal nodes could all have lost the same row, so the product's own comparison is only the last of these checks.
"""

import re
from collections import Counter
from collections.abc import Iterable

from clients import Client, Context
from commands import attempt, mtm_program
from deployment import DATABASES, HOME, SHOP
from progress import Progress
from servers import Server
from workloads import AMOUNT, BALANCE, BULK_ROWS, BY_NAME, consume

# Where the tokens are that clients have recorded for a table
TOKENS = {"ledger": "SELECT token FROM ledger", "movement": "SELECT token FROM movement",
          "ticket": "SELECT token FROM ticket", "job": "SELECT token FROM job UNION ALL TABLE done"}

# Queries that must return nothing
VIOLATIONS = {
    "balances that do not follow from the movements": f"""
        SELECT id, balance FROM account WHERE balance <> {BALANCE} + {AMOUNT} * (
            (SELECT count(*) FROM movement WHERE target = id) - (SELECT count(*) FROM movement WHERE source = id))""",
    "partial batches": f"SELECT batch, count(*) FROM bulk GROUP BY batch HAVING count(*) <> {BULK_ROWS}",
    "tickets of two holders of the advisory lock": "SELECT n FROM ticket GROUP BY n HAVING count(*) > 1",
    "transactions that are still prepared": "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()",
}

BUG_IN_LOG = re.compile(r"PANIC|TRAP:|terminated by signal|server process .* exited with|stack smashing|Please report|"
                        r"WARNING:  .*(\bleak|not closed|still active|seem to remain|SPI stack|GUC nest level|"
                        r"missing lock|own a lock|chunk end)")


def check_logs(context: Context) -> None:
    for server in context.deployment.members:
        lines = server.log.read_text(errors="replace").splitlines() if server.log.exists() else []
        for line in filter(BUG_IN_LOG.search, lines):
            context.report.fail(f"{server.name} has logged a bug: {line}")


class Oracle:
    def __init__(self, progress: Progress) -> None:
        self.progress = progress
        self.context = progress.context
        self.history = self.context.history
        self.deployment = progress.deployment

    def _expect_none(self, what: str, found: Iterable[object]) -> None:
        examples = sorted(map(str, found))
        self.context.report.check(not examples, f"{what} ({len(examples)}): {', '.join(examples[:5])}")

    def _check_rows(self, node: Server, database: str) -> None:
        place = f"on {node.name} in {database}"
        for table, query in TOKENS.items():
            stored = Counter(token for token, in node.query(database, query))
            self._expect_none(f"acknowledged rows are missing from {table} {place}",
                              self.history.acknowledged[database, table] - stored.keys())
            self._expect_none(f"refused rows are in {table} {place}", self.history.refused[database, table] & stored.keys())
            self._expect_none(f"rows are repeated in {table} {place}", (token for token in stored if stored[token] > 1))
        for what, query in VIOLATIONS.items():
            self._expect_none(f"{what} {place}", node.query(database, query))

    def _check_subscription(self) -> None:
        self.progress.subscription_catches_up()
        feed = "SELECT n FROM feed ORDER BY n"
        published = self.deployment.publisher.query(SHOP, feed)
        self._expect_none("the subscription differs from its publisher",
                          (node.name for node in self.deployment.nodes if node.query(SHOP, feed) != published))

    def _check_consumer(self) -> None:
        stored = Counter(token for token, in self.deployment.nodes[0].query(SHOP, TOKENS["ledger"]))
        consumer = Client(self.context, BY_NAME["consume"], SHOP, 0)

        def missing() -> list[str]:
            if stored - self.history.consumed:
                consume(consumer)
            return sorted(stored - self.history.consumed)[:5]

        self.progress.wait_until("the slot's consumer still misses rows", missing)
        self._expect_none("the slot's consumer got rows twice, or rows that do not exist", self.history.consumed - stored)

    def _check_cluster(self) -> None:
        nodes, wait_until = self.deployment.nodes, self.progress.wait_until
        if expected := self.history.work_mem:
            wait_until(f"work_mem is not {expected}", lambda: [
                f"{node.name} has {value}" for node in nodes if (value := node.value(HOME, "SHOW work_mem")) != expected])
        leftovers = "SELECT name FROM mtm.builds WHERE ended_at IS NULL UNION SELECT l::text FROM mtm.locks l"
        wait_until("locks or builds remain", lambda: [
            f"{node.name}, {database}: {row}" for node in nodes for database in DATABASES
            for row, in node.query(database, leftovers)])
        for command in ("cluster verify --indexes --quiet", "status --wait"):
            code, output = attempt(mtm_program(), *command.split(), "-d", nodes[0].conninfo(HOME))
            self.context.report.check(code == 0, f'in the end, "mtm {command}" has exit code {code}: {output[-1500:]}')

    def check(self) -> None:
        for node in self.deployment.nodes:
            for database in DATABASES:
                self._check_rows(node, database)
        self._check_subscription()
        self._check_consumer()
        if self.deployment.is_cluster:
            self._check_cluster()
