"""Three servers under thousands of simulated clients: see `agent/api/load`."""

import contextlib
import json
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from bench.agents import Agent, BenchError, Run, Samples, cpu_s, now, proc_number, settled
from bench.throughput import term
from lab.launcher import wait_for

CHANGES = 5

# Runs a step of the clients, and returns its figures.
type Step = Callable[[str], dict[str, float]]


@contextlib.contextmanager
def clients(run: Run, count: int, servers: Sequence[Agent]) -> Iterator[Step]:
    argv = [run.options.load, str(count), *(f"{server.address}:8300" for server in servers)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def step(name: str) -> dict[str, float]:
            assert process.stdin
            assert process.stdout
            print(name, file=process.stdin, flush=True)
            reply = json.loads(process.stdout.readline() or '{"error": "the clients have ended"}')
            if "error" in reply:
                raise BenchError(f"{count} nodes, {name}: {reply['error']}")
            return dict(reply)

        try:
            yield step
        finally:
            process.kill()


def changes(case: str, name: str, servers: Sequence[Agent], step: Step) -> Samples:
    """Measures the time until a change reaches all clients, and the servers' CPU time for it, less that at rest."""
    before_s = cpu_s(servers)
    time.sleep(2)
    resting, before_s, began = (cpu_s(servers) - before_s) / 2, cpu_s(servers), now()
    yield case, f"{name}, ms", statistics.median(step("change")["last_s"] for _ in range(CHANGES)) * 1e3
    used_s = cpu_s(servers) - before_s - resting * (now() - began)
    yield case, f"{name}: CPU of all servers, ms", used_s * 1e3 / CHANGES


def add_server(run: Run, leader: Agent) -> float:
    """Returns the time until a new server has applied all that the leader had."""

    def applied(server: Agent) -> int:
        itself = json.loads(server.http.probe("/v1/agent/self", 10) or "{}")
        return int(itself.get("Stats", {}).get("raft", {}).get("applied_index", 0))

    goal = applied(leader)
    # A Consul server reports an applied index that is ahead of its state, so a stale read must confirm the state.
    path = "/v1/health/service/database?stale"
    with run.agent(4, "-server", f"-retry-join={leader.address}") as new:
        wait_for("a catch-up", lambda: applied(new) >= goal and b"warning" in new.http.probe(path, 10), 240, 0.1)
        return now() - new.started


def record_at(run: Run, nodes: int) -> Samples:
    case, seconds = f"{nodes} nodes", 5 if run.options.quick else 20

    def peak_mib() -> float:
        return max(proc_number(f"{server.process.pid}/status", "VmHWM") for server in servers) / 1024

    with run.servers(3) as servers, clients(run, nodes, servers) as step:
        first_term = term(servers[0])
        registration = step("register")
        yield case, "all register, s", registration["last_s"]
        yield case, "connections that failed meanwhile", registration["failures"]
        yield case, "elections meanwhile", term(servers[0]) - first_term
        first_term = term(servers[0])
        yield case, "all begin to watch, s", step("watch")["last_s"]
        yield from changes(case, "a change reaches all blocking queries", servers, step)
        yield case, f"{min(nodes, 1000)} checks fail within a second: all watchers know, s", step("fail")["last_s"]
        step("pass")
        began, size = now(), len(servers[0].http.send("GET", "/v1/snapshot", timeout=240))
        yield case, "snapshot, s", now() - began
        yield case, "snapshot, MiB", size / 2**20
        before = [server.cpu_s() for server in servers]
        time.sleep(seconds)
        used = max(server.cpu_s() - earlier for server, earlier in zip(servers, before, strict=True))
        yield case, "at rest: the busiest server, % of a core", 100 * used / seconds
        yield case, "at rest: the largest server, MiB", max(server.memory_mib() for server in servers)
        yield case, "elections since the registration", term(servers[0]) - first_term
        largest_mib = peak_mib()
        for server in servers:
            server.kill()
        for server in servers:
            server.start()
        yield case, "all servers restart: all clients watch again, s", step("reconnect")["last_s"]
        servers, first_term = settled(servers), term(servers[0])
        yield case, "a new server catches up, s", add_server(run, servers[0])
        yield case, "elections after the restart", term(servers[0]) - first_term
        yield case, "peak of the largest server, MiB", max(largest_mib, peak_mib())
        # Consul 1.8 has no streams.
        if not servers[0].http.get("/v1/agent/self")["Config"]["Version"].startswith("1.8."):
            with clients(run, nodes, servers) as streams:
                first_term = term(servers[0])
                yield case, "all subscribe to a stream, s", streams("subscribe")["last_s"]
                yield from changes(case, "a change reaches all streams", servers, streams)
                yield case, "elections with streams", term(servers[0]) - first_term
                yield case, "peak with streams too, MiB", max(largest_mib, peak_mib())


def record(run: Run) -> Samples:
    """Three servers with 1,000 and 10,000 simulated clients of 20 checked instances each."""
    for nodes in run.options.nodes or ([100] if run.options.quick else [1000, 10_000]):
        yield from record_at(run, nodes)
