"""A stand-in for the kubelets of several machines, and for a volume provisioner.  README.md says what it leaves out."""

import base64
import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import threading
import time
import traceback

from bed import DNS, GATEWAY, Failure, run
from container import Container

# A real kubelet updates mounted Secrets and ConfigMaps about once a minute.
REFRESH_SECONDS = 10


def timestamp(form="%Y-%m-%dT%H:%M:%SZ"):
    return time.strftime(form, time.gmtime())


class Pod(threading.Thread):
    """The chart's pods have one container."""

    numbers = itertools.count(257)

    def __init__(self, kubelet, item):
        super().__init__(daemon=True)
        self.kubelet = kubelet
        self.api = kubelet.bed.api
        self.metadata = item["metadata"]
        self.spec = item["spec"]
        self.name = self.metadata["name"]
        self.machine = self.spec["nodeName"]
        self.prefix = f"/api/v1/namespaces/{self.metadata['namespace']}"
        number = next(self.numbers)
        self.address = f"10.200.{number >> 8}.{number & 255}"
        self.link = f"pod{number}"
        self.directory = kubelet.bed.state / self.link
        self.log_file = kubelet.bed.logs / f"{self.name}.log"
        self.group = self.spec.get("securityContext", {}).get("fsGroup")
        self.volumes = {}
        self.projected = {}
        self.sandbox = None  # a process that keeps the namespaces
        self.reported = None
        self.grace = None  # seconds; set when the pod must stop
        (spec,) = self.spec["containers"]
        self.container = Container(self, spec, kubelet.image)

    def log(self, line):
        with open(self.log_file, "a") as file:
            print(timestamp("%H:%M:%S"), line, file=file)

    def field(self, path):
        return self.metadata[path.removeprefix("metadata.")]

    def read(self, kind, name, optional):
        item = self.api(f"{self.prefix}/{kind}/{name}")
        if item is None and not optional:
            raise Failure(f"{kind}/{name} does not exist")
        return {key: base64.b64decode(value) if kind == "secrets" else value.encode() for key, value in (item or {}).get("data", {}).items()}

    def files_of(self, source):
        if reference := source.get("secret") or source.get("configMap"):
            data = self.read("secrets" if "secret" in source else "configmaps", reference.get("secretName") or reference["name"], reference.get("optional"))
            return {item["path"]: data[item["key"]] for item in reference["items"]} if data and "items" in reference else data
        if "serviceAccountToken" in source:
            answer = self.api(f"{self.prefix}/serviceaccounts/{self.spec['serviceAccountName']}/token", "POST", {"spec": {}})
            if answer is None:
                raise Failure("the service account does not exist")
            return {source["serviceAccountToken"]["path"]: answer["status"]["token"].encode()}
        return {item["path"]: self.field(item["fieldRef"]["fieldPath"]).encode() for item in source["downwardAPI"]["items"]}

    def project(self, volume):
        """As the kubelet does: the files are reached through the symbolic link ..data, which is replaced at once."""
        reference = volume.get("projected") or volume.get("secret") or volume["configMap"]
        files = {path: data for source in reference.get("sources", [volume]) for path, data in self.files_of(source).items()}
        if files == self.projected.get(volume["name"]):
            return
        self.projected[volume["name"]] = files
        top = self.volumes[volume["name"]]
        former = (top / "..data").resolve()
        version = top / f"..{time.time_ns()}"
        version.mkdir()
        for path, data in files.items():
            (version / path).parent.mkdir(exist_ok=True)
            (version / path).write_bytes(data)
            (version / path).chmod(reference["defaultMode"] | (0o440 if self.group else 0))
            os.chown(version / path, 0, self.group or 0)
        (top / "..new").symlink_to(version.name)
        (top / "..new").rename(top / "..data")
        for link in top.glob("[!.]*"):
            if not link.exists():
                link.unlink()
        for entry in version.iterdir():
            if not (top / entry.name).is_symlink():
                (top / entry.name).symlink_to(f"..data/{entry.name}")
        shutil.rmtree(former, ignore_errors=True)

    def project_all(self):
        for volume in self.spec.get("volumes", []):
            if "emptyDir" not in volume and "persistentVolumeClaim" not in volume:
                self.project(volume)

    def make_volumes(self):
        for volume in self.spec.get("volumes", []):
            claim = volume.get("persistentVolumeClaim", {}).get("claimName")
            path = self.volumes[volume["name"]] = self.kubelet.volume(claim) if claim else self.directory / f"volume-{volume['name']}"
            if not claim:
                path.mkdir(parents=True)
                path.chmod(0o777 if "emptyDir" in volume else 0o755)
            elif self.group and (path.stat().st_gid != self.group or path.stat().st_mode & 0o2770 != 0o2770):
                run("chgrp", "-hR", self.group, path)
                run("chmod", "-R", "ug+rwX", path)
                run("find", path, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")

    def make_network(self):
        namespace = self.metadata["namespace"]
        (self.directory / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        (self.directory / "resolv.conf").write_text(f"search {namespace}.svc.cluster.local svc.cluster.local cluster.local\nnameserver {DNS}\noptions ndots:5\n")
        self.sandbox = subprocess.Popen(["unshare", "--net", "--ipc", "--uts", "sh", "-c", f"hostname {self.name}; echo; exec sleep infinity"], stdout=subprocess.PIPE)
        self.sandbox.stdout.readline()
        run("ip", "-batch", "-", stdin=f"link add {self.link} type veth peer name eth0 netns {self.sandbox.pid}\naddr add {GATEWAY}/32 dev {self.link}\n"
            f"link set {self.link} up\nroute add {self.address} dev {self.link}\n")
        run("nsenter", f"--target={self.sandbox.pid}", "--net", "ip", "-batch", "-",
            stdin=f"link set lo up\naddr add {self.address}/32 dev eth0\nlink set eth0 up\nroute add {GATEWAY} dev eth0\nroute add default via {GATEWAY}\n")

    def report(self, phase):
        status = self.container.status()
        if (phase, status) == self.reported:
            return
        self.log(f"== {phase}, {'ready' if status['ready'] else 'not ready'}")
        conditions = [{"type": kind, "status": str(status["ready"]), "lastTransitionTime": timestamp()} for kind in ("Ready", "ContainersReady")]
        conditions += [{"type": "Initialized", "status": "True"}]
        self.api(f"{self.prefix}/pods/{self.name}/status", "PATCH", {"metadata": {"uid": self.metadata["uid"]}, "status": {
            "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}, {"$patch": "replace"}],
            "containerStatuses": [status], "conditions": conditions}})
        self.reported = phase, status

    def run(self):
        self.directory.mkdir()
        self.make_volumes()
        self.make_network()
        refresh_at = 0
        has_ended = False
        while self.grace is None:
            try:
                if time.monotonic() >= refresh_at and not has_ended:
                    self.project_all()
                    refresh_at = time.monotonic() + REFRESH_SECONDS
                has_ended = self.container.tend(self.spec["restartPolicy"])
                self.report("Running" if not has_ended else "Failed" if self.container.exit_code else "Succeeded")
            except Failure as e:
                self.log(f"== {e}")
                time.sleep(1)
            time.sleep(0.2)
        self.container.stop(self.grace)
        self.log("== stopped")
        self.sandbox.kill()
        self.sandbox.wait()
        shutil.rmtree(self.directory)

    def cut_power(self):
        """Its peers get no further packet, not even a reset."""
        run("ip", "link", "del", self.link)
        self.grace = 0
        self.container.stop(0)

    @contextlib.contextmanager
    def frozen(self):
        stopped = set()
        while new := set(self.container.processes()) - stopped:
            for pid in new:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
            stopped |= new
        try:
            yield
        finally:
            for pid in stopped:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
            # unshare stops itself when its child does.
            self.container.process.send_signal(signal.SIGCONT)


class Kubelet(threading.Thread):
    """Pods and claims must have different names even in different namespaces."""

    def __init__(self, bed, image, machines):
        super().__init__(daemon=True)
        self.bed = bed
        self.api = bed.api
        self.image = image
        self.machines = machines
        self.powered_off = set()
        self.pods = {}  # by UID
        self.lock = threading.Lock()
        for machine in machines:
            self.api("/api/v1/nodes", "POST", {"metadata": {"name": machine, "labels": {"kubernetes.io/hostname": machine}}})
        self.send_heartbeats()

    def pod(self, name):
        for pod in list(self.pods.values()):
            if pod.name == name and pod.container.is_running():
                return pod
        raise Failure(f"pod {name} is not running")

    def volume(self, claim):
        return self.bed.state / "volumes" / claim

    def take_snapshot(self, pod, name):
        """Like a power failure, it catches all files at the same moment."""
        (self.bed.state / "snapshots").mkdir(exist_ok=True)
        with pod.frozen():
            run("cp", "-a", pod.volumes["data"], self.bed.state / "snapshots" / name)

    def power_off(self, *machines):
        with self.lock:
            self.powered_off.update(machines)
            for pod in self.pods.values():
                if pod.machine in machines and pod.grace is None:
                    pod.cut_power()

    def power_on(self):
        self.powered_off.clear()

    def send_heartbeats(self):
        room = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        for machine in set(self.machines) - self.powered_off:
            self.api(f"/api/v1/nodes/{machine}/status", "PATCH", {"status": {
                "capacity": room, "allocatable": room, "addresses": [{"type": "InternalIP", "address": GATEWAY}],
                "conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": timestamp()}]}})

    def provision(self):
        for claim in self.api("/api/v1/persistentvolumeclaims")["items"]:
            metadata, spec = claim["metadata"], claim["spec"]
            if claim["status"]["phase"] != "Pending" or self.api(f"/api/v1/persistentvolumes/{metadata['uid']}"):
                continue
            path = self.volume(metadata["name"])
            shutil.rmtree(path, ignore_errors=True)
            if "dataSource" in spec:
                run("cp", "-a", self.bed.state / "snapshots" / spec["dataSource"]["name"], path)
            else:
                (path / "lost+found").mkdir(0o700, parents=True)
            self.api("/api/v1/persistentvolumes", "POST", {"metadata": {"name": metadata["uid"]}, "spec": {
                "hostPath": {"path": str(path)}, "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")}}})

    def follow_pods(self):
        items = {item["metadata"]["uid"]: item for item in self.api("/api/v1/pods")["items"] if "nodeName" in item["spec"]}
        for uid, pod in list(self.pods.items()):
            if uid not in items and pod.grace is None:
                pod.grace = 2
            if not pod.is_alive():
                del self.pods[uid]
        for uid, item in items.items():
            metadata = item["metadata"]
            if item["spec"]["nodeName"] in self.powered_off:
                continue
            if "deletionTimestamp" not in metadata:
                if item["status"]["phase"] not in ("Succeeded", "Failed") and all(pod.name != metadata["name"] for pod in self.pods.values()):
                    self.pods[uid] = Pod(self, item)
                    self.pods[uid].start()
            elif uid not in self.pods:
                self.api(f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}", "DELETE",
                         {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            elif self.pods[uid].grace is None:
                self.pods[uid].grace = metadata["deletionGracePeriodSeconds"]

    def run(self):
        for tick in itertools.count(1):
            try:
                if tick % 20 == 0:
                    self.send_heartbeats()
                self.provision()
                with self.lock:
                    self.follow_pods()
            except Failure:
                traceback.print_exc()
            time.sleep(0.5)
