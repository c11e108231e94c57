"""Plays each scene on both programs, and prints the table."""

import argparse
import contextlib
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from ..reporting import commonest_reasons, note, noting_failure, print_head, print_rows
from .judge import Outcome, complaints
from .plan import ALL_AT_ONCE, KINDS, MEASURED, NOBODY, QUICK, SCENES, Method, Scene
from .site import Site

COLUMNS = [
    *(f"{kind}: p99 {it}" for kind in KINDS for it in ("alone", "beside")),
    "failed beside",
    "failed of the neighbour",
    "log, bytes",
    "CPU at rest, ms",
    "memory, MiB",
]


def choose(names: Sequence[str], is_quick: bool) -> list[Scene]:
    groups = {name: [scene] for name, scene in SCENES.items()} | {it.name: [it] for it in (NOBODY, ALL_AT_ONCE)}
    groups["neighbours"] = [ALL_AT_ONCE] if is_quick else list(SCENES.values())
    if unknown := set(names) - set(groups):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are: phases, {', '.join(groups)}")
    return [scene for name in names for scene in groups[name]]


def perform(args: argparse.Namespace, site: Site) -> Outcome | None:
    label = f"{site.kind}-{site.scene.name}"
    # Further rounds serve only the p99 that is judged.
    rounds_max = args.times if site.kind == "Quorate" and site.method.judges_time else 1
    outcome = None
    with noting_failure(site, label, args.out):
        site.assemble()
        rounds = [site.play(has_rest=True)]
        while len(rounds) < rounds_max and not Outcome(rounds).failing:
            rounds.append(site.play(has_rest=False))
        outcome = Outcome(rounds)
        note(label, *commonest_reasons(outcome.tallies))
    for name in site.processes:
        site.stop(name)
    return outcome


def play(
    agents: Mapping[str, str], method: Method, scene: Scene, args: argparse.Namespace
) -> dict[str, Outcome | None]:
    with contextlib.ExitStack() as labs:
        sites = [labs.enter_context(Site(program, agent, method, scene)) for program, agent in agents.items()]
        # Consul's servers wait for up to 10 s before their first election, which they do during Quorate's turn.
        for site in sites:
            site.start_servers()
        with ThreadPoolExecutor(1 if method.judges_time else len(sites)) as pool:
            return dict(zip(agents, pool.map(partial(perform, args), sites), strict=True))


def cells(outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return ["-"] * len(COLUMNS)
    p99s = [f"{ms:,.1f}" for kind in KINDS for ms in outcome.p99s_ms(kind)]
    tallies = [str(outcome.tallies[it]) for it in ("beside", "neighbour")]
    return [*p99s, *tallies, *(f"{it:,}" for it in outcome.figures)]


def run(agents: Mapping[str, str], scenes: Sequence[Scene], args: argparse.Namespace) -> bool:
    method = QUICK if args.quick else MEASURED
    results = {scene: play(agents, method, scene, args) for scene in scenes}
    found = {scene: complaints(outcomes, method.judges_time) for scene, outcomes in results.items()}
    print_head(["neighbour", "program", *COLUMNS, "verdict"])
    for scene, outcomes in results.items():
        print_rows([scene.name], {program: cells(it) for program, it in outcomes.items()}, found[scene])
    return not any(found.values())
