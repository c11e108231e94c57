"""Compares the rows of `width` with the tables of the manual, which tests generate from those of the programs."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from bench.secured import DATACENTER
from bench.width.rows import Command, Request, Row

DOCS = Path(__file__).parents[2] / "docs"

# The entries that have no row, with the reason.
UNMEASURED = {
    "works once in the life of a cluster": ("PUT /v1/acl/bootstrap", "agent acl bootstrap"),
    "stops or removes an agent, or needs another server": (
        *("PUT /v1/agent/leave", "PUT /v1/agent/force-leave/…", "DELETE /v1/operator/raft/peer"),
        *("POST /v1/operator/raft/transfer-leader", "agent leave", "agent force-leave"),
        *("agent operator raft remove-peer", "agent operator raft transfer-leader"),
        *("console restart", "console migrate"),
    ),
    "changes the files of a stopped agent": (
        *("agent data set-aside", "agent data write", "agent snapshot unpack", "agent secure install"),
    ),
    "runs until it is stopped": (
        *("agent agent", "agent monitor"),
        *("console agent", "console demo", "console record", "console replay"),
    ),
    "has the rows of the open screens": ("console open",),
}


def table(page: str, name: str) -> list[list[str]]:
    """Returns the cells of each row of a generated table, without their backticks."""
    text = (DOCS / page).read_text().partition(f"<!-- generated: {name} -->")[2].partition("<!-- end -->")[0]
    rows = [[cell.strip(" `") for cell in line.strip("|").split("|")] for line in text.strip().splitlines()]
    if len(rows) < 3:
        raise ValueError(f"{page} has no table of {name}")
    return rows[2:]


def entries() -> list[str]:
    """Returns the beginning of a row's name for each endpoint, command, verb and page."""
    endpoints = table("http-api.md", "endpoints")
    verbs = [re.sub(r" [A-Z\[.].*", "", row[0]) for row in table("console-reference.md", "verbs")]
    return [
        *(f"{method} {path}" for path, methods, *_ in endpoints for method in methods.split(", ")),
        *(f"agent {row[0]}" for row in table("commands.md", "commands")),
        *(verb for verb in verbs if verb != "console get"),
        *(f"GET /ui/{DATACENTER}/{row[1].removeprefix('/ui/DC/')}" for row in table("web.md", "pages")),
    ]


def entry_of(row: Row, candidates: Iterable[str]) -> str | None:
    """Returns the longest entry that a row measures."""

    def matches(entry: str) -> bool:
        if isinstance(row, Command):
            return f"{row.name} ".startswith(f"{entry} ")
        assert isinstance(row, Request)
        request = row.text.partition("?")[0]
        if entry.endswith("…"):
            return request.startswith(entry.removesuffix("…"))
        return request == entry or (entry.startswith("GET /ui/") and request.startswith(f"{entry}/"))

    return max(filter(matches, candidates), key=lambda entry: (len(entry), not entry.endswith("…")), default=None)


def mismatches(rows: Sequence[Row]) -> list[str]:
    known = entries()
    measured = {row.name: entry_of(row, known) for row in rows}
    excused = {entry for group in UNMEASURED.values() for entry in group}
    return [
        *(f"{entry} has no row" for entry in known if entry not in {*measured.values(), *excused}),
        *(f"{name} is in no table" for name, entry in measured.items() if entry is None),
        *(f"{entry} is excused, but is in no table" for entry in excused - set(known)),
    ]
