"""Takes both programs through the steps of a case, and compares them after each."""

import re
import subprocess
import tempfile
import time
import tomllib
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from conformance import later, normalise
from conformance.start.generate import Case, Step
from conformance.start.host import Host, Observation
from lab.http_client import HTTP_ERRORS
from lab.isolation import isolate_thread

HERE = Path(__file__).resolve().parent
PAUSE_S = 0.25
ADDITIONS = later.load((HERE.parent / "later.toml").read_text())


@dataclass
class Known:
    """An entry of known.toml."""

    manual: str
    cause: str
    shows: str
    feature: str = "base"


KNOWN = [Known(**it) for it in tomllib.loads((HERE / "known.toml").read_text())["difference"]]


@dataclass(frozen=True)
class Bench:
    consul: str
    agent: str
    certificates: Path
    directory: Path


@dataclass
class Outcome:
    case: Case
    # The edits and verbs so far.
    story: list[str] = field(default_factory=list)
    # The differences that nothing explains.
    lines: list[str] = field(default_factory=list)
    known: list[Known] = field(default_factory=list)
    is_refused: bool = False


def explain(features: Sequence[str], story: Sequence[str], lines: Sequence[str]) -> list[Known]:
    """Returns the entries that explain the lines, or none if a line is left over."""
    caused = [it for it in KNOWN if it.feature in features and re.search(it.cause, "\n".join(story), re.M)]
    found = [next((it for it in caused if re.search(it.shows, line)), None) for line in lines]
    return [] if None in found else [it for it in caused if it in found]


def refusals(verb: str, theirs: str | None, ours: str | None) -> list[str]:
    if ours and ours.startswith("CRASH"):
        return [f"Quorate crashes: {ours}"]
    if (theirs is None) == (ours is None):
        return []
    kind = "reload" if verb == "reload" else "start"
    return [f"only Consul refuses to {kind}: {theirs}" if ours is None else f"only Quorate refuses to {kind}: {ours}"]


def differences(theirs: Observation, ours: Observation) -> list[str]:
    if "exited" in theirs or "exited" in ours:
        return refusals("start", theirs.get("exited"), ours.get("exited"))
    earlier = {key: later.without(ADDITIONS, value, theirs.get(key), ".body") for key, value in ours.items()}
    return list(normalise.differences(theirs, earlier))


class Pair:
    """The host of Consul and that of Quorate, each with a thread that has its loopback."""

    def __init__(self, case: Case, bench: Bench, stack: ExitStack) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=bench.directory)))
        directory.chmod(0o755)
        self.sides: list[tuple[ThreadPoolExecutor, Host]] = []
        for name in "consul", "quorate":
            thread = stack.enter_context(ThreadPoolExecutor(1, initializer=isolate_thread))
            host = thread.submit(Host, case, directory / name, bench.certificates).result()
            stack.callback(host.close)
            self.sides.append((thread, host))

    def each[T](self, theirs: Callable[[Host], T], ours: Callable[[Host], T] | None = None) -> tuple[T, T]:
        actions = theirs, ours or theirs
        first, second = (thread.submit(act, host) for (thread, host), act in zip(self.sides, actions, strict=True))
        # Waits for the second thread, since an error of the first would close the hosts while that one runs.
        second.exception()
        return first.result(), second.result()

    def converge(self, patience_s: float) -> list[str]:
        """Compares the hosts until they agree, and returns the differences that remain.

        `patience_s` is counted in pauses, not by the clock, so a stalled machine does not use it up.
        """
        lines: list[str] = []
        for _ in range(round(patience_s / PAUSE_S)):
            is_complete = all(self.each(Host.has_called_all_handlers))
            lines = differences(*self.each(Host.observe))
            if is_complete and not lines:
                break
            time.sleep(PAUSE_S)
        return lines


def run(case: Case, bench: Bench, patience_s: float) -> Outcome:
    outcome = Outcome(case, [f"{name} missing" for name in case.late_files()])
    with ExitStack() as stack:
        pair = Pair(case, bench, stack)
        for step in case.steps:
            try:
                lines = take(step, pair, bench, outcome, patience_s)
            except (*HTTP_ERRORS, subprocess.TimeoutExpired) as error:
                lines = [f"no answer: {type(error).__name__}: {error}"]
            outcome.known = explain(case.features, outcome.story, lines)
            outcome.lines = [] if outcome.known else lines
            if lines or outcome.is_refused:
                break
    return outcome


def take(step: Step, pair: Pair, bench: Bench, outcome: Outcome, patience_s: float) -> list[str]:
    pair.each(partial(Host.prepare, step=step))
    for edit in step.edits:
        # One program may lack a file that the other has written.
        if all(pair.each(partial(Host.can_edit, edit=edit))):
            description, _ = pair.each(partial(Host.edit, edit=edit))
            outcome.story += [description] if description else []
    outcome.story.append(step.verb)
    is_first = step.verb == "start"
    is_all_consul = is_first and outcome.case.has_takeover()
    if step.verb == "reload":
        reasons = pair.each(Host.reload)
    else:
        program = bench.consul if is_all_consul else bench.agent
        reasons = pair.each(partial(Host.start, program=bench.consul), partial(Host.start, program=program))
    if reasons != (None, None):
        lines = refusals(step.verb, *reasons)
        outcome.is_refused = not lines
        return lines
    if is_first:
        pair.each(Host.use)
    if is_all_consul:
        # Nothing is compared while both sides run Consul, but `observe` records each host's node ID.
        pair.each(Host.observe)
        return []
    lines = pair.converge(patience_s)
    return lines if lines or is_first else differences(*pair.each(Host.try_reset))
