"""dbt builds the project in dbt/ with four threads, once for each day of its data."""

import os
import shutil
from pathlib import Path

import psycopg
from dbt.cli.main import dbtRunner

from scenario import check, report, run_checks, wait_for_failover


def dbt(*words):
    outcome = dbtRunner().invoke([*words, "--no-use-colors"])
    if not outcome.success:
        raise outcome.exception or RuntimeError([step.message for step in outcome.result if step.status in ("error", "fail")])
    return outcome.result


@check
def build():
    os.environ["DAY"] = str(int(os.environ["DAY"]) + 1)
    return sorted((step.node.name, step.message) for step in dbt("build"))


@check
def rows():
    queries = [f"TABLE analytics.{model.stem}" for model in sorted(Path("models").glob("*.sql"))]
    queries.append("SELECT customer, revenue, dbt_valid_to IS NULL FROM analytics.history")
    with psycopg.connect() as connection:
        return [sorted(connection.execute(query)) for query in queries]


def catalog():
    tables = dbt("docs", "generate", "--no-compile").nodes
    return sorted((name, table.metadata.type, table.metadata.comment, list(table.columns)) for name, table in tables.items())


shutil.copytree(Path(__file__).parent / "dbt", ".", dirs_exist_ok=True)
os.environ.update(DAY="0", DO_NOT_TRACK="1")
run_checks()
run_checks()
wait_for_failover()
run_checks()
report(catalog)
