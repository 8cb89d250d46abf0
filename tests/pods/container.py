"""A container of the test bed: a process under chroot, in an overlay of its image, with its probes and its restarts."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from bed import HERE, run


@dataclass
class Image:
    layers: list
    config: dict

    @classmethod
    def built(cls, directory):
        """The result of image.sh"""
        return cls([(directory / "rootfs").resolve()], json.loads((directory / "config.json").read_text()))

    @classmethod
    def of_this_machine(cls, layer):
        """Like the Containerfile's, but with this machine's programs.  "layer" is an unused path on another file system than /."""
        pgbin = run("pg_config", "--bindir")
        (layer / "usr/local/bin").mkdir(parents=True)
        shutil.copy(os.environ.get("MTM", HERE / "../../cli/mtm"), layer / "usr/local/bin")
        shutil.copy(shutil.which("pgbackrest"), layer / "usr/local/bin")
        if os.stat(pgbin).st_dev != os.stat("/").st_dev:
            prefix = Path(os.path.commonpath([pgbin, run("pg_config", "--sharedir")]))
            shutil.copytree(prefix, layer / prefix.relative_to("/"), symlinks=True)
        (layer / "etc").mkdir()
        (layer / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n")
        (layer / "etc/group").write_text("root:x:0:\npostgres:x:999:\n")
        return cls([layer, Path("/")], {
            "User": "999:999", "StopSignal": "SIGINT", "Entrypoint": ["tini", "--"], "Cmd": ["mtm", "node", "run"],
            "Env": ["LANG=C.UTF-8", f"PGBIN={pgbin}", f"PATH={pgbin}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                    "MTM_DIR=/var/lib/multimaster/data", "PGHOST=/var/lib/multimaster/data.run"]})


def expand(text, variables):
    """As Kubernetes does it in commands and variables"""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


class Container:
    def __init__(self, pod, spec, image):
        self.pod = pod
        self.spec = spec
        self.image = image
        self.process = None  # the parent of the container's process 1
        self.pid = None
        self.as_user = []  # the prefix of a command in the container
        self.exit_code = None
        self.ready = False
        self.starts = 0
        self.backoff = 0
        self.not_before = 0

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def variables(self):
        variables = {}
        for variable in self.spec.get("env", []):
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                variables[variable["name"]] = self.pod.field(source["fieldRef"]["fieldPath"])
            elif key := source.get("secretKeyRef"):
                if data := self.pod.read("secrets", key["name"], key.get("optional")):
                    variables[variable["name"]] = data[key["key"]].decode()
            else:
                variables[variable["name"]] = expand(variable.get("value", ""), variables)
        return variables

    def mount_script(self, directory, read_only):
        root = directory / "root"
        lines = [f"mkdir -p {directory}/upper {directory}/work {root}",
                 f"mount -t overlay -o lowerdir={':'.join(map(str, self.image.layers))},upperdir={directory}/upper,workdir={directory}/work image {root}",
                 f"mount -t proc proc {root}/proc",
                 f"mount -t tmpfs -o mode=755 dev {root}/dev",
                 f"cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/fd /dev/stdin /dev/stdout /dev/stderr {root}/dev"]
        mounts = {f"/etc/{name}": (self.pod.directory / name, True) for name in ("hosts", "resolv.conf")}
        mounts |= {m["mountPath"]: (self.pod.volumes[m["name"]], m.get("readOnly")) for m in self.spec.get("volumeMounts", [])}
        for path, (source, is_read_only) in sorted(mounts.items()):
            # A symbolic link of the image must not lead out of it.
            lines += [f"to={root}$(chroot {root} realpath -m {path})",
                      'mkdir -p "$to"' if source.is_dir() else 'mkdir -p "${to%/*}"; touch "$to"',
                      f"mount --bind -o {'ro' if is_read_only else 'rw'} {source} \"$to\""]
        if read_only:
            lines.append(f"mount -o remount,bind,ro {root}")
        return "\n".join(["set -e", *lines, "echo", f'exec chroot {root} "$@"'])

    def start(self):
        config = self.image.config
        security = self.pod.spec.get("securityContext", {}) | self.spec.get("securityContext", {})
        variables = self.variables()
        command = [*self.spec.get("command", config["Entrypoint"]), *self.spec.get("args", [] if "command" in self.spec else config["Cmd"])]
        user, group = config["User"].split(":") if "runAsUser" not in security else (security["runAsUser"], 0)
        group = security.get("runAsGroup", group)
        self.as_user = ["setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={security.get('fsGroup', group)}", "--bounding-set=-all",
                        "--no-new-privs", "env", "-i", *config["Env"], "HOME=/", *(f"{name}={value}" for name, value in variables.items())]
        script = self.mount_script(self.pod.directory / f"{self.spec['name']}.{self.starts}", security.get("readOnlyRootFilesystem"))
        process = subprocess.Popen(["nsenter", f"--target={self.pod.sandbox.pid}", "--net", "--ipc", "--uts", "unshare", "--mount", "--pid", "--kill-child",
                                    "sh", "-c", script, "sh", *self.as_user, *(expand(word, variables) for word in command)],
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        self.pod.log(f"== starting at {self.pod.address} {process.stdout.readline().strip()}")
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        self.pid = int(children[0]) if children else None
        self.process = process
        self.starts += 1
        self.ready = "readinessProbe" not in self.spec
        threading.Thread(target=lambda: [self.pod.log(line.rstrip()) for line in process.stdout], daemon=True).start()
        for kind in ("readinessProbe", "livenessProbe"):
            if kind in self.spec:
                threading.Thread(target=self.keep_probing, args=(kind, process), daemon=True).start()

    def execute(self, *command):
        """In place of "kubectl exec".  Returns the completed process."""
        self.pod.log(f"== exec {shlex.join(command)}")
        return subprocess.run(["nsenter", f"--target={self.pid}", "--all", "--root", "--wd", *self.as_user, *command],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def perform(self, action):
        """A probe or a lifecycle hook.  Returns whether it has succeeded."""
        if "exec" in action:
            return self.execute(*action["exec"]["command"]).returncode == 0
        target = action.get("httpGet") or action["tcpSocket"]
        port = next(p["containerPort"] for p in self.spec["ports"] if target["port"] in (p["name"], p["containerPort"]))
        try:
            if "httpGet" in action:
                urllib.request.urlopen(f"http://{self.pod.address}:{port}{target['path']}", timeout=action["timeoutSeconds"]).close()
            else:
                socket.create_connection((self.pod.address, port), action["timeoutSeconds"]).close()
        except OSError:
            return False
        return True

    def keep_probing(self, kind, process):
        probe = self.spec[kind]
        failures = 0
        time.sleep(probe.get("initialDelaySeconds", 0))
        while process.poll() is None:
            failures = 0 if self.perform(probe) else failures + 1
            has_failed = failures >= probe["failureThreshold"]
            if kind == "readinessProbe" and process is self.process:
                self.ready = failures == 0 or (self.ready and not has_failed)
            elif has_failed and process is self.process:
                self.pod.log("== the liveness probe has failed")
                self.stop(self.pod.spec["terminationGracePeriodSeconds"])
            time.sleep(probe["periodSeconds"])

    def processes(self):
        namespace = os.readlink(f"/proc/{self.pid}/ns/pid")
        for link in Path("/proc").glob("[0-9]*/ns/pid"):
            try:
                if os.readlink(link) == namespace:
                    yield int(link.parts[2])
            except OSError:
                pass

    def stop(self, grace):
        process = self.process
        deadline = time.monotonic() + grace
        if not self.is_running():
            return
        if grace and "preStop" in self.spec.get("lifecycle", {}):
            self.perform(self.spec["lifecycle"]["preStop"])
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.Signals[self.image.config["StopSignal"]] if grace else signal.SIGKILL)
            try:
                process.wait(max(deadline - time.monotonic(), 2))
            except subprocess.TimeoutExpired:
                self.pod.log("== the grace period has ended")
                os.kill(self.pid, signal.SIGKILL)
                process.wait()

    def tend(self, policy):
        """Starts or restarts it when that is due, with the kubelet's delays.  Returns whether it has ended for good."""
        if self.process is not None and not self.is_running():
            self.exit_code = self.process.returncode
            self.process = None
            self.pod.log(f"== exited with code {self.exit_code}")
            self.not_before = time.monotonic() + self.backoff
            self.backoff = min(max(10, 2 * self.backoff), 300)
        if self.process is None and self.exit_code is not None and policy == "Never":
            return True
        if self.process is None and time.monotonic() >= self.not_before:
            self.start()
        return False

    def status(self):
        if self.is_running():
            state = {"running": {}}
        elif self.exit_code is not None and self.pod.spec["restartPolicy"] == "Never":
            state = {"terminated": {"exitCode": self.exit_code}}
        else:
            state = {"waiting": {"reason": "ContainerCreating" if self.exit_code is None else "CrashLoopBackOff"}}
        return {"name": self.spec["name"], "image": self.spec["image"], "imageID": "", "ready": self.is_running() and self.ready,
                "restartCount": max(self.starts - 1, 0), "state": state}
