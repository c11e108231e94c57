"""Runs the procedures of the manual, each in a lab of its own, and prints what they did to writes and locks."""

import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from . import pages
from .installation import HOSTS, Installation
from .procedures import PROCEDURES, Procedure
from .reader import ProcedureError, Reader, expect
from .supervisor import Supervisor

COLUMNS = ("procedure", "run", "writes", "lost", "lost as announced", "locks with two holders", "longest pause", "took")


def choose(names: Sequence[str], is_quick: bool) -> list[Procedure]:
    """Returns the procedures to run. Exits if the manual's pages and the procedures do not match."""
    sections = pages.read()
    covered = {section for it in PROCEDURES for section in it.sections}
    if missing := [name for name, it in sections.items() if it.is_procedure() and name not in covered]:
        sys.exit(f"nothing runs {', '.join(missing)}: add it to procedures.py")
    if gone := covered - sections.keys():
        sys.exit(f"the manual has no {', '.join(gone)}: correct procedures.py")
    if unknown := set(names) - {it.name for it in PROCEDURES}:
        sys.exit(f"no such procedure: {', '.join(unknown)}; there are: {', '.join(it.name for it in PROCEDURES)}")
    chosen = [it for it in PROCEDURES if it.name in names or not names]
    return [it for it in chosen if it.is_quick or not is_quick] or sys.exit("no procedure fits these flags")


def judge(procedure: Procedure, reader: Reader) -> list[str]:
    """Runs a procedure, and returns the cells of its row in the report, from "run" to "longest pause"."""
    if procedure.restarts_client:
        reader.workload.session |= {"Checks": [], "NodeChecks": []}
    try:
        procedure.run(reader)
        for section in procedure.sections:
            expect(set(reader.sections[section].steps) <= set(reader.done), f"a step of {section} was not run")
        outcome = reader.workload.outcome()
        # All exits count, not only the last: a later step may have started a crashed agent again.
        crashes = reader.cluster.crashes(*HOSTS)
        expect(not crashes, ", ".join(f"{host} exited with {code}" for host, code in crashes))
    except (ProcedureError, TimeoutError, subprocess.TimeoutExpired) as error:
        return [f"FAILED: {error}", *[""] * 5]
    has_lost_lock = outcome.has_two_holders or not outcome.is_lock_kept
    is_harmful = outcome.lost or (has_lost_lock and not procedure.may_lose_lock)
    counts = (outcome.acknowledged, outcome.lost, outcome.discarded, int(outcome.has_two_holders))
    return ["HARMFUL" if is_harmful else "yes", *map(str, counts), f"{outcome.pause_seconds:.1f} s"]


def evidence(reader: Reader) -> str:
    lines = list(reader.transcript)
    for host in HOSTS:
        if host in reader.cluster.processes:
            log = reader.cluster.log(host)
            lines += [f"{host}: {line}" for line in log.splitlines()[-15:]]
    return "\n".join(lines)


def run_all(
    make: Callable[[str], Installation],
    chosen: Sequence[Procedure],
    earlier_agent: str,
    pause_s: float,
    jobs: int,
    is_verbose: bool,
) -> bool:
    def run(procedure: Procedure) -> bool:
        began = time.monotonic()
        cluster = make(procedure.name)
        with cluster, Supervisor(cluster):
            reader = Reader(cluster, pages.read(), earlier_agent, pause_s)
            cells = judge(procedure, reader)
            is_right = cells[0] == "yes"
            if is_verbose or not is_right:
                print(f"=== {procedure.name}\n{evidence(reader)}", file=sys.stderr, flush=True)
        print(f"| `{procedure.name}` | {' | '.join(cells)} | {time.monotonic() - began:.0f} s |", flush=True)
        return is_right

    print(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|", flush=True)
    with ThreadPoolExecutor(jobs) as pool:
        return all(list(pool.map(run, chosen)))
