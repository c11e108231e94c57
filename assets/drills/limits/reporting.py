"""Prints the progress of the drill, and its tables."""

import contextlib
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from lab.launcher import ExitedError

from ..hiccups.run import keep_logs
from ..testbed import Testbed
from ..trials import WrongError
from .judge import Tally


def note(label: str, *lines: str) -> None:
    print(f"{time.strftime('%T')} {label}" + "".join(f"\n    {it}" for it in lines) + "\n", end="", file=sys.stderr)


def commonest_reasons(tallies: Mapping[str, Tally]) -> list[str]:
    reasons = {name: Counter(it.reasons).most_common(2) for name, it in tallies.items()}
    return [f"{name}: {count} times {text}" for name in reasons for text, count in reasons[name]]


@contextlib.contextmanager
def noting_failure(site: Testbed, label: str, out: Path | None) -> Iterator[None]:
    """Ends the block at an error of the lab, so that the other labs still run. Keeps the logs in `out`."""
    try:
        yield
    except (WrongError, ExitedError, OSError, subprocess.TimeoutExpired) as error:
        note(f"{label} FAILED: {error}", *getattr(error, "__notes__", []))
    if out:
        keep_logs(site, out / label)


def print_head(columns: Sequence[str]) -> None:
    print(f"\n| {' | '.join(columns)} |\n{'|---' * len(columns)}|")


def print_rows(subject: Sequence[str], cells: Mapping[str, Sequence[str]], complaints: Sequence[str]) -> None:
    """Prints a row for each program. The first also has the subject and the verdict."""
    verdict = "; ".join(complaints) or ("passes" if len(cells) == 2 else "not compared")
    for program, its_cells in cells.items():
        print(f"| {' | '.join([*subject, program, *its_cells, verdict])} |", flush=True)
        subject, verdict = [""] * len(subject), ""
