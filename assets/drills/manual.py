"""Runs the procedures of the manual, each in a lab of its own, and prints what they did to writes and locks."""

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from . import pages
from .installation import HOSTS, Installation
from .procedures import PROCEDURES
from .procedures.procedure import Procedure
from .reader import Kind, ProcedureError, Reader, expect
from .testbed import OPERATOR

# `package.image` runs this section under a container engine.
CONTAINERS = "migrate#containers"
# An outsider tries the agents after each step of the procedures of this page.
SECURITY = "security#"
COUNTS = ("writes", "lost", "lost as announced", "locks with two holders", "longest pause")
COLUMNS = ("procedure", "hosts", "run", *COUNTS, "took")


@dataclass(frozen=True)
class Case:
    procedure: Procedure
    kind: Kind


def choose(names: Sequence[str], is_quick: bool) -> list[Procedure]:
    """Returns the procedures to run. Exits if the manual's pages and the procedures do not match."""
    sections = pages.read()
    covered = {section for it in PROCEDURES for section in it.sections} | {CONTAINERS}
    if missing := [name for name, it in sections.items() if it.is_procedure() and name not in covered]:
        sys.exit(f"nothing runs {', '.join(missing)}: add it to drills/procedures")
    if gone := covered - sections.keys():
        sys.exit(f"the manual has no {', '.join(gone)}: correct drills/procedures")
    if unknown := set(names) - {it.name for it in PROCEDURES}:
        sys.exit(f"no such procedure: {', '.join(unknown)}; there are: {', '.join(it.name for it in PROCEDURES)}")
    chosen = [it for it in PROCEDURES if it.name in names or not names]
    return [it for it in chosen if it.is_quick or not is_quick] or sys.exit("no procedure fits these flags")


def judge(procedure: Procedure, reader: Reader) -> list[str]:
    """Runs a procedure, and returns the cells of its row in the report, from "run" to "longest pause"."""
    if procedure.restarts_client:
        reader.workload.session |= {"Checks": [], "NodeChecks": []}
    if any(it.startswith(SECURITY) for it in procedure.sections):
        sections = [it for name, it in reader.sections.items() if name.startswith(SECURITY)]
        reader.guarded_steps = {step for it in sections for step in it.steps}
    try:
        reader.cluster.provide(OPERATOR)
        procedure.run(reader)
        reader.expect_no_opening("the procedure")
        for section in procedure.sections:
            for step in filter(reader.applies, reader.sections[section].steps):
                expect(step in reader.done, f"{section} has a step that was not run: {step.text.splitlines()[0]}")
        outcome = reader.workload.outcome()
        failures = reader.cluster.failures()
        expect(not failures, ", ".join(failures))
    except (ProcedureError, OSError, subprocess.TimeoutExpired) as error:
        return [f"FAILED: {error}", *[""] * len(COUNTS)]
    has_lost_lock = outcome.has_two_holders or not outcome.is_lock_kept
    is_harmful = outcome.lost or (has_lost_lock and not procedure.may_lose_lock)
    counts = (outcome.acknowledged, outcome.lost, outcome.discarded, int(outcome.has_two_holders))
    return ["HARMFUL" if is_harmful else "yes", *map(str, counts), f"{outcome.pause_seconds:.1f} s"]


def evidence(reader: Reader) -> str:
    lines = list(reader.transcript)
    for host in HOSTS:
        with contextlib.suppress(FileNotFoundError):
            lines += [f"{host}: {line}" for line in reader.cluster.log(host).splitlines()[-15:]]
    return "\n".join(lines)


def run_all(
    make: Callable[[str], Installation], cases: Sequence[Case], pause_s: float, jobs: int, is_verbose: bool
) -> dict[Case, bool]:
    """Prints a row for each case as it ends, and returns whether each has passed."""

    def run(case: Case) -> bool:
        began = time.monotonic()
        name, kind = case.procedure.name, case.kind.value
        with make(f"{name}-{kind}") as cluster:
            reader = Reader(cluster, case.kind, pages.read(), pause_s)
            cells = judge(case.procedure, reader)
            is_right = cells[0] == "yes"
            if is_verbose or not is_right:
                print(f"=== {name} on {kind} hosts\n{evidence(reader)}", file=sys.stderr, flush=True)
        print(f"| `{name}` | {kind} | {' | '.join(cells)} | {time.monotonic() - began:.0f} s |", flush=True)
        return is_right

    # The agents and the applications run as other users, and must be able to read the files written here.
    os.umask(0o022)
    print(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|", flush=True)
    with ThreadPoolExecutor(jobs) as pool:
        return dict(zip(cases, pool.map(run, cases), strict=True))


def print_summary(results: dict[Case, bool]) -> None:
    """Prints the table of procedures and kinds of host."""
    words = {True: "passed", False: "FAILED", None: "not run"}
    print(f"\n| procedure | {' | '.join(it.value for it in Kind)} |\n|---{'|---' * len(Kind)}|")
    for procedure in dict.fromkeys(it.procedure for it in results):
        cells = [words[results.get(Case(procedure, it))] if it in procedure.kinds else "does not apply" for it in Kind]
        print(f"| `{procedure.name}` | {' | '.join(cells)} |")
