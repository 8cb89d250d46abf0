"""Runs a history.  A round ends when a step of another kind of round follows, so any subset of the steps is valid."""

import time

from compare import compare, read_rows, require_equal
from history import Failure

from . import network
from .rules import Conflicts, copy_to_stock, repeat_upsert

ROUNDS = ("serial", "disjoint", "apart", "live")

# Constraint violations, a row affected twice, and TRUNCATE with pending trigger events
EXPECTED_ERRORS = ("23", "21", "27", "55006")

# A transaction can meet the merge, or DDL that is still being finished
RETRIED_ERRORS = ("40001", "40P01")
ATTEMPTS = 5


class Run:
    def __init__(self, cluster, stock, counts, trace):
        self.cluster = cluster
        self.stock = stock
        self.counts = counts
        self.trace = trace
        self.round = None
        self.conflicts = None
        self.last_writer = None

    def step(self, step):
        self.trace(str(step))
        if step.action in ROUNDS:
            self.begin_round(step.action)
            self.wake(step.node)
            (self.conflicting if self.conflicts else self.mirrored)(step)
        else:
            getattr(self, f"do_{step.action}")(step)

    def wake(self, n):
        if n in self.cluster.down:
            network.start(self.cluster, n)

    def begin_round(self, kind):
        if kind == self.round:
            return
        self.end_round()
        self.round = kind
        if kind in ("disjoint", "apart"):
            for n in self.cluster.nodes:
                network.set_reachable(self.cluster, n, False)
        if kind in ("apart", "live"):
            self.conflicts = Conflicts(self.cluster, disconnected=kind == "apart")

    def end_round(self):
        network.heal(self.cluster)
        if not self.round:
            return
        first, *others = nodes = self.cluster.running()
        rows = read_rows(first)
        for node in others:
            require_equal("rows differ between nodes", first, [r for r, _ in rows], node, [r for r, _ in read_rows(node)])
        if self.conflicts:
            copy_to_stock(first, self.stock)
            self.conflicts.check(self.stock, self.counts)
        require_equal("rows differ from the stock server's", self.stock, [r for r, _ in read_rows(self.stock)],
                      first, [r for r, _ in rows])
        for node in nodes:
            if not self.conflicts and (entries := node.admin.rows("SELECT h::text FROM mtm.conflict_history h LIMIT 3")):
                raise Failure("rule one: the history has a conflict where there was none", f"{node.name}: {entries}")
            network.clear_records(node)
        self.counts[f"{self.round} rounds"] += 1
        self.round = self.conflicts = self.last_writer = None

    def on_node(self, step, statements):
        if self.round == "serial" and self.last_writer != step.node:
            network.catch_up(self.cluster, self.cluster.nodes[step.node])
        self.last_writer = step.node
        for _ in range(ATTEMPTS):
            outcome = self.cluster.nodes[step.node].admin.run(statements)
            if not outcome.error or outcome.error.sqlstate not in RETRIED_ERRORS:
                break
        self.trace(f"-- {outcome.error or 'ok'}")
        self.counts.update(statements=len(step.sql), committed=0 if outcome.error else len(step.sql))
        return outcome

    def mirrored(self, step):
        statements = step.sql if len(step.sql) == 1 else ["BEGIN", *step.sql, "COMMIT"]
        got, expected = self.on_node(step, statements), self.stock.admin.run(statements)
        # Which of two violated constraints is reported depends on OIDs.
        errors = [outcome.error and outcome.error.sqlstate[:2] for outcome in (got, expected)]
        if got.results != expected.results or errors[0] != errors[1]:
            raise Failure(f"rule one: an outcome differs from the stock server's: {got.error}", f"{step}{got}\n{expected}")

    def conflicting(self, step):
        look = self.conflicts.query
        # TRUNCATE also removes rows that are merged after the snapshot, so it is not generated in live rounds.
        outcome = self.on_node(step, ["BEGIN ISOLATION LEVEL REPEATABLE READ", look, *step.sql, look, "COMMIT"])
        if not outcome.error:
            self.conflicts.committed(step.node, outcome.results[1][1], outcome.results[-2][1])
            for statement, (_, rows) in zip(step.sql, outcome.results[2:]):
                if statement.startswith("INSERT INTO tally"):
                    repeat_upsert(self.stock, statement, born=rows[0][0])
        elif not outcome.error.sqlstate.startswith(EXPECTED_ERRORS + RETRIED_ERRORS):
            raise Failure(f"a statement failed: {outcome.error.message}", str(step))

    def do_ddl(self, step):
        self.begin_round("serial")
        for n in self.cluster.nodes:
            self.wake(n)
        if step.options.get("stock") != "no":
            self.mirrored(step)
        elif error := self.on_node(step, step.sql).error:
            raise Failure(f"a statement failed: {error.message}", str(step))

    def do_maintain(self, step):
        self.wake(step.node)
        if error := self.on_node(step, step.sql).error:
            raise Failure(f"a statement failed: {error.message}", str(step))

    def do_stop(self, step):
        """The node returns when it is next needed, or at the end of the round."""
        if not self.round or self.cluster.down:
            return
        if self.round == "serial":
            network.converge(self.cluster)
            self.last_writer = None
        self.cluster.stop(step.node, kill=step.options["how"] == "kill")
        self.counts["restarts"] += 1

    def do_heal(self, step):
        """Ends the round.  The nodes become reachable in the given order, which varies the order of merging."""
        for n in map(int, step.options["order"]):
            if n in self.cluster.cut_off:
                self.wake(n)
                network.set_reachable(self.cluster, n, True)
                for node in self.cluster.running():
                    network.catch_up(self.cluster, node)
        self.end_round()

    def do_rest(self, _):
        """Gives the nodes time to forget the versions of their rows."""
        time.sleep(2.5)

    def do_join(self, step):
        self.end_round()
        network.replace(self.cluster, step.node)
        self.counts["joins"] += 1


def run(steps, cluster, stock, counts, trace):
    history = Run(cluster, stock, counts, trace)
    for step in steps:
        history.step(step)
    history.end_round()
    # Not with the stock server's definitions, which lack the security labels
    compare(cluster.running())
    cluster.verify()
