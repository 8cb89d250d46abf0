#!/usr/bin/env -S python3 -B
"""Runs all features of a standard cluster at once, under faults.  The output is TAP.  See README.md."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import network
from faults import WEIGHTS
from options import STOCK, TOPOLOGIES, Options, topology_of
from scenario import Scenario
from workloads import BY_NAME

HERE = Path(__file__).resolve().parent
EVIDENCE = ("*.txt", "*.log", "*.cfg", "*.ini")


def names(text: str) -> tuple[str, ...]:
    return tuple(filter(None, text.split(",")))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=os.environ.get("MTM_TEST_SEED") or int(time.time()) % 10 ** 7 * 100,
                        help="first seed (default: MTM_TEST_SEED, or a fresh one)")
    parser.add_argument("--seeds", type=int, default=1, help="number of seeds")
    parser.add_argument("--duration", type=float, default=Options.duration, help="seconds after which no fault begins")
    parser.add_argument("--patience", type=int, default=Options.patience, help="seconds after which a wait is a hang")
    parser.add_argument("--topology", choices=TOPOLOGIES, help="default: the seed's choice")
    parser.add_argument("--faults", type=names, default=(), help="exactly these faults, in this order")
    parser.add_argument("--without", type=names, default=(), help="kinds of clients and faults to leave out")
    parser.add_argument("--set", type=str.split, default=[], metavar="'NAME=VALUE ...'", help="further settings of the nodes")
    parser.add_argument("--keep", action="store_true", help="after a failure, leave the servers running until Ctrl-C")
    # The program starts itself with these for each seed, in new namespaces.
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()

    if "PGBIN" not in os.environ or "MTM" not in os.environ:
        parser.error('run this program through "make together"')
    if min(arguments.seeds, arguments.duration, arguments.patience) <= 0:
        parser.error("--seeds, --duration and --patience must be greater than zero")
    for given, known in (arguments.faults, [*WEIGHTS]), (arguments.without, [*WEIGHTS, *BY_NAME]):
        if unknown := set(given) - set(known):
            parser.error(f"unknown name {min(unknown)}; choose from {', '.join(known)}")
    if arguments.faults and arguments.topology == STOCK:
        parser.error("the stock topology has no faults")
    if any("=" not in setting for setting in arguments.set):
        parser.error("--set takes NAME=VALUE")
    return arguments


def run_inside(arguments: argparse.Namespace) -> int:
    options = Options(seed=arguments.seed, topology=arguments.topology, directory=arguments.inside,
                      duration=arguments.duration, patience=arguments.patience, faults=arguments.faults,
                      without=arguments.without, settings=tuple(arguments.set), keep=arguments.keep)
    return network.run_as_init(lambda: 0 if Scenario(options).run() else 1)


def keep_evidence(directory: Path, destination: Path) -> None:
    shutil.rmtree(destination, ignore_errors=True)
    destination.mkdir(parents=True)
    for pattern in EVIDENCE:
        for path in directory.glob(pattern):
            shutil.copy(path, destination)


def run_seed(seed: int, topology: str) -> list[str]:
    """Returns the lines that describe a failure, or none."""
    with tempfile.TemporaryDirectory(prefix="mtm-together.", dir=os.environ.get("MTM_TEST_DIR")) as name:
        directory, log = Path(name), HERE / "log" / f"seed-{seed}"
        directory.chmod(0o755)
        code = None
        try:
            code = subprocess.call([*network.UNSHARE, __file__, *sys.argv[1:], "--seed", str(seed), "--topology", topology,
                                    "--inside", name], stdin=subprocess.DEVNULL)
        finally:
            if code != 0:
                keep_evidence(directory, log)
    if code == 0:
        return []
    path = log / "causes.txt"
    causes = path.read_text(encoding="utf-8").splitlines() if path.exists() else ["the test itself has failed"]
    # A hang comes last, and must not be hidden by the errors before it.
    if len(causes) > 4:
        causes[3:-1] = ["..."]
    return [f"# seed {seed} failed; see {log}", *(f"#   {cause:.300}" for cause in causes)]


def main() -> int:
    arguments = parse_arguments()
    if arguments.inside:
        return run_inside(arguments)
    if reason := network.obstacle():
        print(f"1..0 # SKIP {reason}")
        return 0
    # The exception makes subprocess.call() kill the namespaces.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    failures: list[str] = []
    for number, seed in enumerate(range(arguments.seed, arguments.seed + arguments.seeds), 1):
        topology, began = arguments.topology or topology_of(seed), time.monotonic()
        print(f"# seed {seed}, topology {topology}", flush=True)
        if failure := "\n".join(run_seed(seed, topology)):
            failures.append(failure)
        print(f"{'not ok' if failure else 'ok'} {number} - seed {seed}, {time.monotonic() - began:.0f} s", flush=True)
    print(*failures, f"# {arguments.seeds - len(failures)} seeds passed, {len(failures)} failed", f"1..{arguments.seeds}",
          sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
