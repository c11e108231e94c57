"""Compares what a phase has cost Quorate with what it has cost Consul."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from .plan import DOMAIN_DNS, KINDS, RECURSOR_DNS

# A program that fails a larger share of a kind does not answer it, and its count is a matter of timing.
ANSWERED_FAILING_MAX = 0.05
# A query is sent once, and the kernel drops datagrams while a busy machine keeps an agent waiting.
TOLERATED_SHARES = {DOMAIN_DNS: 0.01, RECURSOR_DNS: 0.01}
# An agent may report a fault or a limit in a few lines, also where Consul is silent.
REPORT_BYTES = 4 << 10
# Consul logs nothing for a request that hangs. This is room for some lines about each server and each kind of request.
OUTAGE_REPORT_BYTES = 32 << 10
FIGURES = LOG, CPU, MEMORY = ("log", "CPU", "memory")


class Figures(NamedTuple):
    log_bytes: int
    cpu_ms: int
    memory_mib: int


class Tally(NamedTuple):
    total: int
    # The number of failures for each reason.
    reasons: Mapping[str, int]

    def __str__(self) -> str:
        return f"{self.failed} of {self.total}"

    @property
    def failed(self) -> int:
        return sum(self.reasons.values())

    @property
    def is_answered(self) -> bool:
        return self.failed <= self.total * ANSWERED_FAILING_MAX


def tally(total: int, reasons: Iterable[str]) -> Tally:
    """An empty reason is a success."""
    return Tally(total, Counter(filter(None, reasons)))


@dataclass(frozen=True)
class Outcome:
    """The cost of one phase."""

    tallies: Mapping[str, Tally]
    figures: Figures


def unanswered_kinds(outcome: Outcome) -> list[str]:
    return [kind for kind in KINDS if not outcome.tallies[kind].is_answered]


def worse_kinds(ours: Outcome, theirs: Outcome) -> list[str]:
    def is_worse(kind: str) -> bool:
        our, their = ours.tallies[kind], theirs.tallies[kind]
        tolerance = our.total * TOLERATED_SHARES.get(kind, 0)
        return their.is_answered and our.failed > their.failed + tolerance

    return list(filter(is_worse, KINDS))


def report_bytes(other: Outcome) -> int:
    """Returns how much Quorate may log, however little the other run has."""
    return OUTAGE_REPORT_BYTES if unanswered_kinds(other) else REPORT_BYTES


def larger_figures(
    ours: Figures, other: Figures, judged: Sequence[str], factor: int = 1, log_bytes: int = REPORT_BYTES
) -> list[str]:
    """Returns the judged figures that exceed `factor` times the other's. A log of up to `log_bytes` never does."""
    is_larger = {
        LOG: ours.log_bytes > max(other.log_bytes * factor, log_bytes),
        CPU: ours.cpu_ms > other.cpu_ms * factor,
        MEMORY: ours.memory_mib > other.memory_mib * factor,
    }
    return [name for name in judged if is_larger[name]]
