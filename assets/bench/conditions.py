"""The load that the polls of conditions put on a server with a large pool."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime

from bench import members
from bench.agents import Agent, BenchError, Run, Samples, now
from bench.members import pack
from lab.launcher import wait_for

PATH = "/v1/operator/conditions"
PORT = 9301
# The type bytes of a user message and of Quorate's direct message in it.
DIRECT = b"\x08\x80"
IP_PKTINFO = 8
POLL_FIELD = b"\xa4poll"
# A server has polled 10,000 members once after this time.
ROUND_S = 105


def name_of(address: str) -> str:
    return "node-" + address.replace(".", "-")


def report(address: str, poll: bytes, has_condition: bool) -> bytes:
    """The answer to the poll that was sent to this address. The poll is the last field of its message."""
    time_now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    condition = {"Type": "descriptors", "Evidence": "1020 of 1024 file descriptors are open", "Since": time_now}
    conditions = b"\x91" + pack(condition) if has_condition else b"\x90"
    fields = pack("node") + pack(name_of(address)) + pack("now") + pack(time_now) + pack("conditions") + conditions
    return DIRECT + b"\x81" + pack("Report") + b"\x84" + fields + poll[poll.index(POLL_FIELD) :]


@contextlib.contextmanager
def answering(has_condition: threading.Event) -> Iterator[None]:
    """Answers the polls to all loopback addresses."""
    ended = threading.Event()

    def answer(sock: socket.socket) -> None:
        while not ended.is_set():
            with contextlib.suppress(TimeoutError):
                packet, ((_, _, info),), _, server = sock.recvmsg(2048, 64)
                if packet.startswith(DIRECT):
                    sock.sendto(report(socket.inet_ntoa(info[8:12]), packet, has_condition.is_set()), server)

    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        sock.bind(("0.0.0.0", PORT))
        sock.settimeout(0.2)
        thread = threading.Thread(target=answer, args=[sock])
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


def measure(case: str, server: Agent, seconds: float, polled: int) -> Samples:
    began, cpu_s = now(), server.cpu_s()
    time.sleep(seconds)
    yield case, "% of a core", 100 * (server.cpu_s() - cpu_s) / (now() - began)
    yield case, "RSS, MiB", server.memory_mib()
    began = now()
    # Consul lacks the endpoint, and polls nobody.
    if body := server.http.probe(PATH, 10):
        yield case, "the list of conditions, ms", 1000 * (now() - began)
        if json.loads(body)["Reporting"] < 0.9 * polled:
            raise BenchError("too few members have reported")


@contextlib.contextmanager
def pool(run: Run, nodes: int, tags: dict[str, str]) -> Iterator[Agent]:
    """A server with this many clients, which have these further tags."""
    addresses = [f"127.100.{node // 250}.{node % 250 + 1}" for node in range(nodes)]
    with run.servers(1) as (server,):
        members.announce(server, {name_of(it): it for it in addresses}, PORT, tags)
        wait_for("all members", lambda: len(server.http.get("/v1/catalog/nodes")) > nodes, 300, every_s=2)
        yield server


def conditions(run: Run) -> Samples:
    """CPU and memory of a server with 10,000 members: without polls, all well, and all with a condition."""
    nodes, seconds = (200, 5) if run.options.quick else (10_000, ROUND_S)
    with pool(run, nodes, {}) as server:
        yield from measure(f"{nodes} members, not polled", server, seconds, 0)
    has_condition = threading.Event()
    with answering(has_condition), pool(run, nodes, {"impl": "quorate-0.7.0"}) as server:
        yield from measure(f"{nodes} members, all well", server, seconds, nodes)
        has_condition.set()
        yield from measure(f"{nodes} members, all with a condition", server, seconds, nodes)
