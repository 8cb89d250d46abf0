#!/usr/bin/env -S python3 -B
"""Compares the table locks that DDL holds on other nodes with those of a stock server.  The output is TAP."""

import argparse
import configparser
import os
import re
import signal
import sys
import time
from collections import defaultdict
from pathlib import Path

import mode_sync
import psql_script
from history import Failure
from lock_oracle import MISSING_FOR_DDL, Oracle
from main import interrupted
from mode_sync.execute import install_extension, settle
from returning import ReturningNode
from servers import Cluster, Stock, default_kind
from session import SqlError

HERE = Path(__file__).resolve().parent

CLUSTERS = {"standard": ("--standard",), "strict": ("--consistency", "strict"), "relaxed": ("--consistency", "relaxed"),
            "async": ("--mode", "eventual")}
CLUSTER_SETTINGS = ("autovacuum=off", "max_locks_per_transaction=256", "multimaster.heartbeat_recv_timeout=10s")

# These need several clients or a node that is down, take long, or change the consistency level.
NOT_GENERATED = {"concurrency", "outages", "strict", "databases", "many_tables", *mode_sync.SLOW_FEATURES}
END_OF_STEP = ("ROLLBACK", "RESET SESSION AUTHORIZATION", "RESET ROLE", "RESET ALL", "DISCARD TEMP")

# The words that make up the kind of a statement
KEYWORDS = set("""ADD ALTER ATTACH CALL CASCADE CHECK CLUSTER COLLATION COLUMN COMMENT CONCURRENTLY CONSTRAINT CREATE
    DEFAULT DETACH DISABLE DO DOMAIN DROP ENABLE EXPLAIN EXTENSION FOREIGN FUNCTION GRANT IDENTITY INDEX INHERIT INHERITS
    KEY LOCK LOGGED MATERIALIZED NULL OPERATOR OWNED OWNER PARTITION POLICY PRIMARY PUBLICATION REASSIGN REFERENCES
    REFRESH REINDEX RENAME REPLACE RESET REVOKE RULE SCHEMA SECURITY SELECT SEQUENCE SERVER SET STATISTICS TABLE
    TABLESPACE TRIGGER TRUNCATE TYPE UNIQUE UNLOGGED VALIDATE VIEW""".split())


def kind_of(statement):
    words = re.findall(r"\w+", re.sub(r"\$\w*\$.*|'[^']*'|\bAS\b.*", "", statement.upper(), flags=re.DOTALL))
    return " ".join([word for word in words if word in KEYWORDS][:5])


def one_line(statement):
    return " ".join(statement.split())


class Rules:
    """The allowed differences.  locks_allowed.ini describes the format."""

    def __init__(self, path, mode):
        parser = configparser.ConfigParser(interpolation=None)
        parser.read_string(path.read_text(encoding="utf-8"), str(path))
        self.rules = []
        for name in parser.sections():
            rule = parser[name]
            if set(rule) - {"modes"} != {"statement", "difference", "reason"}:
                sys.exit(f"{path}: [{name}] needs statement, difference and reason, and may have modes")
            if mode in rule.get("modes", mode).split():
                self.rules.append((re.compile(rule["statement"], re.IGNORECASE), re.compile(rule["difference"]),
                                   one_line(rule["reason"])))

    def reason(self, statement, difference):
        return next((reason for statements, differences, reason in self.rules
                     if statements.search(one_line(statement)) and differences.search(str(difference))), None)

    def forbid(self, statement, difference):
        return difference.verdict != MISSING_FOR_DDL and not self.reason(statement, difference)


def run_script(oracle, path):
    for line, statement in psql_script.statements(path.read_text(encoding="utf-8", errors="replace")):
        if statement == psql_script.RECONNECT:
            oracle.reconnect()
        else:
            oracle.run(f"{path.name}:{line}", statement)
    oracle.reconnect()


def run_seed(oracle, seed):
    for number, step in enumerate(mode_sync.generate(seed, NOT_GENERATED), 1):
        if step.action == "install":
            install_extension(step)
        elif step.action == "sql":
            for statement in step.sql:
                oracle.run(f"seed {seed}, step {number}", statement)
            for session in (oracle.ours, oracle.theirs):
                session.run(END_OF_STEP)
    oracle.reconnect()


def wipe(cluster, stock):
    stock.wipe()
    cluster.nodes[1].wipe()
    for path in Path(os.environ["EXTENSION_DIR"]).glob("generated[0-9]*"):
        path.unlink()


