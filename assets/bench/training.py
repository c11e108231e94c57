"""The load for profile-guided optimisation. Code that this load misses is compiled as if it ran rarely."""

import contextlib
import itertools
import json
import signal
import socket
import ssl
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from bench.agents import Agent, BenchError, Run, Samples, now
from bench.cost import CONNECTIONS, Case, connect, http_request, key_write, registration, round_us
from bench.counts import WATCHERS, wake_rounds
from bench.secured import secured_config
from bench.throughput import HEALTH, dns_query, register_web
from bench.workloads import command, transaction
from lab.credentials import RULES
from lab.launcher import Settings, wait_for

CASE_S = 0.1
# The cases that read and write keys run this many times as long as the others.
KEY_WEIGHT = 3
IDLE_S = 2
LISTS = [HEALTH, f"{HEALTH}&cached", "/v1/health/state/any", "/v1/kv/lock/?recurse"]
LISTS += ["/v1/catalog/services", "/v1/catalog/nodes", "/v1/catalog/service/web"]
QUESTIONS = [("web.service.consul", "SRV"), ("web.service.consul", "A"), ("web0.node.consul", "A")]

# Returns the request with a given number.
type Request = Callable[[int], bytes]


def training(run: Run) -> Samples:
    """A mixed load of a minute for profile-guided optimisation, without and with ACLs and TLS."""
    with tempfile.TemporaryDirectory(prefix="bench-") as name:
        directory = Path(name)
        secured = secured_config(run, directory)
        tls = ssl.create_default_context(cafile=directory / "ca.pem")
        for case, config, context in ("plain", {}, None), ("ACLs and TLS", secured, tls):
            began = now()
            train(run, config, context)
            yield case, "time, s", now() - began


def train(run: Run, config: Settings, tls: ssl.SSLContext | None) -> None:
    with run.servers(3, config) as servers, run.agent(4, config=config, servers=[servers[0].address]) as client:
        leader, follower, _ = servers
        agents = [leader, follower, client]
        wait_for("a write through the client", partial(client.http.writes, "lock/ready"))
        leader.http.send("PUT", "/v1/kv/read", "v" * 256)
        register_web(leader, 20)
        # Clients written in Go ask for gzip.
        headers = f"X-Consul-Token: {application_token(leader)}\r\nAccept-Encoding: gzip\r\n" if tls else ""
        time.sleep(IDLE_S)
        for agent in agents:
            for request in key_write, get("/v1/kv/read"), get("/v1/kv/read?stale"), get("/v1/kv/read?consistent"):
                send(agent, request, KEY_WEIGHT * CASE_S, headers, tls)
            for path in LISTS:
                send(agent, get(path), CASE_S, headers, tls)
            resolve(agent)
            block(agent)
        if not tls:
            send_from_another_datacenter(run, leader)
        # The writes come last, because they add rows that would slow down the reads of lists.
        for agent in leader, client:
            for request in writes(agent):
                send(agent, request, CASE_S, headers, tls)
        for verb in "save", "restore":
            command(run, leader.launcher.directory, "snapshot", verb, f"-http-addr={leader.address}:8500", "state.snap")
        terminate(follower)
        follower.start()
        wait_for("a write after the restart", partial(follower.http.writes, "restarted"))
        for agent in client, *servers:
            terminate(agent)


def application_token(leader: Agent) -> str:
    rules = RULES["application"] + 'node_prefix "node-" { policy = "write" }'
    return leader.launcher.create_token("application", rules)


def get(path: str) -> Request:
    request = http_request("GET", path)
    return lambda _: request


def writes(agent: Agent) -> Iterator[Request]:
    put = partial(http_request, "PUT")
    session = json.loads(agent.http.send("PUT", "/v1/session/create", {"TTL": "1h"}))["ID"]
    yield lambda _: put("/v1/session/create", '{"TTL": "1h"}')
    yield lambda _: put(f"/v1/session/renew/{session}")
    yield lambda number: put(f"/v1/kv/lock/{agent.name}/{number}?acquire={session}", "holder")
    agent.http.send("PUT", f"/v1/session/destroy/{session}")
    yield lambda number: put("/v1/txn", transaction(number, "YWFh"))
    yield lambda number: http_request("DELETE", f"/v1/kv/bench/{number}")
    yield registration
    service = {"Name": "api", "Port": 80, "Check": {"TTL": "1h"}}
    yield lambda number: put("/v1/agent/service/register", json.dumps({"ID": f"api-{number}", **service}))
    yield lambda number: put(f"/v1/agent/check/{'pass' if number % 8 else 'warn'}/service:api-0")


def send(agent: Agent, request: Request, seconds: float, headers: str = "", tls: ssl.SSLContext | None = None) -> None:
    def with_headers(number: int) -> bytes:
        return request(number).replace(b"\r\n", f"\r\n{headers}".encode(), 1)

    def open_socket() -> socket.socket:
        if not tls:
            return connect(case)
        return tls.wrap_socket(socket.create_connection((agent.address, 8501), 30), server_hostname=agent.address)

    case = Case(request(0).splitlines()[0].decode(), [agent], with_headers)
    with contextlib.ExitStack() as stack:
        repeat(case, [stack.enter_context(open_socket()) for _ in range(CONNECTIONS)], seconds)


def repeat(case: Case, sockets: Sequence[socket.socket], seconds: float) -> None:
    """Sends single requests for this time, and then bursts for as long."""
    numbers = itertools.count()
    for active in sockets[:1], sockets:
        end = now() + seconds
        while now() < end:
            round_us(case, active, numbers)


def resolve(agent: Agent) -> None:
    queries = [dns_query(*question) for question in QUESTIONS]
    case = Case("DNS", [agent], lambda number: queries[number % len(queries)], is_dns=True)
    with contextlib.ExitStack() as stack:
        repeat(case, [stack.enter_context(connect(case)) for _ in range(CONNECTIONS)], len(queries) * CASE_S)


def block(agent: Agent) -> None:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection((agent.address, 8500), 30)) for _ in range(WATCHERS)]
        list(itertools.islice(wake_rounds(agent, sockets), 20))


def send_from_another_datacenter(run: Run, leader: Agent) -> None:
    """Trains Consul's RPC, which serves other datacenters as well as Consul clients."""
    with run.agent(5, "-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={leader.address}") as remote:
        wait_for("a read from another datacenter", partial(remote.http.probe, "/v1/kv/read?dc=dc1"))
        send(remote, get("/v1/kv/read?dc=dc1"), CASE_S)
        send(remote, get(f"{HEALTH}&dc=dc1"), CASE_S)
        send(remote, lambda number: http_request("PUT", f"/v1/kv/remote/{number}?dc=dc1", "v"), CASE_S)
        send(remote, lambda number: registration(number).replace(b" HTTP/", b"?dc=dc1 HTTP/"), CASE_S)
        terminate(remote)


def terminate(agent: Agent) -> None:
    """Stops an agent with SIGTERM, because an instrumented program writes its profile only as it exits."""
    agent.check_alive()
    agent.http.connection.close()
    agent.launcher.stop(agent.name, signal.SIGTERM)
    if agent.process.returncode < 0:
        raise BenchError(f"{agent.name} died of signal {-agent.process.returncode}, so it wrote no profile")
