"""Alembic compares all schemas with its model and migrates them, with the filter that the manual gives for it."""

import os
import re
from pathlib import Path

import sqlalchemy
from alembic.autogenerate import produce_migrations, render_python_code
from alembic.migration import MigrationContext
from alembic.operations import Operations

from scenario import check, run_checks, wait_for_failover

MODEL = sqlalchemy.MetaData()
ENGINE = sqlalchemy.create_engine("postgresql+psycopg://", poolclass=sqlalchemy.NullPool)


class Environment:
    """Stands for the "context" of env.py."""

    def configure(self, connection, **options):
        self.migration = MigrationContext.configure(connection, opts=options)


@check
def add_a_table():
    sqlalchemy.Table(f"book{len(MODEL.tables)}", MODEL, sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True))
    with ENGINE.begin() as connection:
        context = Environment()
        exec(re.search(r"```python\n(.*?)```", Path(os.environ["GUIDE"]).read_text(), re.S)[1],
             {"context": context, "connection": connection, "target_metadata": MODEL})
        plan = produce_migrations(context.migration, MODEL).upgrade_ops
        for step in plan.ops:
            Operations(context.migration).invoke(step)
        return render_python_code(plan), produce_migrations(context.migration, MODEL).upgrade_ops.is_empty()


run_checks()
wait_for_failover()
run_checks()
