#!/usr/bin/env -S python3 -B
"""Runs change capture and migration tools through two failures of a stock server and of a cluster.  See README.md."""

import argparse
import multiprocessing
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack

import psycopg2

from relay import Relay
from servers import Cluster, Failure, Stock, query, wait_for
from tools import HERE, TOOLS, EventTool, Pgcopydb
from writer import SNAPSHOT_MARKER, STREAM_MARKER, Writer

LOGS = HERE / "log" / os.environ.get("MTM_RELEASE", "present")
TARGETS = {"stock": lambda: Stock("stock"), "cluster": lambda: Cluster("writer")}


def fail_during_snapshot(tool, target, relay, writer):
    """Returns the number of transactions that precede the snapshot for certain."""
    writer.advance()
    if tool.needs_quiet_start:
        writer.stop()
    copied = len(writer.transactions)
    trap = relay.stall_at(SNAPSHOT_MARKER)
    tool.start()
    wait_for("the snapshot", trap.reached.is_set, tool.supervise)
    writer.advance()
    if tool.needs_quiet_start:
        writer.stop()
        copied = len(writer.transactions)
        again = relay.stall_at(SNAPSHOT_MARKER)

    fail_over(tool, target, trap)
    tool.restart_snapshot()
    if tool.needs_quiet_start:
        wait_for("the second snapshot", again.reached.is_set, tool.supervise)
        writer.advance()
        again.release()
    wait_for_stream("the stream after the first failover", tool, writer)
    target.restore_redundancy()
    return copied


def fail_during_stream(tool, target, relay, writer):
    wait_for_stream("the stream after the node's return", tool, writer)
    tool.before_large()
    trap = relay.stall_at(tool.stream_marker)
    writer.commit_large()
    large = writer.transactions[-1]
    tool.after_large()
    writer.advance()
    wait_for("the large transaction", trap.reached.is_set, tool.supervise)
    if isinstance(tool, EventTool):
        marked, = (key for key, note in large if note == STREAM_MARKER)
        wait_for("the first half of the large transaction", lambda: tool.has(marked - 1), tool.supervise)

    fail_over(tool, target, trap)
    tool.restart_stream()
    wait_for_stream("the stream after the second failover", tool, writer)
    target.restore_redundancy()


def fail_over(tool, target, trap):
    target.kill()
    tool.after_kill()
    trap.release(lose=True)
    target.restore_service()


def wait_for_stream(what, tool, writer):
    writer.advance()
    key, _ = writer.transactions[-1][0]
    wait_for(what, lambda: tool.is_streaming(key), tool.supervise)


def compare(name, rows, expected):
    kinds = {"missing": expected.keys() - rows.keys(), "extra": rows.keys() - expected.keys(),
             "wrong": {key for key in rows.keys() & expected.keys() if rows[key] != expected[key]}}
    if found := [f"{len(keys)} {kind} rows (first: {min(keys)})" for kind, keys in kinds.items() if keys]:
        raise Failure(f"{name} has {', '.join(found)}")


def check_events(tool, transactions):
    """Checks the rule of README.md against the transactions since the snapshot.  Returns the number of repetitions."""
    if tool.other_tables:
        raise Failure(f"events of other tables: {', '.join(sorted(tool.other_tables))}")
    history = [change for changes in transactions for change in changes]
    transaction_of = [number for number, changes in enumerate(transactions) for _ in changes]
    end = None
    for stream, stored in zip(tool.streams, tool.stored):
        if not stream:
            continue
        if stream[0] not in history:
            raise Failure(f"event {stream[0]} is not a change since the snapshot")
        start = history.index(stream[0])
        for event, expected in zip(stream, history[start:] + [None]):
            if event != expected:
                raise Failure(f"got event {event} in place of {expected}")
        if end is not None and start > end:
            raise Failure(f"a restart skipped {start - end} events from {history[end]} on")
        if stored and transaction_of[start] < transaction_of[history.index(stored)]:
            raise Failure(f"a restart repeated {end - start} events, some from before the stored position")
        end = start + len(stream)
    return sum(map(len, tool.streams)) - len(set().union(*tool.streams))


