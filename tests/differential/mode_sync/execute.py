"""Runs a history on a synchronous cluster and judges it.

The actions of steps are:

    sql         settings followed by at most one transaction, so that an error undoes the whole step
    local       statements that change only the physical state of one node; the stock server does not run them
    stop, kill  take the node down, unless one is down already; its steps then go to the next node
    pause       the same, by suspending its processes
    start       start the node that is down
    install     write the statements to the script file of an extension, and make that version the default
    compare     compare the running servers now; this is also done at the end
    use         run the following steps in another database, if it exists
    database    statements in a session of their own; the node "kill" is killed after_ms later, and started again

Transactions are prepared across a step with the option "prepared" (relay.py).

Consecutive steps with the option "client" run concurrently, in order for each client.  From then on the stock server
cannot predict the result.  The table app.receipt still shows whether exactly the acknowledged transactions committed.
"""

import itertools
import os
import re
import threading
import time
from contextlib import closing, nullcontext
from pathlib import Path

from compare import compare_all
from history import Failure
from servers import default_kind, wait_until
from session import CONNECTION_LOST

from .bystander import Bystander
from .refusals import documented_refusal
from .relay import prepared_across

SERIALIZATION_FAILURE, NOT_ONLINE = "40001", "57P03"
MAX_RETRIES = 5
OUTCOME_UNKNOWN = ("08007", "57P01", CONNECTION_LOST)

# Errors that a single row causes.  If several rows are bad, the physical order decides which error is reported.
ROW_ERROR = re.compile(r"2[23]...|54000|P0001|42501")

# Internal errors that concurrent DDL also causes on a stock server
CATALOG_RACE = re.compile(r"tuple concurrently|cache lookup failed|could not open relation with OID")

# Counting these would inflate the share of committed statements.
NOT_COUNTED = re.compile(r"(RE)?SET |BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|PREPARE TRANSACTION|SELECT pg_sleep|"
                         r"INSERT INTO app.receipt")
STRAY_DIRECTORIES = "SELECT d FROM pg_ls_dir('base') d WHERE d ~ '^[0-9]' EXCEPT SELECT oid::text FROM pg_database"
RECEIPT = re.compile(r"INSERT INTO app.receipt VALUES \((\d+)\)")


def create(cluster):
    relaxed = ["--all-databases"] if os.environ["MTM_RELEASE"] == "present" else []
    cluster.create("--set=multimaster.heartbeat_recv_timeout=10s", *(["--standard"] if default_kind() == "standard" else relaxed))


def reset(cluster):
    start_all(cluster)
    cluster.nodes[1].wipe()
    settle(cluster)
    for path in Path(os.environ["EXTENSION_DIR"]).glob("generated[0-9]*"):
        path.unlink()


def start_all(cluster):
    for n in list(cluster.down):
        cluster.start(n)
    settle(cluster)


def settle(cluster):
    """Waits until the running nodes are online and have applied everything that was committed."""
    def obstacle():
        positions = set()
        waiting_for = None
        for node in cluster.running():
            status, text, *indexes = node.admin.rows(
                "SELECT status, status_text, commit_index, applied_index FROM mtm.status()")[0]
            if status in ("disabled", "stuck"):
                raise Failure(f"a node is {status}", f"{node.name}: {text}")
            if status != "online":
                waiting_for = f"{node.name} is {status}: {text}"
            positions.update(indexes)
        return waiting_for or (len(positions) > 1 and f"the log positions are {sorted(positions)}")

    wait_until("the nodes do not catch up", obstacle)


def install_extension(step):
    directory = Path(os.environ["EXTENSION_DIR"])
    name, versions = step.options["name"], step.options["version"]
    files = {f"{name}--{versions}.sql": "".join(f"{line};\n" for line in step.sql),
             f"{name}.control": f"default_version = '{versions.split('--')[-1]}'\n"}
    for file, text in files.items():
        (directory / file).write_text(text, encoding="utf-8")
        (directory / file).chmod(0o644)


def require_same_outcome(step, actual, expected):
    for statement, ours, theirs in zip(step.sql, actual.results, expected.results):
        if ours != theirs:
            raise Failure("a result differs from the stock server's",
                          f"{statement}\nnode:  {ours!s:.500}\nstock: {theirs!s:.500}")
    if len(actual.results) < len(expected.results):
        raise Failure(f"undocumented refusal: {actual.error}", step.sql[len(actual.results)])
    if len(actual.results) > len(expected.results):
        raise Failure(f"only the stock server reports: {expected.error}", step.sql[len(expected.results)])
    if actual.error:
        states = {actual.error.sqlstate, expected.error.sqlstate}
        if len(states) > 1 and not all(map(ROW_ERROR.fullmatch, states)):
            raise Failure(f"the node reports {actual.error}, the stock server {expected.error}",
                          step.sql[len(actual.results)])


