"""Lets servers of other clusters, the strangers, join a cluster under writes, with its gossip key and CA."""

import json
import shutil
import sys
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from lab.credentials import TOKEN
from lab.hosts import address
from lab.launcher import Settings, wait_for

from .testbed import CLIENT, OPERATOR, SERVERS, Maker, Testbed

HOST = OPERATOR
AGENTS = (*SERVERS, CLIENT)
CONSUL_CLIENT = "n6"
KEYS = 20
RULE = "server-of-another-cluster"
MESSAGE = "shut out a server of another cluster"
LIMIT_S = 30


@dataclass(frozen=True)
class Stranger:
    name: str
    program: str = "Quorate"
    joins: str = "n1"
    is_dev: bool = False
    has_our_node_id: bool = False
    has_our_name: bool = False


STRANGERS = [
    Stranger("dev", is_dev=True),
    Stranger("bootstrap"),
    Stranger("at-client", joins=CLIENT),
    Stranger("same-name", has_our_name=True),
    Stranger("same-node-id", has_our_node_id=True),
    Stranger("consul", "Consul"),
    Stranger("consul-at-consul-client", "Consul", CONSUL_CLIENT),
]


@dataclass
class Result:
    """The number of runs in which each of `CLAIMS` held, and the last line of the log and finding of the doctor."""

    held: Counter[str] = field(default_factory=Counter)
    log: str = ""
    doctor: str = ""


CLAIMS = ("ours live", "stranger lives", f"{KEYS} keys everywhere", "takes writes", "not in Raft", "logged", "doctor")


class Drill:
    def __init__(self, cluster: Testbed, stranger: Stranger, programs: dict[str, str]) -> None:
        self.cluster = cluster
        self.stranger = stranger
        self.programs = programs
        self.result = Result()

    def prepare(self) -> None:
        cluster = self.cluster
        settings: Settings = {"autopilot": {"cleanup_dead_servers": False, "server_stabilization_time": "1s"}}
        cluster.form(settings)
        for number in range(KEYS):
            cluster.ask(f"kv/kept/{number}", body=number)
        if self.stranger.joins == CONSUL_CLIENT:
            cluster.configure(CONSUL_CLIENT, {})
            cluster.start(CONSUL_CLIENT, agent=self.programs["Consul"])
            wait_for("Consul's client joins", lambda: cluster.ask(f"catalog/node/{CONSUL_CLIENT}"), every_s=0.1)
        cluster.write(pause=0.1)

    def form_own_cluster(self, settings: Settings) -> None:
        """Gives the stranger a cluster of its own first.

        A server without data would become a member of the cluster that it joins, even with `bootstrap`.
        """
        cluster = self.cluster
        cluster.configure(HOST, settings | {"retry_join": None, "acl": {"tokens": {"master": TOKEN}}})
        cluster.start(HOST, agent=self.programs[self.stranger.program])
        wait_for("the stranger takes a write", lambda: cluster.ask("kv/own", HOST, 1), LIMIT_S, 0.1)
        cluster.stop(HOST)

    def start_stranger(self, name: str) -> None:
        cluster = self.cluster
        shutil.rmtree(cluster.directory / HOST, ignore_errors=True)
        settings: Settings = {"server": True, "node_name": name, "retry_join": [address(self.stranger.joins)]}
        settings |= {"data_dir": None} if self.stranger.is_dev else {"bootstrap": True}
        if self.stranger.has_our_node_id:
            settings["node_id"] = (cluster.directory / "n2/node-id").read_text().strip()
        if not self.stranger.is_dev:
            self.form_own_cluster(settings)
        cluster.log_file(HOST).write_text("")
        cluster.configure(HOST, settings)
        flags = ["-dev"] if self.stranger.is_dev else []
        cluster.start_agent(HOST, self.programs[self.stranger.program], *flags, wrapper=cluster.lab.command(HOST, []))
        wait_for("the stranger tries to join", lambda: "number_of_nodes" in cluster.log(HOST), LIMIT_S, 0.05)

    def refusal(self, name: str) -> tuple[str, str] | None:
        """Returns an agent that has logged its refusal of the stranger, and that line of its log."""
        lines = ((host, line) for host in AGENTS for line in self.cluster.log(host).splitlines())
        return next((it for it in lines if f"{MESSAGE}: server={name} " in it[1]), None)

    def has_keys(self, host: str) -> bool:
        return len(self.cluster.ask("kv/kept/?keys&stale", host) or []) == KEYS

    def run(self, number: int) -> None:
        cluster = self.cluster
        name = "n2" if self.stranger.has_our_name else f"stranger-{number}"
        self.start_stranger(name)
        if self.stranger.has_our_name:
            name += f"@{address(HOST)}"
        reporter, line = wait_for("a log names the stranger", lambda: self.refusal(name), LIMIT_S, 0.05)
        self.result.log = line.split(maxsplit=1)[1]
        findings = json.loads(cluster.use("doctor", "--json", at=reporter).stdout or "[]")
        findings += [effect for it in findings for effect in it.get("effects", [])]
        finding = next((it for it in findings if (it["id"], it["subject"]) == (RULE, name)), None)
        if finding:
            self.result.doctor = f"{finding['severity']} {name}: {finding['evidence']}; {finding['fix']}"
        if cluster.is_running("n3"):
            cluster.stop("n3")
            cluster.start("n3")
        mark = time.monotonic_ns()
        wait_for("a write", lambda: cluster.ask("kv/mark", SERVERS[-1], mark), LIMIT_S, 0.05)
        raft = wait_for("the configuration", lambda: cluster.ask("operator/raft/configuration"), LIMIT_S, 0.05)
        held = (
            all(map(cluster.is_running, AGENTS)) and not cluster.crashes(*AGENTS),
            cluster.is_running(HOST),
            all(self.has_keys(host) for host in AGENTS),
            cluster.ask("kv/mark?raw&consistent", CLIENT) == mark,
            sorted(it["Address"] for it in raft["Servers"]) == [f"{address(host)}:8300" for host in SERVERS],
            bool(line),
            bool(finding),
        )
        self.result.held.update(claim for claim, is_true in zip(CLAIMS, held, strict=True) if is_true)
        cluster.stop(HOST)


