"""Runs `width`. The clusters of all programs run at once with the same data, and take turns for each row."""

import contextlib
import itertools
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from bench.agents import FAILURES, BenchError, Run
from bench.profiler import profiled
from bench.width import commands, endpoints, inventory, measurement, screens, summary
from bench.width.data import QUICK_SIZES, SIZES, Data, Size
from bench.width.measurement import Cost
from bench.width.rows import Row
from bench.width.site import Site, running
from bench.width.summary import Key

SCREENS = "open screens"
# The verbs meet a cluster whose rates no longer show the writes of the benchmark, which the doctor would examine.
RATES_PERIOD_S = 16

# Takes the program, the case, the metric and the value.
type Recorder = Callable[[str, str, str, float], None]


def other_rows() -> list[Row]:
    """Returns the rows that are no repeatable read. Most of them add data, so they are measured after the reads."""
    return [*commands.commands(), *endpoints.OTHERS, commands.RESTORE, endpoints.RESTORE]


def all_rows() -> list[Row]:
    return [*endpoints.reads(), *commands.verbs(), *other_rows()]


class Results:
    """The figures of one program."""

    def __init__(self, run: Run, record: Recorder) -> None:
        self.run = run
        self.record = record
        self.costs: dict[Key, Cost] = {}
        self.screens: dict[tuple[str, str], float] = {}
        self.has_failed = False

    def wants(self, row: Row) -> bool:
        if row.is_own and self.run.name == "Consul":
            return False
        return row in (endpoints.EMPTY, endpoints.EMPTY_AT_SERVER, commands.EMPTY) or self.run.chooses(row.name)

    @contextlib.contextmanager
    def reporting(self, what: str) -> Iterator[None]:
        try:
            yield
        except FAILURES as error:
            print(f"FAILED {self.run.name}, {what}: {error}", flush=True)
            self.has_failed = True

    def measure(self, site: Site, row: Row, costs: Callable[[], Iterator[tuple[str, Cost]]]) -> None:
        if not self.wants(row):
            return
        size = site.data.size.name
        with (
            self.reporting(f"{size}, {row.name}"),
            profiled(self.run, f"{size} {row.name}", [site.server], site.client),
        ):
            for mode, cost in costs():
                self.costs[Key(size, row.name, mode)] = cost
                for metric, value in cost._asdict().items():
                    self.record(self.run.name, f"{size} | {row.name} | {mode}", metric, value)

    def measure_screens(self, site: Site) -> None:
        if self.run.name != "Consul" and self.run.chooses(SCREENS):
            for name, share in screens.shares(site):
                self.screens[site.data.size.name, name] = share
                self.record(self.run.name, f"{site.data.size.name} | {name}", "% of a core", share)


def measure_size(results: Sequence[Results], size: Size) -> None:
    print(f"width: the {size.name} size", file=sys.stderr)
    options = results[0].run.options
    with contextlib.ExitStack() as stack:
        sites = {own: stack.enter_context(running(own.run, Data(size, options.seed))) for own in results}
        for site in sites.values():
            site.measure_rest()
        for read, (own, site) in itertools.product(endpoints.reads(), sites.items()):
            own.measure(site, read, partial(measurement.of_read, site, read))
        for own, site in sites.items():
            own.measure_screens(site)
        if not options.quick and any(own.wants(verb) for own in results for verb in commands.verbs()):
            time.sleep(RATES_PERIOD_S)
        for row, (own, site) in itertools.product([*commands.verbs(), *other_rows()], sites.items()):
            own.measure(site, row, partial(measurement.of_other, site, row))


def width(runs: Sequence[Run], record: Recorder) -> bool:
    """CPU time of every endpoint, command, verb and page at two sizes, and the rows that are worst beside Consul."""
    if mismatches := inventory.mismatches(all_rows()):
        raise BenchError("; ".join(mismatches))
    results = {run.name: Results(replace(run, subnet=number), record) for number, run in enumerate(runs, 1)}
    try:
        for size in QUICK_SIZES if runs[0].options.quick else SIZES:
            measure_size(list(results.values()), size)
    except FAILURES as error:
        print(f"FAILED width: {error}", flush=True)
        return False
    consul = results["Consul"].costs if "Consul" in results else {}
    for name, own in results.items():
        if name != "Consul":
            print(f"\n## width: {name}", *summary.sections(own.costs, consul, own.screens), sep="\n\n", flush=True)
    return not any(own.has_failed for own in results.values())
