"""Fills a client's cache and breaks its reads, on both programs. See README.md."""

import base64
import contextlib
import http.client
import json
import re
import signal
import socket
import sys
import time
import urllib.parse
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from lab.cluster import until
from lab.credentials import RULES, secret
from lab.hosts import SWITCH, address
from lab.http_client import HTTP_ERRORS

from .hiccups.faults import delayed_syncs, lasting, process_status, run_checked
from .resolver import query
from .testbed import CLIENT, SERVERS, Maker, Testbed
from .trials import WrongError, expect

APPLICATION = secret("application")
CLIENT_SETTINGS = {"dns_config": {"use_cache": True}, "limits": {"http_max_conns_per_client": 10_000}}
# A large service has 450 KB.
INSTANCES, TAG_BYTES = 100, 4_000
OPERATIONS_MAX = 50
REQUEST_LIMIT_S = 60
# How long the client gets to notice that its servers are gone.
OUTAGE_S = 3
TOKEN_TTL_S = 30
FILTERS_GROWTH_MAX_MIB = 128
WAKE_LIMIT_S = 1
# The list takes 4 s on the slow link, and may be read a second time.
LIST_LIMIT_S = 15


class Outcome(NamedTuple):
    is_right: bool
    text: str


def node(version: int) -> object:
    fields = {"Node": "external", "Address": "192.0.2.1", "Meta": {"version": str(version)}}
    return {"Node": {"Verb": "set", "Node": fields}}


def instance(service: str, number: int, tag: str) -> object:
    fields = {"ID": f"{service}-{number}", "Service": service, "Port": number + 1, "Tags": [tag]}
    return {"Service": {"Verb": "set", "Node": "external", "Service": fields}}


def await_replicas(cluster: Testbed) -> None:
    until("all servers have the changes", lambda: cluster.replicas() == set(SERVERS))


def transact(cluster: Testbed, operations: Sequence[object]) -> None:
    """Returns when all servers have the changes."""
    for first in range(0, len(operations), OPERATIONS_MAX):
        cluster.put("txn", operations[first : first + OPERATIONS_MAX])
    await_replicas(cluster)


def write_keys(cluster: Testbed, keys: Iterable[str], value: str) -> None:
    encoded = base64.b64encode(value.encode()).decode()
    transact(cluster, [{"KV": {"Verb": "set", "Key": key, "Value": encoded}} for key in keys])


def register(cluster: Testbed, instances: Sequence[object]) -> None:
    transact(cluster, [node(version=0), *instances])


def register_large(cluster: Testbed, count: int) -> list[str]:
    """Returns the paths of the health of these services."""
    names = [f"large-{it}" for it in range(count)]
    register(cluster, [instance(name, it, "x" * TAG_BYTES) for name in names for it in range(INSTANCES)])
    return [f"health/service/{name}" for name in names]


def failures(cluster: Testbed, paths: Iterable[str], token: str = APPLICATION) -> int:
    """Reads at the client, and counts the responses without a row."""

    def fails(path: str) -> bool:
        status, body = cluster.request(path, CLIENT, None, token, REQUEST_LIMIT_S)
        return status != 200 or not body.lstrip(b"[ \n").startswith(b"{")

    with ThreadPoolExecutor(8) as pool:
        return sum(pool.map(fails, paths))


def read_all(cluster: Testbed, paths: Iterable[str], token: str = APPLICATION) -> None:
    expect(not failures(cluster, paths, token), "a read has failed before any fault")


def stop_servers(cluster: Testbed) -> None:
    for server in SERVERS:
        cluster.stop(server)
    time.sleep(OUTAGE_S)


def memory_mib(cluster: Testbed) -> int:
    return int(process_status(cluster, CLIENT, "VmRSS")) >> 10


def resolves(cluster: Testbed, name: str) -> bool:
    with cluster.lab.open_socket(CLIENT, lambda: socket.socket(type=socket.SOCK_DGRAM)) as asker:
        asker.settimeout(REQUEST_LIMIT_S)
        asker.sendto(query(name), ("127.0.0.1", 8600))
        return any(asker.recv(4096)[6:8])


def send(cluster: Testbed, host: str, path: str) -> socket.socket:
    """Sends a request by HTTP/1.0, as nginx does by default."""
    connection = cluster.lab.connect(host, 8500, REQUEST_LIMIT_S)
    connection.sendall(f"GET /v1/{path} HTTP/1.0\r\nX-Consul-Token: {APPLICATION}\r\n\r\n".encode())
    return connection


