"""Runs jobs side by side, the longest first, and judges each by its exit code and its TAP output."""

import contextlib
import glob
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from runner.builds import Build
from runner.plan import CLUSTERS, Job

# Time for a test to report what it waits for, and to remove its servers
GRACE_SECONDS = 60
INTERRUPTS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@dataclass
class Result:
    """The verdict is passed, skipped, failed, "timed out" (which may be retried) or flaky (passed when retried)."""

    job: Job
    verdict: str
    seconds: float
    passed: int = 0
    reason: str = ""
    log: Path | None = None


def judge(job: Job, code: int, output: str) -> tuple[str, int, str]:
    """Returns the verdict, the number of passed assertions, and the reason.  Other output than TAP counts as one."""
    passed = len(re.findall(r"^ok\b", output, re.M))
    failed = len(re.findall(r"^not ok\b(?!.*(?<!\\)# TODO)", output, re.M))
    plans = [int(count) for count in re.findall(r"^1\.\.(\d+)", output, re.M)]
    if failed or code != 0:
        return "failed", passed, f"{failed} assertions failed" if failed else f"exit code {code}"
    if re.search(r"^Bail out!", output, re.M):
        return "failed", passed, "it has bailed out"
    if (skip := re.search(r"^1\.\.0 # SKIP *(.*)", output, re.M | re.I)) and plans == [0] and not passed:
        return "skipped", 0, skip[1]
    if not passed and (plans or job.entry.file.endswith(".t") or not output.strip()):
        return "failed", 0, "no assertion ran"
    if (plans or job.entry.file.endswith(".t")) and sum(plans) != len(re.findall(r"^(?:not )?ok\b", output, re.M)):
        return "failed", passed, "it did not run the planned assertions"
    if passed and len(skips := re.findall(r"^ok\b.*# SKIP *(.*)", output, re.M | re.I)) == passed:
        return "skipped", 0, skips[0]
    return "passed", passed or 1, ""


def command_of(job: Job, directory: Path, seed: int) -> list[str]:
    file = Path(job.entry.file).relative_to(job.entry.suite)
    if file.name == "Makefile":
        command = ["make", "-k"]
    elif file.suffix == ".c":
        command = [f"./{file.stem}"]
    elif file.suffix == ".py":
        command = ["../differential/with-release", os.environ.get("MTM_TEST_RELEASE", "present"), f"./{file}"]
    elif os.access(directory / file, os.X_OK):
        command = [f"./{file}"]
    else:
        command = ["perl", "-I.", "-I../t", str(file)]
    nice = ["nice", "-n", "19"] if "cpu" in job.entry.needs else []
    for word in job.entry.arguments:
        command += sorted(glob.glob(word, root_dir=directory)) if "*" in word else [word.replace("$SEED", str(seed))]
    return nice + command


class Running:
    """A job that has been started, in a process group of its own."""

    def __init__(self, job: Job, builds: dict[tuple[str, ...], Build], seed: int, log: Path) -> None:
        build = builds[job.build]
        directory = build.tree / "tests" / job.entry.suite
        self.job, self.log, self.timeouts = job, log, log.with_suffix(".timeouts")
        self.limit = max(900, 6 * job.seconds) if job.entry.seconds else 6 * 3600
        self.shown = 0
        environment = {name: value for name, value in build.environment.items() if name not in dict(CLUSTERS.values())}
        environment.update(CLUSTERS[kind] for kind in job.cluster)
        environment.update(MTM_TEST_SEED=str(seed), MTM_TEST_LIMIT=str(self.limit), MTM_TEST_TIMEOUTS=str(self.timeouts),
                           CMOCKA_MESSAGE_OUTPUT="TAP")
        environment.update(variable.partition("=")[::2] for variable in job.entry.variables)
        for major in job.entry.needed("upgrade-to-"):
            environment["MTM_TEST_NEW_PGBIN"] = builds[(major,)].bindir()
        self.timeouts.unlink(missing_ok=True)
        self.started = time.monotonic()
        # Into a file, because a server that is left behind would keep a pipe open.
        with open(log, "wb") as output:
            self.process = subprocess.Popen(command_of(job, directory, seed), cwd=directory, env=environment,
                                            stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)

    def ask_to_end(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGTERM)

    def await_end(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(GRACE_SECONDS)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def show_output(self) -> None:
        with open(self.log, "rb") as log:
            log.seek(self.shown)
            sys.stdout.flush()
            sys.stdout.buffer.write(log.read())
            sys.stdout.buffer.flush()
            self.shown = log.tell()

    def result(self) -> Result | None:
        """None while the job runs."""
        seconds = time.monotonic() - self.started
        if (code := self.process.poll()) is None:
            if seconds < self.limit + GRACE_SECONDS:
                return None
            self.ask_to_end()
            self.await_end()
            return Result(self.job, "failed", seconds, 0, f"it was ended after {seconds:.0f} s", self.log)
        verdict, passed, reason = judge(self.job, code, self.log.read_text(errors="replace"))
        # Only the test can tell a timeout from a lost commit; see t/MtmVerdict.pm.
        if verdict == "failed" and self.timeouts.exists():
            verdict = "timed out"
        return Result(self.job, verdict, seconds, passed, reason, self.log)


def may_start(job: Job, beside: list[Job], slots: int) -> bool:
    if sum("idle" not in other.entry.needs for other in beside) >= slots:
        return False
    # Two runs of one file would share its output files.
    return not any("alone" in job.entry.needs + other.entry.needs or job.entry.file == other.entry.file or
                   ("serial" in job.entry.needs and "serial" in other.entry.needs and job.entry.suite == other.entry.suite)
                   for other in beside)


@contextlib.contextmanager
def interrupts_deferred() -> Iterator[None]:
    """Handles an interrupt only after the block.  Blocking the signals would not do, because a child inherits that."""
    caught: list[int] = []
    handlers = {number: signal.signal(number, lambda number, _: caught.append(number))
                for number in INTERRUPTS if signal.getsignal(number) != signal.SIG_IGN}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if caught:
            signal.raise_signal(caught[0])


def end_all(running: list[Running]) -> None:
    for test in running:
        test.ask_to_end()
    with contextlib.suppress(OSError):
        print(f"\nWaiting for {len(running)} tests to remove their servers", flush=True)
    for test in running:
        test.await_end()


def run_all(jobs: list[Job], start: Callable[[Job], Running], report: Callable[[Result], None], slots: int, deadline: float,
            verbose: bool) -> None:
    """No job starts after the deadline.  An exception, such as Ctrl-C, ends those that run."""
    waiting = sorted(jobs, key=lambda job: ("alone" in job.entry.needs, -job.seconds))
    running: list[Running] = []
    try:
        while running or (waiting and time.monotonic() < deadline):
            for job in list(waiting):
                if time.monotonic() >= deadline:
                    break
                if "root" in job.entry.needs and os.geteuid() != 0:
                    waiting.remove(job)
                    report(Result(job, "skipped", 0, reason="needs root"))
                elif may_start(job, [other.job for other in running], slots):
                    waiting.remove(job)
                    # A test that has started but is not in the list would outlive the run.
                    with interrupts_deferred():
                        running.append(start(job))
            time.sleep(0.05)
            for test in list(running):
                result = test.result()
                if verbose:
                    test.show_output()
                if result:
                    with interrupts_deferred():
                        running.remove(test)
                        report(result)
    finally:
        if running:
            end_all(running)
