"""The servers of a run: a cluster whose nodes are configured differently, and a stock server as the oracle."""

import copy
import os
import random
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

from history import Failure
from session import PATIENCE, Session

COMMON_SETTINGS = ["fsync=off", "jit=off", "shared_buffers=32MB", "max_wal_size=128MB", "max_prepared_transactions=4",
                   "max_connections=40", "max_locks_per_transaction=32"]
if os.environ.get("MTM_TEST_PARALLEL"):
    COMMON_SETTINGS.append(f"multimaster.debug_parallel_apply={os.environ['MTM_TEST_PARALLEL']}")
if os.environ.get("MTM_TEST_DELEGATION"):
    COMMON_SETTINGS.append("multimaster.debug_delegation=on")

HOME = "home"

# A setting that changes the meaning of statements also needs an entry in session.BASELINE.
NODE_SETTINGS = {
    2: {"DateStyle": "SQL, DMY", "TimeZone": "Asia/Kathmandu", "IntervalStyle": "sql_standard",
        "extra_float_digits": "-3", "default_toast_compression": "lz4", "xmlbinary": "hex", "work_mem": "64kB",
        "enable_seqscan": "off", "default_text_search_config": "pg_catalog.simple", "transform_null_equals": "on"},
    3: {"DateStyle": "German", "TimeZone": "America/St_Johns", "timezone_abbreviations": "Australia",
        "bytea_output": "escape", "array_nulls": "off", "xmloption": "document", "search_path": "pg_catalog",
        "standard_conforming_strings": "off", "enable_indexscan": "off", "maintenance_work_mem": "1MB"},
}

EXIT_NOT_COMPARED = 4

BUG_IN_LOG = re.compile(r"\bTRAP: .*|\bPANIC:  .*|was terminated by signal (?!9\b).*|\bWARNING:  .*(\bleak|not closed|"
                        r"still active|seem to remain|SPI stack|GUC nest level|missing lock|own a lock|chunk end).*")

# The statements that remove whatever a history has created.  The settings of the consistency level stay.
LEFTOVERS = """
    SELECT 1, format('DROP EVENT TRIGGER %I', evtname) FROM pg_event_trigger
    UNION ALL SELECT 2, format('DROP TABLE IF EXISTS %s CASCADE', string_agg(name, ', ')) FROM (
        SELECT oid::regclass::text AS name, row_number() OVER () / 20 AS batch FROM pg_class
        WHERE relnamespace = to_regnamespace('app') AND relkind = 'r') AS tables WHERE batch > 0 GROUP BY batch
    UNION ALL SELECT 3, format('DROP SCHEMA %s CASCADE', string_agg(quote_ident(nspname), ', ')) FROM pg_namespace
        WHERE nspname !~ '^(pg_.*|information_schema|public|mtm|bdr)$' HAVING count(*) > 0
    UNION ALL SELECT 4, format('SELECT lo_unlink(%s)', oid) FROM pg_largeobject_metadata
    UNION ALL SELECT 5, format('DROP OWNED BY %1$I CASCADE; DROP ROLE %1$I', rolname)
        FROM pg_roles WHERE rolname !~ '^(pg_.*|postgres)$'
    UNION ALL SELECT 6, format('ALTER DATABASE mydb RESET %I', split_part(item, '=', 1))
        FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) item
        WHERE setrole = 0 AND datname = 'mydb' AND item !~ '^multimaster[.]'
    ORDER BY 1"""

TOOLS = Path(__file__).resolve().parent.parent / "tools"
# Of all servers that this process has made
directories = []


def default_kind():
    """The kind of synchronous cluster to test: "standard" or "relaxed".  Earlier releases run the second."""
    kind = os.environ.get("MTM_TEST_CLUSTER") or "standard"
    if kind not in ("standard", "relaxed"):
        raise SystemExit(f'unknown kind of cluster "{kind}" in MTM_TEST_CLUSTER: use standard or relaxed')
    return kind if os.environ.get("MTM_RELEASE", "present") == "present" else "relaxed"


def run_program(*command, check=True, timeout=2 * PATIENCE, **arguments):
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              encoding="utf-8", errors="replace", cwd="/", timeout=timeout, **arguments)
    except subprocess.TimeoutExpired:
        raise Failure("a command hangs", " ".join(words)) from None
    if check and done.returncode != 0:
        raise Failure(f"{Path(words[0]).name} failed", f"{' '.join(words[1:])}\n{done.stdout}")
    return done


