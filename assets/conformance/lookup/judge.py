"""Compares the agent's lookups with Go's, and tests the reasons for those that differ."""

import json
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path

from conformance.lookup.generate import Case

type Observe = Callable[[Case], list[str]]


@dataclass(frozen=True)
class Known:
    manual: str
    amend: dict[str, str]
    go: Sequence[str] = ()


KNOWN = [Known(**it) for it in tomllib.loads(Path(__file__).with_name("known.toml").read_text())["difference"]]


@dataclass(frozen=True)
class Difference:
    name: str
    go: str
    agent: str
    # Empty if nothing explains it.
    reasons: Sequence[Known]


def amended(case: Case, reasons: Sequence[Known]) -> Case:
    text = json.dumps(asdict(case))
    for known in reasons:
        for drawn, equivalent in known.amend.items():
            text = text.replace(drawn, equivalent)
    return Case(**json.loads(text))


def agree(case: Case, one: str, other: str) -> bool:
    # The text of a failure is that of the last server, and the agent asks a silent one last.
    are_failures = {one, other} == {"i/o timeout", "failure"}
    return one == other or (are_failures and len(case.used_servers) > 1)


def differences(case: Case, ours: list[str], theirs: list[str], observe_go: Observe) -> list[Difference]:
    """A reason counts only if Go has the agent's outcome once the case is amended as that reason says."""
    differing = [at for at in range(len(ours)) if not agree(case, ours[at], theirs[at])]
    applicable = [it for it in KNOWN if amended(case, [it]) != case]

    @cache
    def outcomes_after(*indexes: int) -> list[str]:
        return observe_go(amended(case, [applicable[it] for it in indexes]))

    def explain(at: int) -> list[Known]:
        """Tries each reason alone, and then all together."""
        allowed = [index for index, it in enumerate(applicable) if not it.go or theirs[at] in it.go]
        for indexes in *([it] for it in allowed), allowed:
            if agree(case, ours[at], outcomes_after(*indexes)[at]):
                return [applicable[it] for it in indexes]
        return []

    return [Difference(case.names[at], theirs[at], ours[at], explain(at)) for at in differing]
