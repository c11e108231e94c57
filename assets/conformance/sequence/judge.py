"""Compares the observations of both programs, and excuses the differences that compat.md explains."""

import re
import tomllib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from conformance import later, normalise
from conformance.sequence.generate import EXTERNAL_NODES, Case
from conformance.sequence.side import Observation

HERE = Path(__file__).resolve().parent


@dataclass
class Known:
    """An entry of known.toml."""

    name: str
    step: str
    shows: str
    after: str = ""
    splits_states: bool = False

    def explains(self, case: Case, lines: Sequence[str]) -> bool:
        has_cause = re.search(self.after, "\n".join(map(str, case.steps)))
        is_at_step = re.search(self.step, str(case.steps[-1]))
        judged = lines[:1] if self.splits_states else lines
        return bool(has_cause and is_at_step) and all(re.search(self.shows, line) for line in judged)


def checks_in(value: Any) -> Iterator[dict[str, Any]]:
    if isinstance(value, dict) and "CheckID" in value:
        yield value
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from checks_in(inner)


def refresh_checks(seen: Observation) -> None:
    """Consul leaves the old name and tags of a service in its checks. Quorate must have the current ones."""
    for read, answer in seen.items():
        for check in checks_in(answer):
            if read.endswith("agent/checks"):
                services = seen[f"{check['Node']} agent/services"]["body"]
            else:
                node = seen.get(f"catalog/node/{check['Node']}", {}).get("body")
                services = node["Services"] if isinstance(node, dict) else {}
            if service := services.get(check["ServiceID"]):
                check.update(ServiceName=service["Service"], ServiceTags=service["Tags"] or [])


def level_checks(seen: Observation) -> None:
    for check in checks_in(seen):
        # No agent writes the checks of an external node again, so both programs may have old tags there.
        check["ServiceTags"] = [] if check["Node"] in EXTERNAL_NODES else check["ServiceTags"] or []
        # Consul reports no type for a check from a configuration file, so types are not compared.
        del check["Type"]


class Judge:
    def __init__(self) -> None:
        self.additions = later.load((HERE.parent / "later.toml").read_text())
        self.known = [Known(**it) for it in tomllib.loads((HERE / "known.toml").read_text())["difference"]]

    def differences(self, theirs: Observation, ours: Observation) -> list[str]:
        refresh_checks(theirs)
        level_checks(theirs)
        level_checks(ours)
        unequal = [read for read in theirs if theirs[read] != ours[read]]
        earlier = {read: later.without(self.additions, ours[read], theirs[read]) for read in unequal}
        return [line for read in unequal for line in normalise.differences(theirs[read], earlier[read], read)]

    def explain(self, case: Case, lines: Sequence[str]) -> Known | None:
        return next((it for it in self.known if it.explains(case, lines)), None)