def report(oracle, rules, log):
    """Prints an example of each kind of difference, and writes all of them to the log."""
    groups = defaultdict(lambda: defaultdict(list))
    totals = defaultdict(int)
    for place, statement, difference in oracle.found:
        reason = rules.reason(statement, difference)
        heading = f"allowed: {reason}" if reason else difference.verdict
        if rules.forbid(statement, difference):
            heading = f"FAILURE, {heading}"
        totals["allowed" if reason else difference.verdict] += 1
        groups[heading][kind_of(statement), difference.relation_kind, difference.expected, difference.actual].append(
            (place, one_line(statement), difference))
    for place, statement, error in oracle.refused:
        kind = re.sub(r'"[^"]*"|\S*[._\d]\S*', "_", error.message)[:70]
        groups["failed on the cluster only"][(f"{error.sqlstate} {kind}",)].append((place, one_line(statement), error))

    log.parent.mkdir(exist_ok=True)
    with open(log, "w", encoding="utf-8") as file:
        for heading, kinds in sorted(groups.items()):
            print(f"#\n# === {heading}")
            for kind, cases in sorted(kinds.items()):
                place, statement, what = min(cases, key=lambda case: len(case[1]))
                print(f"# {kind[0]} ({len(cases)})\n#     {place}: {statement:.200}\n#     {what}")
                for place, statement, what in cases:
                    print(heading, place, what, statement, sep="\t", file=file)
    print("#")
    for name, count in sorted(oracle.counts.items()):
        print(f"# {count:7} statements {name}")
    for name, count in sorted(totals.items()):
        print(f"# {count:7} locks {name}")
    print(f"# all differences are in {log}")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scripts", nargs="*", type=Path, help="scripts for psql, run in order in one database")
    parser.add_argument("--mode", default=default_kind(), choices=CLUSTERS)
    parser.add_argument("--seeds", type=int, default=0, help="number of generated histories, in place of scripts")
    parser.add_argument("--first", type=int, default=1, help="first seed")
    parser.add_argument("--no-errors", action="store_true", help="fail unless every statement succeeds")
    parser.add_argument("--returning", action="store_true", help="node 3 is down meanwhile, and its replay is compared too")
    parser.add_argument("--rules", type=Path, default=HERE / "locks_allowed.ini", help="the allowed differences")
    arguments = parser.parse_args()
    if "EXTENSION_DIR" not in os.environ:
        parser.error("run this program through make or with-release")
    if bool(arguments.scripts) == (arguments.seeds > 0):
        parser.error("give either scripts or --seeds")
    if arguments.returning and arguments.mode == "async":
        parser.error("in an asynchronous cluster, no node can miss DDL")
    return arguments


def main():
    arguments = parse_arguments()
    rules = Rules(arguments.rules, arguments.mode)
    sys.stdout.reconfigure(line_buffering=True)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupted)
    results = []

    def check(passed, name):
        results.append(passed)
        print(f"{'ok' if passed else 'not ok'} {len(results)} - {name}")

    subject = {0: "seeds", 1: "script"}.get(len(arguments.scripts), "suite")
    log = HERE / "log" / f"locks-{arguments.mode}-{subject}"
    cluster, stock, oracle = Cluster(), Stock(), None
    try:
        cluster.create(*CLUSTERS[arguments.mode], *(f"--set={setting}" for setting in CLUSTER_SETTINGS))
        stock.create(like=cluster.nodes[1])
        returning = ReturningNode(cluster, 3) if arguments.returning else None
        oracle = Oracle(cluster, stock, {"search_path": '"$user",public'} if arguments.scripts else {}, returning)
        for source in arguments.scripts or range(arguments.first, arguments.first + arguments.seeds):
            started, found, compared = time.monotonic(), len(oracle.found), oracle.counts["compared"]
            if returning:
                returning.leave()
            if arguments.scripts:
                run_script(oracle, source)
            else:
                run_seed(oracle, source)
            if returning:
                returning.come_back(oracle)
                settle(cluster)
            if not arguments.scripts:
                wipe(cluster, stock)
            cluster.check_logs()
            wrong = sum(rules.forbid(statement, difference) for _, statement, difference in oracle.found[found:])
            check(not wrong, f"{source.stem if arguments.scripts else f'seed {source}'}: "
                  f"{oracle.counts['compared'] - compared} statements compared, {wrong} wrong locks, "
                  f"{time.monotonic() - started:.1f} s")
        check(oracle.counts["compared, with a lock on the stock server"] > 0, "there were locks to compare")
        if returning:
            check(oracle.counts["compared, with a lock on the returning node"] > 0, "also on the returning node")
        if arguments.no_errors:
            check(not any(name.startswith("failed") for name in oracle.counts), "every statement has succeeded")
    except (Failure, SqlError) as error:
        check(False, f"{oracle.place if oracle else 'setup'}: {one_line(str(error))}")
        log.mkdir(parents=True, exist_ok=True)
        cluster.save_logs(log)
        print(f"# the server logs are in {log}")
    finally:
        if oracle:
            report(oracle, rules, log.with_suffix(".tsv"))
        cluster.destroy()
        stock.destroy()
    print(f"1..{len(results)}")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
