"""Runs a case on Consul and on Quorate in lockstep, up to the first step after which they differ."""

import contextlib
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from operator import methodcaller
from pathlib import Path
from subprocess import TimeoutExpired

from conformance.compare import READ_RETRY_S
from conformance.sequence.cluster import Cluster, Observation
from conformance.sequence.generate import Case
from conformance.sequence.judge import Judge
from lab.isolation import isolate_thread
from lab.launcher import ExitedError


class SideError(Exception):
    """An agent has exited, or does not answer."""

    def __init__(self, side: str, cause: Exception) -> None:
        super().__init__(f"{side} fails: {cause}")
        self.side = side


@dataclass
class Outcome:
    # The steps that were run.
    case: Case
    # The differences after the last of them that have no verdict.
    lines: list[str] = field(default_factory=list)
    known: Counter[str] = field(default_factory=Counter)
    # Only Consul has exited or stopped answering, which says nothing about Quorate.
    is_void: bool = False
    # An earlier run of the case has differed.
    is_unsteady: bool = False


class Pair:
    def __init__(self, stack: contextlib.ExitStack, programs: dict[str, str], has_acls: bool) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sequence-")))
        self.sides = {}
        for name, program in programs.items():
            cluster = stack.enter_context(contextlib.closing(Cluster(program, directory / name, has_acls)))
            self.sides[name] = cluster, stack.enter_context(ThreadPoolExecutor(1, initializer=isolate_thread))

    def both(self, call: Callable[[Cluster], Observation]) -> tuple[Observation, Observation]:
        calls = {name: thread.submit(call, cluster) for name, (cluster, thread) in self.sides.items()}
        for name, running in calls.items():
            if isinstance(error := running.exception(), OSError | ExitedError | TimeoutExpired):
                raise SideError(name, error)
        return calls["Consul"].result(), calls["Quorate"].result()

    def settle(self, host: str, judge: Judge) -> list[str]:
        """Returns the differences that remain when the state has had time to spread."""
        deadline = time.monotonic() + READ_RETRY_S
        pause_s = 0.02
        while True:
            is_final = time.monotonic() > deadline
            lines = judge.differences(*self.both(methodcaller("observe", host)))
            if is_final or not lines:
                return lines
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 1)


def run(case: Case, consul: str, agent: str, judge: Judge) -> Outcome:
    outcome = Outcome(replace(case, steps=()))
    with contextlib.ExitStack() as stack:
        # If both sides fail, the first is reported.
        pair = Pair(stack, {"Quorate": agent, "Consul": consul}, case.has_acls)
        try:
            pair.both(methodcaller("form"))
            for count, step in enumerate(case.steps, 1):
                outcome.case = replace(case, steps=case.steps[:count])
                of_answer = judge.differences(*pair.both(methodcaller("perform", step)))
                of_state = pair.settle(step.host, judge)
                lines = of_answer + of_state
                if not lines:
                    continue
                known = judge.explain(outcome.case, of_answer or of_state)
                if not known:
                    return replace(outcome, lines=lines)
                outcome.known[known.name] += 1
                if known.splits_states:
                    return outcome
                if of_state:
                    return replace(outcome, lines=of_state)
        except SideError as error:
            outcome.lines = [str(error)]
            outcome.is_void = error.side == "Consul"
    return outcome
