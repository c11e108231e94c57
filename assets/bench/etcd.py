"""etcd under load through gRPC, from h2load. The JSON gateway is used only to find the leader and count writes."""

import contextlib
import json
import re
import statistics
import subprocess
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from bench.agents import Agent, BenchError, Run, Samples, cpu_s
from bench.throughput import Load
from lab.cluster import Cluster
from lab.launcher import wait_for

NAME = "etcd"
# Protobuf: field 1 is the key, field 2 a value of 256 bytes. h2load repeats one body, so all writes have one key.
KEY = b"\x0a\x05bench"
VALUE = b"\x12\x80\x02" + b"v" * 256
MESSAGES = {"Put": KEY + VALUE, "Range": KEY}


@contextlib.contextmanager
def servers(run: Run) -> Iterator[list[Agent]]:
    """Starts three servers, and returns them with the leader first."""
    addresses = {f"n{number}": run.address(number) for number in (1, 2, 3)}
    peers = ",".join(f"{name}=http://{address}:2380" for name, address in addresses.items())
    with Cluster(run.program, addresses) as launcher:
        started = []
        for name, address in addresses.items():
            argv = [run.program, f"--name={name}", f"--data-dir={launcher.directory / name}"]
            argv.append(f"--initial-cluster={peers}")
            argv += [f"--{flag}-client-urls=http://{address}:8500" for flag in ("listen", "advertise")]
            argv += [f"--{flag}-peer-urls=http://{address}:2380" for flag in ("listen", "initial-advertise")]
            started.append(Agent(launcher, name, partial(launcher.launch, name, argv)))
        wait_for("a healthy etcd", lambda: all(b"true" in it.http.probe("/health") for it in started), every_s=0.1)
        yield sorted(started, key=is_leader, reverse=True)


def measure(run: Run, case: str, cluster: Sequence[Agent], at: Agent, method: str, levels: Sequence[int]) -> Samples:
    """Warms up, then loads one server, as `throughput.measure` does."""
    h2load(at, 16, 1, method)
    for connections in levels:
        before_s = cpu_s(cluster)
        load = h2load(at, connections, run.options.secs, method)
        yield from load.samples(f"{case}, {connections} conn.", cpu_s(cluster) - before_s)


def h2load(at: Agent, connections: int, seconds: int, method: str) -> Load:
    body = at.launcher.directory / "body"
    body.write_bytes(b"\0" + len(MESSAGES[method]).to_bytes(4) + MESSAGES[method])
    log = at.launcher.directory / "requests"
    log.unlink(missing_ok=True)
    argv = ["h2load", f"--clients={connections}", f"--duration={seconds}", f"--data={body}", f"--log-file={log}"]
    argv += ["--header=content-type: application/grpc", "--header=te: trailers"]
    argv.append(f"http://{at.address}:8500/etcdserverpb.KV/{method}")
    first_revision = revision(at)
    output = subprocess.check_output(argv, text=True, timeout=seconds + 60)
    times_ms = [int(line.split()[2]) / 1e3 for line in log.read_text().splitlines()]
    # A failed gRPC call has HTTP status 200 too, so success is checked by the effect of the calls.
    if method == "Put":
        confirmed = revision(at) - first_revision
    else:
        confirmed = int(re.findall(r"\((\d+)\) data", output)[0]) // len(VALUE)
    if not 1 < len(times_ms) <= confirmed:
        raise BenchError(f"etcd answered {len(times_ms)} calls of {method}, of which {confirmed} succeeded")
    percentiles = statistics.quantiles(times_ms, n=100)
    return Load(len(times_ms), 0, len(times_ms) / seconds, percentiles[49], percentiles[98], max(times_ms))


def status(server: Agent) -> Any:
    return json.loads(server.http.send("POST", "/v3/maintenance/status", {}))


def revision(server: Agent) -> int:
    return int(status(server)["header"]["revision"])


def is_leader(server: Agent) -> bool:
    reply = status(server)
    return bool(reply["leader"] == reply["header"]["member_id"])