def receive(connection: socket.socket) -> tuple[int, bytes]:
    """Returns status and body, or 0 and the error."""
    with connection, http.client.HTTPResponse(connection) as response:
        try:
            response.begin()
            return response.status, response.read()
        except HTTP_ERRORS as error:
            return 0, str(error).encode()


def crowded_out(cluster: Testbed) -> Outcome:
    register(cluster, [instance("web", 0, "small")])
    others = register_large(cluster, 180)
    web = ["health/service/web?cached"]
    read_all(cluster, web)
    expect(resolves(cluster, "web.service.consul"), "DNS has failed before any fault")
    read_all(cluster, others)
    stop_servers(cluster)
    served = {"?cached": not failures(cluster, web), "DNS": resolves(cluster, "web.service.consul")}
    return Outcome(all(served.values()), ", ".join(f"{it} {'serves' if ok else 'fails'}" for it, ok in served.items()))


def many_filters(cluster: Testbed) -> Outcome:
    (path,) = register_large(cluster, 1)
    before = memory_mib(cluster)
    for number in range(1000):
        # Each row has a copy of the node.
        cluster.put("txn", [node(version=number)])
        expression = f'Service.Port == 1 or Service.ID == "absent-{number}"'
        read_all(cluster, [f"{path}?filter={urllib.parse.quote(expression)}"])
    after = memory_mib(cluster)
    return Outcome(after - before <= FILTERS_GROWTH_MAX_MIB, f"from {before} to {after} MiB")


def four_tokens(cluster: Testbed) -> Outcome:
    paths = [f"{it}?cached" for it in register_large(cluster, 220)]
    tokens = [cluster.create_token(f"reader-{it}", RULES["dns"]) for it in range(4)]
    await_replicas(cluster)
    for token in tokens:
        read_all(cluster, paths, token)
    memory = memory_mib(cluster)
    stop_servers(cluster)
    failed = sum(failures(cluster, paths, token) for token in tokens)
    return Outcome(not failed, f"{memory} MiB; {failed} of {len(paths) * len(tokens)} fail")


def many_names(cluster: Testbed) -> Outcome:
    names = [f"small-{it}" for it in range(4096)]
    register(cluster, [instance(name, 0, "small") for name in names])
    read_all(cluster, [f"catalog/service/{name}?cached" for name in names])
    # A key each, since the agent may answer equal queries by one call.
    keys = [f"watched/{it}" for it in range(2500)]
    write_keys(cluster, keys, "before")
    index = cluster.call("GET", "kv/watched/?keys").headers["X-Consul-Index"]
    connections = [send(cluster, CLIENT, f"kv/{key}?raw&index={index}&wait=60s") for key in keys]
    time.sleep(2)
    write_keys(cluster, keys, "after")
    replies = Counter(map(receive, connections))
    counts = [f"{count} times {status} {body.decode():.60}" for (status, body), count in replies.items()]
    return Outcome(set(replies) == {(200, b"after")}, ", ".join(counts))


def changed_policy(cluster: Testbed) -> Outcome:
    names = [f"small-{it}" for it in range(20)]
    register(cluster, [instance(name, 0, "small") for name in names])
    names = [f"{name}.service.consul" for name in names] + ["external.node.consul"]
    expect(all(resolves(cluster, name) for name in names), "DNS has failed before any fault")
    policy = next(it["ID"] for it in cluster.get("acl/policies") if it["Name"] == "dns")
    cluster.put(f"acl/policy/{policy}", {"Name": "dns", "Rules": RULES["dns"] + ' key "a" { policy = "read" }'})
    time.sleep(TOKEN_TTL_S + 2)
    expect(resolves(cluster, names[0]), "DNS has failed after the change")
    stop_servers(cluster)
    with ThreadPoolExecutor(len(names)) as pool:
        served = sum(pool.map(partial(resolves, cluster), names))
    return Outcome(served == len(names), f"{served} of {len(names)} names resolve")


def hanging_disk(cluster: Testbed, follower: str) -> contextlib.AbstractContextManager[object]:
    return delayed_syncs(cluster, [follower], REQUEST_LIMIT_S)


def lost_link(cluster: Testbed, follower: str) -> contextlib.AbstractContextManager[object]:
    cluster.drop([cluster.leader()], [follower], "ipproto tcp dport 8300")
    return contextlib.nullcontext()


