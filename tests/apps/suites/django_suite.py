"""Runs parts of Django's own test suite.  This file is also its settings module."""

import os
import runpy
import sys
import unittest

from django.test.runner import DiscoverRunner

LABELS = ["transactions", "transaction_hooks", "select_for_update", "get_or_create", "bulk_create", "constraints", "indexes",
          "schema", "introspection", "migrations.test_operations", "migrations.test_executor"]

# The test runner creates and drops test_default and test_other.
DATABASES = {name: {"ENGINE": "django.db.backends.postgresql", "NAME": name} for name in ("default", "other")}
SECRET_KEY = "test"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "django_suite.Runner"


class Result(unittest.TextTestResult):
    outcome = "failed"

    def addSuccess(self, test):
        self.outcome = "passed"

    def addSkip(self, test, reason):
        # Two tests give up if a thread is not ready within half a second, for which one of them lets it sleep.
        self.outcome = "inconclusive" if reason == "Database took too long to lock the row" else "skipped"

    def stopTest(self, test):
        super().stopTest(test)
        print(f"\nRESULT\t{test.id()}\t{self.outcome}", flush=True)
        self.outcome = "failed"


class Runner(DiscoverRunner):
    def get_resultclass(self):
        return Result

    def suite_result(self, *arguments, **options):
        """The caller judges the failures."""
        return 0


if __name__ == "__main__":
    tests = f"{os.environ['SOURCES']}/python-django/tests"
    sys.path.insert(0, tests)
    sys.argv[1:] = ["--settings=django_suite", "--noinput", "--parallel=1", *LABELS]
    runpy.run_path(f"{tests}/runtests.py", run_name="__main__")
