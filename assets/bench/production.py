"""The path that programs take: a limited token, the client agent on their host, and TLS from there to the servers."""

import base64
import itertools
import json
import math
import os
import random
import socket
import statistics
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

from bench import reference, secured
from bench.agents import BenchError, Http, Run, Samples, cpu_s, now
from bench.profiler import profiled
from bench.secured import LIMITED_TOKEN, SecuredAgents
from bench.throughput import Load, dns_query, run_wrk, timed_dns_load
from bench.workloads import transact
from lab.launcher import wait_for

CONNECTIONS = 64
# A debug build on a busy machine would answer none of 64 large requests within the second of a quick load.
QUICK_CONNECTIONS = 2
NAMES = 500
QUICK_NAMES = 10
NODES = 1_000
TOKENS = 20
# Nodes belong to this many racks, and services to as many teams.
GROUPS = 10
# The number of groups that each of the last ten tokens may not see.
HIDDEN_GROUPS = 3
WARM_UP_S = 1
# The requests under way at the end of a load cost CPU time but do not count, which would understate a slow program.
# So a load is lengthened until it has about this many responses, but to no more than `SLOW_LOAD_S`.
RESPONSES_MIN = 1_000
SLOW_LOAD_S = 10
CACHE_FILL_LIMIT_S = 180
CACHE_FILL_CONNECTIONS = 8
REPLICATION_LIMIT_S = 60
VALUE = b"v" * 256
CHANGES_PER_S = 20

HEALTH = "health of 100 instances"
CHANGING_HEALTH = f"health of 100 instances, {CHANGES_PER_S} changes a second"
CACHED_HEALTH = "health of 100 instances, ?cached"
DNS = "DNS, SRV of 10 instances"
LIST = "list of 500 services"
KEY = "a key"
STALE_KEY = "a key, ?stale"
HEALTH_READS = (HEALTH, CHANGING_HEALTH, CACHED_HEALTH)
SKEWED_READS = (HEALTH, CACHED_HEALTH)
FILLED_READS = (HEALTH, CACHED_HEALTH)
READS = (*HEALTH_READS, DNS, LIST, KEY, STALE_KEY)
WRITES = "writes"
AUDITED_WRITES = "writes with the audit log"
REFERENCE = "two HAProxies"

RATE = "requests/s"
P99 = "p99, ms"
CPU = "CPU per request, µs"
LEADER_CPU = "leader's CPU per request, µs"
CHANGE_RATE = "changes/s"
CACHE_FILL = "pairs requested before the load, %"


def one(read: str) -> str:
    """Returns the name of the case with one name and one token."""
    return f"{read}: one"


def many(read: str) -> str:
    """Returns the name of the case that draws names and tokens at random."""
    return f"{read}: many"


def skewed(read: str) -> str:
    """Returns the name of the case in which a few names are hot, and most are rare."""
    return f"{read}: skewed"


def filling(read: str) -> str:
    """Returns the name of the row with the first read of each pair of name and token, before the case `many`."""
    return f"{many(read)}, filling"


CASES = (*map(one, READS), *map(many, READS), *map(skewed, SKEWED_READS), WRITES, AUDITED_WRITES, REFERENCE)


def production(run: Run) -> Samples:
    """Reads, DNS and writes through a client, with limited tokens, TLS and a gossip key."""
    if run.chooses(WRITES):
        with secured.cluster(run) as cluster:
            yield from Bench(run, cluster).writes(WRITES)
    # Consul has an audit log only in its Enterprise edition.
    if run.chooses(AUDITED_WRITES) and run.name != "Consul":
        with secured.cluster(run, has_audit_log=True) as cluster:
            yield from Bench(run, cluster).writes(AUDITED_WRITES)
    if is_chosen(run, *READS):
        with secured.cluster(run) as cluster:
            yield from Bench(run, cluster).reads()
    if run.chooses(REFERENCE) and run.name != "Consul":
        with reference.proxies(run, VALUE) as url:
            result = run_wrk(CONNECTIONS, run.options.secs, url, "--", "read")
        if result.failed or not result.succeeded:
            raise BenchError(f"{REFERENCE}: {result.failed} errors beside {result.succeeded} successes")
        yield REFERENCE, RATE, result.per_s


def is_chosen(run: Run, *reads: str) -> bool:
    return run.chooses(*map(one, reads), *map(many, reads), *(skewed(it) for it in reads if it in SKEWED_READS))


@dataclass(frozen=True)
class Token:
    secret: str
    # The racks or teams that the token may not see.
    hidden: frozenset[int] = frozenset()

    def sees(self, number: int) -> bool:
        return number % GROUPS not in self.hidden


