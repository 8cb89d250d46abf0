#!/usr/bin/env -S python3 -B
"""The Helm chart through a cluster's life, beside a client that counts acknowledged rows.  See README.md."""

import argparse
import base64
import contextlib
import json
import os
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psycopg2

from bed import HERE, TIMEOUT, Bed, Failure, enter_namespaces, run, wait_for
from client import Client
from container import Image
from kubelet import Kubelet

CHART = (HERE / "../../packaging/helm/multimaster").resolve()
NAMESPACE = "shop"
PREFIX = f"/api/v1/namespaces/{NAMESPACE}"
MACHINES = [f"machine{i}" for i in range(1, 6)]

# Several clusters and the control plane share two cores here.
VALUES = {
    "tls": {"enabled": True, "existingSecret": "certificate"},
    "backup": {"enabled": True, "existingClaim": "backups", "config": {"compress-type": "lz4"}},
    "pooler": {"enabled": True, "replicaCount": 1},
    "settings": {"shared_buffers": "32MB"},
    "initScripts": {"tables": "CREATE TABLE acknowledged (id bigint PRIMARY KEY); ALTER TABLE acknowledged OWNER TO app"},
}

assertions = []


def check(is_true, name, detail=""):
    assertions.append(bool(is_true))
    print(f"{'ok' if is_true else 'not ok'} {len(assertions)} - {name}", flush=True)
    if not is_true:
        note(detail)


def check_equal(got, expected, name):
    check(got == expected, name, f"got {got!r}, expected {expected!r}")


def note(text):
    for line in str(text).splitlines():
        print(f"# {line}", flush=True)


def kubectl(*arguments, stdin=None):
    return run("kubectl", "-n", NAMESPACE, *arguments, stdin=stdin)


