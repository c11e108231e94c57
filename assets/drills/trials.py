"""Runs each drill of the console many times, in several labs at once, and counts the outcomes."""

import contextlib
import queue
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from lab.cluster import until
from lab.launcher import ExitedError

from .screen import Screen
from .testbed import CLIENT, FAR_SERVERS, SERVERS, Maker, Testbed

USUAL = ("client", "balancer", "tunnel")
# Shortens two waits of production that no drill depends on.
SETTINGS = {"autopilot": {"server_stabilization_time": "1s"}, "performance": {"leave_drain_time": "1s"}}

Done = subprocess.CompletedProcess[str]


class WrongError(Exception):
    """A program did or said something that contradicts the real state of the cluster."""


def expect(holds: object, otherwise: str, done: Done | None = None) -> None:
    if not holds:
        error = WrongError(otherwise)
        if done:
            error.add_note(f"exit code {done.returncode}\n{done.stdout}{done.stderr}")
        raise error


@dataclass(frozen=True)
class Trial:
    cluster: Testbed
    is_ours: bool
    routes: Sequence[str]
    number: int

    @property
    def at(self) -> str:
        """The route of this run. A drill that changes the cluster takes one route in each run, in turn."""
        return self.routes[self.number % len(self.routes)]

    def everywhere(self, judge: Callable[[str], None]) -> None:
        """Calls `judge` with all routes at once, which suits a drill that only reads."""
        with ThreadPoolExecutor(len(self.routes)) as pool:
            list(pool.map(judge, self.routes))

    def screen(self, at: str, token: str = "read-only") -> Screen:
        return Screen(self.cluster, *self.cluster.console_at(at, token))


@dataclass(frozen=True)
class Drill:
    judge: Callable[[Trial], None]
    routes: Sequence[str] = USUAL
    is_quick: bool = False
    is_federated: bool = False
    is_only_ours: bool = False

    @property
    def name(self) -> str:
        return self.judge.__name__.replace("_", "-")


@dataclass
class Run:
    drill: Drill
    kind: str
    number: int
    outcome: str = "not run"
    seconds: float = 0


def recover(cluster: Testbed) -> None:
    """Starts the servers that are down, and waits until all vote and have a new write."""
    for host in cluster.stopped():
        cluster.start(host)
    until("all servers replicate", lambda: cluster.replicas() == set(SERVERS))
    for host in (*SERVERS, CLIENT):
        until("all are alive", lambda: [it["Status"] for it in cluster.ask("agent/members", host) or []] == [1] * 4)  # noqa: B023
    cluster.settle()


def drain[T](runs: queue.SimpleQueue[T]) -> Iterator[T]:
    with contextlib.suppress(queue.Empty):
        while True:
            yield runs.get_nowait()


def work(make: Maker, name: str, runs: queue.SimpleQueue[Run]) -> None:
    """Uses one cluster for run after run, and a new one after a failure."""
    with contextlib.ExitStack() as lab:
        cluster = None
        is_federated = False
        for run in drain(runs):
            began = time.monotonic()
            stage = "lab failed"
            try:
                if cluster is None or is_federated != run.drill.is_federated:
                    lab.close()
                    cluster = lab.enter_context(make(name, False))
                    is_federated = run.drill.is_federated
                    (cluster.federate if is_federated else cluster.form)(SETTINGS)
                recover(cluster)
                for route in run.drill.routes:
                    cluster.open_gateway(route)
                stage = "wrong"
                run.drill.judge(Trial(cluster, run.kind == "Quorate", run.drill.routes, run.number))
                # Crashes are checked now, because the next run would start a crashed agent again.
                cluster.check_crashes(*SERVERS, CLIENT, *FAR_SERVERS)
                run.outcome = "right"
            except (WrongError, ExitedError, TimeoutError, subprocess.TimeoutExpired) as error:
                run.outcome = f"{stage} ({error})"
                head = f"FAILED {run.drill.name} {run.number} on {run.kind}: {run.outcome}"
                if cluster and "writer" in cluster.processes:
                    head += (
                        f"\nanswers to the writer: {dict(Counter(it[1] for it in cluster.writes() if it[0] > began))}"
                    )
                print("\n".join([head, *getattr(error, "__notes__", [])]), file=sys.stderr, flush=True)
                cluster = None
            run.seconds = time.monotonic() - began


def cell(runs: Sequence[Run]) -> str:
    if not runs:
        return "does not apply"
    counts = ", ".join(f"{count} {outcome}" for outcome, count in Counter(it.outcome for it in runs).most_common())
    return f"{counts}; {sum(it.seconds for it in runs) / len(runs):.0f} s each"


def run_all(makers: dict[str, Maker], drills: Sequence[Drill], times: int, jobs: int) -> bool:
    runs = [Run(drill, kind, number) for number in range(times) for drill in drills for kind in makers]
    runs = [it for it in runs if it.kind == "Quorate" or not it.drill.is_only_ours]
    queues = {kind: queue.SimpleQueue[Run]() for kind in makers}
    for run in sorted(runs, key=lambda it: it.drill.is_federated):
        queues[run.kind].put(run)
    with ThreadPoolExecutor(jobs) as pool:
        # Only `jobs` workers run at a time. The others start when the queue of a running worker's program is empty.
        workers = [pool.submit(work, makers[kind], f"lab{n}", queues[kind]) for n in range(jobs) for kind in makers]
        try:
            for worker in workers:
                worker.result()
        finally:
            for waiting in queues.values():
                list(drain(waiting))
    print(f"| drill | at | {' | '.join(makers)} |\n|---|---|{'---|' * len(makers)}")
    for drill in drills:
        cells = [cell([it for it in runs if it.drill is drill and it.kind == kind]) for kind in makers]
        print(f"| {drill.name} | {', '.join(drill.routes)} | {' | '.join(cells)} |")
    return bool(runs) and all(it.outcome == "right" for it in runs)
