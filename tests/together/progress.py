"""Waits for the cluster to make progress, and raises Stuck with the obstacles if it does not."""

import time
from collections.abc import Callable, Sequence

import psycopg2

import evidence
from clients import Client, Context
from commands import attempt, mtm_program
from deployment import DATABASES, HOME, SHOP, Route, route_to
from report import Stuck, one_line
from servers import Server, query

# A longer wait is reported, and postpones the next fault.
SLOW_SECONDS = 25
PROBE_SECONDS = 10
# The nodes refresh some of their findings periodically.  Each retry is reported.
STATUS_SECONDS = 15


class Progress:
    def __init__(self, context: Context, clients: Sequence[Client]) -> None:
        self.context = context
        self.deployment = context.deployment
        self.clients = clients

    def wait_until(self, failure: str, obstacles: Callable[[], list[str]]) -> None:
        """Waits until the function returns no obstacle.  An error of a query is one."""
        began, reported = time.monotonic(), False
        while True:
            try:
                found = "; ".join(obstacles())
            except psycopg2.Error as error:
                found = one_line(error)
            if not found:
                return
            waited = time.monotonic() - began
            if waited > self.context.options.patience:
                raise Stuck(f"{failure} after {waited:.0f} s: {found:.1500}")
            if waited > SLOW_SECONDS and not reported:
                reported = True
                self.context.report.say(f"slow: {failure}: {found:.500}")
                evidence.save_state(self.deployment, time.strftime("slow-%H%M%S"))
            time.sleep(min(1, 0.1 + waited / 10))

    def operations_end(self, begun_before: float, failure: str) -> None:
        self.wait_until(failure, lambda: [
            str(client) for client in self.clients if (client.busy_since or begun_before) < begun_before])

    def nothing_hangs(self) -> None:
        self.operations_end(time.monotonic() - SLOW_SECONDS, "operations hang without a fault")

    def members_are_online(self) -> None:
        """Also waits until each node has applied what was committed when the wait began."""
        committed: dict[Server, int] = {}

        def obstacles() -> list[str]:
            found, incomplete = [], []
            for node in self.deployment.nodes:
                status, text, applied, commit_index, online = node.query(
                    HOME, "SELECT status, status_text, applied_index, commit_index, gen_members_online FROM mtm.status()")[0]
                committed.setdefault(node, commit_index or 0)
                if status != "online" or applied < max(committed.values()):
                    found.append(f"{node.name} is {status} and has applied {applied} of {commit_index}: {text}")
                if len(online or ()) < len(self.deployment.nodes):
                    incomplete.append(f"{node.name} sees only the nodes {online} online")
            referee = self.deployment.referee
            if referee and (status := referee.value("postgres", "SELECT status FROM referee.status()")) != "online":
                found.append(f"the referee is {status}")
            return found or incomplete or self.deployment.proxies.obstacles()

        if self.deployment.is_cluster:
            self.wait_until("the cluster has not recovered", obstacles)

    @staticmethod
    def _probe(route: Route) -> list[str]:
        """Commits in each database, in a table that no client locks."""
        for database in DATABASES:
            try:
                query(route.conninfo(database), "INSERT INTO probe DEFAULT VALUES", PROBE_SECONDS)
            except psycopg2.Error as error:
                return [f"{route.name}, {database}: {one_line(error)}"]
        return []

    def one_commits(self, nodes: Sequence[Server]) -> None:
        def obstacles() -> list[str]:
            found: list[str] = []
            for node in nodes:
                if not (errors := self._probe(route_to(node))):
                    return []
                found += errors
            return found

        self.wait_until("the majority does not commit during the fault", obstacles)

    def all_workloads_advance(self) -> None:
        """Except for the comparison of the nodes, which needs all of them."""
        before = [client.successes for client in self.clients]
        names = {client.workload.name for client in self.clients} - {"verify"}
        self.wait_until("clients do not succeed while a member is down", lambda: sorted(
            names - {client.workload.name for client, count in zip(self.clients, before) if client.successes > count}))

    def all_routes_commit(self) -> None:
        for route in self.deployment.routes:
            self.wait_until("a commit fails", lambda: self._probe(route))

    def subscription_catches_up(self) -> None:
        count = "SELECT count(*) FROM feed"
        published = self.deployment.publisher.value(SHOP, count)
        self.wait_until("the subscription is behind", lambda: [
            f"{node.name} has {rows} of {published} rows"
            for node in self.deployment.nodes if (rows := node.value(SHOP, count)) < published])

    def all_nodes_can_serve_slot(self) -> None:
        """A rebuilt node can do so only after the consumer has advanced."""
        if self.deployment.is_cluster and "consume" not in self.context.options.without:
            self.wait_until("the consumer does not advance", lambda: [
                f"{node.name} sees the slot on the nodes {serving}" for node in self.deployment.nodes
                if len(serving := node.value(SHOP, "SELECT (SELECT nodes FROM mtm.slots)") or []) < len(self.deployment.nodes)])

    def recovers(self) -> None:
        """Everything works again, and nothing that the fault may have affected is still running."""
        self.members_are_online()
        self.all_routes_commit()
        self.subscription_catches_up()
        self.all_nodes_can_serve_slot()
        self.operations_end(time.monotonic(), "operations still hang since the fault")
        self.members_are_online()
        if self.deployment.is_cluster:
            for node in self.deployment.nodes:
                self._status_is_green(node)

    def _status_is_green(self, node: Server) -> None:
        deadline = time.monotonic() + STATUS_SECONDS
        while True:
            code, output = attempt(mtm_program(), "status", "-d", node.conninfo(HOME))
            if code == 0 or time.monotonic() > deadline:
                break
            self.context.report.say(f"the status of {node.name} is not green yet: {' '.join(output.split())[-300:]}")
            time.sleep(2)
        self.context.report.check(code == 0, f'after a recovery, "mtm status" has exit code {code}: {output[-1500:]}')

    def all_clients_succeed(self) -> None:
        self.context.finishing.set()
        self.wait_until("clients no longer succeed", lambda: [
            f"{client}, last error: {client.last_error or 'none'}" for client in self.clients if client.is_alive()])
