"""One large service and the simulated clients that watch it: see `agent/api/load`."""

from collections.abc import Sequence

from bench.agents import Agent, Run, Samples, proc_number
from bench.record import changes, clients
from bench.throughput import term

# A blocking query gets all instances at each change, so Consul 1.8.7 needs seconds even for 100 queries.
FEW = 100
MANY = 10_000
# The step of `agent-load` for each way to watch.
STEPS = {"blocking queries": "poll", "streams": "view"}


def watch(run: Run, servers: Sequence[Agent], count: int, kind: str) -> Samples:
    case = f"{count} {kind}"
    first_term = term(servers[0])
    with clients(run, count, servers) as step:
        start = step(STEPS[kind])
        yield case, "all have the instances, s", start["last_s"]
        yield case, "connections that failed meanwhile", start["failures"]
        yield from changes(case, "a change reaches all", servers, step)
    yield case, "elections", term(servers[0]) - first_term
    peak_kib = max(proc_number(f"{server.process.pid}/status", "VmHWM") for server in servers)
    yield case, "peak of the largest server, MiB", peak_kib / 1024


def serves_views(server: Agent) -> bool:
    """Returns whether clients can stream from the server, which excludes Consul and early builds of Quorate."""
    is_ours = b'"quorate.' in server.http.send("GET", "/v1/agent/metrics")
    return is_ours and "UseStreamingBackend" in server.http.get("/v1/agent/self")["DebugConfig"]


def watchers(run: Run) -> Samples:
    """A change of a service with 1,000 instances, to 100 blocking queries and to 10,000 streaming clients."""
    with run.servers(3) as servers:
        yield from watch(run, servers, FEW, "blocking queries")
        if serves_views(servers[0]):
            yield from watch(run, servers, FEW if run.options.quick else MANY, "streams")
