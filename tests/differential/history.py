"""A history is a list of steps.  This module defines steps, their script format, and failures."""

import re
from dataclasses import dataclass, field


class Failure(Exception):
    """The product broke a rule.

    The shrinker takes two failures of the same kind for the same fault, so the kind should not depend on details
    of the history.  Numbers and quoted names are removed from it.
    """

    def __init__(self, kind, detail):
        self.kind = re.sub(r'"[^"]*"|\d+', "_", kind)
        # Indexes of steps that probably played no part.  The shrinker tries without them first.
        self.idle_steps = set()
        super().__init__(f"{kind}: {detail}")


@dataclass(frozen=True)
class Step:
    """Something done to one node.  The mode defines the actions and their options.

    Each statement is one line.  Option values are strings without white space.
    """

    action: str
    node: int = 1
    sql: tuple = ()
    options: dict = field(default_factory=dict)

    def __str__(self):
        options = "".join(f" {name}={value}" for name, value in self.options.items())
        return f"--@ {self.action} node={self.node}{options}\n" + "".join(f"{line};\n" for line in self.sql)


def format_script(steps, comment):
    return "".join(f"-- {line}\n" for line in comment.splitlines()) + "".join(map(str, steps))


def parse_script(text):
    parts = []
    for number, line in enumerate(text.split("\n"), 1):
        if header := re.fullmatch(r"--@ (\S+) node=(\d+)((?: \w+=\S*)*)", line):
            parts.append((header, []))
        elif line.startswith("--@") or (line.strip() and not line.startswith("--") and not parts):
            raise ValueError(f'line {number}: expected "--@ ACTION node=N [NAME=VALUE]..."')
        elif line.strip() and not line.startswith("--"):
            parts[-1][1].append(line.removesuffix(";"))
    if not parts:
        raise ValueError("the script has no steps")
    return [Step(header[1], int(header[2]), tuple(sql), dict(word.split("=", 1) for word in header[3].split()))
            for header, sql in parts]
