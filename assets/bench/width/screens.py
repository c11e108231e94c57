"""The CPU time of an open console, while checks change."""

import os
import time
from collections.abc import Iterator

from bench import console
from bench.agents import now, process_cpu_s
from bench.width.draw import Draw
from bench.width.site import Site

# The keys of the screens, by their name.
SCREENS = {"Overview": "1", "Members": "2", "Services": "4"}
CHANGES_PER_S = 20
WARM_UP_S, MEASURE_S = 1, 3


def shares(site: Site) -> Iterator[tuple[str, float]]:
    """Returns the percent of a core that the console takes on each screen."""
    with console.opened(site.console, site.environment()) as (terminal, process):
        for name, key in SCREENS.items():
            console.read_for(terminal, 0.5)
            os.write(terminal, key.encode())
            change_checks(site, terminal, WARM_UP_S)
            began, before = now(), process_cpu_s(process.pid)
            change_checks(site, terminal, 1 if site.run.options.quick else MEASURE_S)
            yield name, (process_cpu_s(process.pid) - before) * 100 / (now() - began)


def change_checks(site: Site, terminal: int, seconds: float) -> None:
    began = time.monotonic()
    for number in range(1, int(seconds * CHANGES_PER_S) + 1):
        Draw(site).change_check()
        console.read_for(terminal, began + number / CHANGES_PER_S - time.monotonic())
