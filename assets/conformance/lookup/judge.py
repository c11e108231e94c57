"""Compares the agent's lookups with Go's, and tests the reasons for those that differ."""

import json
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from conformance.lookup.generate import Case

type Observe = Callable[[Case], list[str]]


@dataclass(frozen=True)
class Known:
    manual: str
    treats: list[str]
    like: str


KNOWN = [Known(**it) for it in tomllib.loads(Path(__file__).with_name("known.toml").read_text())["difference"]]


@dataclass(frozen=True)
class Difference:
    name: str
    go: str
    agent: str
    # Empty if nothing explains it.
    reasons: Sequence[Known] = ()


def amended(case: Case, reasons: Sequence[Known]) -> Case:
    text = json.dumps(asdict(case))
    for known in reasons:
        for drawn in known.treats:
            text = text.replace(drawn, known.like)
    return Case(**json.loads(text))


def agree(case: Case, one: str, other: str) -> bool:
    # The text of a failure is that of the last server, and the agent asks a silent one last.
    are_failures = {one, other} == {"i/o timeout", "failure"}
    return one == other or (are_failures and len(case.used_servers) > 1)


def differences(case: Case, ours: list[str], theirs: list[str], observe_go: Observe) -> list[Difference]:
    """A reason counts only if Go has the agent's outcome once the case is amended as that reason says."""
    differing = [at for at in range(len(ours)) if not agree(case, ours[at], theirs[at])]
    applicable = [it for it in KNOWN if amended(case, [it]) != case]
    explained: dict[int, Sequence[Known]] = {}
    for reasons in *([it] for it in applicable), applicable:
        if len(explained) < len(differing):
            outcomes = observe_go(amended(case, reasons))
            explained = {at: reasons for at in differing if agree(case, ours[at], outcomes[at])} | explained
    return [Difference(case.names[at], theirs[at], ours[at], explained.get(at, ())) for at in differing]