@dataclass(frozen=True)
class Read:
    """A kind of HTTP read. A name is given by its number."""

    title: str
    names: int
    tokens: Sequence[Token]
    path: Callable[[int], str]
    # Reduces a response to its rows.
    rows: Callable[[Any], list[str]]
    expected_rows: Callable[[int, Token], list[str]]


def service_name(number: int) -> str:
    return f"team{number % GROUPS}-app{number}"


def node_name(number: int) -> str:
    return f"rack{number % GROUPS}-host{number}"


def node_of(service: int, instance: int) -> int:
    """Spreads the instances of each service evenly over the racks."""
    return (service * GROUPS + instance) % NODES


def check_operation(service: int, instance: int, output: str = "") -> object:
    name = service_name(service)
    node = node_name(node_of(service, instance))
    check = {"Node": node, "CheckID": f"service:{name}", "Name": "ok", "ServiceID": name, "Status": "passing"}
    return {"Check": {"Verb": "set", "Check": check | {"Output": output}}}


def instance_operations(service: int, instance: int) -> Sequence[object]:
    name = service_name(service)
    node = node_name(node_of(service, instance))
    return [
        {"Service": {"Verb": "set", "Node": node, "Service": {"ID": name, "Service": name, "Port": 8080}}},
        check_operation(service, instance),
    ]


def node_operations(number: int) -> Sequence[object]:
    node = {"Node": node_name(number), "Address": f"10.1.{number // 250}.{number % 250 + 1}"}
    return [{"Node": {"Verb": "set", "Node": node}}]


def key_value(number: int) -> str:
    return base64.b64encode(str(number).encode().ljust(len(VALUE), b"v")).decode()


