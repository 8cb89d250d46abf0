"""The faults, and the schedule of them that a seed stands for."""

import contextlib
import itertools
import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import psycopg2

import network
import proxies
from commands import mtm, mtm_program
from deployment import HOME
from options import REFEREE, STOCK, Options
from progress import Progress
from servers import Server

WEIGHTS = {"kill": 3, "restart": 3, "pause": 3, "isolate": 3, "unplug": 2, "cut_one_way": 1, "cut_link": 1,
           "terminate_session": 2, "terminate_worker": 4, "cancel": 2, "switchover": 2, "rebuild": 1,
           "down": 0}

# These also apply to the referee.
MACHINE_FAULTS = ("kill", "restart", "pause", "isolate", "unplug", "cut_one_way", "cut_link", "down")

# The others notice some of these outages only afterwards, because they are shorter than heartbeat_recv_timeout.
OUTAGE_SECONDS = (0.5, 1, 3, 7, 12)
LONG_OUTAGE_SECONDS = 7

# A fault waits briefly for one of these clients to be at work, because their operations are short.
TARGETS = ("migrate", "migrate", "large", "tenant", "prepared", "")

WORKERS = ("backend_type ~ 'multimaster|logical|walsender'", "backend_type ~ 'multimaster' AND state = 'active'",
           "backend_type ~ 'builder|trial|early|cleaner' AND (state = 'active' OR backend_type ~ 'cleaner')")


@dataclass(frozen=True)
class Fault:
    kind: str
    member: int     # an index into Deployment.members
    pause_before: float
    seconds: float
    target: str
    seed: float


def schedule(options: Options) -> Iterator[list[Fault]]:
    """Yields rounds of one or two faults of one member.  The second hits it while it recovers from the first."""
    dice = random.Random(options.seed)
    kinds = [kind for kind in WEIGHTS if WEIGHTS[kind] and kind not in options.without]
    if options.topology == STOCK or not kinds:
        return
    drawn = (dice.choices(kinds, [WEIGHTS[kind] for kind in kinds], k=dice.choice([1, 1, 2])) for _ in itertools.count())
    for names in ([kind] for kind in options.faults) if options.faults else drawn:
        only_nodes = options.topology == REFEREE and not set(names) <= set(MACHINE_FAULTS)
        member = dice.randrange(2 if only_nodes else 3)
        yield [Fault(kind, member, 0 if i else dice.uniform(2, 7), dice.choice(OUTAGE_SECONDS), dice.choice(TARGETS),
                     dice.random()) for i, kind in enumerate(names)]


