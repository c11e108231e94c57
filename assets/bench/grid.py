"""The longest pause of a lone writer on three servers, for each round trip and sync time.

The slowness begins on a running cluster; then its leader is killed or stopped. All programs have their default timing.
"""

import argparse
import contextlib
import itertools
import os
import shutil
import signal
import statistics
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from bench import delay
from bench.agents import FAILURES, Agent, BenchError, Http, Run, compile_c, now, settled
from bench.tables import markdown
from bench.throughput import term
from lab import programs
from lab.isolation import isolate, isolate_thread
from lab.launcher import wait_for

CONSUL = "Consul"
ONSET = "slowness begins"
LOSSES = {"killed": signal.SIGKILL, "silent": signal.SIGSTOP}
# The round trip applies to these ports, which carry Raft, forwarded requests and gossip.
PORTS = (8300, 8301, 8302)
BETWEEN_WRITES_S = 0.02
# The writer pauses for this time, because writes renew a leader's lease and can hide that its heartbeats fail.
IDLE_S = 2
# Clusters that start at the same moment would take the cores from those under measurement.
BETWEEN_STARTS_S = 1

interrupted = threading.Event()
starting = threading.Lock()


@dataclass(frozen=True)
class Cell:
    round_trip_ms: int
    sync_ms: int
    program: str

    def patience_s(self) -> float:
        """Returns how long the writer waits for a response before it sends the next write.

        A write at a Consul follower needs less: two round trips, and two syncs each on leader and follower.
        """
        return 0.5 + (2 * self.round_trip_ms + 4 * self.sync_ms) / 1e3


@dataclass
class Trial:
    """The results of one cluster."""

    # The times between acknowledgements, by phase.
    pauses_s: dict[str, list[float]] = field(default_factory=dict)
    # Terms that began before the leader was lost.
    new_terms: int = 0
    error: str = ""


class Writer:
    """Sends one write at a time, or the next after `patience_s`. A late acknowledgement still counts."""

    def __init__(self, server: Agent, patience_s: float) -> None:
        self.server = server
        self.patience_s = patience_s
        self.acknowledged: list[float] = []
        self.is_idle = False

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stopped = threading.Event()

        def write_until_stopped() -> None:
            while not stopped.wait(BETWEEN_WRITES_S):
                if self.is_idle:
                    continue
                attempt = threading.Thread(target=self.write, daemon=True)
                attempt.start()
                attempt.join(self.patience_s)

        threading.Thread(target=write_until_stopped, daemon=True).start()
        try:
            wait_for("the first write", lambda: self.acknowledged)
            yield
        finally:
            stopped.set()

    def idle(self) -> None:
        """Lets the last write end, and sends none for some time."""
        self.is_idle = True
        interrupted.wait(self.patience_s + IDLE_S)
        self.is_idle = False

    def write(self) -> None:
        if Http(self.server.address).writes(f"grid/{len(self.acknowledged)}"):
            self.acknowledged.append(now())

    def pauses_s(self, watch_s: float, limit_s: float) -> list[float]:
        """Returns the pauses from now to the first acknowledgement after `watch_s`, or until one reaches the limit."""
        began = now()
        first = len(self.acknowledged)
        while not interrupted.wait(0.1):
            times = [began, *self.acknowledged[first:]]
            if now() - times[-1] >= limit_s:
                return [limit_s]
            if times[-1] - began >= watch_s:
                return [later - earlier for earlier, later in itertools.pairwise(times)]
        raise BenchError("interrupted")


def leader_of(servers: Sequence[Agent]) -> Agent | None:
    named = [server.http.leader() for server in servers]
    return next((server for server in servers if named.count(server.address) > len(servers) / 2), None)


