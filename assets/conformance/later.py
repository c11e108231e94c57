"""Removes from Quorate's answers the additions of Consul releases after 1.8.7, which later.toml lists."""

import re
import tomllib
from dataclasses import dataclass
from typing import Any


@dataclass
class Addition:
    since: str
    what: str
    field: str = ""
    text: str = ""
    row: str = ""
    removed: str = ""
    uses: int = 0


def load(text: str) -> list[Addition]:
    return [Addition(**entry) for entry in tomllib.loads(text)["additions"]]


def without(additions: list[Addition], ours: Any, theirs: Any, path: str = "") -> Any:
    """Returns Quorate's answer without the listed additions. A field that Consul's answer has too is kept."""
    if isinstance(ours, dict):
        other, kept = theirs if isinstance(theirs, dict) else {}, {}
        for key, value in ours.items():
            added = [it for it in additions if it.field and key not in other and re.search(it.field, f"{path}.{key}")]
            if added:
                added[0].uses += 1
            else:
                kept[key] = without(additions, value, other.get(key), f"{path}.{key}")
        return kept
    if isinstance(ours, list):
        for addition in (it for it in additions if it.row and not re.search(it.row, str(theirs))):
            rows = [row for row in ours if not re.search(addition.row, str(row))]
            addition.uses, ours = addition.uses + len(ours) - len(rows), rows
        others = [*(theirs if isinstance(theirs, list) else []), *[None] * len(ours)]
        return [without(additions, value, twin, f"{path}[]") for value, twin in zip(ours, others, strict=False)]
    for addition in additions:
        if addition.text and isinstance(ours, str) and ours != theirs:
            ours, count = re.subn(addition.text, "", ours)
            addition.uses += count
    for addition in additions:
        is_in_theirs = addition.removed and isinstance(theirs, str) and addition.removed in theirs
        if is_in_theirs and theirs.replace(addition.removed, "") == ours:
            addition.uses += 1
            return theirs
    return ours
