"""Writes and consistent reads on three servers, on loopback and across zones. Both benchmarks can also run etcd."""

import os
import statistics
import tempfile
import time

from bench import delay, etcd
from bench.agents import Run, Samples, now
from bench.throughput import measure

LEADER = "writes at the leader"
FOLLOWER = "writes at a follower"
CONSISTENT = "consistent reads"
CONNECTIONS = (1, 64)


def replicated(run: Run) -> Samples:
    """Writes and one consistent reader on three servers, also beside etcd."""
    if run.name == etcd.NAME:
        with etcd.servers(run) as servers:
            yield from etcd.measure(run, LEADER, servers, servers[0], "Put", CONNECTIONS)
            yield from etcd.measure(run, FOLLOWER, servers, servers[1], "Put", CONNECTIONS)
            yield from etcd.measure(run, CONSISTENT, servers, servers[0], "Range", [1])
        return
    with run.servers(3) as servers:
        yield from measure(run, LEADER, servers, servers[0], "key", CONNECTIONS)
        yield from measure(run, FOLLOWER, servers, servers[1], "key", CONNECTIONS)
        servers[0].http.send("PUT", "/v1/kv/read", "v" * 256)
        yield from measure(run, CONSISTENT, servers, servers[0], "/v1/kv/read?consistent", [1])


def zones(run: Run) -> Samples:
    """The loads of `replicated`, with a round trip of 2 ms between the servers."""
    with delay.between_servers():
        network_ms = delay.round_trip_ms()
        disk_ms = sync_ms()
        yield "machine", "round trip, ms", network_ms
        yield "machine", "sync, ms", disk_ms
        for case, metric, value in replicated(run):
            yield case, metric, value
            if (case, metric) == (f"{LEADER}, 1 conn.", "p50, ms"):
                yield case, "p50 / (round trip + sync)", value / (network_ms + disk_ms)


def sync_ms() -> float:
    """Returns the median of a small write with fdatasync into a preallocated file, at the pace of one writer."""
    record = b"v" * 400
    count = 100
    times = []
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(bytes(len(record) * count))
        os.fsync(file)
        file.seek(0)
        for _ in range(count):
            time.sleep(2 * delay.ONE_WAY_US / 1e6)
            began = now()
            file.write(record)
            os.fdatasync(file)
            times.append(now() - began)
    return statistics.median(times) * 1e3
