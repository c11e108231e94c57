"""Takes the CPU time of each row of `width`: that of both agents, and of the program if the row runs one."""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from bench.agents import cpu_s, now
from bench.width.draw import Draw
from bench.width.rows import Call, Request, Row
from bench.width.site import Site

FIRST, REPEAT, AFTER_WRITE = "first call", "repeat", "after a write"
# The number of drawn names for which a read is a first call.
FIRST_CALLS = 5
BATCHES = 5
# A batch has as many calls as take about this long.
BATCH_S = 0.008
# A row that has taken this long gets no further batch.
ROW_S = 0.25
# An agent's clock shows the time of a thread only once that thread has gone to sleep.
SETTLE_S = 0.0005
# The agents finish their work for a write within this time after its response.
AFTERMATH_S = 0.004


class Cost(NamedTuple):
    cpu_ms: float
    wall_ms: float
    answer_bytes: float


def timed(site: Site, calls: Sequence[Call]) -> Cost:
    """Returns the mean cost of the calls, without the work that the agents do at rest."""
    time.sleep(SETTLE_S)
    began, before = now(), cpu_s(site.agents)
    results = [call() for call in calls]
    wall_s = now() - began
    time.sleep(SETTLE_S)
    used_s = cpu_s(site.agents) - before
    # Most periods without a request are too short to have any work, so only long ones are corrected.
    rest_s = site.rest_share * wall_s if wall_s > BATCH_S else 0
    total_s = max(used_s - rest_s, 0) + sum(result.program_s for result in results)
    answer_bytes = sum(result.answer_bytes for result in results)
    return Cost(total_s * 1e3 / len(calls), wall_s * 1e3 / len(calls), answer_bytes / len(calls))


def cheapest_of(batches: Iterator[Cost]) -> Cost:
    """Other work of the machine or of an agent, such as a garbage collection, only ever adds to a batch."""
    costs = []
    began = now()
    for cost in batches:
        costs.append(cost)
        if len(costs) == BATCHES or now() - began > ROW_S:
            break
    return min(costs)


def batches(site: Site, next_call: Callable[[], Call], calls_max: int) -> Iterator[Cost]:
    size = 1
    while calls_max > 0:
        cost = timed(site, [next_call() for _ in range(size)])
        yield cost
        calls_max -= size
        size = max(1, min(int(BATCH_S * 1e3 / cost.wall_ms), calls_max // (BATCHES - 1)))


def of_read(site: Site, row: Request) -> Iterator[tuple[str, Cost]]:
    draws = {}
    for _ in range(FIRST_CALLS):
        draw = Draw(site)
        draws[draw.fill(row.path)] = draw
    yield FIRST, cheapest_of(timed(site, [row.prepare(draw)]) for draw in draws.values())
    draw = next(iter(draws.values()))
    call = row.prepare(draw)
    yield REPEAT, cheapest_of(batches(site, lambda: call, row.calls_max))

    def after_writes() -> Iterator[Cost]:
        while True:
            draw.change(row.path)
            time.sleep(AFTERMATH_S)
            yield timed(site, [call])

    yield AFTER_WRITE, cheapest_of(after_writes())


def of_other(site: Site, row: Row) -> Iterator[tuple[str, Cost]]:
    """Each call has values of its own, so it is a first call."""
    yield FIRST, cheapest_of(batches(site, lambda: row.prepare(Draw(site)), row.calls_max))
