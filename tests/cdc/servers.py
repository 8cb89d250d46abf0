"""The servers of tests/apps, set up as docs/cdc.md says, with a kill and a restart as separate steps."""

import os
import signal
import socket
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import psycopg2

sys.path.append(str(Path(__file__).resolve().parent / "../apps"))
import targets
from targets import FIRST_PORT, NODES, PATIENCE, mtm, run

DATABASE = "shop"


class Failure(Exception):
    pass


def wait_for(what, condition, meanwhile=lambda: None, seconds=PATIENCE):
    """Returns the first true result of condition().  An SQL error counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        meanwhile()
        cause = ""
        try:
            if result := condition():
                return result
        except psycopg2.Error as error:
            cause = f": {error}"
        if time.monotonic() > deadline:
            targets.report_waits()
            raise Failure(f"waited {seconds} s for {what}{cause}")
        time.sleep(0.25)


def connect(port, database=DATABASE):
    connection = psycopg2.connect(host="127.0.0.1", port=port, user="postgres", dbname=database, application_name="tester",
                                  connect_timeout=10, options=f"-c statement_timeout={PATIENCE}s -c log_statement=none")
    connection.autocommit = True
    return connection


def query(port, sql, database=DATABASE):
    with closing(connect(port, database)) as connection:
        cursor = connection.cursor()
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else []


def server_settings():
    postgres = Path(os.environ["PGBIN"], "postgres")
    major = run(postgres, "--version").stdout.split()[2].split(".")[0]
    settings = ["fsync=off", "jit=off", "wal_level=logical", "max_slot_wal_keep_size='50GB'",
                "log_statement=all", "log_replication_commands=on", "log_line_prefix='%m [%p] %b, %a: '",
                # A private copy of PostgreSQL may have been made before wal2json was installed.
                f"dynamic_library_path='$libdir:/usr/lib/postgresql/{major}/lib'"]
    if "output_plugin_libraries" in run(postgres, "--describe-config").stdout:
        settings.append("output_plugin_libraries='pgoutput,wal2json'")
    return settings


class Stock(targets.Stock):
    settings = server_settings()

    def create(self):
        with socket.create_server(("127.0.0.1", 0)) as unused:
            self.port = unused.getsockname()[1]
        self.node_ports = [self.port]
        super().create()
        query(self.port, f"CREATE DATABASE {DATABASE}", "mydb")

    def kill(self):
        postmaster = int((self.data / "postmaster.pid").read_text().split()[0])
        os.kill(postmaster, signal.SIGSTOP)
        for pid in *run("ps", "-o", "pid=", "--ppid", postmaster).stdout.split(), postmaster:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def restore_service(self):
        # The server refuses to start until all of its old processes are gone.
        targets.retry(lambda: self._run("pg_ctl", "start", "-l", self.data / "server.log"))

    def restore_redundancy(self):
        pass


class Cluster(targets.Cluster):
    settings = Stock.settings + ["multimaster.heartbeat_recv_timeout=5s"]
    node_ports = [FIRST_PORT + node - 1 for node in NODES]

    def create(self):
        kind = ["--standard"]
        if "--standard" not in mtm("help", "sandbox", "create").stdout:
            kind = ["--consistency=strict", "--all-databases", "--set=multimaster.failover_slots=on"]
        mtm("sandbox", "create", self.data, *kind, "--proxy", "--port", FIRST_PORT, "--timeout", PATIENCE,
            *("--set=" + setting.replace("'", "") for setting in self.settings))
        self._prepare()
        self._wait_for_proxies()
        query(self.port, f"CREATE DATABASE {DATABASE}", "mydb")
        # Nodes that have been in use differ in their OIDs, transaction IDs and WAL locations.  The first to fail is ahead.
        (serving,), = query(self.port, "SELECT inet_server_port()")
        for count, port in enumerate(sorted(self.node_ports, key=lambda port: port == serving)):
            for _ in range(count):
                query(port, "BEGIN; CREATE TEMP TABLE skew (t text); DROP TABLE skew; COMMIT;" * 10 + "SELECT pg_switch_wal()")

    def kill(self):
        """Kills the node that serves the tool: that of its stream, or else of its open transaction."""
        sessions = [(*row, node) for node, port in zip(NODES, self.node_ports) for row in query(port, f"""
            SELECT backend_type = 'walsender', xact_start IS NOT NULL FROM pg_stat_activity
            WHERE datname = '{DATABASE}' AND client_port > 0 AND application_name !~ '^(tester|multimaster|mtm)'""")]
        if not sessions:
            raise Failure("the tool is not connected to any node")
        self.killed = max(sessions)[-1]
        mtm("sandbox", "kill", self.data, self.killed)

    def restore_service(self):
        wait_for("another node to take over", lambda: query(self.port, "SELECT 1"))

    def restore_redundancy(self):
        mtm("sandbox", "start", self.data, self.killed, "--timeout", PATIENCE)
        self._wait_for_proxies()