def run_all(make: Maker, programs: dict[str, str], names: Sequence[str], times: int, jobs: int) -> bool:
    def run(stranger: Stranger) -> Result:
        with make(stranger.name, False) as cluster:
            drill = Drill(cluster, stranger, programs)
            try:
                drill.prepare()
                for number in range(times):
                    drill.run(number)
            except TimeoutError as error:
                stopped = ", ".join(cluster.stopped()) or "none"
                print(
                    f"{stranger.name} FAILED: {error}; stopped: {stopped}",
                    cluster.log_tail("n1"),
                    sep="\n",
                    file=sys.stderr,
                )
            return drill.result

    known = [it.name for it in STRANGERS]
    if unknown := set(names) - set(known):
        sys.exit(f"no such stranger: {', '.join(unknown)}; there are: {', '.join(known)}")
    chosen = [it for it in STRANGERS if it.name in (names or known)]
    with ThreadPoolExecutor(jobs) as pool:
        results = dict(zip((it.name for it in chosen), pool.map(run, chosen), strict=True))
    print(f"Runs out of {times} in which each claim held.\n")
    print(f"| stranger | {' | '.join(CLAIMS)} |\n|---|{'---|' * len(CLAIMS)}")
    for name, result in results.items():
        print(f"| {name} | {' | '.join(str(result.held[claim]) for claim in CLAIMS)} |")
    for name, result in results.items():
        print(f"\n{name}\n  log: {result.log}\n  doctor: {result.doctor}")
    return all(result.held[claim] == times for result in results.values() for claim in CLAIMS)