class Bench:
    def __init__(self, run: Run, cluster: SecuredAgents) -> None:
        self.run = run
        self.cluster = cluster
        self.names = QUICK_NAMES if run.options.quick else NAMES
        self.connections = QUICK_CONNECTIONS if run.options.quick else CONNECTIONS
        # The number of instances that each service has so far.
        self.instances = 0
        self.url = f"http://{cluster.client.address}:8500"
        self.requests_file = cluster.directory / "requests"

    def reads(self) -> Samples:
        """The services grow from case to case, so that the catalog has the same 500 names in all of them."""
        if is_chosen(self.run, KEY, STALE_KEY, *HEALTH_READS):
            rack_tokens = self.create_tokens("node_prefix", "rack")
        if is_chosen(self.run, KEY, STALE_KEY):
            yield from self.keys(rack_tokens)
        if is_chosen(self.run, LIST):
            yield from self.service_list()
        if is_chosen(self.run, DNS):
            yield from self.dns()
        # The cached health comes last, because the client goes on refreshing its cache after the load.
        if is_chosen(self.run, *HEALTH_READS):
            yield from self.health(rack_tokens)

    def keys(self, tokens: Sequence[Token]) -> Samples:
        def operations(number: int) -> Sequence[object]:
            return [{"KV": {"Verb": "set", "Key": f"config/{number}", "Value": key_value(number)}}]

        transact(self.cluster.leader, self.names, operations)
        self.wait_for_replicas()
        for title, query in (KEY, ""), (STALE_KEY, "?stale"):
            read = Read(
                title,
                self.names,
                tokens,
                path=f"/v1/kv/config/{{}}{query}".format,
                rows=lambda entries: [entry["Value"] for entry in entries],
                expected_rows=lambda number, _: [key_value(number)],
            )
            yield from self.each_draw(read)

    def service_list(self) -> Samples:
        tokens = self.create_tokens("service_prefix", "team")
        self.grow_services(1)
        read = Read(
            LIST,
            1,
            tokens,
            path=lambda _: "/v1/catalog/services",
            rows=list,
            expected_rows=lambda _, token: ["consul", *map(service_name, filter(token.sees, range(self.names)))],
        )
        yield from self.each_draw(read)

    def health(self, tokens: Sequence[Token]) -> Samples:
        def path(query: str, service: int) -> str:
            return f"/v1/health/service/{service_name(service)}?{query}"

        def visible_nodes(service: int, token: Token) -> list[str]:
            nodes = [node_of(service, instance) for instance in range(self.instances)]
            return [node_name(node) for node in nodes if token.sees(node)]

        self.grow_services(100)
        for title in HEALTH_READS:
            query = "passing&cached" if title == CACHED_HEALTH else "passing"
            read = Read(
                title,
                self.names,
                tokens,
                path=partial(path, query),
                rows=lambda entries: [entry["Node"]["Node"] for entry in entries if entry["Checks"]],
                expected_rows=visible_nodes,
            )
            yield from self.each_draw(read)

    def each_draw(self, read: Read) -> Samples:
        all_pairs = list(itertools.product(range(read.names), read.tokens))
        draws = {one(read.title): all_pairs[:1], many(read.title): all_pairs}
        if read.title in SKEWED_READS:
            # Zipf's law: the n-th name is read 1/n times as often as the first.
            weights = [1 / (name + 1) for name, _ in all_pairs]
            draws[skewed(read.title)] = random.choices(all_pairs, weights, k=10 * len(all_pairs))
        for case, pairs in draws.items():
            if not self.run.chooses(case):
                continue
            requests = [(read.path(name), token.secret) for name, token in pairs]
            self.requests_file.write_text("".join(f"{path} {secret}\n" for path, secret in requests))
            # Consul's client keeps nothing of a plain read.
            keeps_answers = read.title == CACHED_HEALTH or self.run.name != "Consul"
            if case in map(many, FILLED_READS) and keeps_answers:
                yield from self.fill_cache(filling(read.title), requests)
            # The first name is asked for with each token, which would show an answer that two tokens share.
            checked = [*(pairs if case == one(read.title) else all_pairs)[:TOKENS], pairs[-1]]
            samples = self.measure(case, self.random_reads, partial(self.check_rows, read, checked))
            if read.title == CHANGING_HEALTH:
                samples = self.beside_changes(case, samples, sorted({name for name, _ in pairs}))
            yield from samples

    def beside_changes(self, case: str, samples: Samples, services: Sequence[int]) -> Samples:
        """Takes the samples while a writer changes the output of checks, and adds the rate that the writer reached."""
        is_done = threading.Event()

        def write() -> float:
            http = Http(self.cluster.leader.address)
            start = now()
            count = 0
            while True:
                change = check_operation(random.choice(services), 0, output=str(time.time_ns()))
                http.send("PUT", "/v1/txn", json.dumps([change]))
                count += 1
                if is_done.wait(max(0, start + count / CHANGES_PER_S - now())):
                    return count / (now() - start)

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                yield from samples
            finally:
                is_done.set()
        yield case, CHANGE_RATE, writer.result()

    def random_reads(self, seconds: int) -> Load:
        # With a fixed seed, the load would repeat the requests of its warm-up.
        seed = random.getrandbits(31)
        return run_wrk(self.connections, seconds, self.url, "--", "random", str(self.requests_file), str(seed))

    def check_rows(self, read: Read, pairs: Sequence[tuple[int, Token]]) -> None:
        for name, token in pairs:
            body = self.cluster.client.http.send("GET", read.path(name), token=token.secret)
            rows = sorted(read.rows(json.loads(body)))
            expected = sorted(read.expected_rows(name, token))
            if rows != expected:
                request = f"{read.path(name)} with a token that may not see the groups {sorted(token.hidden)}"
                wrong = sorted(set(rows) ^ set(expected))[:3]
                raise BenchError(f"{request}: {len(rows)} rows instead of {len(expected)}; they differ in {wrong}")

    def fill_cache(self, case: str, requests: Sequence[tuple[str, str]]) -> Samples:
        """Sends each request once, until the time limit.

        Without this, a short load would measure only the misses of a program that fills its cache slowly.
        """
        start = now()
        before_s = cpu_s(self.cluster.agents)

        def send(lane: int) -> list[float]:
            http = Http(self.cluster.client.address)
            times_ms = []
            for path, secret in requests[lane::CACHE_FILL_CONNECTIONS]:
                sent_at = now()
                if sent_at > start + CACHE_FILL_LIMIT_S:
                    break
                http.send("GET", path, token=secret)
                times_ms.append((now() - sent_at) * 1e3)
            return times_ms

        with ThreadPoolExecutor(CACHE_FILL_CONNECTIONS) as pool:
            times_ms = [time_ms for lane in pool.map(send, range(CACHE_FILL_CONNECTIONS)) for time_ms in lane]
        yield case, RATE, len(times_ms) / (now() - start)
        yield case, P99, statistics.quantiles(times_ms, n=100, method="inclusive")[-1]
        yield case, CPU, (cpu_s(self.cluster.agents) - before_s) * 1e6 / len(times_ms)
        yield case, CACHE_FILL, 100 * len(times_ms) / len(requests)

    def dns(self) -> Samples:
        def load(seconds: int) -> Load:
            return timed_dns_load(self.cluster.client.address, self.requests_file, self.connections, seconds)

        self.grow_services(10)
        all_names = [f"{service_name(number)}.service.consul" for number in range(self.names)]
        for case, names in (one(DNS), all_names[:1]), (many(DNS), all_names):
            if self.run.chooses(case):
                # dnsperf goes through its file in order, again and again.
                self.requests_file.write_text("".join(f"{name} SRV\n" for name in random.choices(names, k=100_000)))
                yield from self.measure(case, load, partial(self.check_records, [names[0], names[-1]]))

    def check_records(self, names: Sequence[str]) -> None:
        """Asks by TCP for all instances, and by UDP as the load does, where an answer has at most three."""
        address = (self.cluster.client.address, 8600)
        for name in names:
            query = dns_query(name, "SRV")
            with socket.create_connection(address, 10) as sock, sock.makefile("rb") as stream:
                sock.sendall(len(query).to_bytes(2) + query)
                by_tcp = answer_count(stream.read(int.from_bytes(stream.read(2))))
            with socket.socket(type=socket.SOCK_DGRAM) as sock:
                sock.settimeout(10)
                sock.sendto(query, address)
                by_udp = answer_count(sock.recv(4096))
            if (by_tcp, by_udp) != (self.instances, 3):
                raise BenchError(f"{name} has {self.instances} instances, but {by_tcp} records by TCP, {by_udp} by UDP")

    def writes(self, case: str) -> Samples:
        acknowledged = 0

        def load(seconds: int) -> Load:
            nonlocal acknowledged
            header = f"--header=X-Consul-Token: {LIMITED_TOKEN}"
            result = run_wrk(self.connections, seconds, header, self.url, "--", "key", os.urandom(3).hex())
            acknowledged += result.succeeded
            return result

        def check() -> None:
            kept = len(self.cluster.leader.http.get("/v1/kv/bench/?keys"))
            if kept < acknowledged:
                raise BenchError(f"{acknowledged} acknowledged writes, but {kept} keys")

        # The key lets the first check find the folder.
        self.cluster.client.http.send("PUT", "/v1/kv/bench/first", VALUE.decode())
        yield from self.measure(case, load, check)
        if case == AUDITED_WRITES:
            self.check_audit_logs(acknowledged)

    def check_audit_logs(self, writes: int) -> None:
        """An agent that dropped lines would have saved their cost."""

        def are_complete() -> bool:
            at_client = self.cluster.audit_lines(self.cluster.client)
            at_servers = sum(map(self.cluster.audit_lines, self.cluster.servers))
            return min(at_client, at_servers) >= 2 * writes

        wait_for("two audit lines for each write, at the client and at the servers", are_complete, 10, 0.5)

    def measure(self, case: str, load: Callable[[int], Load], check: Callable[[], None]) -> Samples:
        """Checks the answers before and after the load, whose responses are checked only for their status."""
        seconds = self.run.options.secs
        if not self.run.options.quick:
            needed_s = math.ceil(RESPONSES_MIN / max(1, load(WARM_UP_S).per_s))
            seconds = max(seconds, min(needed_s, SLOW_LOAD_S))
        check()
        with profiled(self.run, case, self.cluster.servers, self.cluster.client):
            before_s, leader_before_s = cpu_s(self.cluster.agents), self.cluster.leader.cpu_s()
            result = load(seconds)
            used_s = cpu_s(self.cluster.agents) - before_s
            leader_s = self.cluster.leader.cpu_s() - leader_before_s
        if result.failed or not result.succeeded:
            raise BenchError(f"{case}: {result.failed} errors beside {result.succeeded} successes")
        check()
        yield case, RATE, result.per_s
        yield case, P99, result.p99_ms
        yield case, CPU, used_s * 1e6 / result.succeeded
        yield case, LEADER_CPU, leader_s * 1e6 / result.succeeded

    def create_tokens(self, resource: str, group: str) -> list[Token]:
        """Returns ten tokens that see everything, the client's own first, and ten that each see other groups."""
        tokens = [Token(LIMITED_TOKEN)]
        for number in range(1, TOKENS):
            is_partial = number >= TOKENS // 2
            hidden = [(number + offset) % GROUPS for offset in range(HIDDEN_GROUPS if is_partial else 0)]
            denials = [f'{resource} "{group}{it}"' for it in hidden]
            secret = secured.create_token(self.cluster.leader, f"by-{group}-{number}", denials)
            tokens.append(Token(secret, frozenset(hidden)))
        return tokens

    def grow_services(self, instances: int) -> None:
        if not self.instances:
            transact(self.cluster.leader, NODES, node_operations)
        added = list(itertools.product(range(self.names), range(self.instances, instances)))
        transact(self.cluster.leader, len(added), lambda number: instance_operations(*added[number]))
        self.instances = instances
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        """Stale and cached reads and DNS may be answered by a follower, which must have all the data by then."""
        path = f"/v1/kv/replicated/{time.time_ns()}"
        self.cluster.leader.http.send("PUT", path, "x")
        for server in self.cluster.servers:
            wait_for("the data at a follower", partial(server.http.probe, f"{path}?stale"), REPLICATION_LIMIT_S, 0.05)


def answer_count(response: bytes) -> int:
    """Returns the number of records in the answer section of a DNS response, or 0 if the header is incomplete."""
    return int.from_bytes(response[6:8])
