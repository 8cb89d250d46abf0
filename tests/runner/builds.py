"""Prepares what the jobs need: packages, the product for each PostgreSQL, and the test programs."""

import contextlib
import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from runner.manifest import TESTS
from runner.plan import Job

TOP = TESTS.parent
MEMORY_NEEDED = 8 << 30
# The caller's variables for make, and for libpq, which are meant for other servers than those of the tests
NOT_INHERITED = re.compile(r"MAKEFLAGS|MAKELEVEL|MFLAGS|PG(?!BIN|SRC|CTLTIMEOUT)[A-Z]+")
# Runs under provide.sh, which keeps the build for us until our end of the pipe closes.
HOLD = ("import json, os, signal, sys; signal.signal(signal.SIGINT, signal.SIG_IGN); "
        "print(json.dumps([os.getcwd(), dict(os.environ)]), flush=True); sys.stdin.read()")


@dataclass(frozen=True)
class Build:
    """A source tree that is built and installed, and the environment that selects its PostgreSQL."""

    tree: Path
    environment: dict[str, str]

    def call(self, *command: str | Path) -> None:
        if subprocess.run(command, cwd=self.tree, env=self.environment, check=False).returncode != 0:
            raise SystemExit(1)

    def make(self, label: str, *arguments: str) -> None:
        self.call(TOP / "scripts/phase.sh", label, "make", f"-j{os.cpu_count()}", *arguments)

    def bindir(self) -> str:
        pg_config = self.environment.get("PG_CONFIG", "pg_config")
        return subprocess.check_output([pg_config, "--bindir"], env=self.environment, text=True).strip()


def data_directory() -> str:
    """Where servers keep their data.  In memory if possible: a test should wait for the cluster, not for a busy disk."""
    with contextlib.suppress(OSError):
        available = next(int(line.split()[1]) << 10 for line in open("/proc/meminfo") if line.startswith("MemAvailable:"))
        if os.access("/dev/shm", os.W_OK) and min(available, shutil.disk_usage("/dev/shm").free) >= MEMORY_NEEDED:
            return "/dev/shm"
    return "/tmp"


def install(build: Build, cleanup: contextlib.ExitStack) -> None:
    """All checkouts share the installed PostgreSQL.  While a run uses it, only runs of the same build may join."""
    cache = subprocess.run([TOP / "scripts/cache-dir.sh", "versions"], stdout=subprocess.PIPE, text=True, check=False)
    if cache.returncode != 0:
        raise SystemExit(1)
    server = build.bindir().replace("/", "-")
    lock = cleanup.enter_context(open(Path(cache.stdout.strip()) / f"installed{server}.lock", "w"))
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        build.make("Building multimaster", "all")
        fcntl.flock(lock, fcntl.LOCK_SH)
        if subprocess.run([TOP / "scripts/check-installed.sh"], env=build.environment, capture_output=True, check=False).returncode != 0:
            raise SystemExit("another run is testing a different build in the installed PostgreSQL; wait until it has ended") from None
    else:
        build.make("Building multimaster", "installed")
        fcntl.flock(lock, fcntl.LOCK_SH)


def provide(arguments: tuple[str, ...], environment: dict[str, str], cleanup: contextlib.ExitStack) -> Build:
    if not arguments:
        build = Build(TOP, dict(environment))
        install(build, cleanup)
        # Debian's psql and pgbench in /usr/bin are Perl wrappers, several times slower to start.
        build.environment["PATH"] = f"{build.bindir()}:{environment['PATH']}"
        return build
    holder = cleanup.enter_context(subprocess.Popen([TESTS / "versions/provide.sh", *arguments, sys.executable, "-c", HOLD],
                                                    env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    assert holder.stdout
    if not (answer := holder.stdout.readline()):
        raise SystemExit(1)
    tree, variables = json.loads(answer)
    return Build(Path(tree), variables)


def make_programs(build: Build, jobs: list[Job]) -> None:
    """Done before any test starts, because two tests must not run make in one directory."""
    targets: dict[str, set[str]] = {"tools": {"all"}}
    for job in jobs:
        if job.entry.file.endswith(".c"):
            targets.setdefault(job.entry.suite, set()).add(Path(job.entry.file).stem)
        elif "cpu" not in job.entry.needs and (TESTS / job.entry.suite / "Makefile").exists():
            targets.setdefault(job.entry.suite, set()).add("all")
    for suite, names in targets.items():
        if subprocess.run(["make", "-q", "-C", f"tests/{suite}", *names], cwd=build.tree, env=build.environment,
                          capture_output=True, check=False).returncode != 0:
            build.make(f"Building {(build.tree / 'tests' / suite).relative_to(TOP)}", "-C", f"tests/{suite}", *sorted(names))
    # A test would compile them itself, but with an empty cache that can take longer than its time limit.
    releases = {dict(variable.split("=", 1) for variable in job.entry.variables).get("MTM_TEST_RELEASES", "")
                for job in jobs if job.entry.suite == "upgrade"}
    if releases:
        build.call(TOP / "scripts/phase.sh", "Building earlier releases",
                   "perl", "-Itests/t", "-Itests/upgrade", "-MMtmRelease",
                   "-e", "MtmRelease->build(@ARGV)", *sorted(releases))


def prepare(jobs: list[Job], cleanup: contextlib.ExitStack) -> dict[tuple[str, ...], Build]:
    """Returns the builds by Job.build.  They stay usable until "cleanup" is closed."""
    environment = {name: value for name, value in os.environ.items() if not NOT_INHERITED.fullmatch(name)}
    sections = sorted({section for job in jobs for section in job.entry.needed("apt:")})
    Build(TOP, environment).call("scripts/install-packages.sh", "test", *sections)
    if any("psycopg2" in job.entry.needs for job in jobs):
        python = subprocess.run([TESTS / "versions/python.sh"], stdout=subprocess.PIPE, text=True, check=False)
        if python.returncode != 0:
            raise SystemExit(1)
        environment["PATH"] = f"{python.stdout.strip()}:{environment['PATH']}"

    # Most tests connect by TCP, as many roles.  cli/13_private_sandbox.t has the default.
    environment["MTM_SANDBOX_AUTH"] = "trust"
    data = environment["MTM_TEST_DIR"] = os.path.abspath(environment.get("MTM_TEST_DIR") or data_directory())
    if not os.path.isdir(data):
        raise SystemExit(f"MTM_TEST_DIR names {data}, which is not a directory")
    # What initdb makes, for copies of it; see tools/initdb.
    environment["MTM_TEST_INITDB"] = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="mtm-initdb.", dir=data))
    if os.geteuid() == 0:
        shutil.chown(environment["MTM_TEST_INITDB"], "postgres")

    wanted = {job.build for job in jobs} | {(major,) for job in jobs for major in job.entry.needed("upgrade-to-")}
    builds = {arguments: provide(arguments, environment, cleanup) for arguments in sorted(wanted)}
    for arguments, build in builds.items():
        make_programs(build, [job for job in jobs if job.build == arguments])
    return builds
