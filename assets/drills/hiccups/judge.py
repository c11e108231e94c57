"""Sums up the runs of an event, and compares Quorate's cells with Consul's."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

# Times vary with the load of the machine, and with the phases of timers and retransmissions.
TOLERANCE_S = 1
COLUMNS = ("locks lost", "writes failed", "longest write", "out of DNS", "own figure")


@dataclass(frozen=True)
class Outcome:
    """The cost of one run."""

    locks: int
    locks_lost: int
    writes: int
    # The answers to the failed writes.
    errors: Counter[str]
    longest_write_s: float
    out_of_dns_s: float
    # None if the event has no figure of its own.
    figure_s: float | None


@dataclass(frozen=True)
class Cell:
    text: str = "-"
    value: float = 0
    tolerance: float = 0


def count(bad: int, total: int) -> Cell:
    return Cell(f"{bad} of {total}", bad) if total else Cell()


def longest(times: Iterable[float | None]) -> Cell:
    measured = [it for it in times if it is not None]
    return Cell(f"{max(measured):.1f} s", max(measured), TOLERANCE_S) if measured else Cell()


def cells(runs: Sequence[Outcome]) -> list[Cell]:
    """Returns a cell for each of `COLUMNS`: the sum of the counts, or the longest of the times."""
    return [
        count(sum(it.locks_lost for it in runs), sum(it.locks for it in runs)),
        count(sum(it.errors.total() for it in runs), sum(it.writes for it in runs)),
        longest(it.longest_write_s for it in runs),
        longest(it.out_of_dns_s for it in runs),
        longest(it.figure_s for it in runs),
    ]


def worse_columns(ours: Sequence[Outcome], theirs: Sequence[Outcome]) -> list[str]:
    pairs = zip(COLUMNS, cells(ours), cells(theirs), strict=True)
    return [column for column, our, their in pairs if our.value > their.value + our.tolerance]
