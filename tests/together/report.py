"""The output of a run, and its failures."""

import re
import threading
import time
from collections import Counter
from pathlib import Path


class Stuck(Exception):
    """Something has not happened in time, and the run cannot continue."""


def one_line(text: object) -> str:
    return " ".join(str(text).split())


class Report:
    """Prints events as they happen, and also writes them to report.txt.  Any thread can use it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.failures: Counter[str] = Counter()     # with numbers masked, so that repetitions are printed once
        self.causes: list[str] = []                 # the first failure of each kind
        self._lock = threading.RLock()

    def write(self, file: str, text: str) -> str:
        """Appends a line with the time of day, which is what the server logs have.  Returns that line."""
        line = f"{time.strftime('%T')} {text}"
        with self._lock, open(self.directory / file, "a", encoding="utf-8") as out:
            print(line, file=out)
        return line

    def say(self, text: str) -> None:
        with self._lock:
            print(self.write("report.txt", text), flush=True)

    def fail(self, text: str) -> None:
        kind = re.sub(r"\d+", "N", text)[:200]
        with self._lock:
            self.failures[kind] += 1
            if self.failures[kind] == 1:
                self.causes.append(one_line(text))
                self.say(f"error: {text}")

    def check(self, good: object, failure: str) -> None:
        if not good:
            self.fail(failure)
