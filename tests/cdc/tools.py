"""How each tool is set up, restarted after a failure, and read."""

import json
import os
import re
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from servers import DATABASE, PATIENCE, Failure, query, run, wait_for
from writer import STREAM_MARKER, TABLE, apply

HERE = Path(__file__).resolve().parent


class Tool:
    """Copies from "source".  The tested server is reached at "port", and "destination" is a server or None."""

    has_destination = False
    writes_to_target = False
    # On any server, the tool loses what commits between taking its snapshot and its start position.
    needs_quiet_start = False
    stream_marker = STREAM_MARKER

    def __init__(self, source, destination, port, role, directory, fetched):
        self.source, self.destination, self.port, self.role = source, destination, port, role
        self.directory, self.fetched = directory, fetched
        self.process = None

    def spawn(self, *command, output="tool.log"):
        environment = dict(os.environ, TMPDIR=str(self.directory), XDG_DATA_HOME=str(self.directory / "share"))
        with open(self.directory / "tool.log", "a") as log, open(self.directory / output, "a") as out:
            print("$", *command, file=log, flush=True)
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=log, cwd=self.directory,
                                    env=environment, start_new_session=True)

    def call(self, *command, **options):
        process = self.spawn(*command, **options)
        try:
            if process.wait(PATIENCE) != 0:
                raise Failure(f"{' '.join(map(str, command[:3]))} exited with code {process.returncode}")
        finally:
            process.kill()

    def has_exited(self):
        return self.process.poll() is not None

    def send_signal(self, number):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def kill(self):
        if self.process:
            self.send_signal(signal.SIGKILL)
            self.process.wait()

    def supervise(self):
        """Called during every wait"""

    def after_kill(self):
        """Called before the tool has noticed the failure"""

    def restart_snapshot(self):
        """Called when a server is available again"""

    def restart_stream(self):
        """Called when a server is available again"""

    def before_large(self):
        """Called while the load is running"""

    def after_large(self):
        """Called while the load is stopped"""

    def finish(self, last_changes):
        """Waits until the tool has all changes.  The load has ended."""
        (inserted, _), *_, (deleted, _) = last_changes
        wait_for("the last transaction", lambda: self.has(inserted) and not self.has(deleted), self.supervise)

    def has(self, key):
        return query(self.destination.port, f"SELECT 1 FROM items WHERE id = {key}")

    def is_streaming(self, recent_key):
        return self.has(recent_key)

    def rows(self):
        return dict(query(self.destination.port, "TABLE items"))


class EventTool(Tool):
    """Prints events, and is started again whenever it exits.

    "streams" has the changes of each run or connection, and "stored" the change whose position was stored when that began.
    """

    def start(self):
        self.state = {}
        self.streams = [[]]
        self.stored = [None]
        self.other_tables = set()
        self.offset = 0
        self.failures = 0
        self.prepare()
        self.launch()

    def supervise(self):
        exited = self.has_exited()
        with open(self.directory / "events", "rb") as events:
            events.seek(self.offset)
            for line in events:
                if not line.endswith(b"\n"):
                    break
                self.offset += len(line)
                self.receive(json.loads(line))
        if exited:
            self.failures = self.failures + 1 if self.process.returncode != 0 else 0
            if self.failures > 5:
                raise Failure("the tool keeps failing")
            time.sleep(1)
            self.begin_stream()
            self.launch()

    def begin_stream(self):
        self.stored.append(self.stored_change())
        self.streams.append([])

    def has(self, key):
        return key in self.state

    def rows(self):
        return self.state


class Debezium(EventTool):
    needs_quiet_start = True

    def prepare(self):
        if self.role != "postgres":
            # The connector's own statement, which needs a superuser
            query(self.source.port, "CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        (self.directory / "engine.properties").write_text("\n".join([
            "name=engine", "connector.class=io.debezium.connector.postgresql.PostgresConnector", "plugin.name=pgoutput",
            "topic.prefix=shop", "offset.storage.file.filename=offsets", "database.hostname=127.0.0.1",
            f"database.port={self.port}", f"database.user={self.role}", f"database.dbname={DATABASE}",
            *os.environ.get("DEBEZIUM_PROPERTIES", "").split()]))
        self.change_at = {}

    def launch(self):
        self.process = self.spawn("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{self.fetched}/jars/*",
                                  HERE / "Engine.java", "engine.properties", output="events")

    def after_kill(self):
        # It reconnects without exiting.
        self.begin_stream()

    def stored_change(self):
        offsets = self.directory / "offsets"
        found = offsets.exists() and re.search(rb'"lsn":(\d+)', text := offsets.read_bytes())
        return self.change_at.get(int(found[1])) if found and b"snapshot" not in text else None

    def before_large(self):
        # That happens once a minute.  Until then it would answer a failure with another snapshot.
        wait_for("Debezium to store a position", self.stored_change, self.supervise, 60 + PATIENCE)

    def receive(self, event):
        table, operation, position, *change = event
        if table != "public.items":
            self.other_tables.add(table)
            return
        if operation != "r":
            self.streams[-1].append(tuple(change))
            self.change_at[position] = tuple(change)
        elif any(self.streams):
            raise Failure("the snapshot was repeated after the stream had begun")
        apply(self.state, *change)

    def restart_snapshot(self):
        # The new snapshot does not mention the rows that were deleted since the old one.
        self.supervise()
        self.state.clear()


