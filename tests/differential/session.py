"""Client sessions with a time limit, and the outcome of running statements in them."""

import os
import select
import time
from dataclasses import dataclass, field

import psycopg2
from psycopg2 import extensions

from history import Failure

# Seconds after which a statement or a node is considered hung, even on a loaded machine
PATIENCE = int(os.environ.get("MTM_TEST_TIMEOUT") or 180)

CONNECTION_LOST = "08006"

# The nodes' configuration files disagree on these.  Sessions override them, so that a statement means the same on
# every server, while the appliers keep the differing values.
BASELINE = {
    "search_path": "app,ext,lib",
    "DateStyle": "ISO,MDY",
    "IntervalStyle": "postgres",
    "TimeZone": "UTC",
    "timezone_abbreviations": "Default",
    "extra_float_digits": "1",
    "bytea_output": "hex",
    "array_nulls": "on",
    "xmloption": "content",
    "xmlbinary": "base64",
    "standard_conforming_strings": "on",
    "transform_null_equals": "off",
    "default_toast_compression": "pglz",
    "default_text_search_config": "pg_catalog.english",
    "lc_messages": "C",
    "client_min_messages": "error",
    "app.tenant": "1",
}


class SqlError(Exception):
    def __init__(self, sqlstate, message):
        super().__init__(f"{message} ({sqlstate})")
        self.sqlstate = sqlstate
        self.message = message


@dataclass
class Outcome:
    """The command tag and sorted rows of each statement that succeeded, and the error that ended the series."""

    results: list = field(default_factory=list)
    error: SqlError = None


class Session:
    """A connection in autocommit mode.  It is opened on first use, and again after it was lost or closed."""

    def __init__(self, conninfo, settings=None):
        self.conninfo = conninfo
        self.options = " ".join(f"-c {name}={value}" for name, value in (BASELINE | (settings or {})).items())
        self.connection = None

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def _wait(self, statement):
        deadline = time.monotonic() + PATIENCE
        while (state := self.connection.poll()) != extensions.POLL_OK:
            waits = ([self.connection], []) if state == extensions.POLL_READ else ([], [self.connection])
            if not any(select.select(*waits, [], max(0, deadline - time.monotonic()))):
                self.close()
                raise Failure("a statement hangs", f"{self.conninfo}: {statement}")

    def execute(self, statement):
        """Returns the command tag and the rows, or raises SqlError."""
        try:
            if not self.connection:
                self.connection = psycopg2.connect(self.conninfo, options=self.options, client_encoding="UTF8",
                                                   async_=True)
                self._wait(statement)
            cursor = self.connection.cursor()
            cursor.execute(statement)
            self._wait(statement)
            return cursor.statusmessage, cursor.fetchall() if cursor.description else []
        except psycopg2.Error as error:
            if not error.pgcode or self.connection.closed:
                self.close()
            raise SqlError(error.pgcode or CONNECTION_LOST, error.diag.message_primary or str(error).strip()) from None

    def rows(self, query):
        return self.execute(query)[1]

    def value(self, query):
        return self.rows(query)[0][0]

    def run(self, statements, before_commit=None):
        """Runs statements up to the first error, then resets the transaction, role, settings and temporary tables."""
        outcome = Outcome()
        try:
            for statement in statements:
                if before_commit and statement.startswith("COMMIT"):
                    before_commit()
                tag, rows = self.execute(statement)
                outcome.results.append((tag, sorted(rows, key=repr)))
        except SqlError as error:
            outcome.error = error
        if self.connection:
            try:
                if self.connection.info.transaction_status != extensions.TRANSACTION_STATUS_IDLE:
                    self.execute("ROLLBACK")
                self.execute("RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL; DISCARD TEMP")
            except SqlError:
                self.close()
        return outcome
