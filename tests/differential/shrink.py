"""Reduces a failing history by delta debugging.  A mode must be able to run any subset of its steps."""

import re
import time
from collections import Counter
from dataclasses import replace

# Generated names end in a number.
NAME = re.compile(r"\b[a-z_]+\d+\b(?!\()")
COMMAND = re.compile(r"\b(?:UPDATE|DELETE|MERGE|ALTER|INDEX|TRIGGER|VACUUM|ROLE \w+)\b")
SETTING = re.compile(r"SET (LOCAL )?\S+ = ")

# Removing one of these would change what is atomic.
TRANSACTION_CONTROL = re.compile(r"BEGIN|COMMIT|PREPARE TRANSACTION|ROLLBACK(?! TO)")


def traits(step):
    """The objects and the kinds of commands that a step mentions."""
    text = " ".join(step.sql)
    return sorted(set(NAME.findall(text) + COMMAND.findall(text)))


class Shrinker:
    """attempt(steps) runs a history and returns its Failure or None.  "steps" and "failure" are the best so far."""

    def __init__(self, steps, failure, attempt, seconds):
        self.steps = steps
        self.failure = failure
        self.attempt = attempt
        self.deadline = time.monotonic() + seconds

    def shrink(self):
        self._remove_idle_steps()
        self._accept([step for step in self.steps if step.sql])
        self._remove_groups()
        self._remove_idle_steps()
        self._accept([replace(step, sql=tuple(line for line in step.sql if not SETTING.match(line)))
                      for step in self.steps])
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

    def _remove_idle_steps(self):
        self._accept([step for i, step in enumerate(self.steps) if i not in self.failure.idle_steps])

    def _remove_groups(self):
        """Removes all steps that have a trait in common, the largest group first.  This needs few attempts."""
        tried = set(NAME.findall(str(self.failure)))
        while groups := Counter(trait for step in self.steps for trait in traits(step) if trait not in tried):
            trait, size = groups.most_common(1)[0]
            if size < 3:
                break
            tried.add(trait)
            # The last step is usually the one that failed.
            self._accept([step for step in self.steps[:-1] if trait not in traits(step)] + self.steps[-1:])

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
