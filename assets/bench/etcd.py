"""Replicated writes of etcd, as a peer for those of the agents. They pass its JSON gateway, since wrk has no gRPC."""

import contextlib
import json
from functools import partial

from bench.cluster import Agent, BenchError, Run, Samples, temporary_launcher
from bench.throughput import measure
from lab.launcher import wait_for


def writes(run: Run) -> Samples:
    peers = ",".join(f"n{n}=http://127.0.0.{n}:2380" for n in (1, 2, 3))
    with temporary_launcher() as launcher:
        servers = []
        for n in 1, 2, 3:
            name = f"n{n}"
            url = f"http://127.0.0.{n}"
            argv = [run.program, f"--name={name}", f"--data-dir={launcher.directory / name}"]
            argv.append(f"--initial-cluster={peers}")
            argv += [f"--{flag}-client-urls={url}:8500" for flag in ("listen", "advertise")]
            argv += [f"--{flag}-peer-urls={url}:2380" for flag in ("listen", "initial-advertise")]
            servers.append(Agent(launcher, name, f"127.0.0.{n}", partial(launcher.launch, name, argv)))

        def leads(server: Agent) -> bool:
            with contextlib.suppress(BenchError):
                status = json.loads(server.http.send("POST", "/v3/maintenance/status", {}, timeout=1))
                return bool(status.get("leader") == status["header"]["member_id"])
            return False

        for server in servers:
            wait_for("a healthy etcd", lambda: b"true" in server.http.probe("/health"), every_s=0.1)  # noqa: B023
        servers.sort(key=leads, reverse=True)
        for role, at in ("the leader", servers[0]), ("a follower", servers[1]):
            yield from measure(run, f"3 servers, at {role}", servers, at, "etcd", (1, 64))
