"""The longest small request in a cluster of three servers, while somebody else does something large."""

import contextlib
import http.client
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import BinaryIO

from bench import secured
from bench.agents import Agent, BenchError, Run, Samples, settled
from bench.probes import READ_KEY, beside
from bench.profiler import profiled
from bench.throughput import term
from bench.workloads import transact
from lab.credentials import TOKEN
from lab.http_client import Client
from lab.launcher import wait_for

KEYS = 300_000
KEYS_LARGE = 1_500_000
SERVICES = 5_000
# A history of keys with its default limits can hold the deletion and the restore of this many keys.
HISTORY_KEYS = 50_000
ROUNDS = 3
# The value of each key has 255 bytes when it is decoded.
BASE64_VALUE = "dnZ2" * 85
SLOW_BYTES_PER_S = 2 << 20
SLOW_READ_S = 3
READ_BYTES = 256 << 10
REQUEST_LIMIT_S = 180
TREE = "/v1/kv/tree/?recurse"
NEW_TERMS = "new terms"
# Autopilot must not remove the follower that is down while the keys are written.
CONFIG = {"autopilot": {"cleanup_dead_servers": False}}

NOTHING = "nothing else happens"
DELETION = "the tree is deleted"
FOUR_READS = "four recursive reads"
ONE_READ = "one recursive read"
FOUR_LISTS = "four lists of the names, with gzip"
SLOW_READ = "a slow reader of the tree"
SNAPSHOT = "a snapshot is saved"
RESTORE = "a snapshot is restored"
CATCH_UP = "a follower catches up"
NODE_DELETION = f"a node with {SERVICES:,} checked services is deleted"
HISTORY_RESTORE = f"{HISTORY_KEYS:,} keys are restored from the history"
CASES = (
    *(NOTHING, DELETION, FOUR_READS, ONE_READ, FOUR_LISTS, SLOW_READ),
    *(SNAPSHOT, RESTORE, CATCH_UP, NODE_DELETION, HISTORY_RESTORE),
)


def bulk(run: Run) -> Samples:
    """The longest small request beside large reads, deletions and restores, with 300,000 keys."""
    with run.servers(3, CONFIG) as servers:
        yield from Bench(run, servers, KEYS).measure(ROUNDS)


def bulk_large(run: Run) -> Samples:
    """The longest small request beside bulk work, with 1,500,000 keys."""
    with run.servers(3, CONFIG) as servers:
        yield from Bench(run, servers, KEYS_LARGE).measure(ROUNDS)


def bulk_busy(run: Run) -> Samples:
    """One round of `bulk`, while other processes keep all cores busy."""
    with run.servers(3, CONFIG) as servers, spinning(os.cpu_count() or 1):
        yield from Bench(run, servers, KEYS).measure(1)


def bulk_production(run: Run) -> Samples:
    """One round of `bulk` through a client, in the set-up of `production`."""
    with secured.cluster(run, CONFIG) as cluster:
        yield from Bench(run, cluster.servers, KEYS, cluster).measure(1)


