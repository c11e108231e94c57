"""The work of three servers for one request at a time, less their work at rest."""

import contextlib
import dataclasses
import itertools
import socket
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from bench import meters
from bench.agents import Agent, BenchError, Run, Samples, now, settled
from bench.cost import Case, check_response, connect, http_request, key_write
from bench.scale import read_index, watch
from bench.throughput import register, register_web, term

WATCHERS = 100
# With fewer requests, variations of the servers' work at rest would distort the counts for one request.
REQUESTS_MIN = 300
# Long election timeouts keep the leader in office although callgrind slows it down.
CALLGRIND_CONFIG = {"performance": {"raft_multiplier": 10}}

# Sends requests, checks the responses, and returns their number.
type Step = Callable[[], int]


def counts(run: Run) -> Samples:
    """CPU time, instructions, allocations, system calls and wake-ups of three servers for one request."""
    with run.servers(3) as servers:
        # `run.program` may be a wrapper script, so the executable is taken from the process.
        program = Path(f"/proc/{servers[0].process.pid}/exe").resolve()
        # Tracing costs CPU time, so each meter has requests of its own.
        yield from measure(servers, [meters.scheduler, meters.system_calls], 0.6)
    # callgrind cannot follow the signals and stacks of Go.
    if b"Go buildinf:" in program.read_bytes():
        return
    with tempfile.TemporaryDirectory(prefix="bench-") as directory:
        callgrind = meters.Callgrind(Path(directory), program)
        with dataclasses.replace(run, wrapper=callgrind.wrapper).servers(3, CALLGRIND_CONFIG) as servers:
            callgrind.command(servers, "instrumentation", "on")
            yield from measure(settled(servers, hold_s=1), [callgrind.count], 2)


def measure(servers: Sequence[Agent], all_meters: Sequence[meters.Meter], seconds: float) -> Samples:
    first_term = term(servers[0])
    with prepared_steps(servers) as steps:
        # Three unmeasured passes keep the one-time costs of first requests out of the counts.
        for step in [*steps.values()] * 3:
            step()
        for meter in all_meters:
            idle = meter(servers, partial(time.sleep, seconds))
            for case, step in steps.items():
                load = Repeated(step, seconds)
                for metric, total in meter(servers, load.run).items():
                    yield case, metric, (total - idle[metric] * load.elapsed_s / seconds) / load.requests
    if term(servers[0]) != first_term:
        raise BenchError("there was an election during the counts; repeat them on a quieter machine")


@dataclasses.dataclass
class Repeated:
    step: Step
    seconds: float
    requests: int = 0
    elapsed_s: float = 0

    def run(self) -> None:
        began = now()
        while self.elapsed_s < self.seconds or self.requests < REQUESTS_MIN:
            self.requests += self.step()
            self.elapsed_s = now() - began


@contextlib.contextmanager
def prepared_steps(servers: Sequence[Agent]) -> Iterator[dict[str, Step]]:
    leader, follower, _ = servers
    leader.http.send("PUT", "/v1/kv/read", "v" * 256)
    register_web(leader, 3)
    numbers = itertools.count()
    cases = [
        Case("read", [leader], lambda _: http_request("GET", "/v1/kv/read")),
        Case("consistent read", [leader], lambda _: http_request("GET", "/v1/kv/read?consistent")),
        Case("write at the leader", [leader], key_write),
        Case("write at a follower", [follower], key_write),
    ]

    def ask(case: Case, sock: socket.socket) -> int:
        sock.sendall(case.request(next(numbers)))
        check_response(case, sock)
        return 1

    with contextlib.ExitStack() as stack:
        steps = {case.name: partial(ask, case, stack.enter_context(connect(case))) for case in cases}
        sockets = [stack.enter_context(connect(cases[0])) for _ in range(WATCHERS)]
        yield {**steps, "woken blocking query": partial(next, wake_rounds(leader, sockets))}


def wake_rounds(agent: Agent, sockets: list[socket.socket]) -> Iterator[int]:
    """In each round all sockets send a blocking query, and one change wakes them."""
    watch(sockets, 0)
    index = max(map(read_index, sockets))
    for port in itertools.cycle((9000, 9001)):
        watch(sockets, index)
        # A request and a pause give even a slow agent the time to block the queries before the change.
        agent.http.send("GET", "/v1/status/leader")
        time.sleep(0.01)
        register(agent.http, 0, port)
        previous = index
        index = min(map(read_index, sockets))
        if index <= previous:
            raise BenchError("a watcher woke without a newer index")
        yield len(sockets)