class Singer(EventTool):
    """Each run streams up to the position at its start.  The next one gets the last state that was printed."""

    def prepare(self):
        query(self.source.port, f"SELECT pg_create_logical_replication_slot('pipelinewise_{DATABASE}', 'wal2json')")
        self.tap = (f"{self.fetched}/singer/bin/tap-postgres", "--config", "config.json")
        self._save("config", {"host": "127.0.0.1", "port": self.port, "user": self.role, "password": "", "dbname": DATABASE})
        self._save("state", {})
        self.call(*self.tap, "--discover", output="discovered.json")
        catalog = json.loads((self.directory / "discovered.json").read_text())
        stream, = (stream for stream in catalog["streams"] if stream["tap_stream_id"] == "public-items")
        stream["metadata"][0]["metadata"].update({"selected": True, "replication-method": "LOG_BASED"})
        self._save("catalog", catalog)

    def _save(self, name, value):
        (self.directory / f"{name}.json").write_text(json.dumps(value))

    def launch(self):
        self.process = self.spawn(*self.tap, "--catalog", "catalog.json", "--state", "state.json", output="events")

    def stored_change(self):
        # The bookmark is the position of a run's last change but one.
        return self.streams[-1][-2] if len(self.streams[-1]) > 1 else self.stored[-1]

    def before_large(self):
        # This run would end at the first row of the large transaction.
        wait_for("the end of the tap's run", self.has_exited)

    def receive(self, message):
        if message["type"] == "STATE":
            self._save("state", message["value"])
        elif message["type"] == "RECORD":
            record = message["record"]
            change = record["id"], None if record.get("_sdc_deleted_at") else record["note"]
            if "_sdc_deleted_at" in record:
                self.streams[-1].append(change)
            apply(self.state, *change)


class Subscriber(Tool):
    has_destination = True

    def start(self):
        query(self.source.port, "CREATE PUBLICATION everything FOR ALL TABLES")
        query(self.destination.port, TABLE)
        query(self.destination.port, "CREATE SUBSCRIPTION subscriber CONNECTION "
              f"'host=127.0.0.1 port={self.port} user={self.role} dbname={DATABASE}' PUBLICATION everything")

    def is_streaming(self, recent_key):
        return self.has(recent_key) and query(self.destination.port, "SELECT 1 FROM pg_subscription_rel WHERE srsubstate = 'r'")


class Pgcopydb(Tool):
    has_destination = True
    needs_quiet_start = True

    def spawn(self, *command):
        # It leaves System V message queues behind.
        can_unshare = run("unshare", "--ipc", "true", check=False).returncode == 0
        return super().spawn(*(("unshare", "--ipc") if can_unshare else ()), *command)

    def start(self, *options):
        ports = (self.source.port, self.port) if self.writes_to_target else (self.port, self.destination.port)
        self.source_option, self.target_option = (
            f"--{name}=postgres://postgres@127.0.0.1:{port}/{DATABASE}" for name, port in zip(("source", "target"), ports))
        self.process = self.spawn("pgcopydb", "clone", "--follow", self.source_option, self.target_option, *options)

    def supervise(self):
        if self.has_exited():
            raise Failure(f"pgcopydb exited early with code {self.process.returncode}")

    def after_kill(self):
        # When one of its processes fails, the others keep running.
        self.send_signal(signal.SIGTERM)

    def restart_snapshot(self):
        self.kill()
        # The exported snapshot is gone, so the copy cannot be resumed.
        self.call("pgcopydb", "stream", "cleanup", self.source_option, self.target_option, "--restart")
        query(self.destination.port, f"DROP DATABASE {DATABASE} WITH (FORCE)", "mydb")
        query(self.destination.port, f"CREATE DATABASE {DATABASE}", "mydb")
        self.start("--restart")

    def restart_stream(self):
        wait_for("pgcopydb to close its files and exit",
                 lambda: set(run("ps", "-o", "state=", "--sid", self.process.pid, check=False).stdout.split()) <= {"Z"})
        self.process.wait()
        # "follow" runs both halves at once, and may then replay a file that it is still writing.
        self.process = self.spawn("pgcopydb", "stream", "prefetch", self.source_option, self.target_option, "--resume", "--not-consistent")

    def is_streaming(self, recent_key):
        # It applies nothing until a WAL segment is complete.
        return query(self.source.port, "SELECT 1 FROM pgcopydb.sentinel, pg_stat_replication WHERE apply AND state = 'streaming'")

    def finish(self, last_changes):
        self.call("pgcopydb", "stream", "sentinel", "set", "endpos", "--current", self.source_option)
        wait_for("pgcopydb to reach its end position", self.has_exited)
        if self.process.returncode != 0:
            raise Failure(f"pgcopydb exited with code {self.process.returncode}")
        options = self.source_option, self.target_option, "--resume", "--not-consistent"
        # A stream that resumes in a new WAL segment leaves the last one untransformed, and catchup would wait for it forever.
        for changes in (self.directory / "share/pgcopydb").glob("*.json"):
            if not (statements := changes.with_suffix(".sql")).exists():
                self.call("pgcopydb", "stream", "transform", *options, changes, statements)
        self.call("pgcopydb", "stream", "catchup", *options)


class PgcopydbOut(Pgcopydb):
    # It cannot resume a stream that ended within a transaction.
    stream_marker = '{"action":"B"'


class PgcopydbIn(Pgcopydb):
    writes_to_target = True

    def after_large(self):
        query(self.source.port, "SELECT pg_switch_wal()")


TOOLS = {"debezium": Debezium, "singer": Singer, "pgcopydb-out": PgcopydbOut, "pgcopydb-in": PgcopydbIn,
         "subscriber": Subscriber}