@contextlib.contextmanager
def spinning(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"])).kill)
        yield


class Bench:
    def __init__(self, run: Run, servers: list[Agent], keys: int, cluster: secured.SecuredAgents | None = None) -> None:
        self.run = run
        self.servers = servers
        self.cluster = cluster
        self.client = cluster.client if cluster else None
        # `--quick` divides the numbers of keys and services by this.
        self.divisor = 50 if run.options.quick else 1
        self.keys = keys // self.divisor

    @property
    def leader(self) -> Agent:
        return self.servers[0]

    @property
    def entry(self) -> Agent:
        """The agent that gets the probes and the large reads."""
        return self.client or self.leader

    @property
    def archive(self) -> Path:
        return self.leader.launcher.directory / "state.snap"

    def measure(self, rounds: int) -> Samples:
        wait_for("the first write", lambda: self.entry.http.writes(READ_KEY))
        yield from self.fill()
        for _ in range(1 if self.run.options.quick else rounds):
            yield from self.round()

    def round(self) -> Samples:
        """Leaves the state as it has found it, so that rounds can follow each other."""
        tree_bytes = self.keys * len(BASE64_VALUE)
        reads: dict[str, Callable[[], None]] = {
            NOTHING: lambda: time.sleep(2),
            ONE_READ: lambda: self.read_at_once(1, TREE, tree_bytes),
            FOUR_READS: lambda: self.read_at_once(4, TREE, tree_bytes),
            FOUR_LISTS: lambda: self.read_at_once(4, "/v1/kv/tree/?keys", self.keys, "gzip"),
            SLOW_READ: lambda: self.read_slowly(TREE),
        }
        for name, work in reads.items():
            if self.run.chooses(name):
                yield from self.case(name, work)
        # These cases run together, because the restore of the snapshot undoes the others.
        if self.run.chooses(SNAPSHOT, HISTORY_RESTORE, NODE_DELETION, DELETION, RESTORE):
            yield from self.change_and_restore()

    def change_and_restore(self) -> Samples:
        # A Quorate client reads a snapshot straight from the leader that writes it.
        if self.cluster:
            self.cluster.unblock_leader()
        yield from self.case(SNAPSHOT, self.save)
        # Consul has no history of keys.
        if self.run.name != "Consul":
            yield from self.restore_from_history()
        yield from self.case(NODE_DELETION, lambda: self.send("PUT", "/v1/catalog/deregister", {"Node": "large"}))
        yield from self.case(DELETION, lambda: self.send("DELETE", TREE))
        if self.leader.http.probe("/v1/kv/tree/0") or self.leader.http.get("/v1/catalog/node/large"):
            raise BenchError("the deletions have left the key or the node")
        yield from self.case(RESTORE, self.restore)
        self.leader.http.get(f"/v1/kv/tree/{self.keys - 1}")

    def case(self, name: str, work: Callable[[], object]) -> Samples:
        first_term = term(self.leader)
        with profiled(self.run, name, self.servers, self.client):
            yield from beside(name, self.entry, work)
        self.servers = settled(self.servers)
        yield name, NEW_TERMS, term(self.leader) - first_term

    def fill(self) -> Samples:
        """Writes the state while a follower is down, and measures how it catches up."""
        follower = self.servers[-1]
        follower.kill()
        self.send("PUT", f"/v1/kv/{READ_KEY}", "v" * 256)
        self.write_keys("tree", self.keys)
        self.register_node()
        marker = "/v1/kv/filled"
        self.send("PUT", marker, "x")
        # A Consul client fails a request before it gives up the follower that was killed.
        wait_for("a read without the follower", lambda: self.entry.http.probe(f"/v1/kv/{READ_KEY}"))

        def start() -> None:
            follower.start()
            wait_for("the follower's state", lambda: follower.http.probe(f"{marker}?stale"), REQUEST_LIMIT_S, 0.1)

        yield from self.case(CATCH_UP, start)

    def restore_from_history(self) -> Samples:
        count = HISTORY_KEYS // self.divisor
        self.write_keys("kept", count)
        self.send("PUT", "/v1/kv-history/kept/")
        self.send("PUT", "/v1/kv/kept/last", "x")
        index = self.leader.http.get("/v1/kv/kept/last")[0]["ModifyIndex"]
        self.send("DELETE", "/v1/kv/kept/?recurse")
        path = f"/v1/kv-restore/kept/?recurse&to-index={index}"
        yield from self.case(HISTORY_RESTORE, lambda: self.send("PUT", path))
        self.leader.http.get(f"/v1/kv/kept/{count - 1}")

    def send(self, method: str, path: str, body: object = None) -> None:
        self.leader.http.send(method, path, body, REQUEST_LIMIT_S)

    def write_keys(self, folder: str, count: int) -> None:
        def operations(number: int) -> Sequence[object]:
            return [{"KV": {"Verb": "set", "Key": f"{folder}/{number}", "Value": BASE64_VALUE}}]

        transact(self.leader, count, operations)

    def register_node(self) -> None:
        def service_with_check(number: int) -> Sequence[object]:
            name = f"service-{number}"
            check = {"Node": "large", "CheckID": name, "Name": name, "ServiceID": name, "Status": "passing"}
            return [
                {"Service": {"Verb": "set", "Node": "large", "Service": {"ID": name, "Service": name}}},
                {"Check": {"Verb": "set", "Check": check}},
            ]

        self.send("PUT", "/v1/catalog/register", {"Node": "large", "Address": "192.0.2.1"})
        transact(self.leader, SERVICES // self.divisor, service_with_check)

    def response(
        self, method: str, path: str, body: BinaryIO | None = None, encoding: str = "identity"
    ) -> contextlib.AbstractContextManager[http.client.HTTPResponse]:
        agent = self.entry if method == "GET" else self.leader
        # The client's default token may read neither the tree nor a snapshot.
        token = TOKEN if self.client else None
        connection = Client(agent.address, timeout_s=REQUEST_LIMIT_S)
        return connection.stream(method, path, body, token=token, headers={"Accept-Encoding": encoding})

    def read_at_once(self, readers: int, path: str, bytes_min: int, encoding: str = "identity") -> None:
        def read(_: int) -> None:
            buffer = bytearray(READ_BYTES)
            with self.response("GET", path, encoding=encoding) as response:
                length = sum(iter(lambda: response.readinto(buffer), 0))
            if length < bytes_min:
                raise BenchError(f"GET {path}: only {length} bytes")

        with ThreadPoolExecutor(readers) as pool:
            list(pool.map(read, range(readers)))

    def read_slowly(self, path: str) -> None:
        """Reads the start of a response at a slow pace, and closes the connection before its end."""
        with self.response("GET", path) as response:
            for _ in range(SLOW_READ_S * SLOW_BYTES_PER_S // READ_BYTES):
                response.read(READ_BYTES)
                time.sleep(READ_BYTES / SLOW_BYTES_PER_S)

    def save(self) -> None:
        with self.response("GET", "/v1/snapshot") as response:
            self.archive.write_bytes(response.read())

    def restore(self) -> None:
        with self.archive.open("rb") as archive, self.response("PUT", "/v1/snapshot", archive) as response:
            response.read()
