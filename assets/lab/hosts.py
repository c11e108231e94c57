#!/usr/bin/env python3
"""A lab of hosts on one machine. Needs root and iproute2.

Each host is a network namespace with a host name, a loopback and one interface on the lab's bridge: n1 is
172.20.20.10, n2 is 172.20.20.11, and so on. The bridge has a namespace too, so labs with the same addresses coexist
and no packet leaves a lab. The kernel holds all state.
"""

import argparse
import contextlib
import heapq
import itertools
import json
import os
import random
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SUBNET = "172.20.20."
SWITCH = "switch"
HOSTS_MAX = 200


class LabError(Exception):
    pass


def ip(*words: str, batch: Sequence[str] = ()) -> str:
    command = ["ip", *words, *(["-batch", "-"] if batch else [])]
    # `ip` runs in a session of its own, so that Ctrl-C does not interrupt the removal of a lab.
    done = subprocess.run(
        command, input="\n".join(batch), capture_output=True, text=True, check=False, start_new_session=True
    )
    if done.returncode:
        raise LabError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout


def address(host: str) -> str:
    return f"{SUBNET}{9 + int(host[1:])}"


def mac(host: str) -> str:
    return f"02:14:14:00:00:{int(host[1:]):02x}"


def namespaces() -> list[str]:
    return sorted(re.findall(r"^lab\.\S+", ip("netns", "list"), re.M))