class Release:
    def __init__(self, kubelet, name):
        self.kubelet = kubelet
        self.api = kubelet.api
        self.release = name
        self.name = f"{name}-multimaster"
        self.authority = kubelet.bed.state / "ca.crt"

    def helm(self, verb, *options, values=None):
        return run("helm", verb, self.release, CHART, "-n", NAMESPACE, f"--timeout={TIMEOUT}s", "-f", "-", *options, stdin=json.dumps(values or {}))

    def install(self, values):
        self.helm("install", "--wait", values=values)

    def upgrade(self, **values):
        self.helm("upgrade", "--reuse-values", "--wait", values=values)

    def secret(self, suffix):
        return {key: base64.b64decode(value).decode() for key, value in self.api(f"{PREFIX}/secrets/{self.name}-{suffix}")["data"].items()}

    def address(self, suffix=""):
        return self.api(f"{PREFIX}/services/{self.name}{suffix}")["spec"]["clusterIP"]

    def connector(self, suffix="", **options):
        """Uses the Secret's URI.  The test has no DNS, and it verifies the certificate."""
        uri = self.secret("app")["uri"]
        options = {"hostaddr": self.address(suffix), "tcp_user_timeout": 2000, "keepalives_idle": 1, "keepalives_interval": 1} | options
        if "sslmode=require" in uri:
            options = {"sslmode": "verify-full", "sslrootcert": str(self.authority)} | options

        def connect():
            connection = psycopg2.connect(uri, **options)
            connection.autocommit = True
            return connection
        return connect

    def query(self, sql, suffix="", **options):
        try:
            with contextlib.closing(self.connector(suffix, **options)()) as connection:
                cursor = connection.cursor()
                cursor.execute(sql)
                return [row[0] for row in cursor] if cursor.description else None
        except psycopg2.Error as e:
            raise Failure(str(e)) from e

    def pod(self, ordinal):
        return self.kubelet.pod(f"{self.name}-{ordinal}")

    def admin(self, ordinal, sql):
        result = self.pod(ordinal).container.execute("psql", "-XAtc", sql)
        if result.returncode != 0:
            raise Failure(result.stderr)
        return result.stdout.strip()

    def size(self):
        return self.api(f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{self.name}")["spec"]["replicas"]

    def on_all(self, sql):
        return [self.admin(i, sql) for i in range(self.size())]

    def writer(self):
        return self.on_all("SELECT mtm.is_writer()").index("t")

    def starts(self):
        """Differs after any pod or container has restarted"""
        return {(pod.name, pod.address, pod.container.starts) for pod in list(self.kubelet.pods.values())
                if pod.name.startswith(self.name) and "prepare" not in pod.name}

    def wait_until_whole(self):
        size = self.size()
        sql = "SELECT count(*), count(*) FILTER (WHERE state = 'online' AND kind = 'node') FROM mtm.nodes()"
        wait_for(f"{size} members that are online", lambda: all(self.pod(i).container.ready for i in range(size)) and
                 self.on_all(sql) == [f"{size}|{size}"] * size)

    def wait_for_status(self):
        def is_healthy():
            result = self.pod(0).container.execute("mtm", "status")
            if result.returncode != 0:
                raise Failure(result.stdout + result.stderr)
            return True
        wait_for("a status without problems", is_healthy)

    def uninstall(self):
        run("helm", "uninstall", self.release, "-n", NAMESPACE, "--wait")


class Lifetime:
    """The steps, in their order"""

    def __init__(self, kubelet):
        self.kubelet = kubelet
        self.state = kubelet.bed.state
        self.db = Release(kubelet, "db")
        self.client = None
        self.may_be_lost = set()
        self.pauses = {}

    def issue_certificate(self):
        """Returns it in DER."""
        ca, key, certificate = self.state / "ca", self.state / "tls.key", self.state / "tls.crt"
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"]
        if not self.db.authority.exists():
            run(*new, "-subj", "/CN=authority", "-keyout", f"{ca}.key", "-out", f"{ca}.crt")
        run(*new, "-subj", "/CN=nodes", "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-keyout", key, "-out", certificate,
            "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=DNS:*.{NAMESPACE}.svc")
        kubectl("apply", "-f", "-", stdin=kubectl("create", "secret", "generic", "certificate", "--dry-run=client", "-o", "json",
                                                  *(f"--from-file={path}" for path in (key, certificate, self.db.authority))))
        return ssl.PEM_cert_to_DER_cert(certificate.read_text())

    def served_certificate(self, suffix):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with socket.create_connection((self.db.address(suffix), 5432), TIMEOUT) as plain:
            plain.sendall(struct.pack("!II", 8, 80877103))
            plain.recv(1)
            with context.wrap_socket(plain) as encrypted:
                return encrypted.getpeercert(True)

    def wait_for_commits(self):
        count = len(self.client.acknowledged)
        wait_for("the client's commits", lambda: len(self.client.acknowledged) >= count + 20)

    def check_rows(self, release, expected, name):
        for i in range(release.size()):
            missing = set(expected) - self.may_be_lost - set(release.query("TABLE acknowledged", f"-{i}"))
            check(not missing, f"{name}: pod {i} has all acknowledged rows", f"missing: {sorted(missing)}")

    @contextlib.contextmanager
    def step(self, name):
        began = time.monotonic()
        note(f"{time.strftime('%H:%M:%S', time.gmtime())} {name}")
        self.client.take_longest_pause()
        yield
        self.db.wait_until_whole()
        self.wait_for_commits()
        self.pauses[name] = self.client.take_longest_pause()
        self.check_rows(self.db, list(self.client.acknowledged), name)
        self.db.wait_for_status()
        note(f"longest pause {self.pauses[name]:.1f} s; the step took {time.monotonic() - began:.0f} s")

    def install(self):
        run("kubectl", "create", "namespace", NAMESPACE)
        run("kubectl", "label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        self.issue_certificate()
        self.kubelet.api(f"{PREFIX}/persistentvolumeclaims", "POST", {
            "metadata": {"name": "backups"}, "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}})
        self.db.install(VALUES)
        self.client = Client(self.db.connector(), self.kubelet.bed.logs / "client.log")
        self.client.start()
        with self.step("install"):
            check_equal(len({self.db.pod(i).machine for i in range(3)}), 3, "the nodes are on three machines")
            check_equal(self.db.query("SELECT current_setting('multimaster.standard') || rolsuper FROM pg_roles WHERE rolname = user"), ["onfalse"],
                        "the application has an ordinary role in a standard cluster")
            for suffix in ("-any", "-pooler"):
                check_equal(self.db.query("SELECT current_database()", suffix), ["app"], f"the Service {suffix} works")
            self.check_refused("a connection without TLS", "no encryption", sslmode="disable")
            self.check_restart_settings()

    def check_refused(self, what, reason, **options):
        try:
            self.db.query("SELECT 1", **options)
            error = "it was accepted"
        except Failure as e:
            error = str(e)
        check(reason in error, f"{what} is refused", error)

    def check_restart_settings(self):
        """The chart's list of the settings that need a restart must be the server's."""
        def checksum(settings):
            text = self.db.helm("template", "-s", "templates/nodes.yaml", values={"settings": settings})
            return next(line for line in text.splitlines() if "checksum/restart-settings" in line)

        def names(condition):
            return self.db.admin(0, f"SELECT name FROM pg_settings WHERE {condition} AND name !~ '[.]'").split()

        own = "name !~ '^(port|data_directory|config_file|hba_file|listen_addresses|unix_socket_directories|cluster_name|ssl(_cert_file|_key_file)?)$'"
        unchanged = checksum({})
        reloadable = set(names(f"context NOT IN ('postmaster', 'internal') AND {own}"))
        # That one needs a restart before PostgreSQL 18.
        check_equal(checksum(dict.fromkeys(reloadable - {"autovacuum_max_workers"}, "x")), unchanged, "no setting that can be reloaded restarts the pods")
        check_equal([name for name in names(f"context = 'postmaster' AND {own}") if checksum({name: "multimaster"}) == unchanged], [],
                    "every other one does")

    def change_settings(self):
        with self.step("reload a setting and a rule"):
            starts = self.db.starts()
            self.db.upgrade(settings={"work_mem": "7MB"}, accessRules=["hostssl app app all scram-sha-256"])
            wait_for("the setting", lambda: self.db.on_all("SHOW work_mem") == ["7MB"] * 3)
            self.check_refused("a database that the rules no longer admit", "no pg_hba.conf entry", dbname="postgres")
            check_equal(self.db.starts(), starts, "nothing has restarted")
        with self.step("restart for a setting"):
            self.db.upgrade(settings={"max_connections": 150})
            self.db.wait_until_whole()
            check_equal(self.db.on_all("SHOW max_connections"), ["150"] * 3, "all nodes have it when Helm returns")

    def renew_certificate(self):
        with self.step("renew the certificate"):
            starts = self.db.starts()
            certificate = self.issue_certificate()
            wait_for("the new certificate", lambda: all(self.served_certificate(s) == certificate for s in ("-0", "-1", "-2", "-pooler")))
            check_equal(self.db.starts(), starts, "nothing has restarted")

    def check_upgrade_refused(self, what, reason, **values):
        try:
            self.db.upgrade(**values)
        except Failure:
            run("helm", "rollback", self.db.release, "-n", NAMESPACE, "--wait")
        check(any(reason in log.read_text() for log in self.kubelet.bed.logs.glob("*-prepare-*.log")), f"{what} is refused")

    def change_passwords(self):
        with self.step("change the passwords"):
            self.check_upgrade_refused("another role", "creates roles and databases only with the cluster", app={"user": "other"})
            self.check_upgrade_refused("turning TLS off at once", "in one step", tls={"enabled": False})
            password = 'n\u00e9w /P@ss&1="%\\'
            self.db.query(f"ALTER ROLE app PASSWORD '{password}'")
            self.kubelet.api(f"{PREFIX}/secrets/{self.db.name}-app", "PATCH", {"stringData": {"password": password}})
            # As "echo" writes it.  The hook needs this password to scale down.
            self.kubelet.api(f"{PREFIX}/secrets/{self.db.name}-superuser", "PATCH", {"stringData": {"password": self.db.secret("superuser")["password"] + "\n"}})
            self.db.upgrade()
            self.client.connect = self.db.connector()
            check_equal((self.db.secret("app")["password"], self.db.query("SELECT user")), (password, ["app"]), "the URI has the new password")
            wait_for("the pooler to use it", lambda: self.db.query("SELECT user", "-pooler"))

    def scale(self):
        starts = self.db.starts()
        with self.step("scale to 5"):
            self.db.upgrade(replicaCount=5)
        with self.step("scale to 3"):
            # The hard case: the writer is on a node that goes away.
            node = self.db.admin(4, "SELECT mtm.my_node_id()")
            self.db.admin(self.db.writer(), f"SELECT mtm.set_leader({node})")
            wait_for("pod 4 to be the writer", lambda: self.db.admin(4, "SELECT mtm.is_writer()") == "t")
            self.wait_for_commits()
            self.db.upgrade(replicaCount=3)
            wait_for("the end of the surplus pods", lambda: len(self.db.starts()) == len(starts))
            check_equal(self.db.starts(), starts, "scaling has restarted no other pod")

    def lose_machine(self, name, machine):
        with self.step(name):
            self.kubelet.power_off(machine)
            self.wait_for_commits()
            self.wait_for_commits()
            self.kubelet.power_on()

    def lose_machines(self):
        self.lose_machine("lose the writer's machine", self.db.pod(self.db.writer()).machine)
        proxy = next(pod for pod in list(self.kubelet.pods.values()) if pod.address == self.client.proxy)
        self.lose_machine("lose the proxy's machine", proxy.machine)

    def destroy_volumes(self, ordinals):
        pods = [self.db.pod(i) for i in ordinals]
        for pod in pods:
            pod.grace = 0
            pod.container.stop(0)
            shutil.rmtree(pod.volumes["data"] / "data")
        kubectl("delete", "--wait=false", *(f"pvc/data-{pod.name}" for pod in pods), *(f"pod/{pod.name}" for pod in pods))
        wait_for("new pods", lambda: all(self.db.pod(i).metadata["uid"] != pod.metadata["uid"] for i, pod in zip(ordinals, pods)))

    def archive(self):
        """Waits until the repository has a backup of every node, and all rows so far.  Returns those."""
        wait_for("the first backups", lambda: self.db.on_all("SELECT pg_read_file('pg_multimaster/backup') ~ 'finished = [1-9]'") == ["t"] * 3)
        self.wait_for_commits()
        rows = list(self.client.acknowledged)
        for i in range(3):
            # A strong read waits until the node has applied them.
            self.db.query("SELECT count(*) FROM acknowledged", f"-{i}")
            segment = self.db.admin(i, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
            wait_for("the archiver", lambda: self.db.admin(i, f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver") == "t")
        return rows

    def lose_volumes(self):
        with self.step("lose a volume"):
            self.destroy_volumes([self.db.writer()])
        with self.step("lose all volumes and restore"):
            archived = set(self.archive())
            cluster = self.db.admin(0, "SELECT cluster_id FROM mtm.status()")
            self.destroy_volumes(range(3))
            self.may_be_lost = set(self.client.acknowledged) - archived
            wait_for("the question", lambda: "but the repository has backups" in self.db.pod(0).log_file.read_text())
            check(not (self.db.pod(0).volumes["data"] / "data").exists(), "no empty cluster is created beside the backups")
            self.db.upgrade(restore={"from": "latest"})
            self.db.wait_until_whole()
            check(self.db.admin(0, "SELECT cluster_id FROM mtm.status()") != cluster, "the restored cluster has a new ID")
            note(f"{len(self.may_be_lost - set(self.db.query('TABLE acknowledged')))} rows were not yet archived, and are lost")

    def clone(self, name, rows, restore, **values):
        """Installs an independent cluster with passwords of its own."""
        staging = Release(self.kubelet, name)
        staging.install(values | {
            "restore": restore | {"script": f"CREATE TABLE note AS SELECT text '{name}'; GRANT SELECT ON note TO app"},
            "settings": VALUES["settings"], "proxy": {"replicaCount": 1}})
        staging.wait_until_whole()
        self.check_rows(staging, rows, name)
        check_equal(staging.query("TABLE note"), [name], "its script has run")
        staging.query("INSERT INTO acknowledged VALUES (-1)")
        check_equal(self.db.query("SELECT count(*) FROM acknowledged WHERE id < 0"), [0], "production does not see its writes")
        check(staging.secret("app")["password"] != self.db.secret("app")["password"], "nor share its password")
        staging.wait_for_status()
        staging.uninstall()

    def clone_for_staging(self):
        with self.step("clone a snapshot"):
            follower = (self.db.writer() + 1) % 3
            rows = self.db.query("TABLE acknowledged", f"-{follower}")
            self.db.admin(follower, "CHECKPOINT")
            self.kubelet.take_snapshot(self.db.pod(follower), "nightly")
            self.clone("staging", rows, {"volumeSnapshot": "nightly"})
        with self.step("clone a backup"):
            rows = self.archive()
            # This user has no name in the image.
            self.clone("report", rows, {"from": "latest", "options": "--allow-online"}, backup={"existingClaim": "backups"},
                       podSecurityContext={"runAsUser": 10001, "runAsGroup": 0})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--containerfile", action="store_true", help="build the image first, instead of using this machine's programs")
    parser.add_argument("--image", type=Path, help="use what image.sh has left in this directory")
    parser.add_argument("--steps", help="the methods of Lifetime to run after the installation, separated by commas")
    arguments = parser.parse_args()
    if arguments.containerfile and "MTM_POD_PROGRAMS" not in os.environ:
        with tempfile.TemporaryDirectory(dir="/var/tmp") as image:
            os.chmod(image, 0o755)
            subprocess.run([HERE / "image.sh", image], stdout=sys.stderr, check=True)
            return subprocess.run([sys.argv[0], "--image", image, *(["--steps", arguments.steps] if arguments.steps else [])], check=False).returncode
    # Debian's pgBackRest is too old for later versions of PostgreSQL.
    if not arguments.image and "MTM_POD_PROGRAMS" not in os.environ and not run("pg_config", "--version").startswith("PostgreSQL 15"):
        os.environ["PATH"] = f"{run(HERE / '../versions/pgbackrest.sh')}:{os.environ['PATH']}"
    enter_namespaces()

    logs = HERE / "log" / ("containerfile" if arguments.image else "installed")
    shutil.rmtree(logs, ignore_errors=True)
    (logs / "state").mkdir(parents=True)
    note(f"the logs are in {logs}")
    bed = Bed(logs / "state", logs)
    bed.start_control_plane()
    kubelet = Kubelet(bed, Image.built(arguments.image) if arguments.image else Image.of_this_machine(bed.state / "layer"), MACHINES)
    kubelet.start()
    bed.start_network(MACHINES[0])
    lifetime = Lifetime(kubelet)
    try:
        lifetime.install()
        for step in (arguments.steps or "change_settings,renew_certificate,change_passwords,scale,lose_machines,lose_volumes,clone_for_staging").split(","):
            getattr(lifetime, step)()
    except Failure as e:
        check(False, "the step has finished", e)
    for step, pause in lifetime.pauses.items():
        note(f"{pause:5.1f} s  {step}")
    print(f"1..{len(assertions)}", flush=True)
    return 0 if all(assertions) else 1


if __name__ == "__main__":
    sys.exit(main())