class Execution:
    def __init__(self, cluster, stock, counts, trace):
        self.cluster = cluster
        self.stock = stock      # None once it cannot predict the result
        self.counts = counts
        self.trace = trace
        self.database = "mydb"
        # With strict consistency, a transaction that runs alone has nothing to conflict with.
        self.retryable = (NOT_ONLINE,) if cluster.is_standard else (NOT_ONLINE, SERIALIZATION_FAILURE)
        self.stock_session = stock.session()
        self.sessions = {}      # by client and node
        self.receipts = {}      # whether the client was told that the transaction committed
        self.effective = []     # the steps that were started and not rolled back
        self.bystander = Bystander(cluster)
        self.lock = threading.Lock()

    def leave_database(self):
        for session in (self.stock_session, *self.sessions.values()):
            session.close()
        self.sessions.clear()

    def close(self):
        self.leave_database()
        for session in self.bystander.sessions.values():
            session.close()

    def run(self, steps):
        self.bystander.create_tables()
        settle(self.cluster)
        for concurrent, group in itertools.groupby(steps, lambda step: "client" in step.options):
            if concurrent:
                self.run_concurrently(list(group))
                settle(self.cluster)
            else:
                self.run_serially(list(group))
        start_all(self.cluster)
        compare_all(self.cluster.running(), self.stock)
        self.check_receipts()
        self.bystander.commit()
        self.counts["commits of the bystander"] += sum(self.bystander.commits.values())
        self.cluster.verify(self.database)
        wait_until("a directory has no database", lambda: [
            (node.name, *row) for node in self.cluster.running() for row in node.admin.rows(STRAY_DIRECTORIES)])

    def run_serially(self, steps):
        for step, following in itertools.zip_longest(steps, steps[1:]):
            self.perform(step)
            # A standard cluster must show a commit to the next transaction on any node, without the tester's help.
            if not (self.cluster.is_standard and following and step.action == following.action == "sql"):
                settle(self.cluster)

    def perform(self, step):
        self.effective.append(step)
        self.trace(str(step).rstrip())
        if step.action == "sql" and "client" in step.options:
            self.run_unpredicted(step)
        elif step.action == "sql":
            # In earlier releases, such a build waits for nodes that are down.
            if os.environ["MTM_RELEASE"] != "present" and any(re.match(r"(CREATE UNIQUE|REINDEX) .*CONCURRENTLY", line) for line in step.sql):
                start_all(self.cluster)
            with self.bystander.running(), self.beside(step):
                (self.run_predicted if self.stock else self.run_unpredicted)(step)
        elif step.action == "local":
            with self.bystander.running():
                self.trace(f"-- {self.session(step).run(step.sql).error or 'ok'}")
        elif step.action in ("stop", "kill", "pause"):
            self.take_down(step)
        elif step.action == "start":
            start_all(self.cluster)
        elif step.action == "use":
            self.use(step.options["database"])
        elif step.action == "database":
            self.run_on_server(step)
        elif step.action == "install":
            install_extension(step)
        elif step.action == "compare":
            compare_all(self.cluster.running(), self.stock)
        else:
            raise ValueError(f'unknown action "{step.action}"')

    def beside(self, step):
        if "prepared" not in step.options:
            return nullcontext()
        return prepared_across(self.cluster.running()[0].in_database(self.database), self.counts)

    def node_for(self, step):
        return step.node % len(self.cluster.nodes) + 1 if step.node in self.cluster.down else step.node

    def session(self, step):
        n = self.node_for(step)
        # Otherwise a standard cluster would ignore SET UNLOGGED, and so run another statement than the stock server.
        settings = {"multimaster.share_unlogged_tables": "off"} if self.cluster.is_standard else {}
        return self.sessions.setdefault((step.options.get("client"), n),
                                        self.cluster.nodes[n].in_database(self.database).session(settings))

    def use(self, name):
        if name in self.cluster.running()[0].databases():
            self.leave_database()
            self.database = name
            if self.stock:
                self.stock_session = self.stock.in_database(name).session()

    def run_on_server(self, step):
        def run_at(server):
            with closing(server.in_database(step.options["database"]).session()) as session:
                return session.run(step.sql)

        node = self.cluster.nodes[self.node_for(step)]
        if "client" in step.options:
            self.judge_unpredicted(step, run_at(node))
            return
        self.leave_database()
        self.counts["statements about databases"] += 1
        if "kill" in step.options and not self.cluster.down and self.survives_kill(step, lambda: run_at(node)):
            if self.stock and (error := run_at(self.stock).error):
                raise Failure(f"only the stock server reports: {error}", step.sql[0])
            return
        with self.bystander.running():
            actual = run_at(node)
        if self.stock:
            require_same_outcome(step, actual, run_at(self.stock))
        self.record(step, actual, "failed as on the stock server")

    def survives_kill(self, step, run):
        """Runs a statement that changes the list of databases while a node crashes.  Returns whether it took effect."""
        victim = int(step.options["kill"])
        before = self.cluster.nodes[1].databases()
        self.bystander.sessions[victim].close()
        killer = threading.Timer(int(step.options["after_ms"]) / 1000, self.cluster.stop, (victim, True))
        killer.start()
        try:
            error = run().error
        finally:
            killer.join()
        self.counts["kills during those"] += 1
        start_all(self.cluster)
        # An entry of the old leader is decided at the latest with the next commit.
        wait_until("no commit after a crash", lambda: self.cluster.nodes[victim].admin.run(["NOTIFY failover"]).error)
        settle(self.cluster)
        changed = [node.databases() != before for node in self.cluster.running()]
        self.trace(f"-- {error or 'ok'}; changed: {changed}")
        if any(changed) != all(changed):
            raise Failure("a database was changed on only some nodes", f"{step.sql[0]}: {changed}")
        if (not error or error.sqlstate not in OUTCOME_UNKNOWN) and all(changed) != (not error):
            raise Failure("a failed statement took effect" if error else "an acknowledged commit is lost",
                          f"{step.sql[0]}: {error}")
        return all(changed)

    def take_down(self, step):
        if self.cluster.down:
            return
        if session := self.sessions.get((None, step.node)):
            session.close()
        self.bystander.sessions[step.node].close()
        if step.action == "pause":
            self.cluster.pause(step.node)
        else:
            self.cluster.stop(step.node, kill=step.action == "kill")
        self.counts["times a node was down"] += 1
        # The others are still online before they notice.  A commit proves that they have a leader.
        survivor = self.cluster.running()[0]
        wait_until("no commit with one node down", lambda: survivor.admin.run(["NOTIFY failover"]).error)

    def run_predicted(self, step):
        """The cluster goes first, because the stock server must skip a step that the cluster refuses."""
        atomic = not any(re.search("CONCURRENTLY|PREPARED", line) for line in step.sql)
        actual = self.session(step).run(step.sql, before_commit=self.bystander.commit)
        for retry in range(MAX_RETRIES):
            if not (atomic and actual.error and actual.error.sqlstate in self.retryable):
                break
            self.counts["serial steps retried"] += 1
            time.sleep(0.1 * 2 ** retry)
            settle(self.cluster)
            actual = self.session(step).run(step.sql)

        if actual.error and (refusal := documented_refusal(step, actual.error, self.effective)):
            self.record(step, actual, f"refused: {refusal.name}")
        elif actual.error and actual.error.sqlstate == "08007":
            self.record(step, actual, "with an unknown outcome, which ended the comparison with the stock server")
            self.stock = None
        else:
            require_same_outcome(step, actual, self.stock_session.run(step.sql))
            self.record(step, actual, "failed as on the stock server")

    def run_unpredicted(self, step):
        self.judge_unpredicted(step, self.session(step).run(step.sql))

    def judge_unpredicted(self, step, outcome):
        error = outcome.error
        if error and (refusal := documented_refusal(step, error, self.effective)):
            self.record(step, outcome, f"refused: {refusal.name}")
            return
        if error and error.sqlstate.startswith("XX") and not CATALOG_RACE.search(error.message):
            raise Failure(f"internal error: {error}", step.sql[len(outcome.results)])
        conflict = error and error.sqlstate.startswith("40")
        self.record(step, outcome, "lost a conflict" if conflict else "failed otherwise in a concurrent history")

    def record(self, step, outcome, reason):
        """All statements of a transaction share its fate.  "reason" describes the error, if there was one."""
        self.trace(f"-- {reason}: {outcome.error}" if outcome.error else "-- ok")
        counted = [i for i, line in enumerate(step.sql) if not NOT_COUNTED.match(line)]
        undone = [i for i in counted if step.sql[-1].startswith("ROLLBACK") or
                  "".join(step.sql[i + 1:i + 2]).startswith("ROLLBACK TO")]
        with self.lock:
            self.counts["statements"] += len(counted)
            if outcome.error:
                self.counts[f"statements {reason}"] += len(counted)
                self.effective.remove(step)
            else:
                self.counts["committed"] += len(counted) - len(undone)
                self.counts["statements rolled back on purpose"] += len(undone)
            if not outcome.error or outcome.error.sqlstate not in OUTCOME_UNKNOWN:
                for number in RECEIPT.findall(str(step)):
                    self.receipts[int(number)] = not outcome.error and step.sql[-1] == "COMMIT"

    def run_concurrently(self, steps):
        self.stock = None
        errors = []

        def client(name):
            try:
                for step in steps:
                    if step.options["client"] == name and not errors:
                        self.perform(step)
            except Exception as error:
                errors.append(error)

        threads = [threading.Thread(target=client, args=(name,), daemon=True)
                   for name in sorted({step.options["client"] for step in steps})]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]

    def check_receipts(self):
        with closing(self.cluster.nodes[1].in_database(self.database).admin) as admin:
            exists = admin.value("SELECT to_regclass('app.receipt') IS NOT NULL")
            stored = {number for number, in admin.rows("TABLE app.receipt")} if exists else set()
        for number, acknowledged in self.receipts.items():
            if acknowledged != (number in stored):
                raise Failure("an acknowledged commit is lost" if acknowledged else "a failed transaction committed",
                              f"receipt {number}")


def run(steps, cluster, stock, counts, trace):
    execution = Execution(cluster, stock, counts, trace)
    try:
        execution.run(steps)
    except Failure as failure:
        failure.idle_steps = {i for i, step in enumerate(steps) if step not in execution.effective}
        raise
    finally:
        execution.close()