def send(pids: Sequence[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class Lab:
    def __init__(self, name: str) -> None:
        if not re.fullmatch(r"[\w-]{1,60}", name):
            raise LabError("a lab's name has letters, digits, - and _")
        self.name = name
        self.switch = self.namespace(SWITCH)

    def namespace(self, host: str) -> str:
        return f"lab.{self.name}.{host}"

    def hosts(self) -> list[str]:
        prefix = self.namespace("")
        return [name.removeprefix(prefix) for name in namespaces() if name.startswith(prefix) and name != self.switch]

    def up(self, count: int) -> None:
        if not 1 <= count <= HOSTS_MAX:
            raise LabError(f"a lab has 1 to {HOSTS_MAX} hosts")
        hosts = [f"n{number}" for number in range(1, count + 1)]
        # This command fails if the lab exists. It is outside the `try`, so that the existing lab is not removed.
        ip("netns", "add", self.switch)
        try:
            self.add_hosts(hosts)
        except BaseException:
            self.down()
            raise

    def add_hosts(self, hosts: Sequence[str]) -> None:
        ip(batch=[f"netns add {self.namespace(host)}" for host in hosts])
        lines = ["link add br0 up type bridge"]
        for host in hosts:
            peer = f"peer name eth0 address {mac(host)} netns {self.namespace(host)}"
            lines += [f"link add p-{host} type veth {peer}", f"link set p-{host} master br0 up"]
        ip("-n", self.switch, batch=lines)
        for host in hosts:
            lines = ["link set lo up", "link set eth0 up", f"address add {address(host)}/24 dev eth0"]
            lines.append(f"route add default via {SUBNET}1")
            # Without ARP, a packet to a host behind a partition is lost in silence, as in a real network.
            others = [other for other in hosts if other != host]
            lines += [f"neigh add {address(other)} lladdr {mac(other)} dev eth0 nud permanent" for other in others]
            ip("-n", self.namespace(host), batch=lines)
        deadline = time.monotonic() + 10
        while ip("-n", self.switch, "-o", "link", "show", "master", "br0").count("state UP") < len(hosts):
            if time.monotonic() > deadline:
                raise LabError(f"the links of {self.name} have no carrier")
            time.sleep(0.02)

    def down(self) -> None:
        """Kills the processes of the lab and removes it."""
        for host in [*self.hosts(), SWITCH]:
            send(self.pids(host), signal.SIGKILL)
            ip("netns", "delete", self.namespace(host))

    def pids(self, host: str) -> list[int]:
        return [int(pid) for pid in ip("netns", "pids", self.namespace(host)).split()]

    def command(self, host: str, argv: Sequence[str]) -> list[str]:
        """Returns a command that becomes `argv` on the host, without a fork."""
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', host]
        return ["ip", "netns", "exec", self.namespace(host), *named, *argv]

    def connect(self, host: str, port: int, seconds: float, target: str = "127.0.0.1") -> socket.socket:
        """Connects from a host, by default to its own loopback."""
        return self.open_socket(host, lambda: socket.create_connection((target, port), seconds))

    def open_socket(self, host: str, create: Callable[[], socket.socket]) -> socket.socket:
        """Returns the socket of `create`, which belongs to the host."""

        def from_inside() -> socket.socket:
            with Path("/run/netns", self.namespace(host)).open() as namespace:
                try:
                    os.setns(namespace, os.CLONE_NEWNET)
                except OSError as error:
                    raise LabError(f"cannot enter {host}: {error.strerror}") from error
            return create()

        # `setns` affects only its thread, so a short-lived one enters the namespace and the caller stays outside.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(from_inside).result()

    def links(self) -> dict[str, str]:
        """Returns each interface of the switch with its bridge, if any."""
        return {link["ifname"]: link.get("master", "") for link in json.loads(ip("-n", self.switch, "-j", "link"))}

    def partition(self, groups: Sequence[Sequence[str]]) -> None:
        """Gives each group a bridge of its own. The other hosts stay together."""
        links, hosts = self.links(), self.hosts()
        bridges = {host: f"br{index}" for index, group in enumerate(groups, 1) for host in group}
        if unknown := set(bridges) - set(hosts):
            raise LabError(f"no such hosts: {', '.join(sorted(unknown))}")
        lines = [f"link add {bridge} up type bridge" for bridge in {"br0", *bridges.values()} - set(links)]
        for host in hosts:
            port = f"o-{host}" if f"o-{host}" in links else f"p-{host}"
            lines.append(f"link set {port} master {bridges.get(host, 'br0')}")
        ip("-n", self.switch, batch=[*lines, "link set br0 up"])

    def delay(self, host: str, delay_ms: float, loss_percent: float) -> None:
        """Delays and drops a host's frames by a relay, since not every kernel has netem. Two zeros remove the relay."""
        link, inner, outer = f"p-{host}", f"i-{host}", f"o-{host}"
        links = self.links()
        if link not in links:
            raise LabError(f"no such host: {host}")
        bridge = links.get(outer) or links[link]
        if outer in links:
            self.stop_relay(inner)
            ip("-n", self.switch, batch=[f"link delete {inner}", f"link set {link} master {bridge}"])
        if not delay_ms and not loss_percent:
            return
        lines = [f"link set {link} nomaster", f"link add {inner} up type veth peer name {outer}"]
        ip("-n", self.switch, batch=[*lines, f"link set {outer} master {bridge} up"])
        self.start_relay(link, inner, delay_ms, loss_percent)

    def connect_partition(self, delay_ms: float, loss_percent: float) -> None:
        """Connects the first group of a partition to the other hosts by a relay, as two sites. 100 % cuts the link."""
        if "w-0" in self.links():
            self.stop_relay("w-1")
        else:
            lines = [f"link add w-{n} up type veth peer name v-{n}" for n in (0, 1)]
            ip("-n", self.switch, batch=[*lines, *(f"link set v-{n} master br{n} up" for n in (0, 1))])
        self.start_relay("w-0", "w-1", delay_ms, loss_percent)

    def stop_relay(self, link: str) -> None:
        relays = [pid for pid in self.pids(SWITCH) if f"\0{link}\0" in Path(f"/proc/{pid}/cmdline").read_text()]
        send(relays, signal.SIGKILL)

    def start_relay(self, one: str, other: str, delay_ms: float, loss_percent: float) -> None:
        argv = self.command(SWITCH, [sys.executable, __file__, "relay", one, other, str(delay_ms), str(loss_percent)])
        child = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)
        if not child.stdout or not child.stdout.readline():
            raise LabError(f"the relay of {one} did not start")


def packet_socket(interface: str) -> socket.socket:
    sol_packet, add_membership, vnet_header, promiscuous, all_protocols = 263, 1, 15, 1, 3
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(all_protocols))
    sock.bind((interface, 0))
    # Frames keep their offload header, so unfinished checksums and oversized segments pass unchanged.
    sock.setsockopt(sol_packet, vnet_header, 1)
    membership = struct.pack("IHH8s", socket.if_nametoindex(interface), promiscuous, 0, b"")
    sock.setsockopt(sol_packet, add_membership, membership)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    return sock


