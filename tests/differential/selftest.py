#!/usr/bin/env -S python3 -B
"""Checks that the tester notices planted faults and shrinks them.  The output is TAP.

Faults are planted with the action "local", which the stock server does not run.
"""

import signal
from collections import Counter

import mode_sync
from history import Failure, Step, format_script, parse_script
from main import Testbed, interrupted
from shrink import Shrinker

SETUP = Step("sql", 1, ("CREATE SCHEMA app CREATE TABLE receipt (number int PRIMARY KEY)",))
INSERT = ("BEGIN", "INSERT INTO app.receipt VALUES (1)", "COMMIT")

# The beginning of the expected failure, and the steps after SETUP
PLANTED = [
    ("rows differ from the stock server's", [Step("local", 2, INSERT)]),
    ("a result differs", [Step("local", 2, INSERT), Step("sql", 3, ("TABLE receipt",))]),
    ("undocumented refusal", [Step("local", 2, INSERT), Step("sql", 3, INSERT)]),
    ("an acknowledged commit is lost", [Step("sql", 2, INSERT, {"client": "1"}), Step("local", 3, ("TRUNCATE receipt",))]),
    ("the bystander is disturbed", [Step("local", 1, ("DROP TABLE bystander.t2",))]),
    ("rows differ between nodes", [Step("local", 1, ("SELECT mtm.make_table_local('receipt')",)), Step("sql", 3, INSERT)]),
    ("definitions differ between nodes",
     [Step("local", 3, ("SET allow_system_table_mods = on",
                        "UPDATE pg_class SET reloptions = '{fillfactor=50}' WHERE relname = 'receipt'"))]),
]


def check(name, actual, expected):
    print(f"ok - {name}" if actual == expected else f"not ok - {name}\n# got {actual!r:.500}")


def fails_with_two_statements(steps):
    found = {line for step in steps for line in step.sql} & {"SELECT 7", "SELECT -30"}
    return Failure("both" if len(found) == 2 else "another fault", "") if found else None


def main():
    print(f"1..{len(PLANTED) + 2}")
    check("a script reproduces its seed", parse_script(format_script(mode_sync.generate(1, set()), "a\ncomment")),
          mode_sync.generate(1, set()))

    steps = [Step("sql", 1, (f"SELECT {i}", f"SELECT -{i}")) for i in range(50)]
    shrinker = Shrinker(steps, fails_with_two_statements(steps), fails_with_two_statements, float("inf"))
    shrinker.shrink()
    check("shrinking keeps exactly the cause", [step.sql for step in shrinker.steps], [("SELECT 7",), ("SELECT -30",)])

    signal.signal(signal.SIGTERM, interrupted)
    testbed = Testbed(mode_sync)
    try:
        for expected, steps in PLANTED:
            failure = str(testbed.attempt([SETUP, *steps], Counter()))
            check(expected, expected if failure.startswith(expected) else failure, expected)
    finally:
        testbed.close()


if __name__ == "__main__":
    main()
