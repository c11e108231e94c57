"""Runs a case on Consul and on Quorate in lockstep, up to the first step after which they differ."""

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from dataclasses import dataclass, field, replace
from operator import methodcaller
from subprocess import TimeoutExpired

from conformance.compare import READ_RETRY_S
from conformance.sequence.generate import Case
from conformance.sequence.judge import Judge
from conformance.sequence.side import Observation, SequenceSide
from lab.http_client import HTTP_ERRORS
from lab.isolation import isolate_thread
from lab.launcher import ExitedError


class SideError(Exception):
    """An agent has exited, or does not answer."""

    def __init__(self, side: str, cause: Exception) -> None:
        super().__init__(f"{side} fails: {cause}")
        self.side = side


@dataclass(frozen=True)
class Dispute:
    """Quorate's response and state at a step at which the programs differed, which later runs compare again."""

    step_count: int
    answer: Observation
    state: Observation


@dataclass
class Outcome:
    # The steps that were run.
    case: Case
    # The differences after the last step that no entry of known.toml explains.
    lines: list[str] = field(default_factory=list)
    known: Counter[str] = field(default_factory=Counter)
    # Only Consul has exited or stopped answering, which says nothing about Quorate.
    is_void: bool = False
    # Whether Quorate has exited or stopped answering. The case then fails without another run.
    is_fatal: bool = False
    dispute: Dispute | None = None
    # An earlier run of the case has differed.
    is_unsteady: bool = False


class Pair:
    def __init__(self, stack: contextlib.ExitStack, programs: dict[str, str], case: Case) -> None:
        self.sides = {}
        for name, program in programs.items():
            cluster = stack.enter_context(contextlib.closing(SequenceSide(program, case.has_acls, case.transport)))
            self.sides[name] = cluster, stack.enter_context(ThreadPoolExecutor(1, initializer=isolate_thread))

    def both(self, call: Callable[[SequenceSide], Observation]) -> tuple[Observation, Observation]:
        calls = {name: thread.submit(call, cluster) for name, (cluster, thread) in self.sides.items()}
        for name, running in calls.items():
            if isinstance(error := running.exception(), (*HTTP_ERRORS, ExitedError, TimeoutExpired)):
                raise SideError(name, error)
        return calls["Consul"].result(), calls["Quorate"].result()

    def check_crashes(self, side: str) -> None:
        cluster, _ = self.sides[side]
        try:
            cluster.check_crashes()
        except ExitedError as error:
            raise SideError(side, error) from error

    def settle(self, host: str, judge: Judge, disputed: Sequence[Observation]) -> tuple[list[str], Observation]:
        """Returns the differences that remain when the state has had time to spread, and Quorate's state."""
        deadline = time.monotonic() + READ_RETRY_S
        pause_s = 0.02
        while True:
            is_final = time.monotonic() > deadline
            theirs, ours = self.both(methodcaller("observe", host))
            lines = differences(judge, theirs, [ours, *disputed])
            if is_final or not lines:
                return lines, ours
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 1)


def differences(judge: Judge, theirs: Observation, all_ours: Sequence[Observation]) -> list[str]:
    # The observations are copied, because the judge modifies its arguments.
    lines = (line for ours in all_ours for line in judge.differences(deepcopy(theirs), deepcopy(ours)))
    return list(dict.fromkeys(lines))


def compare(pair: Pair, case: Case, judge: Judge, disputes: Sequence[Dispute], outcome: Outcome) -> None:
    pair.both(methodcaller("form"))
    for count, step in enumerate(case.steps, 1):
        outcome.case = replace(case, steps=case.steps[:count])
        disputed = [it for it in disputes if it.step_count == count]
        theirs, answer = pair.both(methodcaller("perform", step))
        of_answer = differences(judge, theirs, [answer, *(it.answer for it in disputed)])
        of_state, state = pair.settle(step.host, judge, [it.state for it in disputed])
        if not of_answer and not of_state:
            continue
        known = judge.explain(outcome.case, of_answer or of_state)
        if known:
            outcome.known[known.name] += 1
        if known and known.splits_states:
            return
        outcome.lines = of_state if known else of_answer + of_state
        if outcome.lines:
            outcome.dispute = Dispute(count, answer, state)
            return


def run(case: Case, disputes: Sequence[Dispute] = (), *, consul: str, agent: str, judge: Judge) -> Outcome:
    """Runs a case on both programs.

    Consul must also agree with `disputes`, Quorate's differing answers of earlier runs, so that a repetition hides no
    race in Quorate.
    """
    outcome = Outcome(replace(case, steps=()))
    with contextlib.ExitStack() as stack:
        # Quorate comes first, so that its failure is the one reported if both programs fail.
        pair = Pair(stack, {"Quorate": agent, "Consul": consul}, case)
        try:
            try:
                compare(pair, case, judge, disputes, outcome)
            finally:
                # Crashes are checked here, since no request notices one after the last step or during a stop.
                pair.check_crashes("Quorate")
        except SideError as error:
            outcome.lines = [str(error)]
            outcome.is_void = error.side == "Consul"
            outcome.is_fatal = error.side == "Quorate"
    return outcome
