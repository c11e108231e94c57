"""Runs the events on both programs side by side, and prints the table."""

import argparse
import contextlib
import queue
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from lab.http_client import StatusError
from lab.launcher import ExitedError

from ..testbed import Testbed
from ..trials import WrongError, drain
from .events import EVENTS, Event
from .judge import COLUMNS, Outcome, cells, worse_columns
from .observation import CALM_S, Observation
from .site import Site


@dataclass
class Run:
    name: str
    kind: str
    number: int
    # None until the run has been measured.
    outcome: Outcome | None = None

    @property
    def label(self) -> str:
        return f"{self.name}-{self.kind}-{self.number}"


def measure(site: Site, event: Event) -> Outcome:
    site.recover()
    with Observation(site) as seen:
        seen.begin()
        figure_s = event.happen(site, seen)
        seen.await_calm(CALM_S)
    site.check_crashes()
    return seen.outcome(figure_s)


def keep_logs(site: Testbed, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for name in site.processes:
        shutil.copy(site.log_file(name), directory)


def work(agent: str, runs: queue.SimpleQueue[Run], out: Path | None) -> None:
    """Uses one cluster for run after run, and a new one after a failure or a move of its agents."""
    with contextlib.ExitStack() as lab:
        site = None
        for run in drain(runs):
            began = time.monotonic()
            try:
                if site is None:
                    site = lab.enter_context(Site(agent))
                    site.assemble()
                run.outcome = measure(site, EVENTS[run.name])
                lines = [", ".join(f"{name} {it.text}" for name, it in zip(COLUMNS, cells([run.outcome]), strict=True))]
                lines += [f"{count} times {error}" for error, count in run.outcome.errors.most_common(3)]
            except (WrongError, ExitedError, StatusError, TimeoutError, subprocess.TimeoutExpired) as error:
                lines = [f"FAILED: {error}", *getattr(error, "__notes__", [])]
            head = f"{time.strftime('%T')} {run.label}, {time.monotonic() - began:.0f} s: "
            print(head + "\n    ".join(lines) + "\n", end="", file=sys.stderr, flush=True)
            if site and out:
                keep_logs(site, out / run.label)
            if run.outcome is None or EVENTS[run.name].moves_agents:
                lab.close()
                site = None


def perform(agents: dict[str, str], runs: Sequence[Run], jobs: int, out: Path | None) -> None:
    queues = {kind: queue.SimpleQueue[Run]() for kind in agents}
    for run in sorted(runs, key=lambda it: EVENTS[it.name].moves_agents):
        queues[run.kind].put(run)
    with ThreadPoolExecutor(jobs) as pool:
        # Only `jobs` workers run at a time. The others start when the queue of a running worker's program is empty.
        workers = [pool.submit(work, agents[kind], queues[kind], out) for _ in range(jobs) for kind in agents]
        try:
            for worker in workers:
                worker.result()
        finally:
            for waiting in queues.values():
                list(drain(waiting))


def report(name: str, kinds: Sequence[str], runs: Sequence[Run]) -> bool:
    """Prints the rows of an event. Returns whether each run was measured, and no cell is worse than Consul's."""
    outcomes = {kind: [it.outcome for it in runs if it.kind == kind and it.outcome] for kind in kinds}
    unmeasured = [it.label for it in runs if not it.outcome]
    is_compared = len(kinds) == 2 and not unmeasured
    worse = worse_columns(outcomes["Quorate"], outcomes["Consul"]) if is_compared else []
    if unmeasured:
        verdict = f"FAILED: {', '.join(unmeasured)}"
    elif worse:
        verdict = f"WORSE: {', '.join(worse)}"
    else:
        verdict = "no worse" if is_compared else "not compared"
    for kind in kinds:
        texts = [it.text for it in cells(outcomes[kind])]
        row = [name, kind, *texts, verdict] if kind == kinds[0] else ["", kind, *texts, ""]
        print(f"| {' | '.join(row)} |")
    return not unmeasured and not worse


def run(agents: dict[str, str], args: argparse.Namespace) -> bool:
    if unknown := set(args.names) - set(EVENTS):
        sys.exit(f"no such event: {', '.join(sorted(unknown))}; there are: {', '.join(EVENTS)}")
    names = [it for it in dict.fromkeys(args.names or EVENTS) if EVENTS[it].is_quick or not args.quick]
    if not names:
        sys.exit("no event fits these flags")
    agents = {kind: agent for kind, agent in agents.items() if args.kind in (None, kind)}
    runs = [Run(name, kind, number) for number in range(1, args.times + 1) for name in names for kind in agents]
    perform(agents, runs, args.jobs, args.out)
    print(f"| event | program | {' | '.join(COLUMNS)} | verdict |\n{'|---' * (len(COLUMNS) + 3)}|")
    verdicts = [report(name, list(agents), [it for it in runs if it.name == name]) for name in names]
    return all(verdicts)
