"""Saves what an administrator would look at when the cluster does not move."""

import re
import time

import psycopg2

from commands import attempt, mtm_program
from deployment import DATABASES, HOME, Deployment
from report import one_line
from servers import Server

ANSWER_SECONDS = 5

ACTIVITY = """
    SELECT pid, backend_type, application_name, datname, state, wait_event, pg_blocking_pids(pid),
           date_trunc('second', now() - coalesce(query_start, backend_start))::text, left(query, 110)
    FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND (state <> 'idle' OR backend_type || application_name ~ 'multimaster|logical')
    ORDER BY 2, 1"""
SERVER_QUERIES = (ACTIVITY, "TABLE pg_prepared_xacts")
NODE_QUERIES = ("SELECT status, status_text, leader_id, applied_index, commit_index FROM mtm.status()",
                "TABLE mtm.apply_workers", "TABLE mtm.slots", "TABLE mtm.subscriptions")
DATABASE_QUERIES = ("SELECT id, what, name, state, error, attempts FROM mtm.builds WHERE ended_at IS NULL", "TABLE mtm.locks")

# The likely causes of a hang.  Workers come first, because clients mostly wait for them.  The blocker 0 is a prepared
# transaction or a session on another node.
SUSPECTS = """
    SELECT pid, format('%s %s waits for %s, blocked by %s: %s', backend_type, pid,
                       coalesce(wait_event, 'nothing'), pg_blocking_pids(pid), left(query, 80))
    FROM pg_stat_activity
    WHERE backend_type <> 'walsender' AND query !~ 'link' AND (state = 'active' OR wait_event_type = 'Lock')
        AND (backend_type <> 'client backend' OR query_start < now() - interval '20 s') AND pid <> pg_backend_pid()
    ORDER BY backend_type = 'client backend', wait_event_type IS DISTINCT FROM 'Lock', query_start LIMIT 4"""


def _answer(node: Server, database: str, query: str) -> str:
    try:
        rows = node.query(database, query, ANSWER_SECONDS)
        text = "".join(" | ".join(map(str, row)) + "\n" for row in rows)
    except psycopg2.Error as error:
        text = f"{one_line(error)}\n"
    return f"-- {node.name}, {database}: {one_line(query):.60}\n{text}"


def save_state(deployment: Deployment, name: str) -> None:
    queries = [(HOME, query) for query in SERVER_QUERIES]
    with open(deployment.options.directory / f"{name}.txt", "w", encoding="utf-8") as out:
        print(time.strftime("%T"), file=out)
        if deployment.is_cluster:
            queries += [(HOME, query) for query in NODE_QUERIES]
            queries += [(database, query) for database in DATABASES for query in DATABASE_QUERIES]
            code, status = attempt(mtm_program(), "status", "-d", deployment.nodes[0].conninfo(HOME), timeout=30)
            print(f"-- mtm status: exit code {code}\n{status}", *deployment.proxies.obstacles(), sep="\n", file=out)
        for node in deployment.nodes:
            out.writelines(_answer(node, database, query) for database, query in queries)


def save_backtraces(deployment: Deployment) -> list[str]:
    """Returns a description of each process that it has looked at."""
    descriptions = []
    with open(deployment.options.directory / "backtraces.txt", "w", encoding="utf-8") as out:
        for node in deployment.nodes:
            try:
                suspects = node.query(HOME, SUSPECTS, ANSWER_SECONDS)
            except psycopg2.Error as error:
                descriptions.append(f"{node.name}: {one_line(error)}")
                continue
            for pid, description in suspects:
                descriptions.append(f"{node.name}: {one_line(description)}")
                _, trace = attempt("gdb", "-nx", "-batch", "-iex", "set debuginfod enabled off", "-ex", "bt 25", "-p", pid,
                                   timeout=60)
                print(f"-- {descriptions[-1]}", *re.findall(r"^#.*", trace, re.MULTILINE), sep="\n", file=out)
    return descriptions
