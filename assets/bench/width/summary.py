"""Prints the results of `width`: how the rows compare with Consul's, and which grow with the cluster."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from bench.tables import Medians, markdown
from bench.width import commands, endpoints
from bench.width.measurement import FIRST, Cost
from bench.width.rows import AT_SERVER

WORST_COUNT = 10
VERB_LIMIT_MS = 1000
# A row grows if its cost rises this many times as much as its answer.
GROWTH_MAX = 3


class Key(NamedTuple):
    size: str
    row: str
    mode: str


type Costs = Mapping[Key, Cost]


def empty_cost(costs: Costs, key: Key) -> float:
    """Returns the cost of a call that does nothing, in the mode of `key`: repeats find the agents awake."""
    if key.row.startswith(("agent ", "console ")):
        return costs[Key(key.size, commands.EMPTY.name, FIRST)].cpu_ms
    empty = endpoints.EMPTY_AT_SERVER if key.row.endswith(AT_SERVER) else endpoints.EMPTY
    return costs[Key(key.size, empty.name, key.mode)].cpu_ms


def verdict(costs: Costs, consul: Costs, key: Key) -> str:
    ours, theirs = costs[key].cpu_ms, consul[key].cpu_ms
    if ours > theirs:
        return "dearer"
    if 2 * ours <= theirs:
        return "at least twice as cheap"
    return "within twice an empty request" if ours <= 2 * empty_cost(costs, key) else "less than twice as cheap"


VERDICTS = ("at least twice as cheap", "within twice an empty request", "less than twice as cheap", "dearer")


def comparison(costs: Costs, consul: Costs) -> Iterator[str]:
    shared = [key for key in costs if key in consul]
    sizes = list(dict.fromkeys(key.size for key in shared))
    verdicts = [(key.size, verdict(costs, consul, key)) for key in shared]
    counts = [[name, *(str(verdicts.count((size, name))) for size in sizes)] for name in VERDICTS]
    yield markdown(["rows that Consul has", *sizes], counts)
    worst = sorted(shared, key=lambda key: consul[key].cpu_ms / max(costs[key].cpu_ms, 1e-6))[:WORST_COUNT]
    rows = [[*key, f"{costs[key].cpu_ms:.3g}", f"{consul[key].cpu_ms:.3g}"] for key in worst]
    yield markdown(["size", "the worst rows", "", "CPU, ms", "Consul"], rows)


def render(medians: Medians) -> str:
    """Returns the comparison for performance.md, from the samples of a run."""

    def costs_of(program: str) -> Costs:
        cases = [case for *source, case, metric in medians if source == [program, "width"] and metric == "cpu_ms"]
        return {
            Key(*case.split(" | ")): Cost(*(medians[program, "width", case, metric] for metric in Cost._fields))
            for case in cases
        }

    return "\n\n".join(comparison(costs_of("Quorate"), costs_of("Consul")))


def growing_rows(costs: Costs) -> list[list[str]]:
    rows = []
    for key, large in costs.items():
        usual = costs.get(key._replace(size="usual"))
        if key.size != "large" or not usual or large.cpu_ms <= 2 * empty_cost(costs, key):
            continue
        answer_growth = max(1, large.answer_bytes / max(usual.answer_bytes, 1))
        if large.cpu_ms > GROWTH_MAX * answer_growth * usual.cpu_ms:
            rows.append([key.row, key.mode, f"{usual.cpu_ms:.3g}", f"{large.cpu_ms:.3g}"])
    return rows


def slow_verbs(costs: Costs) -> list[list[str]]:
    verbs = {key.row: cost for key, cost in costs.items() if key.size == "usual" and key.row.startswith("console ")}
    return [[name, f"{cost.wall_ms:,.0f}"] for name, cost in verbs.items() if cost.wall_ms >= VERB_LIMIT_MS]


def sections(costs: Costs, consul: Costs, screens: Mapping[tuple[str, str], float]) -> Iterator[str]:
    if consul:
        yield from comparison(costs, consul)
    if rows := growing_rows(costs):
        yield markdown(["grows faster than its output", "", "usual, ms", "large, ms"], rows)
    if rows := slow_verbs(costs):
        yield markdown(["takes a second at the usual size", "ms"], rows)
    if screens:
        rows = [[size, name, f"{share:.1f}"] for (size, name), share in screens.items()]
        yield markdown(["size", "open screen", "% of a core"], rows)
