"""Runs programs: PostgreSQL's, the command mtm and the system's."""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from options import PATIENCE

TIMEOUT_SECONDS = 4 * PATIENCE
EXIT_TIMEOUT = 124
AS_POSTGRES = ("setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "--")


class CommandFailed(Exception):
    """A program has exited with an error."""


def pg_program(name: str) -> Path:
    """PGBIN has only links to a few programs, and an initdb that copies a cached result."""
    links = Path(os.environ["PGBIN"])
    return links / name if name == "initdb" else (links / "postgres").resolve().with_name(name)


def mtm_program() -> Path:
    return Path(os.environ["MTM"])


def attempt(*words: object, environment: Mapping[str, str] | None = None,
            timeout: float = TIMEOUT_SECONDS) -> tuple[int, str]:
    """Returns the exit code and the output."""
    # Otherwise mtm would look for the other programs among the links.
    variables = {**os.environ, "PGBIN": str(pg_program("postgres").parent), **(environment or {})}
    try:
        done = subprocess.run([str(word) for word in words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", timeout=timeout, cwd="/",
                              env=variables)
    except subprocess.TimeoutExpired:
        return EXIT_TIMEOUT, f"no answer within {timeout} s"
    return done.returncode, done.stdout


def run(*words: object, environment: Mapping[str, str] | None = None) -> str:
    """Returns the output, or raises CommandFailed."""
    code, output = attempt(*words, environment=environment)
    if code != 0:
        command = " ".join(word.name if isinstance(word, Path) else str(word) for word in words)
        # mtm prints its progress first.
        cause = output[max(output.find("mtm: error:"), len(output) - 1500, 0):]
        raise CommandFailed(f"{command:.60}: exit code {code}: {cause.strip()}")
    return output


def mtm(*words: object, environment: Mapping[str, str] | None = None) -> str:
    return run(mtm_program(), *words, environment=environment)