def trailing_follower(
    cluster: Testbed, fault: Callable[[Testbed, str], contextlib.AbstractContextManager[object]]
) -> Outcome:
    leader, follower = cluster.leader(), cluster.followers()[0]
    write_keys(cluster, ["lock"], "before")
    connection = send(cluster, follower, f"kv/lock?raw&index={cluster.get('kv/lock')[0]['ModifyIndex']}&wait=30s")
    time.sleep(1)
    with fault(cluster, follower), lasting(1):
        # A follower still applies the first few writes that it cannot sync.
        for number in range(20):
            cluster.put("kv/other", number, leader)
        cluster.put("kv/lock", "after", leader)
        written_at = time.monotonic()
        status, body = receive(connection)
        seconds = time.monotonic() - written_at
    has_change = (status, body) == (200, b"after")
    found = "the change" if has_change else f"{status} without the change"
    return Outcome(has_change and seconds < WAKE_LIMIT_S, f"{found} after {seconds:.2f} s")


def bytes_from_servers(cluster: Testbed) -> Counter[str]:
    def received(server: str) -> int:
        sockets = run_checked(cluster, CLIENT, "ss", "-Htin", "dst", f"{address(server)}:8300")
        return sum(map(int, re.findall(r"bytes_received:(\d+)", sockets)))

    return Counter({server: received(server) for server in SERVERS})


def broken_list(cluster: Testbed, how: int) -> Outcome:
    """The link is slow, so that the server gets its signal in the middle of the list."""
    keys = 96
    for number in range(keys):
        cluster.put(f"kv/large/{number}", "x" * 250_000)
    await_replicas(cluster)
    slow = f"qdisc add dev p-{CLIENT} root tbf rate 50mbit burst 64k latency 200ms"
    run_checked(cluster, SWITCH, "tc", *slow.split())
    before = bytes_from_servers(cluster)

    def sender() -> str | None:
        return next((it for it, count in (bytes_from_servers(cluster) - before).items() if count > 2 << 20), None)

    with ThreadPoolExecutor(1) as pool:
        reply = pool.submit(receive, send(cluster, CLIENT, "kv/large/?recurse"))
        server = until("a server sends the list", sender)
        expect(not reply.done(), "the list was there before the fault")
        cluster.processes[server].send_signal(how)
        broken_at = time.monotonic()
        status, body = reply.result()
    seconds = time.monotonic() - broken_at
    is_in_time, after = seconds < LIST_LIMIT_S, f"after {seconds:.1f} s"
    if status != 200:
        return Outcome(is_in_time, f"error {status} {after}")
    with contextlib.suppress(ValueError):
        if len(json.loads(body)) == keys:
            return Outcome(is_in_time, f"the whole list {after}")
    return Outcome(False, f"200 with a part of the list {after}")


CASES: dict[str, Callable[[Testbed], Outcome]] = {
    "crowded-out": crowded_out,
    "many-filters": many_filters,
    "four-tokens": four_tokens,
    "many-names": many_names,
    "changed-policy": changed_policy,
    "follower-disk": partial(trailing_follower, fault=hanging_disk),
    "follower-link": partial(trailing_follower, fault=lost_link),
    "list-server-killed": partial(broken_list, how=signal.SIGKILL),
    "list-server-silent": partial(broken_list, how=signal.SIGSTOP),
}


def attempt(make: Maker, name: str) -> Outcome:
    with make(name, False) as cluster:
        cluster.form(None, **{CLIENT: CLIENT_SETTINGS})
        try:
            return CASES[name](cluster)
        except (WrongError, *HTTP_ERRORS) as error:
            return Outcome(False, f"not measured: {error}")


def run(makers: Mapping[str, Maker], names: Sequence[str]) -> bool:
    """Prints a row for each case. The programs take turns, and only Quorate is judged."""
    if unknown := set(names) - set(CASES):
        sys.exit(f"no such case: {', '.join(sorted(unknown))}; there are: {', '.join(CASES)}")
    print(f"| case | {' | '.join(makers)} |\n|---|{'---|' * len(makers)}")
    is_right = True
    for name in names or CASES:
        outcomes = {kind: attempt(make, name) for kind, make in makers.items()}
        is_right &= all(it.is_right for kind, it in outcomes.items() if kind == "Quorate")
        cells = [it.text if it.is_right else f"WRONG: {it.text}" for it in outcomes.values()]
        print(f"| `{name}` | {' | '.join(cells)} |", flush=True)
    return is_right
