"""Benchmarks with many watchers, many keys and a large catalog."""

import contextlib
import hashlib
import http.client
import select
import socket
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from bench import console, members
from bench.agents import Agent, BenchError, Http, Run, Samples, now
from bench.throughput import HEALTH, register, register_web
from bench.timing import TIMINGS
from lab.launcher import wait_for


def read_index(sock: socket.socket) -> int:
    with http.client.HTTPResponse(sock) as response:
        response.begin()
        response.read()
        if response.status != 200:
            raise BenchError(f"a watcher got status {response.status}")
        return int(response.headers["X-Consul-Index"])


def watch(sockets: list[socket.socket], index: int) -> None:
    """Sends a blocking query on each socket. Raw sockets let one thread keep thousands of queries waiting."""
    for sock in sockets:
        sock.sendall(f"GET {HEALTH}&index={index}&wait=600s HTTP/1.1\r\nHost: bench\r\n\r\n".encode())


def wake_times_ms(server: Agent, sockets: list[socket.socket], port: int) -> list[float]:
    """Changes the service. Reads nothing, so that the client costs little while the server responds."""
    times: list[float] = []
    with select.epoll() as poller, ThreadPoolExecutor(1) as pool:
        for sock in sockets:
            poller.register(sock, select.EPOLLIN | select.EPOLLONESHOT)
        began, change = now(), pool.submit(register, server.http, 0, port)
        while len(times) < len(sockets):
            if not (ready := poller.poll(30, len(sockets))):
                raise BenchError(f"only {len(times)} of {len(sockets)} watchers got a response")
            times += [(now() - began) * 1e3] * len(ready)
        change.result()
    return times


def blocking(run: Run) -> Samples:
    """From a change of a service to the responses of 1,000 and 5,000 blocking queries."""
    for count in [1000] if run.options.quick else [1000, 5000]:
        with run.servers(1) as (server,), contextlib.ExitStack() as stack:
            register_web(server, 3)
            time.sleep(1)
            case, before_mib = f"{count} watchers", server.memory_mib()
            # An agent limits the connections from one address, so each hundred watchers have an address of their own.
            sources = [(f"127.0.1.{1 + number // 100}", 0) for number in range(count)]
            sockets = [
                stack.enter_context(socket.create_connection((server.address, 8500), 30, one)) for one in sources
            ]
            watch(sockets, 0)
            index = max(map(read_index, sockets))
            for port in range(9000, 9005):
                watch(sockets, index)
                time.sleep(2)
                yield case, "RSS per watcher, KiB", (server.memory_mib() - before_mib) * 1024 / count
                before_s, times = server.cpu_s(), wake_times_ms(server, sockets, port)
                yield case, "server CPU per change, ms", (server.cpu_s() - before_s) * 1e3
                yield case, "median watcher, ms", statistics.median(times)
                yield case, "last watcher, ms", max(times)
                previous, index = index, min(map(read_index, sockets))
                if index <= previous:
                    raise BenchError("a watcher woke without a newer index")


def large(run: Run) -> Samples:
    """Memory, disk, snapshot and restart with 100,000 keys."""
    count, writers = 10_000 if run.options.quick else 100_000, 32
    case = f"{count} keys"

    def fill(first: int) -> None:
        client = Http(server.address)
        for number in range(first, count, writers):
            # The values are random hex digits, so that a snapshot's gzip halves them instead of removing them.
            client.send("PUT", f"/v1/kv/bench/{number}", hashlib.shake_128(b"%d" % number).hexdigest(128))

    with run.servers(1) as (server,), ThreadPoolExecutor(writers) as pool:
        time.sleep(2)
        before_mib = server.memory_mib()
        list(pool.map(fill, range(writers)))
        time.sleep(5)
        yield case, "RSS per key, B", (server.memory_mib() - before_mib) * 2**20 / count
        yield case, "data directory, MiB", sum(f.stat().st_blocks for f in server.data_dir.rglob("*")) / 2048
        for name, path in ("snapshot", "/v1/snapshot"), ("recursive read", "/v1/kv/bench/?recurse"):
            began, size = now(), len(server.http.send("GET", path))
            yield case, f"{name}, s", now() - began
            yield case, f"{name}, MiB", size / 2**20
        server.kill()
        server.start()
        wait_for("a write after the restart", partial(server.http.writes, "after"))
        yield case, "restart to first write, s", now() - server.started
        if len(server.http.get("/v1/kv/bench/?keys")) != count:
            raise BenchError("the restart lost keys")
        yield case, "RSS after the restart, MiB", server.memory_mib()


