"""The soak: rounds of churn between jumps of all clocks. Fails if resources or answers drift. See README.md."""

import argparse
import contextlib
import math
import os
import shutil
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from lab import programs
from lab.credentials import TOKEN
from lab.launcher import Settings, wait_for

from ..screen import Screen
from ..testbed import CLIENT, OPERATOR, SERVERS, Testbed
from . import churn, curves, questions, warm_up
from .application import PATIENCE_S, Application
from .churn import Round
from .clock import Clock
from .curves import Curve

# A jump exceeds the longest retention of an agent, the 72 hours of a failed member. A year has 73 of them.
JUMP_DAYS = 5
# Each quarter of a curve needs a few samples.
ROUNDS_MIN = 12
# The host of the member that joins under a new name in each round.
VISITOR = OPERATOR
# Every so many visitors one is a server. A year has more of them than the console's timeline has rows.
SERVER_EVERY = 2
SCREENS = "1234567890"
# With the defaults, a year of this load would compact the log once or never.
SETTINGS: Settings = {"raft_snapshot_threshold": 256, "raft_trailing_logs": 256}
# The growth that is no drift. The Raft log grows and shrinks by whole segments.
ALLOWANCES = {"memory, MiB": 6, "descriptors": 8, "threads": 4, "files, MiB": 1, "Raft log, MiB": 64}


class Site(Testbed):
    """The cluster of the drills, on a clock that jumps."""

    def __init__(self, agent: str, console: str, days: float) -> None:
        super().__init__("soak", agent, console)
        self.host_count = 5
        self.certificate_days += math.ceil(days)
        self.clock = Clock(self.directory)
        # The allocator returns free pages at once, so that the resident memory follows the memory in use.
        self.env["MIMALLOC_PURGE_DELAY"] = "0"

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        super().start(host, [*self.clock.wrapper, *wrapper], agent)

    def write(self, pause: float) -> None:
        """The soak has its own writes, and no writer beside them."""


