"""Reads tests/manifest, whose header describes the format, and checks that it lists every test."""

import dataclasses
import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
MANIFEST = TESTS / "manifest"
TIERS = ("check", "ci", "full", "release", "soak")
NEEDS = re.compile(r"cpu|idle|installed|root|alone|serial|psycopg2|upgrade-to-\d+|apt:\w+")
TEST_FILE = re.compile(r".*\.(t|pl)|unit/test_.*\.c|fuzz/fuzz_.*\.c")
SCRIPT = re.compile(r".*\.(py|sh)")
C_SOURCE = re.compile(r"(unit|sim)/.*\.c")


@dataclass(frozen=True)
class Entry:
    """One line of the manifest.  "seconds" is None if the test has not been timed."""

    line: int
    tier: str
    seconds: int | None
    needs: tuple[str, ...]
    variables: tuple[str, ...]
    file: str
    arguments: tuple[str, ...]

    @property
    def suite(self) -> str:
        return self.file.split("/")[0]

    def is_below(self, path: str) -> bool:
        return Path(self.file).is_relative_to(path)

    def needed(self, prefix: str) -> list[str]:
        """The values of the needs that begin with this prefix."""
        return [need.removeprefix(prefix) for need in self.needs if need.startswith(prefix)]


def parse_entry(number: int, words: list[str]) -> Entry:
    if len(words) < 4:
        raise ValueError("a test needs a tier, a duration, its needs and a file")
    tier, seconds, needs, *command = words
    variables = []
    while len(command) > 1 and re.match(r"[A-Z_]+=", command[0]):
        variables.append(command.pop(0))
    entry = Entry(number, tier, None if seconds == "?" else int(seconds), () if needs == "-" else tuple(needs.split(",")),
                  tuple(variables), command[0], tuple(command[1:]))
    if tier not in TIERS:
        raise ValueError(f'unknown tier "{tier}"')
    for need in entry.needs:
        if not NEEDS.fullmatch(need):
            raise ValueError(f'unknown need "{need}"')
    if not (TESTS / entry.file).is_file():
        raise ValueError(f"tests/{entry.file} does not exist")
    return entry


def read() -> tuple[dict[str, list[list[str]]], list[Entry]]:
    """Returns the options of each pass of each run, and the entries."""
    runs: dict[str, list[list[str]]] = {}
    entries = []
    for number, line in enumerate(MANIFEST.read_text().splitlines(), 1):
        try:
            words = shlex.split(line, comments=True)
            if words and words[0].endswith(":"):
                runs.setdefault(words[0][:-1], []).append(words[1:])
            elif words:
                entries.append(parse_entry(number, words))
        except ValueError as error:
            raise SystemExit(f"tests/manifest, line {number}: {error}") from None
    return runs, entries


def looks_like_test(file: str) -> bool:
    """Scripts and C files are tests if they are programs, rather than modules of one."""
    if TEST_FILE.fullmatch(file):
        return True
    if SCRIPT.fullmatch(file):
        return os.access(TESTS / file, os.X_OK)
    return bool(C_SOURCE.fullmatch(file) and re.search(rb"^(int\s+)?main\s*\(", (TESTS / file).read_bytes(), re.M))


def unlisted(entries: list[Entry], helpers: list[str]) -> list[str]:
    """The files that look like tests and would never run.  "helpers" are files and directories that are not tests."""
    files = {str(path.relative_to(TESTS)) for path in TESTS.glob("**/[!.]*") if path.is_file()} - {entry.file for entry in entries}
    return sorted(file for file in files
                  if looks_like_test(file) and "log" not in Path(file).parts and
                  not any(map(Path(file).is_relative_to, [*helpers, "versions"])))


def record(durations: dict[Entry, float]) -> None:
    """Rewrites the usual durations of these entries.  The manifest may have been edited since they were read."""
    measured = {dataclasses.replace(entry, line=0, seconds=None): seconds for entry, seconds in durations.items()}
    lines = MANIFEST.read_text().splitlines(keepends=True)
    for entry in read()[1]:
        if (seconds := measured.get(dataclasses.replace(entry, line=0, seconds=None))) is not None:
            rest = lines[entry.line - 1].split(None, 2)[2]
            lines[entry.line - 1] = f"{entry.tier:<8}{max(1, round(seconds)):>5}  {rest}"
    MANIFEST.write_text("".join(lines))
