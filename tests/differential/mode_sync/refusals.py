"""The errors that a node may report where a stock server does not.

An entry applies only to steps that do what the manual describes, and quotes the manual.  The tester does not start if
the quotation is no longer there.
"""

import re
from dataclasses import dataclass
from pathlib import Path

DOCS = Path(__file__).resolve().parents[3] / "docs"


@dataclass(frozen=True)
class Refusal:
    name: str
    statement: str      # a pattern for a statement of the step
    sqlstate: str
    message: str        # a pattern
    page: str
    quotation: str
    definition: str = ""    # a pattern for DDL that must have come before

    def __post_init__(self):
        if self.quotation not in " ".join((DOCS / self.page).read_text(encoding="utf-8").split()):
            raise SystemExit(f'{__file__}: docs/{self.page} no longer says "{self.quotation}"')


def partitioned(method, key_type):
    return rf"\b(\w+) ({key_type}).* PARTITION BY {method} \(\1\)"


REFUSALS = [
    Refusal("direct change of a catalog", r"pg_import_system_collations|UPDATE pg_", "0A000", r"system catalog",
            "reference/differences.md", "on system catalogs are refused"),
    Refusal("PREPARE after locking rows without a key", r"PREPARE TRANSACTION", "0A000", r"has locked rows of table",
            "reference/differences.md", "rows of a table that has neither a primary key nor a replica identity"),
    Refusal("PREPARE when SERIALIZABLE across nodes", r"PREPARE TRANSACTION", "0A000", r"SERIALIZABLE across nodes",
            "reference/serializable.md", "`PREPARE TRANSACTION` after changing replicated data"),
    Refusal("write to a table of the extension", r"DELETE FROM mtm\.", "55000", r"cannot change table mtm\.",
            "extensions.md", "Its tables are protected"),
    Refusal("old key of a row without the EXECUTE privilege", r"\b(DELETE|UPDATE \w+ SET id)\b", "42501",
            r"permission denied for function restricted", "triggers.md",
            "also evaluates a unique index for the old row", r"(UNIQUE INDEX|ADD EXCLUDE) .*lib\.restricted"),
    Refusal("DDL with different results", r"ALTER TABLE .* any_|EXTENSION generated", "XX001",
            r"the statement has a different result", "reference/ddl.md", "If they differ, the transaction fails."),
    Refusal("hash partitioning on a user-defined type", partitioned("HASH", r"lib\.(mood|temper|pair)"), "0A000",
            r"might place rows differently", "reference/differences.md", "Hash partitioning on an enum or composite type"),
    Refusal("hash partitioning that is not portable", partitioned("HASH", r"lib\.caseless_text|ext\.ean13"), "0A000",
            r"might place rows differently", "reference/differences.md",
            "Hash partitioning with a nondeterministic collation, or on an extension's type other than"),
    Refusal("partitioning on an OID", partitioned(r"\w+", "regclass"), "0A000",
            r"might place rows differently", "reference/differences.md", "Any key of an object identifier type"),
]


def documented_refusal(step, error, earlier):
    for refusal in REFUSALS:
        if (error.sqlstate == refusal.sqlstate and re.search(refusal.message, error.message) and
                any(re.search(refusal.statement, line) for line in step.sql) and
                any(re.search(refusal.definition, line) for other in (step, *earlier) for line in other.sql)):
            return refusal
    return None
