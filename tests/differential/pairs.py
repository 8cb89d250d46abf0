#!/usr/bin/env -S python3 -B
"""Runs a statement beside an open transaction, both on the writer, and compares with a stock server who waits and who fails.

The output is TAP.  pair_statements.py has the statements, and the differences that are allowed.
"""

import argparse
import random
import signal
import sys
import time
from collections import Counter
from concurrent import futures
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from history import Failure
from main import interrupted
from mode_sync.execute import settle
from pair_statements import CONTENTS, EXTENSIONS, EXTRA_FAILURES, EXTRA_WAITS, OBJECTS, OTHERS, ROLE_NAMES, ROLES, WRITES, Statement
from servers import Cluster, Stock, mtm
from session import PATIENCE, Session, SqlError

DATABASES = ("mydb", "other")
# How long a statement that may wait is given to end instead.  One that must not wait gets much longer.
GLANCE = 0.6


@dataclass(frozen=True)
class Pair:
    first: Statement
    second: Statement
    database: str
    name: str

    def fill(self, sql):
        return sql.format(s=self.name, r=f"{self.name}_")

    def __str__(self):
        return f"BEGIN; {self.fill(self.first.sql)} | in {self.database}: {self.fill(self.second.sql)} | COMMIT"

    def reason(self, exceptions):
        related = self.database == DATABASES[0] or ROLE_NAMES & self.first.uses & self.second.uses
        return next((reason for reason, applies in exceptions.items() if related and applies(self.first, self.second)), None)


@dataclass
class Result:
    """The SQLSTATEs are None for success."""

    waits: bool
    first: str
    second: str
    contents: list
    messages: str


def generate(seed, count):
    choice = random.Random(seed)
    for number in range(count):
        first = choice.choice(choice.choice((WRITES, [statement for statement in OTHERS if statement.in_block])))
        second = choice.choice(OTHERS if choice.random() < 0.8 else WRITES)
        yield Pair(first, second, choice.choices(DATABASES, (4, 1))[0], f"s{seed}_{number}")


def enumerate_pairs(seed, count):
    """The consecutive seeds from 1 on cover all pairs."""
    statements = WRITES + OTHERS
    pairs = [(first, second, database) for database in DATABASES for first in statements if first.in_block for second in statements]
    for number, pair in enumerate(pairs[(seed - 1) * count:seed * count]):
        yield Pair(*pair, f"s{seed}_{number}")


def attempt(session, sql):
    try:
        session.execute(sql)
    except SqlError as error:
        return error
    return None


def run(pair, server, pool, patience):
    """patience: after so long, a statement counts as waiting even if no lock of PostgreSQL shows that."""
    def connect(database):
        return Session(f"{server.conninfo} dbname={database}", {"search_path": f"{pair.name},ext"})

    with closing(connect(DATABASES[0])) as first, closing(connect(pair.database)) as second:
        first.execute(pair.fill(f"{ROLES}; {OBJECTS}"))
        if pair.database != DATABASES[0]:
            second.execute(pair.fill(OBJECTS))
        blocked = f"SELECT {first.value('SELECT pg_backend_pid()')} = ANY (pg_blocking_pids({second.value('SELECT pg_backend_pid()')}))"
        first.execute(pair.fill(f"BEGIN; {pair.first.sql}"))
        later = pool.submit(attempt, second, pair.fill(pair.second.sql))
        deadline = time.monotonic() + patience
        while futures.wait([later], 0.01).not_done and time.monotonic() < deadline and not server.admin.value(blocked):
            pass
        waits = not later.done()
        errors = attempt(first, "COMMIT"), later.result()
        return Result(waits, *(error and error.sqlstate for error in errors), first.rows(pair.fill(CONTENTS)),
                      "; ".join(str(error) for error in errors if error))


