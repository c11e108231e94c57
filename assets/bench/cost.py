"""CPU time per request of several builds, on a machine that may be busy.

The clusters of all programs run at once, and take turns in rounds of some milliseconds. A round has a fixed number of
requests, which wrk cannot give, so all programs hold the same state and meet the same noise.
"""

import contextlib
import dataclasses
import itertools
import json
import os
import re
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from bench.agents import Agent, BenchError, Run, Table, cpu_s, settled
from bench.throughput import HEALTH, check_dns_response, dns_query, register_web
from lab import programs
from lab.launcher import wait_for

CONNECTIONS = 16
BURSTS_PER_ROUND = 5
ROUNDS_PER_REPETITION = 30
IDLE_S = 15
IDLE_MEMORY = {("idle server", "RSS, MiB"): "Rss", ("idle server", "anonymous memory, MiB"): "Anonymous"}


@dataclass
class Case:
    name: str
    # The first agent receives the requests, and the CPU time of all these agents counts.
    agents: Sequence[Agent]
    # Returns the request with a given number.
    request: Callable[[int], bytes]
    is_dns: bool = False


def cost(runs: Sequence[Run]) -> Table:
    """CPU time per request of each program, in short turns, and idle memory beside Consul's."""
    runs = [dataclasses.replace(run, subnet=2 * number) for number, run in enumerate(runs, 1)]
    table = idle_memory(runs)
    with contextlib.ExitStack() as stack:
        cases = [stack.enter_context(prepared_cases(run)) for run in runs]
        stack.enter_context(one_core({agent for case in itertools.chain(*cases) for agent in case.agents}))
        for same_case in zip(*cases, strict=True):
            table[same_case[0].name, "CPU per request, µs"] = compare(runs, same_case)
    return table


def idle_memory(runs: Sequence[Run]) -> Table:
    options = runs[0].options
    consul = Run("Consul", programs.real_consul(), options)
    by_name = {run.name: run for run in (consul, *runs)}
    with contextlib.ExitStack() as stack:
        servers = {name: stack.enter_context(run.starting(1)) for name, run in by_name.items()}
        time.sleep(0 if options.quick else IDLE_S)
        idle = {name: settled(single)[0] for name, single in servers.items()}
        return {row: {name: [it.memory_mib(field)] for name, it in idle.items()} for row, field in IDLE_MEMORY.items()}


@contextlib.contextmanager
def prepared_cases(run: Run) -> Iterator[list[Case]]:
    with (
        run.servers(1) as (server,),
        run.agent(2, servers=[server.address]) as client,
        dataclasses.replace(run, subnet=run.subnet + 1).servers(3) as (leader, *followers),
    ):
        server.http.send("PUT", "/v1/kv/read", "v" * 256)
        register_web(server, 10)
        wait_for("a read through the client", lambda: client.http.probe("/v1/kv/read"))
        read = http_request("GET", "/v1/kv/read")
        yield [
            Case("KV read", [server], lambda _: read),
            Case("KV read through a client", [client, server], lambda _: read),
            Case("health of 10 instances", [server], lambda _: http_request("GET", HEALTH)),
            Case("DNS SRV of 10 instances", [server], lambda _: dns_query("web.service.consul", "SRV"), is_dns=True),
            Case("KV write, 1 server", [server], key_write),
            Case("KV write at a follower of 3", [*followers, leader], key_write),
            Case("catalog registration", [server], registration),
        ]


@contextlib.contextmanager
def one_core(agents: set[Agent]) -> Iterator[None]:
    """Moves the agents and this program to one core, where an agent waits until a burst has been sent.

    Otherwise wake-ups take much of the CPU time, and their number depends on what else the machine does.
    """
    cores = os.sched_getaffinity(0)
    for thread in (int(thread) for agent in agents for thread in agent.threads()):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread, {max(cores)})
            os.sched_setscheduler(thread, os.SCHED_BATCH, os.sched_param(0))
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def compare(runs: Sequence[Run], cases: Sequence[Case]) -> dict[str, list[float]]:
    """Returns the mean of each repetition, by program."""
    options = runs[0].options
    rounds = 2 if options.quick else ROUNDS_PER_REPETITION
    means = {run.name: [0.0] * options.reps for run in runs}
    with contextlib.ExitStack() as stack:
        turns = []
        for run, case in zip(runs, cases, strict=True):
            sockets = [stack.enter_context(connect(case)) for _ in range(CONNECTIONS)]
            measure = partial(round_us, case, sockets, itertools.count())
            measure()  # Warms up.
            turns.append((run.name, measure))
        for repetition, _ in itertools.product(range(options.reps), range(rounds)):
            for name, measure in turns:
                means[name][repetition] += measure() / rounds
    return means


def connect(case: Case) -> socket.socket:
    sock = socket.socket(type=socket.SOCK_DGRAM if case.is_dns else socket.SOCK_STREAM)
    sock.settimeout(30)
    sock.connect((case.agents[0].address, 8600 if case.is_dns else 8500))
    return sock


def round_us(case: Case, sockets: Sequence[socket.socket], numbers: Iterator[int]) -> float:
    """Sends bursts of one request on each socket, and returns the CPU time per request."""
    before_s = cpu_s(case.agents)
    for _ in range(BURSTS_PER_ROUND):
        requests = [(sock, case.request(next(numbers))) for sock in sockets]
        for sock, request in requests:
            sock.sendall(request)
        for sock in sockets:
            check_response(case, sock)
    return (cpu_s(case.agents) - before_s) * 1e6 / (BURSTS_PER_ROUND * len(sockets))


def check_response(case: Case, sock: socket.socket) -> None:
    if case.is_dns:
        check_dns_response(sock.recv(4096), case.name)
        return
    head, body = read_response(sock)
    if not head.startswith(b"HTTP/1.1 200") or body.strip() in (b"false", b"[]"):
        raise BenchError(f"{case.name} at {case.agents[0].address}: {head[:12]!r} {body[:200]!r}")


def read_response(sock: socket.socket) -> tuple[bytes, bytes]:
    """Returns the head and the undecoded body. `lab.http_client` would use more CPU time than the agent."""
    received = b""
    while part := sock.recv(1 << 16):
        received += part
        head, separator, body = received.partition(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head.lower())
        is_complete = len(body) == int(length[1]) if length else body.endswith(b"0\r\n\r\n")
        if separator and is_complete:
            return head, body
    raise BenchError("the agent closed the connection")


def http_request(method: str, path: str, body: str = "") -> bytes:
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    return f"{method} {path} HTTP/1.1\r\nHost: bench\r\n{length}\r\n{body}".encode()


def key_write(number: int) -> bytes:
    return http_request("PUT", f"/v1/kv/bench/{number}", "v" * 256)


def registration(number: int) -> bytes:
    service = {"Service": f"service-{number // 10}", "Port": 80}
    node = {"Node": f"node-{number}", "Address": "10.1.2.3", "Service": service}
    return http_request("PUT", "/v1/catalog/register", json.dumps(node))
