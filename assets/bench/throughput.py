"""Benchmarks under load from wrk and dnsperf. Their figures hold only on an otherwise idle machine."""

import os
import re
import socket
import statistics
import struct
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from bench.agents import Agent, BenchError, Http, Run, Samples, compile_c, cpu_s, now
from lab.launcher import wait_for

HERE = Path(__file__).parent
CONNECTIONS = (1, 16, 64)
HEALTH = "/v1/health/service/web?passing"


@dataclass
class Load:
    succeeded: int
    failed: int
    per_s: float
    p50_ms: float
    p99_ms: float
    max_ms: float

    def samples(self, case: str, server_cpu_s: float) -> Samples:
        yield case, "requests/s", self.per_s
        yield case, "p50, ms", self.p50_ms
        yield case, "p99, ms", self.p99_ms
        yield case, "server CPU per request, µs", server_cpu_s * 1e6 / self.succeeded


def wrk(address: str, connections: int, seconds: int, request: str, port: int = 8500) -> Load:
    """Sends reads of a path, or writes of a kind of requests.lua, in a closed loop."""
    path, kind = (request, "read") if request.startswith("/") else ("/", request)
    return run_wrk(connections, seconds, f"http://{address}:{port}{path}", "--", kind, os.urandom(3).hex())


def run_wrk(connections: int, seconds: int, *arguments: str) -> Load:
    flags = ["-t1", f"-c{connections}", f"-d{seconds}s", "--timeout=30s", f"--script={HERE}/requests.lua"]
    argv = ["wrk", *flags, *arguments]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=seconds + 60, check=False)
    if not (match := re.search(r"^result (.*)", done.stdout, re.M)):
        raise BenchError(f"wrk: {done.stdout[-400:]}{done.stderr[-400:]}")
    count, duration_us, refused, broken, p50_us, p99_us, max_us = map(int, match[1].split())
    succeeded = count - refused
    return Load(succeeded, refused + broken, succeeded * 1e6 / duration_us, p50_us / 1e3, p99_us / 1e3, max_us / 1e3)


def measure(run: Run, case: str, servers: Sequence[Agent], at: Agent, request: str, levels: Sequence[int]) -> Samples:
    """Warms up, then loads one server. After writes of keys, checks that all acknowledged keys exist."""
    acknowledged = wrk(at.address, 16, 1, request).succeeded
    for connections in levels:
        before = cpu_s(servers)
        load = wrk(at.address, connections, run.options.secs, request)
        used = cpu_s(servers) - before
        if not load.succeeded or load.failed > (0 if request.startswith("/") else load.succeeded / 100):
            raise BenchError(f"{case}: {load.failed} errors beside {load.succeeded} successes")
        acknowledged += load.succeeded
        yield from load.samples(f"{case}, {connections} conn.", used)
    if request == "key":
        if (kept := len(at.http.get("/v1/kv/bench/?keys"))) < acknowledged:
            raise BenchError(f"{acknowledged} acknowledged writes, but {kept} keys")
        at.http.send("DELETE", "/v1/kv/bench/?recurse")


def term(server: Agent) -> int:
    return int(server.http.get("/v1/agent/self")["Stats"]["raft"]["term"])


def kv_write(run: Run) -> Samples:
    """Writes of 256 bytes to distinct keys, on one server and on three."""
    with run.servers(1) as servers:
        yield from measure(run, "1 server", servers, servers[0], "key", CONNECTIONS)
    with run.servers(3) as servers:
        first_term = term(servers[0])
        yield from measure(run, "3 servers, at the leader", servers, servers[0], "key", CONNECTIONS)
        yield from measure(run, "3 servers, at a follower", servers, servers[1], "key", CONNECTIONS)
        # Short election timeouts make failover fast, but must not cause elections under load.
        yield "3 servers", "elections under load", term(servers[0]) - first_term


def kv_read(run: Run) -> Samples:
    """Default, stale and consistent reads of a key, at the leader and at a follower."""
    with run.servers(3) as servers:
        leader, follower, _ = servers
        leader.http.send("PUT", "/v1/kv/read", "v" * 256)
        wait_for("the key at the follower", lambda: follower.http.probe("/v1/kv/read?stale"))
        for mode in "", "stale", "consistent":
            for role, at in {
                "the leader": leader,
                **({} if mode == "consistent" else {"a follower": follower}),
            }.items():
                yield from measure(
                    run, f"{mode or 'default'} at {role}", servers, at, f"/v1/kv/read?{mode}", CONNECTIONS
                )


def register(http: Http, number: int, port: int = 8080) -> None:
    service = {"ID": f"web-{number}", "Service": "web", "Port": port, "Tags": []}
    check = {"Name": "ok", "CheckID": f"c-web-{number}", "Status": "passing", "ServiceID": f"web-{number}"}
    node = {"Node": f"web{number}", "Address": f"10.1.0.{number + 1}"}
    http.send("PUT", "/v1/catalog/register", {**node, "Service": service, "Check": check})


def register_web(server: Agent, count: int) -> None:
    for number in range(count):
        register(server.http, number)
    if len(server.http.get(HEALTH)) != count:
        raise BenchError(f"the service does not have {count} instances")


def catalog(run: Run) -> Samples:
    """Registrations, the health of a service with 100 instances, and the list of services."""
    for kind, case in ("node", "catalog/register"), ("service", "agent/service/register"):
        for connections in 1, 16:
            with run.servers(1) as servers:
                yield from measure(run, case, servers, servers[0], kind, [connections])
    with run.servers(1) as servers:
        register_web(servers[0], 100)
        yield from measure(run, "health of 100 instances", servers, servers[0], HEALTH, CONNECTIONS)
        yield from measure(run, "catalog/services", servers, servers[0], "/v1/catalog/services", CONNECTIONS)