def pg_program(name):
    return Path(os.environ["PGBIN"], name)


def mtm(*words, **options):
    return run_program(os.environ["MTM"], *words, **options)


def wait_until(kind, obstacle):
    """Waits until obstacle() returns nothing.  Otherwise its last answer is the detail of the failure."""
    deadline = time.monotonic() + PATIENCE
    pause = 0.002
    while detail := obstacle():
        if time.monotonic() > deadline:
            subprocess.run([TOOLS / "report-waits", *directories], check=False)
            raise Failure(kind, detail)
        time.sleep(pause)
        pause = min(2 * pause, 0.2)


def make_directory():
    directory = Path(tempfile.mkdtemp(prefix="mtm-differential.", dir=os.environ.get("MTM_TEST_DIR")))
    directories.append(directory)
    if os.geteuid() == 0:
        shutil.chown(directory, "postgres")
    return directory


class Server:
    """One server.  "admin" is the tester's own session, which also works on a node that is not online."""

    def __init__(self, name, host, port):
        self.name = name
        self.conninfo = f"host={host} port={port} user=postgres dbname=mydb"
        self.admin = self.session({"multimaster.allow_stale_reads": "on"})

    def session(self, settings=None):
        return Session(self.conninfo, settings)

    def in_database(self, name):
        """The same server as a client of another database sees it"""
        view = copy.copy(self)
        view.name = f"{self.name} in database {name}"
        view.conninfo = f"{self.conninfo} dbname={name}"
        view.admin = view.session({"multimaster.allow_stale_reads": "on"})
        return view

    def databases(self):
        """Those that a history has created"""
        return sorted(name for name, in self.admin.rows(
            f"SELECT datname FROM pg_database WHERE datname NOT IN ('mydb', '{HOME}', 'postgres', 'template0', 'template1')"))

    def wipe(self):
        """Empties the server for the next history.  Histories do not use the schema public of mydb."""
        for name in self.databases():
            self.admin.execute(f"DROP DATABASE {name} WITH (FORCE)")
        for _, statement in self.admin.rows(LEFTOVERS):
            self.admin.execute(statement)


class Stock(Server):
    """PostgreSQL without the extension."""

    def __init__(self):
        self.directory = make_directory()
        super().__init__("the stock server", self.directory, 5432)

    def _run(self, program, *words, check=True):
        owner = {"user": "postgres"} if os.geteuid() == 0 else {}
        run_program(pg_program(program), "-D", self.directory / "data", *words, check=check, **owner)

    def create(self, like):
        """Starts the server, with the locale of the server "like"."""
        locale = like.admin.value("SELECT datcollate FROM pg_database WHERE datname = current_database()")
        self._run("initdb", "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", f"--locale={locale}")
        with open(self.directory / "data/postgresql.conf", "a") as conf:
            print(*COMMON_SETTINGS, "listen_addresses=''", "port=5432", f"unix_socket_directories='{self.directory}'",
                  sep="\n", file=conf)
        self._run("pg_ctl", "start", "-l", self.directory / "stock.log")
        run_program(pg_program("createdb"), f"--maintenance-db={self.conninfo} dbname=postgres", "mydb")

    def destroy(self):
        self.admin.close()
        self._run("pg_ctl", "stop", "-m", "immediate", check=False)
        shutil.rmtree(self.directory)


