"""The cost of the history of keys and of the audit log. Consul 1.8.7 has neither."""

import contextlib
import dataclasses
import json
import tempfile
import uuid
from collections.abc import Iterator
from typing import Any

from bench.agents import Agent, BenchError, Run, Samples, cpu_s
from bench.throughput import wrk
from lab.credentials import acl
from lab.launcher import wait_for

CONNECTIONS = 64
WRITES = 10_000_000
WRITES_PER_TRANSACTION = 100
STATUS = "/v1/kv-history/?recurse&limit=0"


@contextlib.contextmanager
def cluster(run: Run, size: int, has_history: bool, config: dict[str, Any]) -> Iterator[list[Agent]]:
    """Starts servers with ACLs, so that the history and the audit log record a token for each write."""
    tokens = dict.fromkeys(("initial_management", "default"), str(uuid.uuid4()))
    with run.servers(size, {"acl": acl(**tokens), **config}) as servers:
        wait_for("a write", lambda: servers[0].http.writes("ready"))
        if has_history:
            servers[0].http.send("PUT", "/v1/kv-history/bench/")
        yield servers


def history(run: Run) -> Samples:
    """Writes on three servers: plain, with the history of keys, and with the audit log."""
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, contextlib.ExitStack() as stack:
        audit = {"audit": {"enabled": True, "sink": {"file": {"path": f"{directory}/audit.json"}}}}
        settings = {"off": (False, {}), "history": (True, {}), "audit log": (False, audit)}
        clusters = {
            case: stack.enter_context(cluster(dataclasses.replace(run, subnet=subnet), 3, *setting))
            for subnet, (case, setting) in enumerate(settings.items(), 1)
        }
        # The clusters take turns every second, so that other load on the machine affects all three alike.
        for _ in range(run.options.secs):
            for case, servers in clusters.items():
                before = cpu_s(servers)
                load = wrk(servers[0].address, CONNECTIONS, 1, "key")
                if load.failed or not load.succeeded:
                    raise BenchError(f"{case}: {load.failed} errors beside {load.succeeded} successes")
                yield case, "writes/s", load.per_s
                yield case, "server CPU per write, µs", (cpu_s(servers) - before) * 1e6 / load.succeeded
        if not clusters["history"][0].http.get(STATUS)["Total"]:
            raise BenchError("the history has recorded nothing")


def history_memory(run: Run) -> Samples:
    """Memory of a server after ten million writes of 255 bytes to 100 keys, in transactions."""
    count = (WRITES // 100 if run.options.quick else WRITES) // WRITES_PER_TRANSACTION
    keys = [f"bench/{number}" for number in range(WRITES_PER_TRANSACTION)]
    bodies = [json.dumps([{"KV": {"Verb": "set", "Key": key, "Value": digit * 340}} for key in keys]) for digit in "AB"]
    for case in "off", "history":
        with cluster(run, 1, case == "history", {}) as (server,):
            for number in range(1, count + 1):
                server.http.send("PUT", "/v1/txn", bodies[number % 2])
                if number in (count // 2, count):
                    yield f"{case}, {number * WRITES_PER_TRANSACTION:,} writes", "RSS, MiB", server.memory_mib()
            for prefix in server.http.get(STATUS)["Prefixes"]:
                yield case, "counted against the limit, MiB", prefix["Bytes"] / 2**20