class Injection:
    """Carries out one fault.  Each name in WEIGHTS is a method, which returns when the fault has ended."""

    def __init__(self, fault: Fault, progress: Progress) -> None:
        self.fault = fault
        self.progress = progress
        self.context = progress.context
        self.deployment = progress.deployment
        self.net = self.deployment.net
        self.victim = self.deployment.members[fault.member]
        self.others = [member for member in self.deployment.members if member is not self.victim]
        self.dice = random.Random(fault.seed)

    def run(self) -> None:
        self._wait_for_target()
        self.context.report.say(f"fault: {self.fault.kind}, {self.victim.name}, {self.fault.seconds} s, "
                                f"during {self.fault.target or 'any work'}")
        getattr(self, self.fault.kind)()

    def _wait_for_target(self) -> None:
        deadline = time.monotonic() + 4
        targets = [client for client in self.progress.clients if client.name.startswith(self.fault.target)]
        while time.monotonic() < deadline and not any(client.busy_since for client in targets):
            time.sleep(0.01)
        time.sleep(self.dice.uniform(0, 0.3))

    def _outage(self, survivors: Sequence[Server] = ()) -> None:
        """A long outage lasts until the majority has shown that it commits without the victim."""
        time.sleep(self.fault.seconds)
        if self.fault.seconds >= LONG_OUTAGE_SECONDS:
            self.progress.one_commits([node for node in survivors or self.others if node in self.deployment.nodes])

    def kill(self) -> None:
        self.victim.kill()
        self._outage()
        self.victim.start()

    def restart(self) -> None:
        self.victim.stop()
        self._outage()
        self.victim.start()

    def down(self) -> None:
        self.victim.stop()
        time.sleep(LONG_OUTAGE_SECONDS)
        self.progress.all_workloads_advance()
        self.victim.start()

    def pause(self) -> None:
        self.victim.pause()
        self._outage()
        self.victim.resume()

    def _partition(self, machines: Sequence[int], survivors: Sequence[Server] = ()) -> None:
        for machine in machines:
            self.net.cut(self.victim.machine, machine)
            self.net.cut(machine, self.victim.machine)
        self._outage(survivors)
        self.net.heal()

    def isolate(self) -> None:
        """Clients still reach the victim, which must not serve stale data."""
        self._partition([other.machine for other in self.others])

    def unplug(self) -> None:
        self._partition([network.HUB, *(other.machine for other in self.others)])

    def cut_link(self) -> None:
        """Both ends still reach the third member, so either of them can go on."""
        other = self.dice.choice(self.others)
        self.context.report.say(f"  between it and {other.name}")
        self._partition([other.machine], survivors=self.deployment.members)

    def cut_one_way(self) -> None:
        outgoing = self.dice.random() < 0.5
        self.context.report.say(f"  its {'outgoing' if outgoing else 'incoming'} packets")
        for other in self.others:
            sender, receiver = (self.victim, other) if outgoing else (other, self.victim)
            self.net.cut(sender.machine, receiver.machine)
        self._outage()
        self.net.heal()

    def _signal_processes(self, function: str, condition: str, times: int) -> None:
        """Most statements are short, so this polls for processes that meet the condition."""
        deadline = time.monotonic() + 8
        while times > 0 and time.monotonic() < deadline:
            signaled = []
            # The node may still be recovering from the previous fault.
            with contextlib.suppress(psycopg2.OperationalError):
                signaled = self.victim.query(HOME, f"""
                    SELECT {function}(pid), pid, backend_type, application_name, left(query, 50)
                    FROM (SELECT * FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND {condition}
                          ORDER BY random() LIMIT 1) victim""")
            for _, *process in signaled:
                self.context.report.write("report.txt", f"  {process}")
            times -= len(signaled)
            time.sleep(self.dice.uniform(0, 0.8 if signaled else 0.2))

    def terminate_session(self) -> None:
        self._signal_processes("pg_terminate_backend",
                               f"state <> 'idle' AND application_name ~ '^({self.fault.target}|multimaster table)'", 5)

    def terminate_worker(self) -> None:
        self._signal_processes("pg_terminate_backend", self.dice.choice(WORKERS), 3)

    def cancel(self) -> None:
        self._signal_processes("pg_cancel_backend",
                               f"state = 'active' AND usename = 'app' AND application_name ~ '^{self.fault.target}'", 10)

    def switchover(self) -> None:
        """It is planned maintenance, so it begins on a healthy cluster."""
        self.progress.members_are_online()
        peer, servers = self.deployment.peer_of(self.victim).conninfo(HOME), self.deployment.proxies
        node = self.victim.value(HOME, "SELECT my_node_id FROM mtm.status()")
        try:
            output = mtm("switchover", "--from", node, "-d", peer, "--haproxy", servers.admin_socket,
                         "--pgbouncer", servers.console, "--disconnect-idle", "--timeout", self.context.options.patience,
                         environment={"PGPASSWORD": proxies.PASSWORD})
            self.context.report.write("report.txt", output)
            time.sleep(self.fault.seconds)
        finally:
            mtm("node", "undrain", node, "-d", peer)

    def rebuild(self) -> None:
        output = self.victim.run(mtm_program(), "node", "rebuild", "--dir", self.victim.data, "--allow-online", "--yes",
                                 "--from", self.deployment.peer_of(self.victim).conninfo(HOME),
                                 "--timeout", 2 * self.context.options.patience)
        self.context.report.write("report.txt", output)
