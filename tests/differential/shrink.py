"""Reduces a failing history by delta debugging.  A mode must be able to run any subset of its steps."""

import re
import time
from collections import Counter
from dataclasses import replace

# Generated names end in a number.
NAME = re.compile(r"\b[a-z_]+\d+")

# Removing one of these would change what is atomic.
TRANSACTION_CONTROL = re.compile(r"BEGIN|COMMIT|PREPARE TRANSACTION|ROLLBACK(?! TO)")


class Shrinker:
    """attempt(steps) runs a history and returns its Failure or None.  "steps" and "failure" are the best so far."""

    def __init__(self, steps, failure, attempt, seconds):
        self.steps = steps
        self.failure = failure
        self.attempt = attempt
        self.deadline = time.monotonic() + seconds

    def shrink(self):
        self._accept([step for i, step in enumerate(self.steps) if i not in self.failure.idle_steps])
        self._remove_objects()
        before = None
        while before != self.steps:
            before = self.steps
            self._remove_steps()
            self._remove_statements()

    def _accept(self, steps):
        if not steps or steps == self.steps or time.monotonic() > self.deadline:
            return False
        failure = self.attempt(steps)
        if not failure or failure.kind != self.failure.kind:
            return False
        self.steps, self.failure = steps, failure
        return True

    def _remove_objects(self):
        """Removes all steps that mention an object at once, since they depend on each other."""
        def names(step):
            return sorted(set(NAME.findall(" ".join(step.sql))))

        for name, _ in Counter(name for step in self.steps for name in names(step)).most_common(8):
            self._accept([step for step in self.steps if name not in names(step)])

    def _remove_steps(self):
        size = len(self.steps)
        while size > 1:
            size = max(1, min(size, len(self.steps)) // 3)
            # Backwards, so that the users of an object go before its definition is tried.
            for end in range(len(self.steps), 0, -size):
                self._accept(self.steps[:max(0, end - size)] + self.steps[end:])

    def _remove_statements(self):
        for i in reversed(range(len(self.steps))):
            for j in reversed(range(len(self.steps[i].sql))):
                step = self.steps[i]
                if len(step.sql) > 1 and not TRANSACTION_CONTROL.match(step.sql[j]):
                    shorter = replace(step, sql=step.sql[:j] + step.sql[j + 1:])
                    self._accept(self.steps[:i] + [shorter] + self.steps[i + 1:])
