"""Compares what a phase has cost Quorate with what it has cost Consul."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from .plan import DOMAIN_DNS, KINDS, RECURSOR_DNS

# A program that fails a larger share of a kind does not answer it, and its count is a matter of timing.
ANSWERED_FAILING_MAX = 0.05
# A query is sent once, and the kernel drops datagrams while a busy machine keeps an agent waiting.
TOLERATED_SHARES = {DOMAIN_DNS: 0.01, RECURSOR_DNS: 0.01}
FIGURES = ("log, bytes", "CPU, ms", "memory, MiB")


class Tally(NamedTuple):
    total: int
    # The number of failures for each reason.
    reasons: Mapping[str, int]

    @property
    def failed(self) -> int:
        return sum(self.reasons.values())

    @property
    def is_answered(self) -> bool:
        return self.failed <= self.total * ANSWERED_FAILING_MAX


@dataclass(frozen=True)
class Outcome:
    """The cost of one phase."""

    tallies: Mapping[str, Tally]
    # One for each of `FIGURES`.
    figures: tuple[int, int, int]


def unanswered_kinds(outcome: Outcome) -> list[str]:
    return [kind for kind in KINDS if not outcome.tallies[kind].is_answered]


def worse_kinds(ours: Outcome, theirs: Outcome) -> list[str]:
    def is_worse(kind: str) -> bool:
        our, their = ours.tallies[kind], theirs.tallies[kind]
        tolerance = our.total * TOLERATED_SHARES.get(kind, 0)
        return their.is_answered and our.failed > their.failed + tolerance

    return list(filter(is_worse, KINDS))


def larger_figures(ours: Outcome, other: Outcome, factor: float = 1) -> list[str]:
    """Returns the figures that exceed `factor` times the other's."""
    pairs = zip(FIGURES, ours.figures, other.figures, strict=True)
    return [name.split(",")[0] for name, our, their in pairs if our > their * factor]