def judge(pair, ours, theirs):
    """Returns the reason of an allowed difference, or None if there is none."""
    def wrong(what):
        return Failure(what, f"{pair}\n# cluster: {ours}\n# stock:   {theirs}")

    if theirs.waits and not ours.waits:
        raise wrong("it does not wait")
    if ours.waits and not theirs.waits:
        if not pair.reason(EXTRA_WAITS):
            raise wrong("it waits")
        # The two have run in another order, so the second may find other objects.
        if ours.first or (ours.second or "").startswith(("40", "XX")):
            raise wrong("it fails although it has waited")
        return pair.reason(EXTRA_WAITS)
    if (ours.first, theirs.first) == ("40001", None) and ours.second == theirs.second and pair.reason(EXTRA_FAILURES):
        return pair.reason(EXTRA_FAILURES)
    # One server lets the second of two writers of a catalog row fail, with an internal error or a unique violation.
    # We may do better, and succeed or say which object exists or is missing.
    raced = theirs.second == "XX000" or (theirs.second == "23505" and pair.second.is_ddl and '"pg_' in theirs.messages)
    if ours.first != theirs.first or (ours.second != theirs.second and not (raced and (ours.second or "42").startswith(("42", "3F")))):
        raise wrong("it ends differently")
    if ours.contents != theirs.contents:
        raise wrong("the rows differ")
    return None


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="first seed")
    parser.add_argument("--seeds", type=int, default=1, help="number of seeds")
    parser.add_argument("--pairs", type=int, default=20, help="for each seed")
    parser.add_argument("--in-order", action="store_true", help="the seeds number the parts of a list of all pairs")
    parser.add_argument("--down", action="store_true", help="another node is down until the end of each seed")
    return parser.parse_args()


def main():
    arguments = parse_arguments()
    sys.stdout.reconfigure(line_buffering=True)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupted)
    results = []
    counts = Counter()

    def check(passed, name):
        results.append(passed)
        print(f"{'ok' if passed else 'not ok'} {len(results)} - {name}")

    cluster, stock = Cluster(), Stock()
    try:
        cluster.create("--standard", "--set=multimaster.heartbeat_recv_timeout=10s", "--set=autovacuum=off")
        stock.create(like=cluster.nodes[1])
        cluster.set_leader(1)
        writer = cluster.nodes[1]
        for server in (writer, stock):
            server.admin.execute(f"CREATE DATABASE {DATABASES[1]}")
            for database in DATABASES:
                with closing(server.in_database(database).admin) as session:
                    session.execute(EXTENSIONS)
        with futures.ThreadPoolExecutor(1) as pool:
            for seed in range(arguments.first, arguments.first + arguments.seeds):
                wrong = 0
                if arguments.down:
                    cluster.stop(3)
                for pair in (enumerate_pairs if arguments.in_order else generate)(seed, arguments.pairs):
                    theirs = run(pair, stock, pool, PATIENCE)
                    ours = run(pair, writer, pool, GLANCE if theirs.waits or pair.reason(EXTRA_WAITS) else PATIENCE / 6)
                    try:
                        counts[judge(pair, ours, theirs) or ("both wait" if theirs.waits else "neither waits")] += 1
                    except Failure as failure:
                        wrong += 1
                        print(f"# {failure}")
                if arguments.down:
                    cluster.start(3)
                settle(cluster)
                cluster.check_logs()
                check(not wrong, f"seed {seed}: {wrong} of {arguments.pairs} pairs differ")
        for database in DATABASES:
            # Not the indexes: replacing their functions makes them wrong on a stock server too.
            mtm("cluster", "verify", "-d", f"{writer.conninfo} dbname={database}")
        check(counts["both wait"] > 0 and counts["neither waits"] > 0, "the nodes are equal, and there were pairs with and without a wait")
    except (Failure, SqlError) as error:
        check(False, " ".join(str(error).split()))
        log = Path(__file__).resolve().parent / "log" / "pairs"
        log.mkdir(parents=True, exist_ok=True)
        cluster.save_logs(log)
        print(f"# the server logs are in {log}")
    finally:
        cluster.destroy()
        stock.destroy()
    for name, count in counts.most_common():
        print(f"# {count:5} {name}")
    print(f"1..{len(results)}")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
