"""Reporting for the Python scenarios.  ../README.md describes the protocol."""

import sys
import traceback
from concurrent.futures import ThreadPoolExecutor

CHECKS = []
check = CHECKS.append


def report(function):
    try:
        value = repr(function())
    except Exception as error:
        traceback.print_exc()
        value = f"error: {error!r}"
    print(f"\nRESULT\t{function.__name__}\t{value}", flush=True)


def run_checks():
    for function in CHECKS:
        report(function)


def wait_for_failover():
    print("\nREADY", flush=True)
    sys.stdin.read()


def in_parallel(function, count=4):
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(function, range(count)))
