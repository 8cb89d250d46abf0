"""A Kubernetes cluster on one machine: the real control plane, kube-proxy and CoreDNS, with kubelet.py in place of the kubelet.

It runs in network, mount and PID namespaces of its own, which have no route to the outside, and keeps its state in a tmpfs
that only they can see.  So everything ends with the process that has called enter_namespaces().
"""

import http.client
import json
import os
import secrets
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
TIMEOUT = int(os.environ.get("MTM_TEST_TIMEOUT", "180"))

GATEWAY = "10.200.0.1"
DNS = "10.200.0.10"
POD_NETWORK = "10.200.0.0/16"
SERVICE_NETWORK = "10.201.0.0/16"

# The time to live and the cache are those of most installations.
COREFILE = """
cluster.local {{
    bind {dns}
    kubernetes {{
        kubeconfig {kubeconfig} bed
        ttl 30
    }}
    cache 30
}}
. {{
    bind {dns}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""


class Failure(Exception):
    pass


def run(*command, stdin=None):
    """Returns the standard output."""
    result = subprocess.run([str(word) for word in command], input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} has failed:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def wait_for(what, condition):
    """Returns the condition's first true result.  A Failure counts as false."""
    deadline = time.monotonic() + TIMEOUT
    error = ""
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except Failure as e:
            error = f"; last: {e}"
        time.sleep(0.5)
    raise Failure(f"timed out waiting for {what}{error}")


def enter_namespaces():
    """Starts this program again in new namespaces, unless it is in them."""
    if os.environ.get("MTM_POD_PROGRAMS"):
        return
    programs = subprocess.run([HERE / "programs.sh", "kubernetes"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy") and not name.startswith("KUBE")}
    os.execvpe("unshare", ["unshare", "--net", "--mount", "--ipc", "--uts", "--pid", "--kill-child", "--mount-proc", "tini", "--",
                           sys.executable, "-B", *sys.argv], environment | {"MTM_POD_PROGRAMS": programs})


class Api:
    """The API server, as its administrator."""

    def __init__(self, certificate, token):
        self.certificate = certificate
        self.token = token
        self.local = threading.local()

    def __call__(self, path, method="GET", body=None):
        """Returns None if the object is missing, or has changed."""
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        if not hasattr(self.local, "connection"):
            context = ssl.create_default_context(cafile=self.certificate)
            self.local.connection = http.client.HTTPSConnection(GATEWAY, 6443, timeout=60, context=context)
        try:
            self.local.connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            response = self.local.connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as e:
            del self.local.connection
            raise Failure(f"{method} {path}: {e}") from e
        if response.status in (404, 409):
            return None
        if response.status >= 400:
            raise Failure(f"{method} {path}: {text[:600]}")
        return json.loads(text)


class Bed:
    def __init__(self, state, logs):
        self.state = state
        self.logs = logs
        run("mount", "-t", "tmpfs", "-o", "mode=755", "bed", state)
        self.kubeconfig = state / "kubeconfig"
        self.certificate = state / "api.crt"
        self.api = Api(self.certificate, secrets.token_hex(16))
        os.environ.update(PATH=f"{os.environ['PATH']}:{os.environ['MTM_POD_PROGRAMS']}", KUBECONFIG=str(self.kubeconfig), HOME=str(state))
        os.environ.update({f"XDG_{kind}_HOME": str(state) for kind in ("CACHE", "CONFIG", "DATA")})

    def start(self, program, *arguments):
        with open(self.logs / f"{program}.log", "w") as log:
            subprocess.Popen([f"{os.environ['MTM_POD_PROGRAMS']}/{program}", *map(str, arguments)], cwd=self.state,
                             stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start_control_plane(self):
        run("ip", "-batch", "-", stdin=f"link set lo up\naddr add {GATEWAY}/32 dev lo\naddr add {DNS}/32 dev lo\n"
            f"route add blackhole {POD_NETWORK}\nroute add {SERVICE_NETWORK} dev lo\n")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

        key = self.state / "api.key"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", self.certificate, "-subj", "/CN=bed",
            "-addext", f"subjectAltName=IP:{GATEWAY},DNS:kubernetes.default.svc")
        (self.state / "tokens").write_text(f"{self.api.token},admin,1,system:masters\n")
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "bed",
            "clusters": [{"name": "bed", "cluster": {"server": f"https://{GATEWAY}:6443", "certificate-authority": str(self.certificate)}}],
            "users": [{"name": "admin", "user": {"token": self.api.token}}],
            "contexts": [{"name": "bed", "context": {"cluster": "bed", "user": "admin"}}]}))

        self.start("etcd", "--data-dir=etcd", "--log-level=warn")
        self.start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={GATEWAY}", f"--advertise-address={GATEWAY}",
                   f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={key}", "--token-auth-file=tokens", "--authorization-mode=RBAC",
                   f"--service-cluster-ip-range={SERVICE_NETWORK}", f"--service-account-issuer=https://{GATEWAY}",
                   f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}")
        wait_for("the API server", lambda: self.api("/api/v1/namespaces/default/services/kubernetes"))
        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *common, f"--root-ca-file={self.certificate}", f"--flex-volume-plugin-dir={self.state}/flex")
        self.start("kube-scheduler", *common)

    def start_network(self, machine):
        """All machines share one network namespace, and so one kube-proxy.  Its options keep it from changing the host's limits."""
        self.start("kube-proxy", f"--kubeconfig={self.kubeconfig}", "--proxy-mode=nftables", f"--hostname-override={machine}",
                   f"--cluster-cidr={POD_NETWORK}", "--oom-score-adj=0", "--conntrack-max-per-core=0",
                   "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")
        (self.state / "Corefile").write_text(COREFILE.format(dns=DNS, kubeconfig=self.kubeconfig))
        self.start("coredns", "-conf", "Corefile")
        wait_for("the controllers", lambda: self.api("/api/v1/namespaces/default/serviceaccounts/default"))
