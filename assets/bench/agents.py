"""Agents under measurement, each on a loopback address of its own with the default ports."""

import argparse
import contextlib
import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from lab.cluster import Cluster
from lab.http_client import HTTP_ERRORS, Client
from lab.launcher import ExitedError, Process, wait_for

now = time.perf_counter

# Each sample is a case, a metric with its unit, and a value.
type Samples = Iterator[tuple[str, str, float]]
# Values by case and metric, then by program.
type Table = dict[tuple[str, str], dict[str, list[float]]]


class BenchError(Exception):
    """An agent gave a wrong answer or none, so its figures would mean nothing."""


FAILURES = (BenchError, ExitedError, *HTTP_ERRORS, subprocess.SubprocessError)


class Http:
    """A keep-alive connection to an agent, for one thread. Every failure is a `BenchError`."""

    def __init__(self, address: str) -> None:
        self.connection = Client(address, timeout_s=60)

    def send(self, method: str, path: str, body: object = None, timeout: float = 60, token: str | None = None) -> bytes:
        """Returns the body of a response with status 200."""
        self.connection.timeout_s = timeout
        try:
            response = self.connection.request(method, path, body, token=token)
        except HTTP_ERRORS as error:
            raise BenchError(f"{method} {path}: {error!r}") from error
        if response.status != 200:
            raise BenchError(f"{method} {path}: {response.status} {response.body[:200]!r}")
        return response.body

    def get(self, path: str) -> Any:
        return self.json("GET", path)

    def json(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.send(method, path, body) or "null")

    def probe(self, path: str, timeout: float = 1) -> bytes:
        """Returns the body, or nothing after an error."""
        with contextlib.suppress(BenchError):
            return self.send("GET", path, timeout=timeout)
        return b""

    def leader(self) -> str:
        return self.probe("/v1/status/leader").decode().strip('"\n').partition(":")[0]

    def writes(self, key: str) -> bool:
        with contextlib.suppress(BenchError):
            return self.send("PUT", f"/v1/kv/{key}", "x", timeout=30).strip() == b"true"
        return False


class Agent:
    """A process of a launcher, with its meters. `launch` starts it under `name`."""

    def __init__(self, launcher: Cluster, name: str, launch: Callable[[], Process]) -> None:
        self.launcher = launcher
        self.name = name
        self.address = launcher.addresses[name]
        self.launch = launch
        self.data_dir = launcher.directory / name
        self.start()

    def start(self) -> None:
        self.http = Http(self.address)
        self.started = now()
        self.process = self.launch()

    def kill(self) -> None:
        self.launcher.stop(self.name)
        self.http.connection.close()

    def check_alive(self) -> None:
        self.launcher.check_running(self.name)

    def cpu_s(self) -> float:
        return process_cpu_s(self.process.pid)

    def memory_mib(self, field: str = "Rss") -> float:
        self.check_alive()
        return proc_number(f"{self.process.pid}/smaps_rollup", field) / 1024

    def threads(self) -> list[str]:
        return os.listdir(f"/proc/{self.process.pid}/task")

    def wakeups(self) -> int:
        total = 0
        for thread in self.threads():
            with contextlib.suppress(OSError):
                total += proc_number(f"{self.process.pid}/task/{thread}/status", "voluntary_ctxt_switches")
        return total


def proc_number(file: str, field: str) -> int:
    return int(re.findall(rf"^{field}:\s+(\d+)", Path("/proc", file).read_text(), re.M)[0])


def process_cpu_s(pid: int) -> float:
    # The clock of another process, as `clock_getcpuclockid` computes it.
    return time.clock_gettime(~pid << 3 | 2)


def cpu_s(agents: Iterable[Agent]) -> float:
    return sum(agent.cpu_s() for agent in agents)


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


@contextlib.contextmanager
def routing_rules(*rules: str) -> Iterator[None]:
    """Applies `ip` rules to loopback traffic. Each needs a `pref` below 100, to which the local table moves."""
    with contextlib.ExitStack() as undo:
        for rule in *rules, "pref 100 lookup local":
            ip(f"rule add {rule}")
            undo.callback(ip, f"rule del {rule}")
        ip("rule del pref 0")
        undo.callback(ip, "rule add pref 0 lookup local")
        yield


def compile_c(name: str, directory: Path) -> str:
    """Compiles NAME.c of this package, and returns the path of the program."""
    program = str(directory / name)
    subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_name(f"{name}.c")], check=True)
    return program


@dataclass
class Run:
    """One program in one benchmark."""

    name: str
    program: str
    options: argparse.Namespace
    # The third byte of the agents' addresses, which keeps apart the clusters that run at the same time.
    subnet: int = 0
    # A command that precedes that of each agent, such as valgrind with its flags.
    wrapper: Sequence[str] = ()

    def address(self, number: int) -> str:
        return f"127.0.{self.subnet}.{number}"

    def chooses(self, *cases: str) -> bool:
        """Returns whether `--case` matches one of these names."""
        return any(self.options.case.search(case) for case in cases)

    @contextlib.contextmanager
    def agent(
        self, number: int, *flags: str, config: Mapping[str, Any] | None = None, servers: Sequence[str] = ()
    ) -> Iterator[Agent]:
        name = f"n{number}"
        # Each agent is a cluster of its own for the lab, so that its process and its files end with this block.
        with Cluster(self.program, {name: self.address(number)}, servers) as launcher:
            launcher.configure(name, ({"data_dir": None} if "-dev" in flags else {}) | dict(config or {}))
            launch = partial(launcher.start_agent, name, self.program, *flags, wrapper=self.wrapper)
            yield Agent(launcher, name, launch)

    @contextlib.contextmanager
    def starting(self, count: int, config: Mapping[str, Any] | None = None) -> Iterator[list[Agent]]:
        """Starts servers and does not wait for them."""
        numbers = range(1, count + 1)
        addresses = [self.address(number) for number in numbers]
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(self.agent(number, config=config, servers=addresses)) for number in numbers]

    @contextlib.contextmanager
    def servers(self, count: int, config: Mapping[str, Any] | None = None) -> Iterator[list[Agent]]:
        """Starts servers and returns them when all vote, the leader first."""
        with self.starting(count, config) as servers:
            yield settled(servers)


def settled(servers: Sequence[Agent], hold_s: float = 0) -> list[Agent]:
    """Waits until all servers vote and have named one leader for some time. Returns them with the leader first."""
    named, since = {""}, now()

    def is_settled() -> bool:
        nonlocal named, since
        for server in servers:
            server.check_alive()
        if (leaders := {server.http.leader() for server in servers}) != named:
            named, since = leaders, now()
        if len(named) != 1 or "" in named or now() - since < hold_s:
            return False
        return len(servers[0].launcher.raft_voters(servers[0].name, "Address")) == len(servers)

    wait_for("a leader and all voters", is_settled, every_s=0.05)
    return sorted(servers, key=lambda server: server.address not in named)
