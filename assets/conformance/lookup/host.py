"""Builds the host of a case in namespaces of its own, and observes how a program resolves names there.

Both programs connect to each address of a name, at a closed port that belongs to the name. The outcome of a lookup is
the order of these attempts on the loopback, or the kind of its error.
"""

import asyncio
import contextlib
import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from conformance.lookup.generate import INTERFACE, LINK_LOCAL, Case
from conformance.lookup.name_server import NameServer, serve
from lab.cluster import Cluster
from lab.isolation import isolate_thread

FIRST_PORT = 20000
LIMIT_S = 120
SO_RCVBUFFORCE, CAPTURE_BYTES = 33, 64 << 20
SYN = 0x02
# These variables change how Go or the C library resolves names.
VARIABLES = ("GODEBUG", "LOCALDOMAIN", "RES_OPTIONS", "HOSTALIASES")

# Looks up and contacts each `HOST:PORT`, and returns a message for each. Gets the prefix of its command.
type Program = Callable[[Cluster, list[str], list[str]], list[str]]


def go_program(path: str) -> Program:
    def run(lab: Cluster, wrapper: list[str], targets: list[str]) -> list[str]:
        output = subprocess.check_output([*wrapper, path, *targets], env=lab.env, timeout=LIMIT_S)
        return [str(it) for it in json.loads(output)]

    return run


def agent_program(path: str) -> Program:
    def run(lab: Cluster, wrapper: list[str], targets: list[str]) -> list[str]:
        # The checks of a file run once right after the start. The interval puts off their next run.
        checks = [{"name": it, "tcp": it, "interval": "100000h", "timeout": f"{LIMIT_S}s"} for it in targets]
        start_agent(lab, path, wrapper, checks)
        return await_outputs(lab, targets)

    return run


def start_agent(lab: Cluster, path: str, wrapper: list[str], checks: list[dict[str, str]]) -> None:
    lab.configure("agent", {"log_level": "warn", "connect": {"enabled": False}, "checks": checks})
    lab.start_agent("agent", path, "-dev", wrapper=wrapper)


def await_outputs(lab: Cluster, checks: list[str]) -> list[str]:
    def outputs() -> list[str] | None:
        states = lab.get("agent/checks")
        found = [states[check]["Output"] for check in checks]
        return found if all(found) else None

    return lab.eventually("each check has run", outputs, LIMIT_S)


def observe(case: Case, program: Program) -> list[str]:
    """Returns the outcome for each name."""
    # The namespace lasts as long as this thread.
    with ThreadPoolExecutor(1, initializer=isolate_thread) as thread:
        return thread.submit(lambda: asyncio.run(observe_here(case, program))).result()


async def observe_here(case: Case, program: Program) -> list[str]:
    set_up_network(case.own_ipv6)
    targets = [f"[{it}]:{port}" if ":" in it else f"{it}:{port}" for port, it in enumerate(case.names, FIRST_PORT)]
    env = {name: value for name, value in os.environ.items() if name not in VARIABLES}
    async with contextlib.AsyncExitStack() as stack:
        for address, behaviour in case.behaviours.items():
            await stack.enter_async_context(serve(NameServer(behaviour, case.zone, case.numbers[address]), address))
        lab = stack.enter_context(Cluster("", {"agent": "127.0.0.1"}, env=env))
        capture = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
        capture.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, CAPTURE_BYTES)
        capture.bind(("lo", socket.ETH_P_ALL))
        wrapper = with_files(lab.directory, case.own_name, case.files)
        messages = await asyncio.to_thread(program, lab, wrapper, targets)
        attempts = dict.fromkeys(connection_attempts(capture))
    return [
        outcome(message, [address for address, to in attempts if to == port])
        for port, message in enumerate(messages, FIRST_PORT)
    ]


def set_up_network(own_ipv6: list[str]) -> None:
    commands = [
        f"link add name {INTERFACE} up type veth peer name peer0",
        "link set peer0 up",
        f"address add {LINK_LOCAL.partition('%')[0]}/64 dev {INTERFACE} nodad",
        *(f"address add {it}/128 dev lo nodad" for it in own_ipv6),
        *(f"route add local {it} dev lo" for it in ("10.0.0.0/8", "169.254.0.0/16")),
        *(f"route add local {it} dev lo" for it in ("2000::/3", "fd00::/8") if own_ipv6),
    ]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def with_files(directory: Path, own_name: str, files: dict[str, str]) -> list[str]:
    """Returns the prefix of a command that sees this host name, and these files in /etc."""
    for name, text in files.items():
        (directory / name).write_text(text)
    mounts = "".join(f'mount --bind "$0/{name}" /etc/{name}; ' for name in files)
    return ["unshare", "--mount", "--uts", "sh", "-ec", f'{mounts}hostname {own_name}; exec "$@"', str(directory)]


def connection_attempts(capture: socket.socket) -> Iterator[tuple[str, int]]:
    """Yields the destination of each SYN so far."""
    capture.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        while packet := capture.recv(64):
            if packet[0] >> 4 == 4:
                family, protocol, address, segment = socket.AF_INET, packet[9], packet[16:20], packet[20:]
            else:
                family, protocol, address, segment = socket.AF_INET6, packet[6], packet[24:40], packet[40:]
            if protocol == socket.IPPROTO_TCP and segment[13] == SYN:
                yield socket.inet_ntop(family, address), int.from_bytes(segment[2:4])


def outcome(message: str, attempts: list[str]) -> str:
    if "lookup " not in message:
        return " ".join(attempts) or "no address with a route"
    return next((it for it in ("no such host", "i/o timeout") if message.endswith(it)), "failure")
