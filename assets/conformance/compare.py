"""Runs a scenario on Consul and Quorate in lockstep, and judges each step by the list of known differences."""

import contextlib
import enum
import os
import re
import time
import tomllib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from conformance import later, normalise
from conformance.side import Side, has_timed_out
from conformance.steps import Answer, Scenario, Step
from conformance.transport import PLAIN
from lab.hosts import Lab

# State needs time to spread, so a read that differs is repeated for this long.
READ_RETRY_S = 6
# Later failures mostly follow from the first ones, and each may cost a time-out.
FAILURES_MAX = 10
# Consul has races of its own, so a scenario starts again if its first failure may be one of them.
ATTEMPTS_MAX = 5
LAB_PREFIX = f"conformance-{os.getpid()}-"


@dataclass
class Known:
    """An entry of differences.toml."""

    scenario: str
    section: str
    step: str
    reason: str
    shows: list[str]

    def explains(self, lines: Sequence[str]) -> bool:
        """Returns whether each line of a difference contains a text of this entry, and each text is in a line."""
        is_covered = all(any(text in line for text in self.shows) for line in lines)
        return bool(lines) and is_covered and all(any(text in line for line in lines) for text in self.shows)


class StaleEntryError(Exception):
    pass


def known_steps(text: str, scenarios: Sequence[Scenario]) -> dict[Step, Known]:
    """Finds the one step that each entry names."""
    found = {}
    for known in (Known(**entry) for entry in tomllib.loads(text).get("difference", [])):
        steps = [step for scenario in scenarios if scenario.name == known.scenario for step in scenario.steps]
        steps = [step for step in steps if (step.section, step.name()) == (known.section, known.step)]
        if len(steps) != 1:
            raise StaleEntryError(f"{known.scenario}, {known.section!r} has {len(steps)} steps {known.step!r}")
        found[steps[0]] = known
    return found


class Verdict(enum.Enum):
    PASS = "the same on both sides"
    KNOWN = "differs as listed"
    DIFF = "differs"
    STALE = "is the same on both sides: remove it from differences.toml"
    CONSUL = "Consul missed the scenario's expectation"


@dataclass
class Result:
    step: Step
    verdict: Verdict
    lines: list[str]
    # Quorate's answer, if it meets the step's expectations but differs from Consul's. Either program may have lost a
    # race, so later attempts compare this answer again.
    disputed: Answer | None = None
    # Whether Quorate has exited or hung. The scenario then fails without another attempt.
    is_fatal: bool = False

    def has_failed(self) -> bool:
        return self.verdict not in (Verdict.PASS, Verdict.KNOWN)

    def may_be_consuls_race(self) -> bool:
        return self.verdict is Verdict.CONSUL or self.disputed is not None


def unmet(step: Step, answer: Answer) -> Iterator[str]:
    """Yields the expectations of the step that the answer misses."""
    if "error" in answer.seen:
        if not step.may_fail:
            yield answer.seen["error"]
        return
    if step.status is not None and answer.status != step.status:
        yield f"expected status {step.status}, got {answer.status or answer.seen}"
    if step.exit is not None and answer.seen.get("exit") != step.exit:
        yield f"expected exit code {step.exit}, got {answer.seen.get('exit')}"
    if step.contains is not None and step.contains not in answer.text:
        yield f"expected {step.contains!r} in {answer.text[:300]!r}"
    try:
        if step.expect and not step.expect(answer):
            yield f"the condition is false for {answer.text[:300]!r}"
    except Exception as error:
        yield f"the condition fails with {error!r} for {answer.text[:300]!r}"
    if step.kind == "blocking" and step.inner:
        yield from unmet(step.inner, answer)
    if step.trigger and answer.trigger:
        success = replace(step.trigger, status=200) if step.trigger.kind == "http" else replace(step.trigger, exit=0)
        yield from (f"trigger: {line}" for line in unmet(success, answer.trigger))


