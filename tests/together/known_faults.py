"""Keeps a run away from the product's known faults, if AVOID_KNOWN asks for that.

Each rule removes one combination, and leaves its parts in the run.  README.md lists the faults.  Delete a rule
together with its fault.
"""

import contextlib
import threading
from collections.abc import Iterator

from servers import Server


class Skipped(Exception):
    """The client leaves out this operation."""


class KnownFaults:
    def __init__(self, avoid: bool) -> None:
        self._avoid = avoid
        self._changed = threading.Condition()
        self._index_changes = 0
        self._prepared = 0
        self._away: Server | None = None
        self._rebuilding: Server | None = None

    @contextlib.contextmanager
    def concurrent_index_change(self) -> Iterator[None]:
        """Runs its block only while no node is away, and no client has a prepared transaction."""
        with self._changed:
            if self._avoid and self._away:
                raise Skipped
            self._index_changes += 1
            self._changed.wait_for(lambda: not (self._avoid and self._prepared))
        try:
            yield
        finally:
            with self._changed:
                self._index_changes -= 1

    @contextlib.contextmanager
    def prepared_transaction(self) -> Iterator[None]:
        with self._changed:
            if self._avoid and self._index_changes:
                raise Skipped
            self._prepared += 1
        try:
            yield
        finally:
            with self._changed:
                self._prepared -= 1
                self._changed.notify_all()

    def node_leaves(self, node: Server, rebuild: bool) -> None:
        """Announces a fault, which must not begin while obstacles() returns something."""
        with self._changed:
            self._away = node
            if rebuild:
                self._rebuilding = node

    def obstacles(self) -> list[str]:
        return ["a concurrent index change is running"] if self._avoid and self._away and self._index_changes else []

    def nodes_are_back(self) -> None:
        with self._changed:
            self._away = self._rebuilding = None

    def before_login(self, node: Server | None, new_database: bool = False) -> None:
        """Keeps clients off a node that is being rebuilt, and off a returning node that may lack their database."""
        if self._avoid and node and node is (self._away if new_database else self._rebuilding):
            raise Skipped
