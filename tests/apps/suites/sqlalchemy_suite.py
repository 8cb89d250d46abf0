"""Runs SQLAlchemy's compliance suite for database dialects, which is part of the library."""

import sys
from pathlib import Path

import psycopg2
import pytest

# The suite assumes that a database lacks these.
FEATURES = """check_constraint_reflection comment_reflection computed_columns computed_columns_default_persisted
    computed_columns_reflect_persisted computed_columns_stored ctes ctes_on_dml ctes_with_update_delete delete_from
    identity_columns identity_columns_standard index_reflects_included_columns json_type reflects_pk_names savepoints
    supports_distinct_on table_ddl_if_exists index_ddl_if_exists update_from views""".split()


class Reporter:
    def pytest_runtest_logreport(self, report):
        if report.when == "call" or not report.passed:
            print(f"\nRESULT\t{report.nodeid}\t{report.outcome}", flush=True)


with psycopg2.connect("") as connection:
    connection.cursor().execute("CREATE SCHEMA test_schema; CREATE SCHEMA test_schema_2")

Path("setup.cfg").write_text("""
[tool:pytest]
python_classes = *Test
[sqla_testing]
requirement_cls = features:Requirements
profile_file = profiles.txt
[db]
default = postgresql+psycopg2:///sqlalchemy_suite
""")
Path("features.py").write_text(f"""
from sqlalchemy.testing import exclusions, requirements
Requirements = type("Requirements", (requirements.SuiteRequirements,),
                    dict.fromkeys({FEATURES}, property(lambda _: exclusions.open())))
""")
Path("conftest.py").write_text("from sqlalchemy.testing.plugin.pytestplugin import *\n")
Path("test_suite.py").write_text("from sqlalchemy.testing.suite import *\n")

code = pytest.main(["-qs", "--tb=line", "--disable-warnings", "test_suite.py"], [Reporter()])
# The caller judges the failures.
sys.exit(0 if code == pytest.ExitCode.TESTS_FAILED else code)