def relay(first: str, second: str, delay_ms: float, loss_percent: float) -> None:
    """Carries frames between two interfaces, delayed and lossy in both directions."""
    one, other = packet_socket(first), packet_socket(second)
    print("ready", flush=True)
    due: list[tuple[float, int, socket.socket, bytes]] = []
    order = itertools.count()
    losses = random.Random(first)
    while True:
        pause = max(0, due[0][0] - time.monotonic()) if due else None
        for source in select.select([one, other], [], [], pause)[0]:
            frame, origin = source.recvfrom(1 << 17)
            if origin[2] != socket.PACKET_OUTGOING and losses.random() * 100 >= loss_percent:
                target = other if source is one else one
                heapq.heappush(due, (time.monotonic() + delay_ms / 1000, next(order), target, frame))
        while due and due[0][0] <= time.monotonic():
            _, _, target, frame = heapq.heappop(due)
            with contextlib.suppress(OSError):
                target.send(frame)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    verbs = parser.add_subparsers(dest="verb", required=True, metavar="VERB")

    def verb(name: str, about: str, *arguments: str) -> argparse.ArgumentParser:
        added = verbs.add_parser(name, help=about, description=about)
        for argument in arguments:
            added.add_argument(argument)
        return added

    verb("up", "create the hosts n1 to nCOUNT", "lab").add_argument("count", type=int)
    verb("exec", "run a command on a host", "lab", "host").add_argument("command", nargs=argparse.REMAINDER)
    signals = [number.name.removeprefix("SIG") for number in signal.Signals]
    verb("kill", "signal all processes of a host", "lab", "host").add_argument("signal", choices=signals)
    verb("partition", "cut off each group, such as n1,n2", "lab").add_argument("groups", nargs="+")
    verb("heal", "undo a partition", "lab")
    delay = verb("delay", "delay and lose a host's frames, both ways; 0 undoes it", "lab", "host")
    delay.add_argument("delay_ms", type=float)
    delay.add_argument("loss_percent", type=float, nargs="?", default=0)
    verb("list", "list the labs")
    verb("down", "kill all processes of a lab and remove it", "lab")
    return parser.parse_args()


def main() -> None:
    if sys.argv[1:2] == ["relay"]:
        relay(sys.argv[2], sys.argv[3], float(sys.argv[4]), float(sys.argv[5]))
    args = parse()
    match args.verb:
        case "list":
            for name in sorted({name.split(".")[1] for name in namespaces()}):
                print(name)
        case "up":
            Lab(args.lab).up(args.count)
        case "exec":
            signal.signal(signal.SIGPIPE, signal.SIG_DFL)
            os.execvp("ip", Lab(args.lab).command(args.host, args.command))
        case "kill":
            send(Lab(args.lab).pids(args.host), signal.Signals["SIG" + args.signal])
        case "partition":
            Lab(args.lab).partition([group.split(",") for group in args.groups])
        case "heal":
            Lab(args.lab).partition([])
        case "delay":
            Lab(args.lab).delay(args.host, args.delay_ms, args.loss_percent)
        case "down":
            Lab(args.lab).down()


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"lab: {error}")