def create(stack, server, logs):
    logs.mkdir(parents=True)
    stack.callback(server.destroy, logs)
    server.create()
    return server


def test(stack, kind, target_name, directory, options):
    """Returns a summary, or raises an error."""
    target = create(stack, TARGETS[target_name](), directory / "target")
    peer = create(stack, Stock("peer"), directory / "peer") if kind.has_destination else None
    source, destination = (peer, target) if kind.writes_to_target else (target, peer)
    writer = Writer(source)
    stack.callback(writer.stop)
    role = "postgres" if issubclass(kind, Pgcopydb) else options.role
    if role != "postgres":
        query(source.port, f"CREATE ROLE {role} LOGIN REPLICATION; GRANT SELECT ON items TO {role}")
    relay = Relay(target.port)
    stack.callback(relay.close)
    tool = kind(source, destination, relay.port, role, directory, options.fetched)
    stack.callback(tool.kill)

    copied = fail_during_snapshot(tool, target, relay, writer)
    fail_during_stream(tool, target, relay, writer)
    writer.advance()
    writer.stop()
    tool.finish(writer.transactions[-1])

    compare("the source", dict(query(source.port, "TABLE items")), writer.rows)
    compare("the copy", tool.rows(), writer.rows)
    summary = f"{len(writer.rows)} rows after {len(writer.transactions)} transactions"
    if isinstance(tool, EventTool):
        summary += f", {check_events(tool, writer.transactions[copied:])} events repeated"
    if problems := target.problems([]):
        raise Failure("\n".join(problems))
    return summary


def last_errors(directory):
    log = directory / "tool.log"
    lines = re.findall(r"\b(?:ERROR|FATAL|CRITICAL)\b.*", log.read_text(errors="replace")) if log.exists() else []
    return [line[:200] for line in dict.fromkeys(lines)][-5:]


def test_target(target_name, options):
    failed = False
    for name in options.tools:
        directory = LOGS / target_name / name
        shutil.rmtree(directory, ignore_errors=True)
        started = time.monotonic()
        try:
            with ExitStack() as stack:
                verdict, lines = "ok", [test(stack, TOOLS[name], target_name, directory, options)]
        except (Failure, RuntimeError, psycopg2.Error, subprocess.TimeoutExpired) as error:
            verdict, lines, failed = "FAILED", [str(error).strip(), *last_errors(directory)], True
        print(f"{target_name:8}{name:13}{verdict:7}{time.monotonic() - started:3.0f} s  " + "\n    ".join(lines), flush=True)
    sys.exit(failed)


def interrupted(*_):
    """Exits once, so that a second signal does not interrupt the removal of the servers."""
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: None)
    sys.exit(143)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for option, choices in ("--tools", TOOLS), ("--targets", TARGETS):
        parser.add_argument(option, nargs="+", choices=list(choices), default=list(choices))
    parser.add_argument("--role", choices=["consumer", "postgres"], default="consumer")
    options = parser.parse_args()
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, interrupted)

    options.fetched = subprocess.check_output(HERE / "fetch.sh", text=True).strip()
    for name in [name for name in os.environ if name.startswith("PG") and name not in ("PGBIN", "PG_CONFIG")]:
        del os.environ[name]

    # The tools mostly wait, so the targets run side by side.  Only a forked process inherits the signal handlers.
    context = multiprocessing.get_context("fork")
    lanes = [context.Process(target=test_target, args=(name, options), daemon=True) for name in set(options.targets)]
    for lane in lanes:
        lane.start()
    for lane in lanes:
        lane.join()
    print(f"the output of the tools and servers is in {LOGS}")
    return any(lane.exitcode != 0 for lane in lanes)


if __name__ == "__main__":
    sys.exit(main())