class Cluster:
    """A sandbox.  "nodes" maps node IDs to servers, and "down" has the IDs of those that are stopped or paused."""

    def __init__(self, size=3):
        self.directory = make_directory()
        self.sandbox = self.directory / "c"
        self.port = int(os.environ["MTM_TEST_PORT"])
        self.nodes = {n: Server(f"node {n}", "127.0.0.1", self.port + n - 1) for n in range(1, size + 1)}
        self.down = set()
        self.paused = set()
        self.log_positions = {}
        self.is_standard = False

    def create(self, *options):
        """The options are those of "mtm sandbox create".  With --standard, mydb is not the home."""
        self.is_standard = "--standard" in options
        mtm("sandbox", "create", self.sandbox, "--quiet", "--nodes", len(self.nodes), "--port", self.port,
            "--timeout", PATIENCE, *(f"--set={setting}" for setting in COMMON_SETTINGS), *options,
            *(("--database", HOME) if self.is_standard else ()))
        if os.environ.get("MTM_TEST_AGED"):
            run_program(TOOLS / "age-log", self.sandbox)
        if self.is_standard:
            with closing(self.nodes[1].in_database(HOME).admin) as home:
                home.execute("CREATE DATABASE mydb")
        for n, node in self.nodes.items():
            for name, value in NODE_SETTINGS.get(n, {}).items():
                node.admin.execute(f"ALTER SYSTEM SET {name} = '{value}'")
            node.admin.execute("SELECT pg_reload_conf()")
            # Give the nodes different OID counters.
            node.admin.execute("CREATE TEMP TABLE skew (t text); DROP TABLE skew;" * (3 * n))
        if "eventual" not in options:
            self.set_leader(random.Random(os.environ.get("MTM_TEST_SEED")).choice(list(self.nodes)))

    def set_leader(self, n):
        def obstacle():
            leaders = {node.admin.value("SELECT leader_id FROM mtm.status()") for node in self.nodes.values()}
            for old in leaders - {n, None}:
                with closing(self.nodes[old].in_database(HOME if self.is_standard else "mydb").admin) as home:
                    home.execute(f"SELECT mtm.set_leader({n}) FROM mtm.status() WHERE leader_id = my_node_id")
            return leaders - {n}
        wait_until(f"node {n} does not become the leader", obstacle)

    def destroy(self):
        for node in self.nodes.values():
            node.admin.close()
        mtm("sandbox", "destroy", self.sandbox, "--quiet", check=False)
        shutil.rmtree(self.directory)

    def running(self):
        return [node for n, node in self.nodes.items() if n not in self.down]

    def stop(self, n, kill=False):
        self.down.add(n)
        self.nodes[n].admin.close()
        mtm("sandbox", "kill" if kill else "stop", self.sandbox, n, "--quiet")

    def pause(self, n):
        self.down.add(n)
        self.paused.add(n)
        self.nodes[n].admin.close()
        mtm("sandbox", "kill", self.sandbox, n, "--quiet", "--signal", "STOP")
        wait_until("a paused node still counts as connected", lambda: [
            node.name for node in self.running() if node.admin.value(f"SELECT connected FROM mtm.nodes() WHERE id = {n}")])

    def start(self, n):
        """Returns when the server accepts connections, which is before the node is online."""
        if n in self.paused:
            mtm("sandbox", "kill", self.sandbox, n, "--quiet", "--signal", "CONT")
        else:
            mtm("sandbox", "start", self.sandbox, n, "--quiet", "--timeout", PATIENCE)
        self.paused.discard(n)
        self.down.discard(n)

    def verify(self, database="mydb"):
        """Runs the product's own comparison, if this release has one."""
        node = self.running()[0].in_database(database)
        if node.admin.rows("SELECT 1 FROM pg_proc WHERE proname = 'verify_tables'"):
            # Some histories create more than 10,000 indexes, and each is checked on every node.
            timeout = 2 * PATIENCE + len(node.admin.rows("SELECT 1 FROM pg_index")) / 20
            node.admin.close()
            done = mtm("cluster", "verify", "-d", node.conninfo, "--indexes", check=False, timeout=timeout)
            # It cannot check indexes whose expressions depend on search_path, but must be able to check the rest.
            if done.returncode == EXIT_NOT_COMPARED:
                done = mtm("cluster", "verify", "-d", node.conninfo, check=False)
            if done.returncode != 0:
                raise Failure("mtm cluster verify does not find the nodes equal", done.stdout)

    def check_logs(self):
        """Fails if a server has logged a crash or a leak since the last call."""
        for path in self.sandbox.glob("*.log"):
            with open(path, "rb") as log:
                log.seek(self.log_positions.get(path, 0))
                found = BUG_IN_LOG.search(log.read().decode(errors="replace"))
                self.log_positions[path] = log.tell()
            if found:
                raise Failure("a server logged a bug", f"{path.name}: {found[0]}")

    def save_logs(self, directory):
        for path in self.sandbox.glob("*.log"):
            shutil.copy(path, directory)
