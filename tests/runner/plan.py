"""Turns the options of a pass into jobs: which entries run, on which PostgreSQL, and on which kind of cluster."""

import argparse
import dataclasses
import functools
import os
import random
import subprocess
from dataclasses import dataclass

from runner.manifest import TIERS, Entry

# The tests learn the kind of cluster from these variables.
CLUSTERS = {
    "relaxed": ("MTM_TEST_CLUSTER", "relaxed"),
    "parallel": ("MTM_TEST_PARALLEL", "single"),
    "parallel-random": ("MTM_TEST_PARALLEL", "random"),
    "delegated": ("MTM_TEST_DELEGATION", "on"),
    "down": ("MTM_TEST_AWAY", "down"),
    "paused": ("MTM_TEST_AWAY", "paused"),
    "aged": ("MTM_TEST_AGED", "1"),
}
# What a test that has not been timed is assumed to take
UNKNOWN_SECONDS = 600


@dataclass(frozen=True)
class Job:
    """One run of an entry.  "build" has the arguments of versions/provide.sh, and is empty for the installed server."""

    entry: Entry
    build: tuple[str, ...]
    cluster: tuple[str, ...]

    @property
    def seconds(self) -> int:
        return self.entry.seconds or UNKNOWN_SECONDS

    @property
    def name(self) -> str:
        command = " ".join((*self.entry.variables, self.entry.file, *self.entry.arguments))
        where = [word.lstrip("-") for word in (*reversed(self.build), *self.cluster)]
        return f"{command} ({', '.join(where)})" if where else command


def cluster_kinds(text: str) -> tuple[str, ...]:
    kinds = tuple(kind for kind in text.split(",") if kind != "standard")
    if not set(kinds) <= set(CLUSTERS):
        raise argparse.ArgumentTypeError(f"use standard, {', '.join(CLUSTERS)}")
    return kinds


def tier_names(text: str) -> list[str]:
    if not set(text.split(",")) <= set(TIERS):
        raise argparse.ArgumentTypeError(f"use {', '.join(TIERS)}")
    return text.split(",")


def add_options(parser: argparse.ArgumentParser) -> None:
    """Adds the options that a pass in the manifest can have too."""
    parser.add_argument("names", nargs="*", metavar="RUN|PATH",
                        help="check, ci, full, release or soak; files or directories below tests/; or both, for a part of a run")
    parser.add_argument("--tiers", type=tier_names, help="only entries of these tiers (default: each file's first tier)")
    parser.add_argument("--version", type=int, metavar="MAJOR", help="of PostgreSQL (default: the installed one)")
    parser.add_argument("--assert", dest="assertions", action="store_true", help="on a PostgreSQL built with assertions")
    parser.add_argument("--coverage", action="store_true", help="report which code the tests reach")
    parser.add_argument("--cluster", type=cluster_kinds, default=(), metavar="KIND,...", help=f"standard, {', '.join(CLUSTERS)}")
    parser.add_argument("--sample", type=int, metavar="SECONDS", help="only tests that the seed picks, up to this usual duration")


@functools.cache
def installed_version() -> int:
    pg_config = os.environ.get("PG_CONFIG") or "pg_config"
    try:
        text = subprocess.check_output([pg_config, "--version"], text=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"could not run {pg_config}; install PostgreSQL, or name its pg_config in PG_CONFIG: {error}") from None
    return int(text.split()[1].split(".")[0].split("beta")[0])


def make_job(entry: Entry, options: argparse.Namespace) -> Job:
    version = options.version or installed_version()
    flags = ("--assert",) * options.assertions + ("--coverage",) * options.coverage
    if "cpu" in entry.needs or "installed" in entry.needs:
        version, flags = installed_version(), ("--coverage",) * options.coverage
    build = (*flags, str(version)) if flags or version != installed_version() else ()
    return Job(entry, build, () if "cpu" in entry.needs else options.cluster)


def select(entries: list[Entry], options: argparse.Namespace, seed: int) -> list[Job]:
    """The jobs of one pass."""
    for path in options.names:
        if not any(entry.is_below(path) for entry in entries):
            raise SystemExit(f"tests/manifest has no run or test named {path}")
    chosen = [entry for entry in entries if not options.names or any(map(entry.is_below, options.names))]
    if options.tiers:
        chosen = [entry for entry in chosen if entry.tier in options.tiers]
    else:
        first = {entry.file: entry.tier for entry in sorted(chosen, key=lambda entry: -TIERS.index(entry.tier))}
        chosen = [entry for entry in chosen if entry.tier == first[entry.file]]
    jobs = [make_job(entry, options) for entry in chosen]
    if options.sample is None:
        return jobs

    # A test's rank must not depend on which other tests exist.
    jobs.sort(key=lambda job: random.Random(f"{seed} {job.name}").random())
    left, sample = options.sample, []
    for job in jobs:
        if job.seconds <= left:
            left -= job.seconds
            sample.append(job)
    return sample


def with_arguments(job: Job, arguments: list[str]) -> Job:
    """The job's file with other arguments, and therefore without a known duration."""
    return dataclasses.replace(job, entry=dataclasses.replace(job.entry, seconds=None, variables=(), arguments=tuple(arguments)))
