"""Runs `console migrate` there and back, under writers, lock holders and DNS queries."""

import shlex
import statistics
import subprocess
import time
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from lab.cluster import until
from lab.credentials import secret
from lab.launcher import Settings, merged

from .reader import expect
from .supervisor import Supervisor
from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS, Testbed
from .workload import Workload

OTHER = {"quorate": "consul", "consul": "quorate"}
NXDOMAIN = "3"
RUN_SECONDS = 600
# An agent logs more than a dozen lines of its shutdown after the cause.
EXIT_LOG_LINES = 40

# The operator's commands, by flag.
type Commands = dict[str, str]


class Site(Testbed):
    """Consul's servers, with a client of each program. A `Supervisor` must be entered for a migration."""

    def __init__(self, name: str, agent: str, console: str, consul: str, count: int = 3) -> None:
        super().__init__(name, consul, console)
        self.programs = {"quorate": agent, "consul": consul}
        self.servers = (*SERVERS, *FAR_SERVERS)[:count]
        self.route = "ssh" if self.servers == SERVERS else "https"
        self.workload = Workload(self)
        self.unexpected_exits: list[str] = []
        # The workload's applications run as another user, who must be able to read the token's file.
        self.directory.chmod(0o711)
        self.workload.token_file.write_text(secret("application"))
        self.workload.token_file.chmod(0o644)
        (self.directory / f"{OPERATOR}.unit").write_text("quorate")

    def __exit__(self, *failure: object) -> None:
        if failure and isinstance(failure[1], Exception):
            for host in self.processes.keys() & self.servers:
                failure[1].add_note(f"{host}:\n{self.log_tail(host)}")
            for host in (*self.servers, CLIENT, OPERATOR):
                self.record_unexpected_exit(host)
            for report in self.unexpected_exits:
                failure[1].add_note(report)
        super().__exit__()

    def record_unexpected_exit(self, host: str) -> None:
        """Keeps the end of the log of an agent that has exited by itself, before its successor appends to that log."""
        process = self.processes.get(host)
        if process and process.poll() is not None and process not in self.expected_exits:
            tail = self.log_tail(host, EXIT_LOG_LINES)
            self.unexpected_exits.append(f"{host} has exited by itself with {process.returncode}:\n{tail}")

    def unit(self, host: str) -> str:
        file = self.directory / f"{host}.unit"
        return file.read_text().strip() if file.exists() else "consul"

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        self.record_unexpected_exit(host)
        is_our_server = self.unit(host) == "quorate" and host in self.servers
        flags = [f"-bootstrap-snapshot={self.directory}/{host}.snap"] if is_our_server else []
        self.start_agent(host, agent or self.programs[self.unit(host)], *flags, wrapper=self.lab.command(host, wrapper))

    def configure(self, host: str, settings: Settings) -> None:
        server = {
            "server": True,
            "bootstrap_expect": len(self.servers),
            "addresses": {"https": "0.0.0.0"},
            "acl": {"enable_token_replication": False, "tokens": {"master": secret("management")}},
        }
        super().configure(host, merged(server, settings) if host in self.servers else settings)

    def prepare(self) -> None:
        """Forms the cluster, rotates its key, and starts the workload's applications."""
        for host in self.servers:
            self.configure(host, {})
            self.start(host)
        self.form(n4={"services": [{"name": "web", "check": {"tcp": "127.0.0.1:8500", "interval": "1s"}}]})
        self.configure(OPERATOR, {})
        self.start(OPERATOR)
        until("the second client is a node", lambda: self.ask(f"catalog/node/{OPERATOR}"))
        until("a server has a service", lambda: self.ask("agent/service/register", "n2", {"Name": "db"}))
        self.rotate_keyring()
        until("both pass", lambda: all(self.ask(f"health/service/{it}?passing") for it in ("web", "db")))
        self.workload.start(CLIENT, OPERATOR)
        script = Path(__file__).with_name("resolver.py").read_text()
        names = [f"{it}.service.consul" for it in ("web", "db", "consul")]
        for host in (CLIENT, OPERATOR, "n1"):
            self.spawn(f"resolver-{host}", host, ["python3", "-c", script, *names])

    def commands(self, to: str) -> Commands:
        data_dir = f"{self.directory}/{{node}}"
        stop = f"{self.directory}/node stop {{node}}"
        start = f"{self.directory}/node start {{node}}"
        unpack = f"{self.programs['quorate']} snapshot unpack -data-dir {data_dir}"
        is_back = to == "consul"
        on_host = shlex.join(self.lab.command("HOST", [self.programs["quorate"]])).replace("HOST", "{node}")
        trial = f"{on_host} -config-file={data_dir}.json -bootstrap-snapshot={data_dir}.snap"
        return ({} if is_back else {"--trial": trial}) | {
            "--stop": stop,
            "--copy": f"cp {{file}} {data_dir}.snap",
            "--start": f"{unpack} {data_dir}.snap && " * is_back + f"echo {to} >{data_dir}.unit && {start}",
            "--undo-start": stop + f" && {unpack} -undo" * is_back,
            "--undo-stop": f"echo {OTHER[to]} >{data_dir}.unit && {start}",
        }

    def flags(self, to: str, changes: Commands | None = None) -> list[str]:
        commands = [f"{flag}={command}" for flag, command in (self.commands(to) | (changes or {})).items()]
        return [f"--to={to}", "--ssh-servers" if self.route == "ssh" else "--send-token", *commands]

    def migrate(self, to: str, *more: str, changes: Commands | None = None) -> subprocess.CompletedProcess[str]:
        """Runs `console migrate` once. `to` is "quorate" or "consul"."""
        flags = ["--yes", *self.flags(to, changes), *more]
        return self.use("migrate", *flags, at=self.route, token="management", seconds=RUN_SECONDS)

    def whole_program(self) -> str:
        """Returns the one program that all servers run, once they all vote."""
        until("all servers vote", lambda: all(self.raft_voters(host) == set(self.servers) for host in self.servers))
        units = {self.unit(host) for host in self.servers}
        expect(len(units) == 1, "the servers run both programs")
        return units.pop()

    def answers(self) -> list[list[str]]:
        logs = [self.log(name) for name in self.processes if name.startswith("resolver-")]
        return [line.split() for log in logs for line in log.split("\n")[:-1]]

    def expect_no_harm(self, services: Sequence[str] = ("web", "db", "consul")) -> str:
        outcome = self.workload.outcome()
        exits = self.crashes(*self.servers, CLIENT, OPERATOR)
        # A server that refuses to start exits with 1, which some faults provoke.
        crashes = [(host, code) for host, code in exits if code != 1 or self.has_panicked(host)]
        expect(not crashes, f"agents have crashed, with these exit codes: {crashes}")
        expect(outcome.lost == 0, f"{outcome.lost} writes are lost")
        expect(outcome.is_lock_kept and not outcome.has_two_holders, "the lock has changed its holder")
        answers = [it for it in self.answers() if it[0] in services]
        denied = [name for name, code in answers if code == NXDOMAIN]
        expect(answers and not denied, f"{len(denied)} of {len(answers)} answers are NXDOMAIN, for {set(denied)}")
        return f"0 of {outcome.acknowledged} writes lost, one lock holder, 0 of {len(answers)} answers NXDOMAIN"

    def pause_since(self, began: float, host: str) -> float:
        writes = [at for at, key in self.workload.reports(host) if key.startswith("written/") and at > began]
        return max(later - earlier for earlier, later in pairwise([began, *writes]))


def round_trips(site: Site, times: int, is_verbose: bool) -> None:
    pauses: dict[tuple[str, str], list[float]] = {(to, host): [] for to in OTHER for host in (CLIENT, OPERATOR)}
    with site, Supervisor(site):
        site.prepare()
        for to in list(OTHER) * times:
            began = time.monotonic()
            done = site.migrate(to)
            if is_verbose:
                print(done.stdout, done.stderr, flush=True)
            expect(done.returncode == 0 and site.whole_program() == to, done.stdout + done.stderr)
            summary = site.expect_no_harm()
            for host in (CLIENT, OPERATOR):
                pauses[to, host].append(site.pause_since(began, host))
        print(f"{len(site.servers)} servers, {times} times there and back: {summary}")
        for (to, host), seconds in pauses.items():
            figures = f"median {statistics.median(seconds):.1f} s, longest {max(seconds):.1f} s"
            print(f"  pause on the way to {to}, at the client of {site.unit(host)}: {figures}", flush=True)
