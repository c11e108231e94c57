"""Runs the doctor again and again in a healthy, busy cluster, where each warning is a false alarm."""

import contextlib
import itertools
import os
import statistics
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass, field

from .busy import Busy
from .by_hand import write_script
from .doctor import doctor
from .testbed import SERVERS, Maker, Testbed

DOCTOR_LIMIT_S = 15
PLACES = [place for server in SERVERS for place in ("client", server)]


@dataclass
class Tally:
    seconds: list[float] = field(default_factory=list)
    runs_with_warnings: int = 0
    # For each ID of a finding, the number of the doctor's runs that reported it.
    warnings: Counter[str] = field(default_factory=Counter)
    advice: Counter[str] = field(default_factory=Counter)

    def lines(self) -> list[str]:
        def listed(runs: Counter[str]) -> str:
            return ", ".join(f"{name} {count}" for name, count in runs.most_common()) or "none"

        return [
            f"{len(self.seconds)} runs, {self.runs_with_warnings} with warnings",
            f"duration: median {statistics.median(self.seconds):.1f} s, longest {max(self.seconds):.1f} s",
            f"runs by warning: {listed(self.warnings)}",
            f"runs by advice: {listed(self.advice)}",
        ]


def say(kind: str, *lines: str) -> None:
    # A single write keeps the lines of the Quorate thread and the Consul thread from interleaving.
    sys.stdout.write(f"{time.strftime('%T')} {kind}: " + "\n  ".join(lines) + "\n")
    sys.stdout.flush()


def examine(kind: str, cluster: Testbed, at: str, tally: Tally) -> None:
    findings, seconds = doctor(cluster, at)
    warnings = [it for it in findings if it["severity"] != "advice"]
    for it in warnings:
        say(kind, f"at {at}: {it['severity']} {it['id']} {it['subject']}: {it['evidence']}")
    if seconds >= DOCTOR_LIMIT_S:
        say(kind, f"at {at}: the doctor took {seconds:.1f} s")
    tally.seconds.append(seconds)
    tally.runs_with_warnings += bool(warnings)
    tally.warnings.update({it["id"] for it in warnings})
    tally.advice.update({it["id"] for it in findings if it["severity"] == "advice"})


def conclude(kind: str, busy: Busy, tally: Tally, work: Counter[str]) -> bool:
    cluster = busy.cluster
    sizes = [f"{len(cluster.ask(f'catalog/{it}') or [])} {it}" for it in ("nodes", "services")]
    evidence = [f"{it}: {work[f'done {it}']}, and {work[f'failed {it}']} failures" for it in busy.kinds_of_work]
    defects = [f"FAILED: no {it}" for it in busy.kinds_of_work if not work[f"done {it}"]]
    defects += [f"FAILED: {it} has exited" for it in cluster.processes if not cluster.is_running(it)]
    # Quorate servers create their CA at the first request for its roots, and only the doctor could send one here.
    defects += [f"FAILED: {it} has created a CA" for it in SERVERS if "initialized the CA" in cluster.log(it)]
    say(kind, *tally.lines(), f"catalog: {', '.join(sizes)}", *evidence, *defects)
    return not defects and not tally.runs_with_warnings and max(tally.seconds) < DOCTOR_LIMIT_S


def run_all(makers: dict[str, Maker], nodes: int, minutes: float, every_s: float) -> bool:
    """Runs the drill on each program side by side. An interrupt ends the runs early, with their summary."""
    interrupted = threading.Event()

    def run(kind: str) -> bool:
        with makers[kind]("healthy", False) as cluster, Busy(cluster) as busy:
            scripts = [f"{write_script(cluster, it, 'read-only')} [VERB] [FLAGS]" for it in ("client", *SERVERS)]
            say(kind, f"starting, with logs in {cluster.directory}; the console, or $CONSOLE:", *scripts)
            busy.start(nodes)
            say(kind, f"busy for {minutes:g} minutes, or until: kill {os.getpid()}")
            before = busy.counts()
            tally = Tally()
            end = time.monotonic() + minutes * 60
            for at in itertools.cycle(PLACES):
                due = min(time.monotonic() + every_s, end)
                examine(kind, cluster, at, tally)
                if interrupted.wait(due - time.monotonic()) or time.monotonic() >= end:
                    break
            return conclude(kind, busy, tally, busy.counts() - before)

    def run_and_report(kind: str) -> bool:
        try:
            return run(kind)
        except Exception as error:
            # The failure is printed at once, since its traceback appears only when the other program's run ends.
            say(kind, f"FAILED: {error!r}")
            raise

    # Patroni runs as another user, and must be able to read the files written here.
    os.umask(0o022)
    with ThreadPoolExecutor(len(makers)) as pool:
        runs = [pool.submit(run_and_report, kind) for kind in makers]
        with contextlib.suppress(KeyboardInterrupt):
            wait(runs)
        interrupted.set()
    results = [it.result() for it in runs]
    return all(results)