def dns_query(name: str, kind: str) -> bytes:
    labels = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])
    return struct.pack("!6H", 1, 0x0100, 1, 0, 0, 0) + labels + struct.pack("!2H", {"A": 1, "SRV": 33}[kind], 1)


def check_dns_response(response: bytes, question: str) -> None:
    _, flags, _, answers = struct.unpack_from("!4H", response)
    if flags & 15 or not answers:
        raise BenchError(f"no records for {question}")


def dns_latencies_ms(server: Agent, name: str, kind: str, seconds: float) -> list[float]:
    query = dns_query(name, kind)
    latencies, end = [], now() + seconds
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.settimeout(2)
        sock.connect((server.address, 8600))
        while (sent := now()) < end:
            sock.send(query)
            response = sock.recv(4096)
            latencies.append((now() - sent) * 1e3)
            check_dns_response(response, f"{name} {kind}")
    return latencies


def dnsperf(address: str, queries: Path, seconds: int, *flags: str) -> str:
    """Sends the queries of a file by UDP, and returns the output. A query is lost after 2 s without a response."""
    argv = ["dnsperf", "-s", address, "-p8600", "-d", str(queries), "-c8", "-T1", "-t2", f"-l{seconds}", *flags]
    # With a pipe, each line of `-v` would wake this process and take CPU time from the agents.
    with tempfile.TemporaryFile("w+") as output:
        subprocess.run(argv, stdout=output, timeout=seconds + 60, check=True)
        output.seek(0)
        return output.read()


def dns_totals(output: str) -> tuple[int, int, float]:
    """Returns the answered queries, the lost queries and the rate from the output of dnsperf."""
    figures = dict(re.findall(r"(Queries [a-z ]+|NOERROR):? +([\d.]+)", output.rpartition("Statistics:")[2]))
    if figures.get("NOERROR") != figures["Queries completed"]:
        raise BenchError(f"dnsperf saw errors: {figures}")
    return int(figures["NOERROR"]), int(figures["Queries lost"]), float(figures["Queries per second"])


def timed_dns_load(address: str, queries: Path, outstanding: int, seconds: int) -> Load:
    """dnsperf has no percentiles, so it prints the latency of each response, which costs it a little CPU time."""
    output = dnsperf(address, queries, seconds, f"-q{outstanding}", "-v")
    answered, lost, per_s = dns_totals(output)
    latencies_ms = [float(it) * 1e3 for it in re.findall(r"^> NOERROR .* ([\d.]+)$", output, re.M)]
    percentiles = statistics.quantiles(latencies_ms, n=100, method="inclusive")
    return Load(answered, lost, per_s, percentiles[49], percentiles[98], max(latencies_ms))


def dns_load(run: Run, case: str, server: Agent, name: str, kind: str) -> Samples:
    dns_latencies_ms(server, name, kind, 0.5)
    queries = server.launcher.directory / "queries"
    queries.write_text(f"{name} {kind}\n")
    before = server.cpu_s()
    answered, lost, per_s = dns_totals(dnsperf(server.address, queries, run.options.secs, "-q100"))
    yield case, "requests/s", per_s
    yield case, "lost", lost
    yield case, "server CPU per request, µs", (server.cpu_s() - before) * 1e6 / answered


def dns(run: Run) -> Samples:
    """Queries for a node and for a service with 10 instances, saturated and one at a time."""
    with run.servers(1) as (server,):
        register_web(server, 10)
        for name, kind in ("web0.node.consul", "A"), ("web.service.consul", "A"), ("web.service.consul", "SRV"):
            case = f"{name.split('.')[1]} {kind}"
            yield from dns_load(run, f"{case}, saturated", server, name, kind)
            percentiles = statistics.quantiles(dns_latencies_ms(server, name, kind, min(2, run.options.secs)), n=100)
            yield f"{case}, one at a time", "p50, ms", percentiles[49]
            yield f"{case}, one at a time", "p99, ms", percentiles[98]


def overload(run: Run) -> Samples:
    """Writes and reads on up to 1,024 connections."""
    with run.servers(1, {"limits": {"http_max_conns_per_client": 10_000}}) as (server,):
        server.http.send("PUT", "/v1/kv/read", "v" * 256)
        for case, request in ("writes", "key"), ("reads", "/v1/kv/read"):
            for connections in 64, 256, 1024:
                load, named = (
                    wrk(server.address, connections, run.options.secs, request),
                    f"{case}, {connections} conn.",
                )
                yield named, "requests/s", load.per_s
                yield named, "p99, ms", load.p99_ms
                yield named, "max, ms", load.max_ms
                yield named, "errors, %", 100 * load.failed / max(1, load.succeeded + load.failed)
            yield case, "RSS afterwards, MiB", server.memory_mib()


def ceiling(run: Run) -> Samples:
    """Reads of a key, as a share of what wrk reaches against a C server that does nothing."""
    with run.servers(1) as (server,):
        server.http.send("PUT", "/v1/kv/read", "v" * 256)
        server.launcher.launch("ceiling", [compile_c("ceiling", server.launcher.directory)])
        reads = wrk(server.address, 64, run.options.secs, "/v1/kv/read")
        most = wrk(server.address, 64, run.options.secs, "/v1/kv/read", port=8400)
    if reads.failed:
        raise BenchError(f"{reads.failed} reads failed")
    yield "reads, 64 conn.", "requests/s", reads.per_s
    yield "reads, 64 conn.", "share of the ceiling", reads.per_s / most.per_s
    yield "ceiling", "requests/s", most.per_s
