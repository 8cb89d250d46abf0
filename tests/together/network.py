"""Gives each server a network namespace, and cuts the links between them.

A run has its own namespaces for the network, mounts, processes and System V memory.  Its ports therefore never collide
with those of other tests, and all its processes end with it.
"""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

from commands import attempt, run

UNSHARE = ("unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc")
SUBNET = "10.77.0.0/24"

# The machine of the test itself, with the clients, the proxies and the publisher
HUB = 254
UNUSED_MAC = "02:00:00:00:ff:ff"


def obstacle() -> str:
    """Why the namespaces cannot be created here, or nothing."""
    if os.geteuid() != 0:
        return "needs root, to create network namespaces"
    code, output = attempt(*UNSHARE, "sh", "-c", "ip link add br0 type bridge && ip link add v0 type veth")
    return f"cannot create network namespaces: {' '.join(output.split())}" if code != 0 else ""


def run_as_init(work: Callable[[], int]) -> int:
    """Runs the work in a child of process 1, which must reap the killed servers.  Both return the work's result."""
    child = os.fork()
    if child == 0:
        return work()
    while True:
        pid, status = os.wait()
        if pid == child:
            return os.waitstatus_to_exitcode(status)


def address(machine: int) -> str:
    return f"10.77.0.{machine}"


def mac(machine: int) -> str:
    return f"02:00:00:00:00:{machine:02x}"


class Network:
    """Machines with small numbers, joined to the hub by a bridge."""

    def __init__(self) -> None:
        self._holders: dict[int, subprocess.Popen[bytes]] = {}
        self._cuts: set[tuple[int, int]] = set()
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "eth0", "address", mac(HUB), "up", "type", "bridge")
        run("ip", "address", "add", f"{address(HUB)}/24", "dev", "eth0")

    def add(self, machine: int) -> None:
        # An idle process keeps the namespace alive while its server is down.
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        assert holder.stdout
        holder.stdout.readline()
        self._holders[machine] = holder
        run("ip", "link", "add", f"to{machine}", "type", "veth", "peer", "name", "eth0", "address", mac(machine),
            "netns", holder.pid)
        run("ip", "link", "set", f"to{machine}", "master", "eth0", "up")
        run(*self.enter(machine), "sh", "-ec",
            f"ip link set lo up; ip link set eth0 up; ip address add {address(machine)}/24 dev eth0")

    def enter(self, machine: int) -> tuple[str, ...]:
        """The words before a command that is to run on that machine."""
        return () if machine == HUB else ("nsenter", f"--net=/proc/{self._holders[machine].pid}/ns/net")

    def processes(self, machine: int) -> set[int]:
        holder = self._holders[machine].pid
        namespace = os.readlink(f"/proc/{holder}/ns/net")
        found = set()
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if os.readlink(process / "ns/net") == namespace:
                    found.add(int(process.name))
            except OSError:
                pass    # it has exited
        return found - {holder}

    def _send_to(self, sender: int, receiver: int, hardware_address: str) -> None:
        run(*self.enter(sender), "ip", "neigh", "replace", address(receiver), "lladdr", hardware_address,
            "nud", "permanent", "dev", "eth0")

    def cut(self, sender: int, receiver: int) -> None:
        """Silently drops the packets in one direction.  A wrong hardware address does so without a packet filter."""
        self._cuts.add((sender, receiver))
        self._send_to(sender, receiver, UNUSED_MAC)

    def heal(self) -> None:
        while self._cuts:
            sender, receiver = self._cuts.pop()
            self._send_to(sender, receiver, mac(receiver))