def measure(cell: Cell, loss: str, options: argparse.Namespace, slow_sync: str, trial: Trial) -> None:
    isolate_thread()
    with contextlib.ExitStack() as stack:
        sync_file = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")), "sync_us")
        run = Run(cell.program, options.paths[cell.program], options, wrapper=[slow_sync, str(sync_file)])
        servers = stack.enter_context(run.starting(3))
        if options.logs:
            name = f"{cell.round_trip_ms}-{cell.sync_ms}-{loss}-{cell.program.replace('/', '_')}"
            stack.callback(keep_logs, servers, options.logs / name)
        servers = settled(servers, hold_s=3)
        writer = Writer(servers[1], cell.patience_s())
        stack.enter_context(writer.running())
        first_term = term(servers[0])

        if cell.round_trip_ms:
            stack.enter_context(delay.between_servers(cell.round_trip_ms * 1000 // 2, PORTS))
        sync_file.write_text(str(cell.sync_ms * 1000))
        trial.pauses_s[ONSET] = writer.pauses_s(options.watch / 2, options.limit)
        if max(trial.pauses_s[ONSET]) < options.limit:
            writer.idle()
            trial.pauses_s[ONSET] += writer.pauses_s(options.watch / 2, options.limit)
        for server in servers:
            server.check_alive()
        trial.new_terms = max(map(term, servers)) - first_term
        if max(trial.pauses_s[ONSET]) >= options.limit:
            return

        leader = wait_for("a leader to lose", lambda: leader_of(servers), options.limit, 0.1)
        survivors = [server for server in servers if server is not leader]
        writer.server = survivors[0]
        leader.process.send_signal(LOSSES[loss])
        trial.pauses_s[loss] = writer.pauses_s(options.watch, options.limit)
        for server in survivors:
            server.check_alive()


def keep_logs(servers: Sequence[Agent], directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for server in servers:
        shutil.copy(server.launcher.log_file(server.name), directory)


def run_trial(cell: Cell, loss: str, options: argparse.Namespace, slow_sync: str) -> Trial:
    trial = Trial()
    with starting:
        if interrupted.wait(BETWEEN_STARTS_S):
            return trial
    try:
        measure(cell, loss, options, slow_sync, trial)
    except FAILURES as error:
        trial.error = f"FAILED {cell}, {loss}: {error}"
    pauses = ", ".join(f"{phase} {longest([trial], phase, options.limit)} s" for phase in trial.pauses_s)
    print(trial.error or f"{cell}: {pauses}", file=sys.stderr)
    return trial


def longest(trials: Sequence[Trial], phase: str, limit_s: float) -> str:
    pauses_s = [pause for trial in trials for pause in trial.pauses_s.get(phase, [])]
    if not pauses_s:
        return ""
    return f"over {limit_s:g}" if max(pauses_s) >= limit_s else f"{max(pauses_s):.2f}"


def print_table(results: dict[Cell, list[Trial]], options: argparse.Namespace) -> None:
    phases = [ONSET, *options.leader]
    rows = []
    for cell, trials in results.items():
        usual_s = [pause for trial in trials for pause in trial.pauses_s.get(ONSET, []) if pause < options.limit]
        row = [str(cell.round_trip_ms), str(cell.sync_ms), cell.program]
        row.append(f"{statistics.median(usual_s):.2f}" if usual_s else "")
        row.append(str(max(trial.new_terms for trial in trials)))
        rows.append(row + [longest(trials, phase, options.limit) for phase in phases])
    head = ["round trip, ms", "sync, ms", "program", "median pause, s", "new terms"]
    print(markdown(head + [f"{phase}, s" for phase in phases], rows))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("assets/bench/grid", description=__doc__)
    add = parser.add_argument
    default = "(default: %(default)s)"
    add("--agent", action="append", metavar="PATH", help="repeatable (default: the release build)")
    add("--only", choices=["quorate", "consul"], help="leave out the other program")
    add("--round-trip", nargs="+", type=int, default=[0, 120, 300, 600], metavar="MS", help=default)
    add("--sync", nargs="+", type=int, default=[0, 100, 400, 1500], metavar="MS", help=f"added to a sync {default}")
    add("--leader", nargs="+", choices=LOSSES, default=list(LOSSES), help="how the leader is lost (default: both)")
    add("--watch", type=float, default=20, metavar="S", help=f"least length of each phase {default}")
    add("--limit", type=float, default=60, metavar="S", help=f"a pause of this length ends a trial {default}")
    add("--reps", type=int, default=1, help=f"repetitions, of which the table has the worst {default}")
    add("--jobs", type=int, default=8 * (os.cpu_count() or 1), help="clusters at a time (default: 8 for each core)")
    add("--logs", type=Path, metavar="DIR", help="keep the servers' logs of the last repetition there")
    options = parser.parse_args()
    if (
        min(*options.round_trip, *options.sync) < 0
        or min(options.watch, options.limit, options.reps, options.jobs) <= 0
    ):
        parser.error("delays must not be negative, and all other numbers must be positive")
    return options


def main() -> int:
    options = parse()
    programs.require("ip", "cc")
    options.paths = {}
    if options.only != "consul":
        given = {path: programs.executable(path) for path in options.agent or []}
        options.paths = given or {"Quorate": programs.built("agent")}
    if options.only != "quorate":
        # Consul is fetched now, because the private network namespace cannot reach Debian's mirror.
        options.paths[CONSUL] = os.environ["QUORATE_REAL_CONSUL"] = programs.real_consul()
    isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"{os.cpu_count()} cores, load {os.getloadavg()[0]:.1f} at the start.\n", flush=True)
    cells = list(itertools.starmap(Cell, itertools.product(options.round_trip, options.sync, options.paths)))
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, ThreadPoolExecutor(options.jobs) as pool:
        slow_sync = compile_c("slow_sync", Path(directory))
        losses = options.leader * options.reps
        try:
            # The slowest cells take longest, so they go first.
            pending = {
                cell: [pool.submit(run_trial, cell, loss, options, slow_sync) for loss in losses]
                for cell in reversed(cells)
            }
            results = {cell: [trial.result() for trial in pending[cell]] for cell in cells}
        finally:
            interrupted.set()
    print_table(results, options)
    errors = [trial.error for trials in results.values() for trial in trials if trial.error]
    print(*errors, sep="\n")
    return 1 if errors else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
