"""Servers n1 to n3, the client n4, the operator's host n5, and room for a second datacenter, in a lab of their own."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from lab.hosts import SUBNET, Lab, address, ip

SERVERS = ("n1", "n2", "n3")
CLIENT = "n4"
OPERATOR = "n5"
FAR_SERVERS = ("n6", "n7", "n8")
TOKEN = "6f1d2a9e-0000-4000-8000-00000000c0de"
ACL = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN}}}

Settings = dict[str, Any]
T = TypeVar("T")


def until(what: str, probe: Callable[[], T | None], seconds: float = 90) -> T:
    deadline = time.monotonic() + seconds
    while not (found := probe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {seconds} s: {what}")
        time.sleep(0.3)
    return found


class Cluster:
    def __init__(self, name: str, agent: str, console: str) -> None:
        self.lab, self.agent, self.console = Lab(f"{name}-{os.getpid()}"), agent, console
        self.directory = Path(tempfile.mkdtemp(prefix="drill-"))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "CHECKPOINT_DISABLE": "1"}
        self.console_flags: list[str] = []

    def __enter__(self) -> "Cluster":
        self.lab.up(8)
        return self

    def __exit__(self, *_: object) -> None:
        self.lab.down()
        for process in self.processes.values():
            process.wait()
        shutil.rmtree(self.directory)

    def spawn(self, name: str, host: str, argv: Sequence[str]) -> None:
        with (self.directory / f"{name}.log").open("ab") as log:
            command = self.lab.command(host, argv)
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, env=self.env)

    def run(self, host: str, *argv: str, seconds: float = 30) -> subprocess.CompletedProcess[str]:
        command = self.lab.command(host, argv)
        return subprocess.run(command, capture_output=True, text=True, env=self.env, timeout=seconds, check=False)

    def configure(self, host: str, settings: Settings) -> None:
        own: Settings = {"bind_addr": address(host), "client_addr": "0.0.0.0", "data_dir": str(self.directory / host)}
        own |= {"disable_update_check": True, "retry_join": [address(it) for it in SERVERS], "retry_interval": "1s"}
        own |= {"server": True, "bootstrap_expect": 3} if host in SERVERS else {}
        (self.directory / f"{host}.json").write_text(json.dumps(own | settings))

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        config = str(self.directory / f"{host}.json")
        self.spawn(host, host, [*wrapper, agent or self.agent, "agent", "-config-file", config])

    def stop(self, host: str, number: int = signal.SIGKILL) -> None:
        self.processes[host].send_signal(number)
        self.processes[host].wait(60)

    def form(self, common: Settings | None = None, **of_hosts: Settings) -> None:
        """Starts the servers and the client that do not run yet, and waits until all is well."""
        for host in (*SERVERS, CLIENT):
            if host not in self.processes:
                self.configure(host, (common or {}) | of_hosts.get(host, {}))
                self.start(host)
        self.settle()
        until("the client is a node", lambda: self.ask(f"catalog/node/{CLIENT}"))

    def federate(self, common: Settings | None = None, far: Settings | None = None) -> None:
        """Forms dc1 and dc2, and waits until each has an answer from the other."""
        own = {"server": True, "bootstrap_expect": 3, "datacenter": "dc2", "retry_interval_wan": "1s"}
        joins = {"retry_join": [address(it) for it in FAR_SERVERS], "retry_join_wan": [address("n1")]}
        for host in FAR_SERVERS:
            self.configure(host, (common or {}) | own | joins | (far or {}))
            self.start(host)
        self.form(common)
        until("both lead", lambda: self.ask("status/leader?dc=dc2") and self.ask("status/leader?dc=dc1", "n6"))

    def settle(self) -> None:
        def has_spare() -> bool:
            health = self.ask("operator/autopilot/health")
            return bool(health and health["Healthy"] and health["FailureTolerance"] >= 1)

        until("the servers are healthy", has_spare)

    def ask(self, path: str, host: str = "n1", body: object = None) -> Any:
        """Reads a path below /v1, or with a body writes it. Returns None after an error."""
        argv = ["curl", "-sfm", "5", "-H", f"X-Consul-Token: {self.env.get('CONSUL_HTTP_TOKEN', '')}"]
        argv += (
            [] if body is None else ["-X", "PUT", "--data-binary", body if isinstance(body, str) else json.dumps(body)]
        )
        done = self.run(host, *argv, f"http://127.0.0.1:8500/v1/{path}")
        return None if done.returncode else json.loads(done.stdout or "true")

    def leader(self) -> str:
        def named() -> str | None:
            answers = [self.ask("status/leader", host) for host in SERVERS]
            return next((host for host in SERVERS if answers.count(f"{address(host)}:8300") >= 2), None)

        return until("there is a leader", named)

    def followers(self) -> list[str]:
        leader = self.leader()
        return [host for host in SERVERS if host != leader]

    def drop(self, sources: Sequence[str], targets: Sequence[str], *selector: str) -> None:
        """Loses packets in silence, in one direction. `selector` is that of `ip rule`."""
        for source in sources:
            lines = [f"neigh replace {SUBNET}250 lladdr 02:00:00:00:00:99 dev eth0 nud permanent"]
            lines.append(f"route replace default via {SUBNET}250 table 9")
            lines += [f"rule add to {address(it)} {' '.join(selector)} table 9" for it in targets if it != source]
            ip("-n", self.lab.namespace(source), batch=lines)

    def use(self, verb: str, *flags: str, at: str = "n1", seconds: float = 30) -> subprocess.CompletedProcess[str]:
        """Runs the console on the operator's host."""
        where = at if "://" in at else address(at)
        return self.run(OPERATOR, self.console, verb, "--addr", where, *self.console_flags, *flags, seconds=seconds)

    def record(self, at: str) -> None:
        """Keeps the history that HashiCorp's agents lack."""
        self.console_flags = ["--recording", str(self.directory / "recording")]
        self.spawn("recorder", OPERATOR, [self.console, "record", "--addr", address(at), *self.console_flags])
        time.sleep(3)
