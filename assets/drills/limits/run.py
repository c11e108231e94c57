"""Runs the phases at each size and the neighbours on both programs, and prints their tables."""

import argparse
import resource
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from ..hiccups.faults import lasting
from ..testbed import CLIENT
from . import meters
from .judge import (
    FIGURES,
    LOG,
    MEMORY,
    Figures,
    Outcome,
    Tally,
    larger_figures,
    report_bytes,
    unanswered_kinds,
    worse_kinds,
)
from .neighbours import run as neighbours
from .phases import HEALTHY, PHASES, Phase
from .plan import FULL, KINDS, SMALL, Size
from .reporting import commonest_reasons, note, noting_failure, print_head, print_rows
from .site import Site

COLUMNS = [*KINDS, "log, bytes", "CPU, ms", "memory, MiB"]

# Holds the outcome of each phase that was measured, by size and program.
type Results = dict[tuple[Size, str], dict[str, Outcome]]


def measure(site: Site, phase: Phase) -> Outcome:
    site.recover()
    site.version += 1
    with phase.fault(site):
        meters.reset_peak_memory(site, CLIENT)
        log_before, cpu_before = meters.log_bytes(site, [CLIENT]), meters.cpu_ms(site, [CLIENT])
        with lasting(phase.seconds):
            site.load.command("phase", site.version, phase.seconds, phase.wait_s)
            site.publish()
        site.check_running()
        log_bytes, cpu_ms = meters.log_bytes(site, [CLIENT]), meters.cpu_ms(site, [CLIENT])
        figures = Figures(log_bytes - log_before, cpu_ms - cpu_before, meters.peak_memory_mib(site, CLIENT))
        tallies = site.load.reply("the requests have ended")
    return Outcome({kind: Tally(*it) for kind, it in tallies.items()}, figures)


def perform(agents: Mapping[str, str], size: Size, out: Path | None, program: str) -> dict[str, Outcome]:
    """Returns the outcome of each phase, up to the first that could not be measured."""
    outcomes = {}
    label = f"{program}-{size.services}"
    with Site(program, agents[program], size) as site, noting_failure(site, label, out):
        site.assemble()
        for name, phase in PHASES.items():
            outcomes[name] = measure(site, phase)
            note(f"{label}, {name}", *commonest_reasons(outcomes[name].tallies))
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


def excesses(results: Results, size: Size, phase: str) -> list[str]:
    """Compares Quorate's figures with Consul's, and with its own at the small size."""
    ours = results.get((size, "Quorate"), {}).get(phase)
    others = {
        "MORE than Consul": (results.get((size, "Consul"), {}).get(phase), 1),
        "GROWS faster than the size": (results.get((SMALL, "Quorate"), {}).get(phase), size.services // SMALL.services),
    }
    # At the small size the programs share the cores.
    judged = (LOG, MEMORY) if size == SMALL else FIGURES
    larger = {
        text: larger_figures(ours.figures, other.figures, judged, factor, report_bytes(other))
        for text, (other, factor) in others.items()
        if ours and other
    }
    return [f"{text}: {', '.join(names)}" for text, names in larger.items() if names]


def cells(outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return ["-"] * len(COLUMNS)
    return [*(str(outcome.tallies[kind]) for kind in KINDS), *(f"{it:,}" for it in outcome.figures)]


def report(results: Results, size: Size, phase: str) -> bool:
    """Prints the rows of a phase, and returns whether it has passed."""
    outcomes = {program: phases.get(phase) for (its_size, program), phases in results.items() if its_size == size}
    found = complaints(phase, outcomes) + excesses(results, size, phase)
    print_rows([str(size.services), phase], {program: cells(it) for program, it in outcomes.items()}, found)
    return not found


def run_phases(agents: Mapping[str, str], args: argparse.Namespace) -> bool:
    sizes = [SMALL] if args.quick else [SMALL, FULL]
    results: Results = {}
    for size in sizes:
        # At the full size the programs take turns, since one would take the other's cores.
        with ThreadPoolExecutor(len(agents) if size == SMALL else 1) as pool:
            outcomes = pool.map(partial(perform, agents, size, args.out), agents)
            results |= {(size, program): it for program, it in zip(agents, outcomes, strict=True)}
    print_head(["services", "phase", "program", *COLUMNS, "verdict"])
    verdicts = [report(results, size, phase) for size in sizes for phase in PHASES]
    return all(verdicts)


def run(agents: Mapping[str, str], args: argparse.Namespace) -> bool:
    names = args.names or ["phases", "neighbours"]
    scenes = neighbours.choose([it for it in names if it != "phases"], args.quick)
    # Each watcher takes a descriptor of the load and one of the agent, which inherit this limit.
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    chosen = {program: agent for program, agent in agents.items() if args.kind in (None, program)}
    verdicts = []
    if "phases" in names:
        verdicts.append(run_phases(chosen, args))
    if scenes:
        verdicts.append(neighbours.run(chosen, scenes, args))
    return all(verdicts)
