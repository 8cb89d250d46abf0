"""The command line of tests/run, the record of a run, and its summary."""

import argparse
import contextlib
import dataclasses
import fcntl
import hashlib
import json
import math
import os
import random
import re
import shutil
import signal
import sys
import time
from pathlib import Path

from runner import builds, manifest, plan
from runner.execute import INTERRUPTS, Result, Running, run_all
from runner.plan import Job

# Fixed, so that a failure points at a change.  Only the soak takes fresh seeds.
DEFAULT_SEED = 1
OLDEST_VERSION = 15
FAILURES = ("failed", "timed out")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/run", description="Runs the tests that tests/manifest lists.",
                                     epilog='After one file, "-- ARGUMENT..." replaces the arguments in the manifest.')
    plan.add_options(parser)
    parser.add_argument("--seed", type=int, help=f"for leaders, samples and random tests (default: {DEFAULT_SEED})")
    parser.add_argument("--jobs", type=int, default=(os.cpu_count() or 1) * 3 // 2, help="tests at a time (default: %(default)s)")
    parser.add_argument("--minutes", type=float, default=math.inf, help="start no test after this time")
    parser.add_argument("--continue", dest="resume", action="store_true", help="leave out what passed in the last such run")
    parser.add_argument("--list", action="store_true", help="only print the tests and their usual durations")
    parser.add_argument("--record", action="store_true", help="write the durations of passed tests into the manifest")
    words = sys.argv[1:]
    end = words.index("--") if "--" in words else len(words)
    options = parser.parse_intermixed_args(words[:end])
    options.arguments = words[end + 1:] if "--" in words else None
    if not options.names and not options.tiers:
        parser.error("name a run, such as \"check\", or a test")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.version is not None and options.version < OLDEST_VERSION:
        parser.error(f"--version must be at least {OLDEST_VERSION}")
    return options


def below_tests(name: str) -> str:
    """The path as the manifest has it.  It can be given that way too."""
    path = Path(name).resolve()
    return str(path.relative_to(manifest.TESTS)) if path.exists() and path.is_relative_to(manifest.TESTS) else os.path.normpath(name)


def find_jobs(options: argparse.Namespace, passes: list[list[str]], entries: list[manifest.Entry], seed: int) -> list[Job]:
    jobs = plan.select(entries, options, seed)
    if passes:
        if options.tiers or options.sample is not None:
            raise SystemExit("--tiers and --sample do not apply to a run; name files or directories instead")
        parser = argparse.ArgumentParser(prog="tests/manifest")
        plan.add_options(parser)
        jobs = []
        for words in passes:
            of_pass = parser.parse_intermixed_args(words)
            of_pass.version = options.version or of_pass.version
            of_pass.assertions |= options.assertions
            of_pass.coverage |= options.coverage
            of_pass.cluster += options.cluster
            jobs += [job for job in plan.select(entries, of_pass, seed)
                     if not options.names or any(map(job.entry.is_below, options.names))]
    for path in options.names:
        if options.sample is None and not any(job.entry.is_below(path) for job in jobs):
            raise SystemExit(f"no test of {path} is in the chosen run or tiers")
    if options.arguments is not None:
        if len({job.entry.file for job in jobs}) != 1:
            raise SystemExit('arguments after "--" need exactly one test file')
        jobs = [plan.with_arguments(jobs[0], options.arguments)]
    if not jobs:
        raise SystemExit("no test was selected")
    return list({job.name: job for job in reversed(jobs)}.values())[::-1]


class Record:
    """The logs of a run, and the file "results" with one line for every attempt."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.file = directory / "results"

    def lines(self) -> list[dict]:
        """A line can be incomplete after a crash of the machine."""
        text = self.file.read_text() if self.file.exists() else ""
        return [json.loads(line[line.rindex('{"test"'):]) for line in text.splitlines() if line.endswith("}")]

    def take(self, keep: bool) -> None:
        self.directory.parent.mkdir(parents=True, exist_ok=True)
        self.lock = open(self.directory.with_suffix(".lock"), "w")
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise SystemExit(f"another run is using {self.directory}") from None
        if not keep:
            shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(exist_ok=True)

    def log_of(self, job: Job, suffix: str) -> Path:
        name = re.sub(r"[^\w.=-]+", "_", job.name).strip("_")
        if len(name) > 120:
            name = name[:110] + hashlib.md5(name.encode()).hexdigest()[:8]
        return self.directory / f"{name}{suffix}"

    def failures(self, jobs: list[Job], seed: int) -> list[Result]:
        """Those of the jobs whose last attempt with this seed has failed."""
        verdicts = {line["test"]: line["verdict"] for line in self.lines() if line["seed"] == seed}
        return [Result(job, verdicts[job.name], 0, reason="earlier in this round", log=self.log_of(job, ".log"))
                for job in jobs if verdicts.get(job.name) in FAILURES]

    def add(self, result: Result, seed: int) -> None:
        with open(self.file, "a") as file:
            print(json.dumps({"test": result.job.name, "verdict": result.verdict, "seconds": round(result.seconds, 1),
                              "seed": seed}), file=file)


def excerpt(log: Path) -> str:
    """The first failed assertions and the last lines, for those who get only the end of the output."""
    lines = [line[:300] for line in log.read_text(errors="replace").splitlines() if not re.match(r" *ok\b", line)]
    first = next((n for n, line in enumerate(lines) if re.match(r" *not ok\b", line)), 0)
    lines = lines[first:] if len(lines) - first <= 40 else [*lines[first:first + 25], "...", *lines[-15:]]
    return "\n".join(f"    {line}" for line in lines)


def summarize(results: list[Result], left_out: int, seconds: float, seed: int) -> int:
    """Prints what needs attention and the totals, and returns the number of failed tests."""
    failed = [result for result in results if result.verdict in FAILURES]
    skipped = [result for result in results if result.verdict == "skipped"]
    print()
    for result in results:
        if result.verdict == "passed" and result.seconds > 2 * result.job.seconds + 30 and result.job.entry.seconds:
            print(f"slow {result.job.name}: {result.seconds:.0f} s instead of {result.job.seconds} s")
    for result in skipped:
        print(f"skipped {result.job.name}: {result.reason}")
    for result in results:
        if result.verdict == "flaky":
            print(f"flaky {result.job.name}: see {result.log}")
    for result in failed[:5]:
        assert result.log
        print(f"\n{result.job.name}:\n{excerpt(result.log)}\n")
    for result in failed:
        print(f"FAILED {result.job.name}: {result.reason}; see {result.log}")
    print(f"{len(results)} tests in {seconds / 60:.1f} minutes with seed {seed}" + (f", {left_out} not run this time" if left_out else ""))
    not_run = len(skipped) + left_out
    print(f"{sum(result.passed for result in results)} passed, {len(failed)} failed" + (f", {not_run} skipped" if not_run else ""))
    return len(failed)


def execute(jobs: list[Job], options: argparse.Namespace, record: Record, seed: int, results: dict[Job, Result]) -> None:
    """Adds to "results" as the tests end, so that the caller has them after an interrupt too."""

    def report(result: Result) -> None:
        record.add(result, seed)
        print(f"[{len(results) + (result.job not in results)}/{len(jobs)}] {result.verdict:<7} {result.seconds:4.0f} s  "
              f"{result.job.name}", flush=True)
        if result.job in results and result.verdict == "passed":
            result = dataclasses.replace(result, verdict="flaky", log=results[result.job].log)
        results[result.job] = result

    def start(job: Job) -> Running:
        return Running(job, ready, seed, record.log_of(job, ".retry.log" if job in results else ".log"))

    with contextlib.ExitStack() as cleanup:
        ready = builds.prepare(jobs, cleanup)
        print(f"Running {len(jobs)} tests with seed {seed}; their output is in {record.directory}", flush=True)
        run_all(jobs, start, report, options.jobs, time.monotonic() + 60 * options.minutes, len(jobs) == 1)
        run_all([job for job, result in results.items() if result.verdict == "timed out"], start, report, 1, math.inf, False)
        for arguments, build in ready.items():
            if "--coverage" in arguments:
                build.call("tests/coverage/report.sh")


def interrupt_once(*_: object) -> None:
    """A further interrupt would end the cleanup, and leave servers behind."""
    for number in INTERRUPTS:
        signal.signal(number, lambda *_: None)
    raise KeyboardInterrupt


def main() -> int:
    started = time.monotonic()
    options = parse_arguments()
    runs, entries = manifest.read()
    if missing := manifest.unlisted(entries, [path for line in runs.pop("helpers", []) for path in line]):
        raise SystemExit("\n".join(f"tests/{file} is missing from tests/manifest" for file in missing))
    named = [name for name in options.names if name in runs]
    options.names = [below_tests(name) for name in options.names if name not in runs]
    passes = [words for name in named for words in runs[name]]
    record = Record(builds.TOP / "build/tests" / ("+".join(named) if named and not options.names else "selected"))

    # The soak goes on with the round that it has begun, past failures too.  Each round has a fresh seed.
    soak = named == ["soak"] and not options.names
    earlier = record.lines() if options.resume or soak else []
    seed = next(seed for seed in (options.seed, earlier[-1]["seed"] if earlier else None, DEFAULT_SEED) if seed is not None)
    done = {line["test"] for line in earlier if line["seed"] == seed and (soak or line["verdict"] == "passed")}
    planned = find_jobs(options, passes, entries, seed)
    jobs = [job for job in planned if job.name not in done]
    if soak and options.seed is None and not (earlier and jobs):
        seed = random.randrange(1000, 10 ** 8)
        jobs = planned = find_jobs(options, passes, entries, seed)

    if options.list:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for "| head"
        for job in jobs:
            print(f"{job.entry.tier:<8}{job.entry.seconds or '?':>5}  {job.name}")
        print(f"{len(jobs)} tests, which usually take {sum(job.seconds for job in jobs) / 60:.0f} minutes one after the other")
        return 0

    for number in INTERRUPTS:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, interrupt_once)
    record.take(keep=bool(earlier))
    ended: dict[Job, Result] = {}
    try:
        execute(jobs, options, record, seed, ended)
    except KeyboardInterrupt:
        # The terminal may be gone.
        with contextlib.suppress(OSError):
            summarize(list(ended.values()), len(planned) - len(ended), time.monotonic() - started, seed)
        return 130
    results = list(ended.values())
    if soak and len(ended) == len(jobs):
        results += record.failures([job for job in planned if job not in ended], seed)
    if options.record:
        seconds = {line["test"]: line["seconds"] for line in record.lines() if line["verdict"] == "passed"}
        manifest.record({job.entry: seconds[job.name] for job in reversed(planned) if job.name in seconds and job.entry in entries})
    return 1 if summarize(results, len(planned) - len(results), time.monotonic() - started, seed) else 0
