"""What the applications connect to: a stock server, or one route into a strict cluster."""

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

import psycopg2

PATIENCE = int(os.environ.get("MTM_TEST_TIMEOUT") or 180)
TOOLS = Path(__file__).resolve().parent.parent / "tools"
FIRST_PORT = int(os.environ["MTM_TEST_PORT"])
CONSISTENCY = os.environ.get("CONSISTENCY") or "standard"
NODES = (1, 2, 3)
SETTINGS = ["fsync=off", "jit=off", "max_connections=100", "log_connections=on", "timezone=UTC"]

# The applications connect by TCP, without passwords.
os.environ["MTM_SANDBOX_AUTH"] = "trust"

# Offsets from the first port of a sandbox
ROUTES = {"writer": 7, "any": 6, "spread": 6, "pooled": 9}

CRASH = re.compile(r"\bTRAP: .*|\bPANIC:  .*|was terminated by signal (?!9\b).*")


def run(*command, check=True, **options):
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, cwd="/", timeout=4 * PATIENCE, **options)
    if check and done.returncode != 0:
        raise RuntimeError(f"{' '.join(done.args)} failed:\n{done.stdout}")
    return done


def mtm(*words, **options):
    return run(os.environ["MTM"], *words, **options)


def query(port, sql, database="mydb"):
    """Runs sql as the superuser, and returns its first column."""
    with closing(psycopg2.connect(host="127.0.0.1", port=port, user="postgres", dbname=database)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(sql)
        return [row[0] for row in cursor] if cursor.description else []


def report_waits():
    subprocess.run([TOOLS / "report-waits", *Target.directories], check=False)


def retry(action):
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return action()
        except (psycopg2.Error, RuntimeError):
            if time.monotonic() > deadline:
                report_waits()
                raise
            time.sleep(0.2)


class Target:
    spreads = False
    settings = SETTINGS
    directories = []

    def __init__(self, name):
        self.name = name
        self.port = FIRST_PORT + ROUTES.get(name, 0)
        self.directory = Path(tempfile.mkdtemp(prefix="mtm-apps.", dir=os.environ.get("MTM_TEST_DIR")))
        self.data = self.directory / "data"
        Target.directories.append(self.directory)
        if os.geteuid() == 0:
            shutil.chown(self.directory, "postgres")

    def admin(self, sql):
        return query(FIRST_PORT, sql)

    def add_role(self, role):
        self.admin(f"CREATE ROLE {role} LOGIN CREATEDB")

    def create_database(self, role):
        """As that role, and by the route that the application takes"""
        login = ("-h", "127.0.0.1", "-p", self.port, "-U", role)
        run(Path(os.environ["PGBIN"], "createdb"), *login, role)
        run(Path(os.environ["PGBIN"], "psql"), "-X", *login, "-c", "CREATE EXTENSION hstore", role)

    def problems(self, roles):
        """What is wrong with the servers after those roles have used them"""
        return [f"{log.name}: {line}" for log in self.data.glob("*.log") for line in CRASH.findall(log.read_text(errors="replace"))]

    def destroy(self, logs):
        for log in self.data.glob("*.log"):
            shutil.copy(log, logs)
        for log in self.data.glob("*/output.log"):
            shutil.copy(log, logs / f"{log.parent.name}.log")
        self.stop()
        shutil.rmtree(self.directory)


class Stock(Target):
    def _run(self, program, *words, check=True):
        owner = {"user": "postgres"} if os.geteuid() == 0 else {}
        run(Path(os.environ["PGBIN"], program), "-D", self.data, *words, check=check, **owner)

    def create(self):
        self._run("initdb", "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C.UTF-8")
        with open(self.data / "postgresql.conf", "a") as conf:
            print(*self.settings, "listen_addresses='127.0.0.1'", f"port={self.port}", "unix_socket_directories=''", sep="\n", file=conf)
        self._run("pg_ctl", "start", "-l", self.data / "server.log")
        query(self.port, "CREATE DATABASE mydb", "postgres")

    def fail_over(self):
        """A crash and recovery breaks the connections as a failover does."""
        self._run("pg_ctl", "restart", "-m", "immediate", "-l", self.data / "server.log")

    def stop(self):
        self._run("pg_ctl", "stop", "-m", "immediate", check=False)


class Cluster(Target):
    def create(self):
        kind = ["--standard"] if CONSISTENCY == "standard" else ["--consistency", CONSISTENCY, "--all-databases"]
        mtm("sandbox", "create", self.data, *kind, "--proxy", "--port", FIRST_PORT, "--timeout", PATIENCE,
            *(f"--set={setting}" for setting in self.settings + ["multimaster.heartbeat_recv_timeout=10s"]),
            *(["--balance=connection"] if self.name == "spread" else []))
        self._prepare()
        # The OID counters of nodes that have been in use differ.
        for node in NODES:
            query(FIRST_PORT + node - 1, "CREATE TEMP TABLE skew (t text); DROP TABLE skew;" * (3 * node))
        self.spreads = self.name != "writer" and "leastconn" in (self.data / "haproxy/haproxy.cfg").read_text()
        if self.name == "spread":
            # leastconn would give all of an application's connections to the node that the others use least.
            self._edit("haproxy/haproxy.cfg", "balance leastconn", "balance roundrobin")
            self._reload_haproxy()
        if CONSISTENCY != "standard":
            # The applications use prepared statements and session locks.
            self._edit("pgbouncer/pgbouncer.ini", "pool_mode = transaction", "pool_mode = session")
        self._wait_for_proxies()

    def _edit(self, name, old, new):
        text = (self.data / name).read_text()
        assert old in text, f"{name} does not contain {old}"
        (self.data / name).write_text(text.replace(old, new))

    def _reload_haproxy(self):
        with socket.socket(socket.AF_UNIX) as admin:
            admin.connect(str(self.data / "haproxy/admin.sock"))
            admin.sendall(b"show info\n")
            worker = re.search(r"^Pid: (\d+)", admin.makefile().read(), re.M)[1]
        os.kill(int(run("ps", "-o", "ppid=", worker).stdout), signal.SIGUSR2)

    def _wait_for_proxies(self):
        retry(lambda: mtm("proxy", "check", "--sandbox", self.data))

    def _prepare(self):
        """Does what the runner asks of every new cluster."""
        if os.environ.get("MTM_TEST_AGED"):
            run(TOOLS / "age-log", self.data)
        leader = random.Random(os.environ.get("MTM_TEST_SEED")).choice(NODES)
        retry(lambda: self._set_leader(leader))

    def _set_leader(self, node):
        leader, = self.admin("SELECT leader_id FROM mtm.status()")
        if leader != node and query(FIRST_PORT + leader - 1, f"SELECT mtm.set_leader({node})") != [True]:
            raise RuntimeError(f"node {node} did not become the leader")

    def add_role(self, role):
        super().add_role(role)
        with open(self.data / "pgbouncer/userlist.txt", "a") as users:
            print(f'"{role}" ""', file=users)
        query(FIRST_PORT + ROUTES["pooled"], "RELOAD", "pgbouncer")

    def fail_over(self):
        """Kills the leader while it serves the applications, and restarts it when another node has taken over."""
        node, = query(self.port, "SELECT mtm.my_node_id()", "postgres")
        retry(lambda: self._set_leader(node))
        mtm("sandbox", "kill", self.data, node)
        retry(lambda: query(self.port, "COMMENT ON SCHEMA public IS 'written during the failover'"))
        mtm("sandbox", "start", self.data, node, "--timeout", PATIENCE)
        self._wait_for_proxies()
        if self.name not in ("writer", "pooled"):
            # The writer port covers sessions on the leader, so these continue on a follower.
            retry(lambda: self._set_leader(node))

    def problems(self, roles):
        found = super().problems(roles)
        verify = mtm("cluster", "verify", "--all-databases", "--sandbox", self.data, check=False)
        if verify.returncode != 0:
            found.append(f"mtm cluster verify failed:\n{verify.stdout}")
        if self.name == "spread":
            for node in NODES:
                log = (self.data / f"node{node}.log").read_text(errors="replace")
                found += [f"{role} never connected to node {node}" for role in roles if f"authorized: user={role} " not in log]
        return found

    def stop(self):
        mtm("sandbox", "destroy", self.data, check=False)