def set_check(node: int, instance: int, status: str) -> dict[str, Any]:
    check = {"Node": f"node-{node}", "CheckID": f"c{instance}", "Name": "http", "ServiceID": f"s{instance}"}
    return {"Check": {"Verb": "set", "Check": {**check, "Status": status, "Output": "HTTP GET: 200 OK"}}}


def node_address(node: int) -> str:
    return f"10.1.{node >> 8}.{node & 255}"


def set_node(node: int) -> Iterator[dict[str, Any]]:
    fields = {"Node": f"node-{node}", "Address": node_address(node), "Meta": {"rack": f"r{node % 40}"}}
    yield {"Node": {"Verb": "set", "Node": fields}}
    for instance in range(5):
        name = f"service-{(node * 4 + instance) % 499}" if instance else "exporter"
        service = {"ID": f"s{instance}", "Service": name, "Port": 8000 + instance, "Tags": ["prod", "v1"]}
        yield {"Service": {"Verb": "set", "Node": f"node-{node}", "Service": service}}
        yield set_check(node, instance, "passing")


def join_all(server: Agent, nodes: int) -> None:
    """Makes the nodes members, and waits until the leader has given each its `serfHealth` check."""
    members.announce(server, {f"node-{node}": node_address(node) for node in range(nodes)})
    path = "/v1/health/state/any?filter=CheckID%3D%3DserfHealth"
    wait_for("all members", lambda: server.http.send("GET", path).count(b'"serfHealth"') > nodes, 300, every_s=2)


def big_catalog(run: Run) -> Samples:
    """Memory, large responses, restart and the console with 10,000 nodes and 50,000 checked instances."""
    nodes = 1000 if run.options.quick else 10_000
    case, program = f"{nodes} nodes", run.options.consoles[run.name]
    # The Services screen, on key 4, must show the address of the large service's first instance.
    services = {"4": b"10.1.0.0:8000"}

    def fill(part: int) -> None:
        client = Http(server.address)
        for first in range(part * 5, nodes, 20):
            client.send("PUT", "/v1/txn", [change for node in range(first, first + 5) for change in set_node(node)])

    with run.servers(1, TIMINGS["raft_multiplier 1"]) as (server,), ThreadPoolExecutor(4) as pool:
        list(pool.map(fill, range(4)))
        time.sleep(3)
        yield case, "RSS, MiB", server.memory_mib()
        if len(server.http.get("/v1/catalog/service/exporter")) != nodes:
            raise BenchError("instances are missing")
        for path, status in ("health/state/any", "critical"), ("health/service/exporter", "warning"):
            for node in range(5):
                began = now()
                server.http.send("PUT", "/v1/txn", [set_check(node, 0, status)])
                server.http.send("GET", f"/v1/{path}")
                yield case, f"a change, then {path}, s", now() - began
        yield from console.measure(case, program, server, services)
        server.kill()
        server.start()
        wait_for("the restart", lambda: b'"s4"' in server.http.probe(f"/v1/catalog/node/node-{nodes - 1}", 60))
        yield case, "restart, s", now() - server.started
        join_all(server, nodes)
        screens = {**services, "2": b"%d" % (nodes + 1)}
        yield from console.measure(f"{case}, all of them members", program, server, screens)
