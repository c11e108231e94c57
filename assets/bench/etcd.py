"""Replicated writes of etcd, as a peer for those of the agents. They pass its JSON gateway, since wrk has no gRPC."""

import contextlib
import json
import tempfile
from pathlib import Path

from bench.cluster import Agent, BenchError, Run, Samples, wait_for
from bench.throughput import measure


def writes(run: Run) -> Samples:
    peers = ",".join(f"n{n}=http://127.0.0.{n}:2380" for n in (1, 2, 3))
    with contextlib.ExitStack() as stack:
        servers = []
        for n in 1, 2, 3:
            directory, url = (
                Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-"))),
                f"http://127.0.0.{n}",
            )
            argv = [run.program, f"--name=n{n}", f"--data-dir={directory}/data", f"--initial-cluster={peers}"]
            argv += [f"--{flag}-client-urls={url}:8500" for flag in ("listen", "advertise")]
            argv += [f"--{flag}-peer-urls={url}:2380" for flag in ("listen", "initial-advertise")]
            servers.append(Agent(argv, f"127.0.0.{n}", directory))
            stack.callback(servers[-1].kill)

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
