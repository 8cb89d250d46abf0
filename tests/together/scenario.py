"""One seed from beginning to end: clients, faults and the verdict.  It must run in the namespaces of network.py."""

import signal
import time

import psycopg2

import evidence
from clients import Client, Context
from commands import CommandFailed
from deployment import DATABASES, Deployment
from faults import Fault, Injection, schedule
from options import Options
from oracle import Oracle, check_logs
from progress import Progress
from report import Report, Stuck
from workloads import BY_NAME, WORKLOADS, create_schema, resolver


class Scenario:
    def __init__(self, options: Options) -> None:
        self.options = options
        self.report = Report(options.directory)
        self.deployment = Deployment(options)
        self.context = Context(self.deployment, self.report)
        self.workloads = [workload for workload in WORKLOADS if workload.name not in options.without and
                          (self.deployment.is_cluster or not workload.needs_cluster)]
        self.clients = [Client(self.context, workload, database, number) for workload in self.workloads
                        for database in workload.databases for number in range(workload.clients_per_database)]
        self.progress = Progress(self.context, self.clients)

    def start(self) -> None:
        self.deployment.create()
        create_schema(self.deployment)
        self.progress.recovers()
        self.report.say(f"{len(self.clients)} clients start")
        for client in self.clients:
            client.start()

    def _suffer(self, faults: list[Fault]) -> None:
        """The next round begins only after the recovery, because another restart could hide a hang."""
        time.sleep(faults[0].pause_before)
        self.progress.nothing_hangs()
        self.context.phase += 1
        for fault in faults:
            Injection(fault, self.progress).run()
        ended = time.monotonic()
        self.progress.recovers()
        self.context.phase += 1
        self.report.say(f"recovered in {time.monotonic() - ended:.0f} s")

    def inject_faults(self) -> None:
        deadline = time.monotonic() + self.options.duration
        for faults in schedule(self.options):
            self._suffer(faults)
            if not self.options.faults and time.monotonic() > deadline:
                return
        if self.context.phase == 0:
            time.sleep(self.options.duration)

    def finish(self) -> None:
        self.progress.all_clients_succeed()
        for database in DATABASES:
            client = Client(self.context, BY_NAME["resolver"], database, 0)
            resolver(client)
            client.close()
        self.progress.members_are_online()

    def _summarize(self) -> None:
        figures = []
        for workload in self.workloads:
            clients = [client for client in self.clients if client.workload is workload]
            figures.append(f"{workload.name} {sum(client.successes for client in clients)} "
                           f"({max(client.longest for client in clients):.0f} s)")
        self.report.say(f"operations (longest): {', '.join(figures)}")

    def run(self) -> bool:
        """Returns whether the seed has passed.  Otherwise causes.txt has a line for each failure."""
        try:
            self.start()
            self.inject_faults()
            self.finish()
            Oracle(self.progress).check()
        except (Stuck, CommandFailed, psycopg2.Error) as error:
            self.report.fail(str(error))
            evidence.save_state(self.deployment, "stuck")
            for suspect in evidence.save_backtraces(self.deployment):
                self.report.say(f"  {suspect}")
        check_logs(self.context)
        if any(client.successes for client in self.clients):
            self._summarize()
        if not self.report.failures:
            return True
        (self.options.directory / "causes.txt").write_text("\n".join(self.report.causes), encoding="utf-8")
        if self.options.keep:
            self.report.say(f'the servers run until Ctrl-C: psql "{self.deployment.nodes[0].admin_conninfo(DATABASES[0])}"')
            signal.pause()
        return False
