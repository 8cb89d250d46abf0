#!/usr/bin/env -S python3 -B
"""Runs generated histories against a cluster and a stock server, and shrinks those that fail."""

import argparse
import importlib
import itertools
import os
import signal
import sys
import time
from collections import Counter
from pathlib import Path

from history import Failure, format_script, parse_script
from servers import Cluster, Stock
from session import SqlError
from shrink import Shrinker

HERE = Path(__file__).resolve().parent


class Testbed:
    """Keeps the servers from one history to the next, and replaces a cluster that cannot be emptied."""

    def __init__(self, mode):
        self.mode = mode
        self.cluster = None
        self.stock = None

    def discard_cluster(self):
        if self.cluster:
            self.cluster.destroy()
        self.cluster = None

    def close(self):
        self.discard_cluster()
        if self.stock:
            self.stock.destroy()

    def attempt(self, steps, counts, trace=lambda text: None, logs=None):
        """Runs a history on empty servers.  Returns its Failure, or None."""
        if not self.cluster:
            self.cluster = Cluster()
            self.mode.create(self.cluster)
        if not self.stock:
            self.stock = Stock()
            self.stock.create(like=self.cluster.nodes[1])
        self.stock.wipe()

        failure = self._failure_of(lambda: self.mode.run(steps, self.cluster, self.stock, counts, trace))
        unusable = self._failure_of(lambda: self.mode.reset(self.cluster))
        if failure and not unusable:
            # A difference that outlives the reset would make every later history fail.
            unusable = self._failure_of(self.cluster.verify)
        failure = failure or unusable
        if failure and logs:
            logs.mkdir(parents=True, exist_ok=True)
            self.cluster.save_logs(logs)
        if unusable:
            self.discard_cluster()
        return failure

    def _failure_of(self, work):
        try:
            try:
                work()
            finally:
                # A crash explains any other failure, and so replaces it.
                self.cluster.check_logs()
        except SqlError as error:
            return Failure(f"a query of the tester failed: {error.message}", error.sqlstate)
        except Failure as failure:
            return failure
        return None


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mode", default="sync", choices=[path.name[5:] for path in HERE.glob("mode_*")])
    parser.add_argument("--seeds", type=int, help="number of seeds (default: 20, or no limit with --minutes)")
    parser.add_argument("--first", type=int, help="first seed (default: 1, or a fresh one with --minutes)")
    parser.add_argument("--minutes", type=float, help="start no seed after this time")
    parser.add_argument("--without", default="", help="comma-separated features not to generate")
    parser.add_argument("--quick", action="store_true", help="leave out the features that take long")
    parser.add_argument("--shrink", type=float, default=300, metavar="SECONDS", help="time to shrink each failure")
    parser.add_argument("--script", type=Path, help="run this script instead of generating histories")
    parser.add_argument("--verbose", action="store_true", help="print each step and its outcome")
    arguments = parser.parse_args()

    mode = importlib.import_module(f"mode_{arguments.mode}")
    if "EXTENSION_DIR" not in os.environ:
        parser.error('run this program through "make differential" or with-release')
    if any(limit is not None and limit <= 0 for limit in (arguments.seeds, arguments.minutes)):
        parser.error("--seeds and --minutes must be greater than zero")
    arguments.without = set(filter(None, arguments.without.split(",")))
    if unknown := arguments.without - set(mode.FEATURES):
        parser.error(f"unknown feature {min(unknown)}; the features are {', '.join(sorted(mode.FEATURES))}")
    if arguments.quick:
        arguments.without |= set(mode.SLOW_FEATURES)
    if os.environ.get("MTM_RELEASE", "present") != "present":
        arguments.without |= {"strict", "databases"} & set(mode.FEATURES)
    if arguments.script:
        try:
            arguments.steps = parse_script(arguments.script.read_text(encoding="utf-8"))
        except (OSError, ValueError) as error:
            parser.error(f"could not read {arguments.script}: {error}")
    return mode, arguments


def histories(mode, arguments):
    """Yields the name and the steps of each history to run."""
    if arguments.script:
        yield f"script {arguments.script.stem}", arguments.steps
        return
    first = arguments.first
    if first is None:
        first = int(time.time()) * 1000 if arguments.minutes else 1
    started = time.monotonic()
    for seed in itertools.islice(itertools.count(first), arguments.seeds or (None if arguments.minutes else 20)):
        yield f"seed {seed}", mode.generate(seed, arguments.without)
        if arguments.minutes and time.monotonic() - started > 60 * arguments.minutes:
            return


def save_and_shrink(testbed, steps, failure, directory, seconds):
    path = directory / "history.sql"
    path.write_text(format_script(steps, str(failure)), encoding="utf-8")
    if seconds > 0:
        shrinker = Shrinker(steps, failure, lambda candidate: testbed.attempt(candidate, Counter()), seconds)
        path = directory / "shrunk.sql"
        try:
            shrinker.shrink()
        finally:
            path.write_text(format_script(shrinker.steps, str(shrinker.failure)), encoding="utf-8")
        print(f"shrunk from {len(steps)} to {len(shrinker.steps)} steps")
    print(f"the script is {path}")


def print_counts(counts):
    statements, committed = counts.pop("statements", 0), counts.pop("committed", 0)
    for name, count in sorted(counts.items()):
        print(f"{count:8} {name}")
    print(f"{committed} of {statements} statements committed ({committed / max(statements, 1):.1%})")


def interrupted(number, _):
    # A second signal must not interrupt the removal of the servers.
    for other in (signal.SIGINT, signal.SIGTERM):
        signal.signal(other, signal.SIG_IGN)
    sys.exit(128 + number)


def main():
    mode, arguments = parse_arguments()
    sys.stdout.reconfigure(line_buffering=True)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupted)
    testbed = Testbed(mode)
    counts = Counter()
    passed = failed = 0
    try:
        for name, steps in histories(mode, arguments):
            directory = HERE / "log" / f"{arguments.mode}-{name.replace(' ', '-')}"
            started = time.monotonic()
            failure = testbed.attempt(steps, counts, print if arguments.verbose else lambda text: None, directory)
            if failure:
                failed += 1
                print(f"differential: {name} failed: {failure}")
                save_and_shrink(testbed, steps, failure, directory, arguments.shrink)
                # Hidden damage must not be blamed on the next seed.
                testbed.discard_cluster()
            else:
                passed += 1
                print(f"{name}: ok, {len(steps)} steps, {time.monotonic() - started:.1f} s")
    except (Failure, SqlError) as error:
        sys.exit(f"error: could not set up the servers: {error}")
    finally:
        testbed.close()
        print_counts(counts)
        print(f"differential: {passed} seeds passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
