#!/usr/bin/python3 -B
"""Runs applications on a stock server and on clusters, and compares their results.  See README.md."""

import argparse
import configparser
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from fnmatch import fnmatchcase
from pathlib import Path

from targets import ROUTES, Cluster, Stock

HERE = Path(__file__).resolve().parent
LOGS = HERE / "log" / os.environ["MTM_RELEASE"]
TIME_LIMIT = 1200
PYTHON = sys.executable

# With the pinned libraries instead of Debian's.  $SOURCES is the directory of fetch.sh.
PINNED_PYTHON = "$SOURCES/venv/bin/python"
PINNED_JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{LOGS}/classes:{HERE}/scenarios/java:$SOURCES/jars/*"]

# Those that keep writing until the failover is over come last.
SCENARIOS = {
    "django": [PYTHON, HERE / "scenarios/with_django.py"],
    "activerecord": ["/usr/bin/ruby", HERE / "scenarios/activerecord.rb"],
    "sqlalchemy": [PYTHON, HERE / "scenarios/with_sqlalchemy.py"],
    "sequelize": ["node", HERE / "scenarios/sequelize.js"],
    "knex": ["node", HERE / "scenarios/knex.js"],
    "jdbc": ["java", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar", HERE / "scenarios/Jdbc.java"],
    "flyway": [*PINNED_JAVA, "WithFlyway"],
    "liquibase": [*PINNED_JAVA, "WithLiquibase"],
    "hibernate": [*PINNED_JAVA, "WithHibernate"],
    "dbt": [PINNED_PYTHON, HERE / "scenarios/with_dbt.py"],
    "django_project": [PINNED_PYTHON, HERE / "scenarios/with_manage.py"],
    "rails": ["/usr/bin/ruby", HERE / "scenarios/rails.rb"],
    "alembic": [PINNED_PYTHON, HERE / "scenarios/with_alembic.py"],
    "mikroorm": ["node", HERE / "scenarios/mikroorm.js"],
    "emmett": ["node", HERE / "scenarios/emmett.js"],
    "graphile": ["node", HERE / "scenarios/graphile.js"],
    "minion": ["/usr/bin/perl", HERE / "scenarios/minion.pl"],
    "psycopg": [PYTHON, HERE / "scenarios/with_psycopg.py"],
    "pgboss": ["node", HERE / "scenarios/pgboss.js"],
}
SUITES = {
    "django": [PYTHON, HERE / "suites/django_suite.py"],
    "activerecord": ["/usr/bin/ruby", HERE / "suites/activerecord.rb"],
    "sqlalchemy": [PYTHON, HERE / "suites/sqlalchemy_suite.py"],
    "river": [PYTHON, HERE / "suites/river_suite.py"],
}
# The instructions of all others begin with createdb.
CREATE_THEIR_DATABASE = ("activerecord", "rails", "activerecord_suite", "django_suite")


class Program:
    """A running scenario or suite.  Its name is also that of its role and its database."""

    def __init__(self, name, command, target):
        self.name = name
        directory = LOGS / target.name / name
        directory.mkdir()
        self.log = directory / "output"
        environment = dict(os.environ, PGHOST="127.0.0.1", PGPORT=str(target.port), PGUSER=name, PGDATABASE=name,
                           SPREADS=str(int(target.spreads)))
        command = [os.path.expandvars(word) for word in command]
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=directory,
                                            env=environment, start_new_session=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def wait_until_ready(self):
        deadline = time.monotonic() + TIME_LIMIT
        while self.process.poll() is None and b"\nREADY\n" not in self.log.read_bytes() and time.monotonic() < deadline:
            time.sleep(0.1)

    def finish(self):
        """Lets the program continue to its end, and returns the value of each check."""
        self.process.stdin.close()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(TIME_LIMIT)
        code = self.process.returncode
        results = {"exit": "ok" if code == 0 else "error: timed out" if code is None else f"error: exit code {code}"}
        for output, suffix in zip(self.log.read_text(errors="replace").split("\nREADY\n"), ("", " (after the failover)")):
            for check, value in re.findall(r"^RESULT\t(.*?)\t(.*)$", output, re.M):
                key = check + suffix
                results[key] = f"{results[key]}, {value}" if key in results else value
        return results


def run_scenarios(target, names):
    """Each application has its own database, and its process lives through the failover."""
    with ExitStack() as stack:
        programs = []
        for name in names:
            target.add_role(name)
            if name not in CREATE_THEIR_DATABASE:
                target.create_database(name)
            programs.append(stack.enter_context(Program(name, SCENARIOS[name], target)))
            programs[-1].wait_until_ready()
        target.fail_over()
        return {program.name: program.finish() for program in reversed(programs)}


def run_suite(target, name):
    role = f"{name}_suite"
    target.add_role(role)
    if role not in CREATE_THEIR_DATABASE:
        target.create_database(role)
    with Program(role, SUITES[name], target) as program:
        return {role: program.finish()}


def run_steps(target, options):
    if "scenarios" in options.kinds:
        yield run_scenarios(target, [name for name in SCENARIOS if name in options.apps])
    # To the nodes, "pooled" is the same as "writer".
    if "suites" in options.kinds and target.name != "pooled":
        yield from (run_suite(target, name) for name in SUITES if name in options.apps)


def judge_oracle(name, results):
    """A program that is broken everywhere must not pass as equal.  Returns a summary and the failures."""
    failures = [f"{check}: {value}" for check, value in results.items() if value.startswith("error:")]
    if name in SCENARIOS:
        if not any(check.endswith("(after the failover)") for check in results):
            failures.append("no check ran after the failover")
        return f"{len(results) - 1} checks", failures
    values = list(results.values())
    passed, skipped = values.count("passed"), values.count("skipped") + values.count("inconclusive")
    failed = len(values) - 1 - passed - skipped
    # A few may not suit this version of PostgreSQL, or depend on timing.
    if failed >= passed / 20:
        failures.append("too few tests pass")
    return f"{passed} tests pass, {failed} fail, {skipped} are skipped", failures


def judge(target, name, results, oracle):
    """Returns a summary and the differences that differences.ini does not allow."""
    allowed = configparser.ConfigParser(interpolation=None)
    allowed.read(HERE / "differences.ini")
    patterns = [pattern for section in allowed.sections() if target.name in allowed[section]["targets"].split()
                for pattern in allowed[section].get(name, "").splitlines()]
    unsure = {check for check in oracle if {oracle[check], results.get(check)} == {"passed", "inconclusive"}}
    different = [check for check in oracle | results if oracle.get(check) != results.get(check) and check not in unsure]
    failures = [f"{check}: {results.get(check, 'no result')}; stock: {oracle.get(check, 'no result')}" for check in different
                if check not in results or not any(fnmatchcase(check, pattern) for pattern in patterns)]
    equal = len(oracle.keys() - different - unsure - {"exit"})
    known = len(different) - len(failures)
    rest = "".join(f", {count} {what}" for count, what in ((known, "known to differ"), (len(unsure), "inconclusive")) if count)
    return f"{equal} of {len(oracle) - 1} equal{rest}", failures


def test_target(target, options, oracle):
    """Returns the number of failures.  The stock server fills in the oracle."""
    count = 0
    for step in run_steps(target, options):
        verdicts = {}
        for name, results in sorted(step.items()):
            if target.name == "stock":
                oracle[name] = results
                verdicts[name] = judge_oracle(name, results)
            else:
                verdicts[name] = judge(target, name, results, oracle[name])
        if problems := target.problems(step):
            verdicts["servers"] = "", problems
        for name, (summary, failures) in verdicts.items():
            print(f"{time.strftime('%T')} {target.name:7} {name:19} {'FAILED' if failures else 'ok':7} {summary}",
                  *failures[:30], sep="\n    ", flush=True)
            count += len(failures)
    return count


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for option, choices in ("--apps", SCENARIOS | SUITES), ("--targets", ["stock", *ROUTES]), ("--kinds", ["scenarios", "suites"]):
        parser.add_argument(option, nargs="+", choices=list(choices), default=list(choices))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    fetched = subprocess.check_output(HERE / "fetch.sh", text=True).strip()
    for name in [name for name in os.environ if name.startswith("PG") and name not in ("PGBIN", "PG_CONFIG")]:
        del os.environ[name]
    os.environ.update(SOURCES=fetched, NODE_PATH=f"{fetched}/node_modules", PYTHONPYCACHEPREFIX=f"{fetched}/pycache",
                      GUIDE=str(HERE.parent.parent / "docs/schema-migrations.md"),
                      LC_ALL="C.UTF-8", TZ="UTC", PYTHONHASHSEED="0", REDGATE_DISABLE_TELEMETRY="true")
    shutil.rmtree(LOGS, ignore_errors=True)
    subprocess.check_call(["javac", "--release", "25", "-proc:none", "-cp", f"{fetched}/jars/*", "-d", LOGS / "classes", *HERE.glob("scenarios/java/*.java")])

    oracle = {}
    failures = 0
    for name in dict.fromkeys(["stock", *options.targets]):
        (LOGS / name).mkdir(parents=True)
        target = Stock(name) if name == "stock" else Cluster(name)
        try:
            target.create()
            failures += test_target(target, options, oracle)
        finally:
            target.destroy(LOGS / name)
        if not oracle:
            parser.error("these applications have no test suite")
    print(f"{failures} failures; the output of the programs and servers is in {LOGS}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
