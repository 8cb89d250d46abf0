"""One PostgreSQL server on a machine of its own."""

import contextlib
import os
import select
import signal
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import psycopg2
from psycopg2 import extensions

import network
from commands import AS_POSTGRES, pg_program, run
from options import PATIENCE

PORT = 5432
ADMIN_OPTIONS = "-c multimaster.allow_stale_reads=on -c multimaster.read_consistency=local"

Rows = list[tuple[Any, ...]]


def query(conninfo: str, statement: str, timeout: float = PATIENCE) -> Rows:
    """Runs a statement in a new session.  The client enforces the timeout, because a hung server may ignore its own."""
    deadline = time.monotonic() + timeout

    def wait() -> None:
        while (state := connection.poll()) != extensions.POLL_OK:
            readers, writers = ([connection], []) if state == extensions.POLL_READ else ([], [connection])
            if not any(select.select(readers, writers, [], max(0, deadline - time.monotonic()))):
                raise psycopg2.OperationalError(f"no answer within {timeout} s: {statement:.80}")

    with contextlib.closing(psycopg2.connect(conninfo, async_=True)) as connection:
        wait()
        cursor = connection.cursor()
        cursor.execute(statement)
        wait()
        return cursor.fetchall() if cursor.description else []


class Server:
    """Applications connect over TCP.  The test's own queries use a Unix socket, which no network fault affects."""

    def __init__(self, name: str, machine: int, net: network.Network, directory: Path) -> None:
        self.name = name
        self.machine = machine
        self.net = net
        self.home = directory / name.replace(" ", "")
        self.data = self.home / "data"
        self.log = self.home.with_suffix(".log")

    def conninfo(self, database: str, user: str = "postgres") -> str:
        return f"host={network.address(self.machine)} port={PORT} dbname={database} user={user}"

    def admin_conninfo(self, database: str) -> str:
        """It also works while the node is not online."""
        return f"host={self.home} port={PORT} dbname={database} user=postgres options='{ADMIN_OPTIONS}'"

    def query(self, database: str, statement: str, timeout: float = PATIENCE) -> Rows:
        return query(self.admin_conninfo(database), statement, timeout)

    def value(self, database: str, statement: str) -> Any:
        return self.query(database, statement)[0][0]

    def run(self, *words: object) -> str:
        """Runs a program on this machine, as the server's owner."""
        return run(*self.net.enter(self.machine), *AS_POSTGRES, *words)

    def create(self, settings: Iterable[str]) -> None:
        self.run("mkdir", self.home)
        self.run(pg_program("initdb"), "-D", self.data, "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8",
                 "--locale=C.UTF-8")
        # The collector keeps the log in one place, also when "mtm node rebuild" starts the server.
        own = [f"port={PORT}", "listen_addresses=*", f"unix_socket_directories={self.home}", "logging_collector=on",
               f"log_directory={self.log.parent}", f"log_filename={self.log.name}", "log_rotation_size=0"]
        with open(self.data / "postgresql.conf", "a", encoding="utf-8") as conf:
            for setting in (*own, *settings):
                name, value = setting.split("=", 1)
                print(f"{name} = '{value}'", file=conf)
        with open(self.data / "pg_hba.conf", "a", encoding="utf-8") as hba:
            print(f"host all,replication postgres,app {network.SUBNET} trust", file=hba)

    def _pg_ctl(self, *words: object) -> None:
        self.run(pg_program("pg_ctl"), "-D", self.data, "--silent", "--timeout", PATIENCE, *words)

    def start(self) -> None:
        self._pg_ctl("start", "--log", self.log)

    def stop(self) -> None:
        self._pg_ctl("stop", "--mode", "fast")

    def _signal(self, number: signal.Signals) -> None:
        signaled: set[int] = set()
        # The postmaster can start another process until the signal reaches it.
        while pids := self.net.processes(self.machine) - signaled:
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
            signaled |= pids

    def pause(self) -> None:
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._signal(signal.SIGCONT)

    def kill(self) -> None:
        """Like a power failure: no process gets to notice that another one has died."""
        self.pause()
        pids = self.net.processes(self.machine)
        self._signal(signal.SIGKILL)
        while any(Path(f"/proc/{pid}").exists() for pid in pids):
            time.sleep(0.01)
