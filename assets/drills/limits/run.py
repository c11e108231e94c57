"""Runs the phases at each size on both programs, and prints the table."""

import argparse
import resource
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from lab.launcher import ExitedError

from ..hiccups.faults import lasting
from ..hiccups.run import keep_logs
from ..trials import WrongError
from .judge import FIGURES, Outcome, Tally, larger_figures, unanswered_kinds, worse_kinds
from .phases import HEALTHY, PHASES, Phase
from .plan import FULL, KINDS, SMALL, Size
from .site import Site

# Holds the outcome of each phase that was measured, by size and program.
type Results = dict[tuple[Size, str], dict[str, Outcome]]


def measure(site: Site, phase: Phase) -> Outcome:
    site.recover()
    site.version += 1
    with phase.fault(site):
        site.reset_peak_memory()
        log_before, cpu_before = site.usage()
        with lasting(phase.seconds):
            site.command("phase", site.version, phase.seconds, phase.wait_s)
            site.publish()
        site.check_running()
        log_bytes, cpu_ms = site.usage()
        figures = log_bytes - log_before, cpu_ms - cpu_before, site.peak_memory_mib()
        tallies = site.reply("the requests have ended")
    return Outcome({kind: Tally(*it) for kind, it in tallies.items()}, figures)


def note(label: str, *lines: str) -> None:
    print(f"{time.strftime('%T')} {label}" + "".join(f"\n    {it}" for it in lines) + "\n", end="", file=sys.stderr)


def commonest_reasons(outcome: Outcome) -> list[str]:
    reasons = {kind: Counter(outcome.tallies[kind].reasons).most_common(2) for kind in KINDS}
    return [f"{kind}: {count} times {text}" for kind in KINDS for text, count in reasons[kind]]


def perform(agents: Mapping[str, str], size: Size, out: Path | None, program: str) -> dict[str, Outcome]:
    """Returns the outcome of each phase, up to the first that could not be measured."""
    outcomes = {}
    label = f"{program}-{size.services}"
    with Site(program, agents[program], size) as site:
        try:
            site.assemble()
            for name, phase in PHASES.items():
                outcomes[name] = measure(site, phase)
                note(f"{label}, {name}", *commonest_reasons(outcomes[name]))
        except (WrongError, ExitedError, OSError, subprocess.TimeoutExpired) as error:
            note(f"{label} FAILED: {error}", *getattr(error, "__notes__", []))
        if out:
            keep_logs(site, out / label)
    return outcomes


def complaints(phase: str, outcomes: Mapping[str, Outcome | None]) -> list[str]:
    """Returns why a phase fails the drill, from the outcome of each program."""
    measured = {program: it for program, it in outcomes.items() if it}
    found = [f"FAILED: {program} was not measured" for program in outcomes if program not in measured]
    for program, outcome in measured.items():
        # Without this, a load that is itself broken would fail on both programs, and pass.
        if phase == HEALTHY and (kinds := unanswered_kinds(outcome)):
            found.append(f"FAILED: {program} does not answer {', '.join(kinds)}")
    if len(measured) == 2 and (kinds := worse_kinds(measured["Quorate"], measured["Consul"])):
        found.append(f"WORSE: {', '.join(kinds)}")
    return found


def remarks(results: Results, size: Size, phase: str) -> list[str]:
    """Compares Quorate's figures with Consul's, and with its own at the small size."""
    ours = results.get((size, "Quorate"), {}).get(phase)
    others = {
        "more than Consul": (results.get((size, "Consul"), {}).get(phase), 1),
        "grows faster than the size": (results.get((SMALL, "Quorate"), {}).get(phase), size.services // SMALL.services),
    }
    larger = {text: larger_figures(ours, other, factor) for text, (other, factor) in others.items() if ours and other}
    return [f"{text}: {', '.join(names)}" for text, names in larger.items() if names]


def cells(outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return ["-"] * (len(KINDS) + len(FIGURES))
    counts = [f"{outcome.tallies[kind].failed} of {outcome.tallies[kind].total}" for kind in KINDS]
    return [*counts, *(f"{it:,}" for it in outcome.figures)]


def report(results: Results, size: Size, phase: str) -> bool:
    """Prints the rows of a phase, and returns whether it has passed."""
    outcomes = {program: phases.get(phase) for (its_size, program), phases in results.items() if its_size == size}
    found = complaints(phase, outcomes)
    verdicts = found or ["no worse" if len(outcomes) == 2 else "not compared"]
    head = [str(size.services), phase]
    tail = ["; ".join(verdicts), "; ".join(remarks(results, size, phase))]
    for program, outcome in outcomes.items():
        print(f"| {' | '.join([*head, program, *cells(outcome), *tail])} |")
        head = tail = ["", ""]
    return not found


def run(agents: dict[str, str], args: argparse.Namespace) -> bool:
    if args.names:
        sys.exit("limits takes no names: --quick chooses the small size")
    # Each watcher takes a descriptor of the load and one of the agent, which inherit this limit.
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    programs = [it for it in agents if args.kind in (None, it)]
    sizes = [SMALL] if args.quick else [SMALL, FULL]
    results: Results = {}
    for size in sizes:
        # At the full size the programs take turns, since one would take the other's cores.
        with ThreadPoolExecutor(len(programs) if size == SMALL else 1) as pool:
            outcomes = pool.map(partial(perform, agents, size, args.out), programs)
            results |= {(size, program): it for program, it in zip(programs, outcomes, strict=True)}
    columns = ["services", "phase", "program", *KINDS, *FIGURES, "verdict", "figures"]
    print(f"| {' | '.join(columns)} |\n{'|---' * len(columns)}|")
    verdicts = [report(results, size, phase) for size in sizes for phase in PHASES]
    return all(verdicts)
