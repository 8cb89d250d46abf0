"""Sets up all servers of a run with the commands of the manual, and lists the ways to reach the database."""

import os
import random
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import network
import proxies
from commands import mtm, run
from options import REFEREE, STOCK, Options
from servers import PORT, Server

# The home is applied by the applier itself, and any other database by a delegate.
HOME, SHOP = DATABASES = ("home", "shop")

SETTINGS = (
    "wal_level=logical", "max_prepared_transactions=20", "max_connections=250", "max_worker_processes=32",
    "max_wal_senders=20", "max_replication_slots=32", "max_slot_wal_keep_size=2GB", "shared_buffers=64MB",
    "log_line_prefix=%m [%p] %b %a %d %e ", "wal_retrieve_retry_interval=1s",
    # Killed servers would leave POSIX segments behind.  These end with the namespace.
    "dynamic_shared_memory_type=sysv",
    # As on any server, a client that disappears during a network fault keeps its locks or its slot until these expire.
    "tcp_keepalives_idle=10", "tcp_keepalives_interval=5", "wal_sender_timeout=20s",
)
# With the default of one second, a busy test machine would cause faults of its own.
MEMBER_SETTINGS = ("multimaster.heartbeat_recv_timeout=5s",)
# "mtm cluster create" must find nothing that needs a restart: it would start the server in its own network namespace.
NODE_SETTINGS = ("shared_preload_libraries=multimaster", "multimaster.failover_slots=on", "multimaster.verify_interval=30s")


@dataclass(frozen=True)
class Route:
    """An address for clients.  "node" is None if a proxy chooses the node."""

    name: str
    host: str
    port: int
    node: Server | None = None

    def conninfo(self, database: str, user: str = "app") -> str:
        return (f"host={self.host} port={self.port} dbname={database} user={user} password={proxies.PASSWORD} "
                "connect_timeout=20")


def route_to(server: Server) -> Route:
    return Route(server.name, network.address(server.machine), PORT, server)


HAPROXY_ANY = Route("HAProxy", "127.0.0.1", proxies.HAPROXY_ANY_PORT)
HAPROXY_WRITER = Route("HAProxy's writer", "127.0.0.1", proxies.HAPROXY_WRITER_PORT)
PGBOUNCER = Route("PgBouncer", "127.0.0.1", proxies.PGBOUNCER_PORT)


class Deployment:
    """In the stock topology, "nodes" is one server without the extension, and there are no proxies."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.is_cluster = options.topology != STOCK
        self.net = network.Network()
        count = {STOCK: 1, REFEREE: 2}.get(options.topology, 3)
        self.nodes = [self._server(f"node {n}", n) for n in range(1, count + 1)]
        self.referee = self._server("referee", count + 1) if options.topology == REFEREE else None
        self.members = self.nodes + ([self.referee] if self.referee else [])
        self.publisher = self._server("publisher", network.HUB)
        self.proxies = proxies.Proxies(options.directory)
        self.direct_routes = [route_to(node) for node in self.nodes]
        self.routes = self.direct_routes + ([HAPROXY_ANY, HAPROXY_WRITER, PGBOUNCER] if self.is_cluster else [])

    def _server(self, name: str, machine: int) -> Server:
        return Server(name, machine, self.net, self.options.directory)

    def _settings_of(self, server: Server) -> tuple[str, ...]:
        if server is self.referee:
            return (*SETTINGS, *MEMBER_SETTINGS, "shared_preload_libraries=referee")
        if server in self.nodes and self.is_cluster:
            # A large server has idle CPUs for the commit window, and the test machine has none.
            window = f"multimaster.commit_window={-1 if self.options.seed % 2 else 16}"
            return (*SETTINGS, *MEMBER_SETTINGS, *NODE_SETTINGS, window, *self.options.settings)
        return SETTINGS

    def create(self) -> None:
        shutil.chown(self.options.directory, "postgres")
        for member in self.members:
            self.net.add(member.machine)
        for server in (*self.members, self.publisher):
            server.create(self._settings_of(server))
            server.start()
        first = self.nodes[0]
        if self.is_cluster:
            mtm("cluster", "create", *(f"node{node.machine}={node.conninfo(HOME)}" for node in self.nodes),
                *(("--referee", self.referee.conninfo("postgres")) if self.referee else ()), "--standard", "--yes")
            if os.environ.get("MTM_TEST_AGED"):
                self._age_log()
            self._set_leader(random.Random(self.options.seed).choice(self.nodes))
            self.proxies.start(first.conninfo(HOME))
        else:
            first.query("postgres", f"CREATE DATABASE {HOME}")
        first.query(HOME, "CREATE ROLE app LOGIN CREATEDB")
        first.query(HOME, f"CREATE DATABASE {SHOP} OWNER app")
        self.publisher.query("postgres", f"CREATE DATABASE {SHOP}")

    def _age_log(self) -> None:
        index = max(node.value(HOME, "SELECT mtm.applied_index()") for node in self.nodes)
        for node in self.nodes:
            node.query(HOME, f"SELECT mtm.wait_for({index})")
        for member in self.members:
            member.stop()
        run(Path(__file__).resolve().parent.parent / "tools/age-log", *(member.data for member in self.members))
        for member in self.members:
            member.start()
        self._wait("the aged cluster is not online",
                   lambda: all(node.value(HOME, "SELECT status FROM mtm.status()") == "online" for node in self.nodes))

    def _set_leader(self, leader: Server) -> None:
        def follows(node: Server) -> bool:
            node.query(HOME, f"SELECT mtm.set_leader({leader.machine}) FROM mtm.status() WHERE leader_id = my_node_id")
            return node.value(HOME, "SELECT leader_id FROM mtm.status()") == leader.machine

        self._wait(f"{leader.name} does not become the leader", lambda: all([follows(node) for node in self.nodes]))

    def _wait(self, failure: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + self.options.patience
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError(failure)
            time.sleep(0.1)

    def peer_of(self, member: Server) -> Server:
        """Another node than this member."""
        return self.nodes[member.machine % len(self.nodes)]
