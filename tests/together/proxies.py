"""HAProxy and PgBouncer on the hub, with the unchanged files that "mtm proxy config" generates."""

import csv
import shutil
import socket
import subprocess
from pathlib import Path

from commands import AS_POSTGRES, mtm, run

HAPROXY_ANY_PORT, HAPROXY_WRITER_PORT, PGBOUNCER_PORT = 5433, 5434, 6432
PASSWORD = "together"

# The generated files name these.  The run's mount namespace gets empty ones.
SYSTEM_DIRECTORIES = ("/run/postgresql", "/var/log/postgresql", "/var/lib/haproxy")


class Proxies:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.admin_socket = directory / "haproxy.sock"
        self.console = f"host=127.0.0.1 port={PGBOUNCER_PORT} dbname=pgbouncer user=pgbouncer"

    def start(self, cluster: str) -> None:
        """The argument is the connection string of a node."""
        for path in SYSTEM_DIRECTORIES:
            Path(path).mkdir(exist_ok=True)
            run("mount", "-t", "tmpfs", "-o", "mode=1777", "together", path)
        haproxy, pgbouncer, users = (self.directory / name for name in ("haproxy.cfg", "pgbouncer.ini", "userlist.txt"))
        users.write_text(f'"app" "{PASSWORD}"\n"pgbouncer" "{PASSWORD}"\n', encoding="utf-8")
        # All clients have the hub's address, so balancing by client would use only one node.
        mtm("proxy", "config", "haproxy", "-d", cluster, "--write", haproxy, "--admin-socket", self.admin_socket,
            "--balance", "connection")
        mtm("proxy", "config", "pgbouncer", "-d", cluster, "--write", pgbouncer, "--auth-file", users)
        for path in (pgbouncer, users):
            shutil.chown(path, "postgres")
        self._spawn("haproxy", "/usr/sbin/haproxy", "-db", "-f", haproxy)
        self._spawn("pgbouncer", *AS_POSTGRES, "/usr/sbin/pgbouncer", pgbouncer)

    def _spawn(self, name: str, *words: object) -> None:
        with open(self.directory / f"{name}.log", "wb") as log:
            subprocess.Popen([str(word) for word in words], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/")

    def haproxy_servers(self) -> list[dict[str, str]]:
        with socket.socket(socket.AF_UNIX) as admin:
            admin.settimeout(30)
            admin.connect(str(self.admin_socket))
            admin.sendall(b"show stat -1 4 -1\n")
            with admin.makefile(encoding="utf-8") as answer:
                return list(csv.DictReader(answer.read().removeprefix("# ").splitlines()))

    def obstacles(self) -> list[str]:
        """What HAProxy sees differently from a healthy cluster, in which all nodes serve and one is the writer."""
        try:
            servers = self.haproxy_servers()
        except OSError as error:
            return [f"HAProxy does not answer: {error}"]
        writers = [s["svname"] for s in servers if s["pxname"] == "writer_nodes" and s["status"] == "UP"]
        return [f"HAProxy has the writers {writers}"] * (len(writers) != 1) + [
            f"HAProxy has {s['pxname']}/{s['svname']} {s['status']} ({s['check_status']})"
            for s in servers if s["pxname"] != "writer_nodes" and s["status"] != "UP"]
