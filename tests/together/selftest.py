#!/usr/bin/env -S python3 -B
"""Shows that the checks can fail, by damaging a stock server behind the clients' back.  The output is TAP."""

import contextlib
import io
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import psycopg2

import network
from deployment import HOME, SHOP
from options import PATIENCE, STOCK, Options
from oracle import Oracle, check_logs
from report import Stuck
from scenario import Scenario

# The beginning of the expected failure, and the damage that causes it
AFTER_THE_RUN = (
    ("acknowledged rows are missing from ledger", "DELETE FROM ledger WHERE id = (SELECT min(id) FROM ledger)"),
    ("the slot's consumer got rows twice, or rows that do not exist", "DELETE FROM ledger"),
    ("acknowledged rows are missing from job", "DELETE FROM job; DELETE FROM done"),
    ("rows are repeated in job", "INSERT INTO done VALUES ('twice'), ('twice')"),
    ("refused rows are in ticket", "INSERT INTO ticket VALUES (0, 'refused')"),
    ("tickets of two holders", "INSERT INTO ticket VALUES (1, 'second')"),
    ("balances that do not follow", "UPDATE account SET balance = 1000"),
    ("partial batches", "DELETE FROM bulk; INSERT INTO bulk VALUES ('one row', 1)"),
    ("the subscription differs", "INSERT INTO feed VALUES (0)"),
    ("transactions that are still prepared", "BEGIN; PREPARE TRANSACTION 'left'"),
)


class SelfTest:
    def __init__(self, directory: Path) -> None:
        self.scenario = Scenario(Options(seed=1, topology=STOCK, directory=directory, duration=3))
        self.server = self.scenario.deployment.nodes[0]
        self.results: list[bool] = []

    def expect(self, beginning: str, action: Callable[[], object]) -> None:
        """An empty beginning means that there must be no failure."""
        report = self.scenario.report
        report.failures.clear()
        with contextlib.redirect_stdout(io.StringIO()):
            try:
                action()
            except Stuck as error:
                report.fail(str(error))
        found = list(report.failures)
        self.results.append(any(failure.startswith(beginning) for failure in found) if beginning else not found)
        print(f"{'ok' if self.results[-1] else 'not ok'} {len(self.results)} - {beginning or 'no failure without damage'}")
        if not self.results[-1]:
            print(f"# found {found}")

    def wait_for_failure(self) -> None:
        deadline = time.monotonic() + PATIENCE
        while not self.scenario.report.failures and time.monotonic() < deadline:
            time.sleep(0.1)

    def hold_a_lock(self) -> None:
        context, options = self.scenario.context, self.scenario.options
        with contextlib.closing(psycopg2.connect(self.server.admin_conninfo(HOME))) as connection:
            connection.cursor().execute("LOCK done")
            self.scenario.progress.wait_until("nobody waits for the lock", lambda: [] if self.server.query(
                HOME, "SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'done'::regclass") else ["no"])
            context.options = replace(options, patience=5)
            try:
                self.scenario.progress.recovers()
            finally:
                context.options = options

    def cause_errors(self) -> None:
        self.server.query(HOME, "REVOKE INSERT ON ticket FROM app")
        self.wait_for_failure()
        self.server.query(HOME, "GRANT INSERT ON ticket TO app")
        self.scenario.progress.operations_end(time.monotonic(), "operations hang")

    def cause_errors_during_fault(self) -> None:
        self.scenario.context.phase += 1
        self.cause_errors()
        self.scenario.context.phase += 1

    def log_a_crash(self) -> None:
        with open(self.server.log, "a", encoding="utf-8") as log:
            print("LOG:  server process (PID 1) was terminated by signal 11: Segmentation fault", file=log)
        check_logs(self.scenario.context)

    def run(self) -> int:
        scenario = self.scenario
        oracle = Oracle(scenario.progress)
        self.expect("", lambda: (scenario.start(), scenario.inject_faults()))
        self.expect("operations still hang", self.hold_a_lock)
        self.expect("without a fault, a client got", self.cause_errors)
        self.expect("no fault explains", self.cause_errors_during_fault)
        self.expect("", lambda: (scenario.finish(), oracle.check(), check_logs(scenario.context)))
        scenario.context.history.refused[SHOP, "ticket"].add("refused")
        for failure, damage in AFTER_THE_RUN:
            self.server.query(SHOP, damage)
            self.expect(failure, oracle.check)
        self.expect("node N has logged a bug", self.log_a_crash)
        print(f"1..{len(self.results)}")
        return 0 if all(self.results) else 1


def main() -> int:
    if len(sys.argv) > 1:
        return network.run_as_init(lambda: SelfTest(Path(sys.argv[1])).run())
    if reason := network.obstacle():
        print(f"1..0 # SKIP {reason}")
        return 0
    with tempfile.TemporaryDirectory(prefix="mtm-together.", dir=os.environ.get("MTM_TEST_DIR")) as directory:
        return subprocess.call([*network.UNSHARE, __file__, directory])


if __name__ == "__main__":
    sys.exit(main())
