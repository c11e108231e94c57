"""Compares the ordinary program beside a neighbour with itself alone, and the neighbour's cost with that to Consul."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ..judge import FIGURES, LOG, Figures, Tally, larger_figures
from .plan import KINDS

P99_FACTOR_MAX = 2
# With fewer, under ten requests would lie above the p99.
SAMPLES_MIN = 1000


class Sample(NamedTuple):
    """The requests of one kind. A failed one has the time until its failure."""

    latencies_ms: Sequence[float]
    tally: Tally


@dataclass(frozen=True)
class Round:
    alone: Mapping[str, Sample]
    beside: Mapping[str, Sample]
    # The requests of the neighbour.
    neighbour: Tally
    figures: Figures


def total(tallies: Iterable[Tally]) -> Tally:
    counts, reasons = 0, Counter[str]()
    for it in tallies:
        counts += it.total
        reasons.update(it.reasons)
    return Tally(counts, reasons)


def p99_ms(samples: Iterable[Sample]) -> float:
    latencies = sorted(latency for it in samples for latency in it.latencies_ms)
    return latencies[math.ceil(len(latencies) * 0.99) - 1]


@dataclass(frozen=True)
class Outcome:
    """The rounds of one scene on one program."""

    rounds: Sequence[Round]

    def p99s_ms(self, kind: str) -> tuple[float, float]:
        """Returns the p99 alone and beside the neighbour, each over all rounds."""
        return p99_ms(it.alone[kind] for it in self.rounds), p99_ms(it.beside[kind] for it in self.rounds)

    @property
    def tallies(self) -> dict[str, Tally]:
        return {
            "alone": total(sample.tally for it in self.rounds for sample in it.alone.values()),
            "beside": total(sample.tally for it in self.rounds for sample in it.beside.values()),
            "neighbour": total(it.neighbour for it in self.rounds),
        }

    @property
    def failing(self) -> list[str]:
        return [name for name, tally in self.tallies.items() if tally.failed]

    @property
    def figures(self) -> Figures:
        """Only the first round has servers that no neighbour has used."""
        return self.rounds[0].figures


def delayed_kinds(outcome: Outcome) -> list[str]:
    p99s = {kind: outcome.p99s_ms(kind) for kind in KINDS}
    return [kind for kind, (alone, beside) in p99s.items() if beside > alone * P99_FACTOR_MAX]


def complaints(outcomes: Mapping[str, Outcome | None], judges_time: bool) -> list[str]:
    """Returns why a scene fails the drill, from the outcome of each program."""
    found = [f"FAILED: {program} was not measured" for program, it in outcomes.items() if not it]
    ours, theirs = outcomes.get("Quorate"), outcomes.get("Consul")
    if theirs and "alone" in theirs.failing:
        found.append("FAILED: Consul fails requests without a neighbour")
    if not ours:
        return found
    if ours.failing:
        found.append(f"FAILED requests: {', '.join(ours.failing)}")
    elif judges_time and ours.tallies["beside"].total < SAMPLES_MIN * len(KINDS):
        found.append("FAILED: too few requests for a p99")
    if judges_time and (kinds := delayed_kinds(ours)):
        found.append(f"DELAYED: {', '.join(kinds)}")
    # The peak of memory depends on how far uploads overlap, and so on time.
    judged = FIGURES if judges_time else [LOG]
    if theirs and (figures := larger_figures(ours.figures, theirs.figures, judged)):
        found.append(f"MORE than Consul: {', '.join(figures)}")
    return found