class Soak:
    def __init__(self, site: Site, screen: Screen, factor: int) -> None:
        self.site = site
        self.screen = screen
        self.factor = factor
        self.application = Application(site, CLIENT)
        self.questions = questions.of_agents(self.application) | questions.of_console(screen)
        self.answers = dict(questions.KNOWN)
        self.failures: list[str] = []
        self.curves: dict[str, Curve] = {}
        self.pids = {name: process.pid for name, process in site.processes.items()}
        self.pids["console"] = int(screen.control("display-message", "-p", "#{pane_pid}"))

    def run(self, rounds: int) -> None:
        churn.settle(self.application)
        began = time.monotonic()
        warm_up.fill_buffers(self.application, [Application(self.site, it) for it in SERVERS], self.screen)
        print(f"warm-up, {time.monotonic() - began:.1f} s", file=sys.stderr)
        for number in range(rounds):
            began = time.monotonic()
            self.play(Round(self.application, number, self.factor))
            memory = [f"{name} {self.curves[f'{name}: memory, MiB'].samples[-1]:.1f}" for name in self.pids]
            print(f"round {number + 1} of {rounds}, {time.monotonic() - began:.1f} s; MiB:", *memory, file=sys.stderr)

    def play(self, current: Round) -> None:
        is_server = current.number % SERVER_EVERY == 1
        self.application.put("kv/round", current.number)
        # Each screen is open during a round, since the console polls only for the screen that it shows.
        self.screen.press(SCREENS[current.number % len(SCREENS)])
        visitor = self.start_visitor(current.number, is_server)
        current.work()
        self.await_visitor(visitor)
        self.ask(current)
        current.remove_nodes()
        self.stop_visitor(visitor, is_server)
        self.sample()
        self.site.clock.jump(JUMP_DAYS * 86_400)
        current.close()

    def start_visitor(self, number: int, is_server: bool) -> str:
        name = churn.name(number, "server" if is_server else "client")
        shutil.rmtree(self.site.directory / VISITOR, ignore_errors=True)
        own = {"node_name": name, "server": is_server, "acl": {"tokens": {"agent": TOKEN}}}
        self.site.configure(VISITOR, own)
        self.site.start(VISITOR)
        return name

    def await_visitor(self, name: str) -> None:
        wait_for(f"{name} is a node", lambda: self.application.get(f"catalog/node/{name}"), PATIENCE_S, 0.2)

    def stop_visitor(self, name: str, is_server: bool) -> None:
        """A client is left to the failure detector and the reaper. A server is removed, as an operator would."""
        self.site.stop(VISITOR, signal.SIGKILL)
        if is_server:
            self.application.put(f"agent/force-leave/{name}")

    def ask(self, current: Round) -> None:
        for text, question in list(self.questions.items()):
            if text not in self.answers:
                self.answers[text] = question(current)
            deadline = time.monotonic() + PATIENCE_S
            while (answer := question(current)) != self.answers[text] and time.monotonic() < deadline:
                time.sleep(0.1)
            if answer != self.answers[text]:
                day = current.number * JUMP_DAYS
                self.failures.append(f"{text}: {answer} on day {day}, instead of {self.answers[text]}")
                print(f"DRIFTS {self.failures[-1]}", file=sys.stderr)
                # Each further round would wait for it again.
                del self.questions[text]

    def sample(self) -> None:
        if self.screen.control("display-message", "-p", "#{pane_dead}").strip() == "1":
            raise ChildProcessError("the console has exited")
        for name, pid in self.pids.items():
            files = set((self.site.directory / name).rglob("*"))
            log = set((self.site.directory / name).glob("raft/log/*"))
            samples = {
                "memory, MiB": curves.memory_mib(pid),
                "descriptors": curves.descriptors(pid),
                "threads": curves.status(pid, "Threads"),
                "files, MiB": curves.size_mib(files - log),
            }
            if name in SERVERS:
                samples["Raft log, MiB"] = curves.size_mib(log)
            for measure, value in samples.items():
                title = f"{name}: {measure}"
                self.curves.setdefault(title, Curve(title, ALLOWANCES[measure])).samples.append(value)

    def report(self, days: float, seconds: float) -> bool:
        print(curves.table(list(self.curves.values()), days))
        cores = sum(map(curves.cpu_ticks, self.pids.values())) / os.sysconf("SC_CLK_TCK") / seconds
        print(f"\n{days:.0f} days in {seconds:.0f} s on {cores:.2f} cores; {self.application.requests} requests")
        print(f"{len(self.questions)} of {len(self.answers)} questions kept their answers")
        drifts = [f"{it.name} grew by {it.growth():.1f}" for it in self.curves.values() if it.drifts()]
        for failure in self.failures + drifts:
            print(f"FAILED {failure}")
        return not self.failures and not drifts


def open_console(site: Site) -> Screen:
    """The console has a home of its own, so that its files can be measured."""
    home = site.directory / "console"
    home.mkdir()
    host, argv = site.console_at(CLIENT, "read-only")
    return Screen(site, host, [*site.clock.wrapper, f"HOME={home}", f"TMPDIR={home}", *argv])


def keep_logs(site: Site, out: Path) -> None:
    out.mkdir(parents=True, exist_ok=True)
    for log in site.directory.glob("*.log"):
        shutil.copy(log, out)


def run(agent: str, console: str, args: argparse.Namespace) -> bool:
    programs.require("cc", "tmux")
    rounds = math.ceil(args.days / JUMP_DAYS)
    if rounds < ROUNDS_MIN or args.churn < 1:
        sys.exit(f"a soak needs --days {ROUNDS_MIN * JUMP_DAYS} or more, and --churn 1 or more")
    days = rounds * JUMP_DAYS
    began = time.monotonic()
    with Site(agent, console, days) as site, contextlib.ExitStack() as stack:
        if args.out:
            stack.callback(keep_logs, site, args.out)
        site.form(SETTINGS)
        soak = Soak(site, stack.enter_context(open_console(site)), args.churn)
        soak.run(rounds)
        return soak.report(days, time.monotonic() - began)
