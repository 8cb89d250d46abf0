"""A current Django's management commands on django_project/: generated migrations, fixtures and the parallel test runner."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import psycopg

from scenario import check, report, run_checks, wait_for_failover


def manage(*words):
    done = subprocess.run([sys.executable, "-m", "django", *words, "--settings=settings"], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    print(done.stdout)
    done.check_returncode()
    return done.stdout


@check
def migrate():
    return manage("makemigrations", "library"), manage("migrate")


def load_fixture():
    return manage("loaddata", "books.json")


@check
def insert_after_the_fixture():
    with psycopg.connect() as connection:
        return connection.execute("INSERT INTO library_book (title, copies) SELECT count(*), 1 FROM library_book RETURNING id > 7").fetchall()


@check
def inspectdb():
    return manage("inspectdb")


@check
def test_runner():
    """It creates a database, migrates it, copies it for each process, and drops them all."""
    return re.findall(r"^Ran \d+ tests|^OK.*|^Cloning|^Destroying", manage("test", "--parallel=2", "--noinput"), re.M)


def migrate_backward():
    return manage("migrate", "library", "zero")


shutil.copytree(Path(__file__).parent / "django_project", ".", dirs_exist_ok=True)
run_checks()
report(load_fixture)
wait_for_failover()
models = Path("library/models.py")
models.write_text(models.read_text().replace("IntegerField(", "BigIntegerField(db_index=True, ").replace("    # later: ", "    "))
run_checks()
report(migrate_backward)