def judge(step: Step, consul: Answer, quorate: Answer, known: Known | None, additions: list[later.Addition]) -> Result:
    theirs, ours = list(unmet(step, consul)), list(unmet(step, quorate))
    lines = [f"Consul: {line}" for line in theirs] + [f"Quorate: {line}" for line in ours]
    if step.may_fail or not ("error" in consul.seen or "error" in quorate.seen):
        lines += normalise.differences(consul.seen, later.without(additions, quorate.seen, consul.seen))
    if consul.seen.get("exit") == quorate.seen.get("exit") == "timeout":
        lines.append("the command timed out on both sides")
    if not lines:
        return Result(step, Verdict.STALE, lines, quorate) if known else Result(step, Verdict.PASS, lines)
    if known and known.explains(lines):
        return Result(step, Verdict.KNOWN, lines)
    if ours:
        return Result(step, Verdict.DIFF, lines)
    return Result(step, Verdict.CONSUL, lines) if theirs else Result(step, Verdict.DIFF, lines, quorate)


def judge_all(
    step: Step, consul: Answer, answers: Sequence[Answer], known: Known | None, additions: list[later.Addition]
) -> Result:
    """Judges Quorate's current answer, and its answers that differed in earlier attempts, against Consul's.

    Otherwise a repetition could hide a race in Quorate.
    """
    results = [judge(step, consul, answer, known, additions) for answer in answers]
    return next((one for one in results if one.has_failed()), results[0])


def retry_s(step: Step) -> float:
    if step.retry is not None:
        return step.retry
    reads = {"http": "GET |HEAD ", "dns": "", "cli": "members|catalog|info|operator raft list|kv get"}
    return READ_RETRY_S if step.kind in reads and re.match(reads[step.kind], step.what) else 0


def is_repeated(results: Sequence[Result], earlier: Sequence[Result]) -> bool:
    """Returns whether the scenario gets another attempt. `earlier` has the failure that ended each earlier one."""
    if any(one.is_fatal for one in results):
        return False
    first = next((one for one in results if one.has_failed()), None)
    return first is not None and first.may_be_consuls_race() and len(earlier) + 1 < ATTEMPTS_MAX


def run(
    scenario: Scenario,
    consul: str,
    quorate: str,
    known: dict[Step, Known],
    additions: list[later.Addition],
    directory: Path,
    earlier: Sequence[Result],
    transport: str = PLAIN,
) -> list[Result]:
    """Runs one attempt of a scenario.

    The attempt ends early if it is to be repeated, if Consul fails an expectation, or after `FAILURES_MAX` failures.
    """
    results: list[Result] = []
    with contextlib.ExitStack() as stack:
        sides = []
        for role, program in ("consul", consul), ("quorate", quorate):
            lab = Lab(f"{LAB_PREFIX}{os.urandom(4).hex()}")
            lab.up(scenario.hosts)
            stack.callback(lab.down)
            sides.append(Side(program, consul, lab, scenario.hosts, directory / role, transport))
            stack.callback(sides[-1].close)
        # Entered last, so that no step starts a process while the labs are removed.
        pool = stack.enter_context(ThreadPoolExecutor(2))
        for step in scenario.steps:
            deadline = time.monotonic() + retry_s(step)
            disputed = [one.disputed for one in earlier if one.step is step and one.disputed]
            while True:
                first, second = pool.map(Side.do, sides, [step, step])
                result = judge_all(step, first, [second, *disputed], known.get(step), additions)
                is_final = time.monotonic() >= deadline or any(side.has_exited(step.host) for side in sides)
                result.is_fatal = result.has_failed() and has_timed_out(second)
                if is_final or result.is_fatal or not result.has_failed():
                    break
                time.sleep(0.25)
            results.append(result)
            has_too_many = sum(one.has_failed() for one in results) >= FAILURES_MAX
            if has_too_many or result.verdict is Verdict.CONSUL or is_repeated(results, earlier):
                break
        # A step notices only a crash or hang of the agent on its own host, so all of Quorate's are checked here.
        if faults := sides[1].faults():
            lines = [f"Quorate: {fault}" for fault in faults]
            results[-1] = Result(results[-1].step, Verdict.DIFF, lines + results[-1].lines, is_fatal=True)
    return results
