"""Sends random sequences of everyday steps to Consul 1.8.7 and to Quorate, and shrinks those on which they differ."""

import argparse
import itertools
import math
import re
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from conformance.sequence import lockstep
from conformance.sequence.generate import Case, draw_case
from conformance.sequence.judge import Judge
from conformance.sequence.lockstep import Dispute, Outcome
from conformance.sequence.shrink import shrink
from conformance.transport import TRANSPORTS
from lab import programs
from lab.isolation import isolate

# A difference counts only once this many runs have shown it, because Consul has races of its own.
SIGHTINGS_MIN = 3
RUNS_MAX = 6
LINES_MAX = 8
INTERRUPTED = threading.Event()

type Run = Callable[[Case, Sequence[Dispute]], Outcome]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "assets/conformance/sequences", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("--agent", type=programs.executable, help="another program than the release build")
    parser.add_argument("--seconds", type=float, default=math.inf, help="begin no sequence after this time")
    parser.add_argument("--seed", type=int, default=0, help="of the first sequence; the next ones count up")
    parser.add_argument("--count", type=int, default=24, help="of sequences")
    parser.add_argument("--steps", type=int, default=50, help="of a sequence")
    parser.add_argument("--transport", choices=TRANSPORTS, help="of all sequences, instead of the one of each seed")
    parser.add_argument("--jobs", type=int, default=6, help="sequences at a time")
    parser.add_argument("--shrink", type=int, default=100, help="the most runs to shrink each kind of difference")
    return parser.parse_args()


def kind_of(outcome: Outcome) -> str:
    """Returns the name of the first field that differs."""
    return re.sub(r"\[\d+]", "", outcome.lines[0].partition(": ")[0]).rpartition(".")[2] if outcome.lines else ""


def describe(title: str, outcome: Outcome) -> str:
    steps = [f"  {step}" for step in outcome.case.steps]
    lines = [f"    {line}" for line in outcome.lines[:LINES_MAX]]
    set_up = f"{'with' if outcome.case.has_acls else 'without'} ACLs, over {outcome.case.transport}"
    return "\n".join([f"{title}, {set_up}", *steps, *lines])


def decide(run: Run, seed: int, steps: int, transport: str | None = None) -> Outcome:
    """Repeats a sequence until it passes, Quorate fails, or the same step has differed `SIGHTINGS_MIN` times."""
    disputes: list[Dispute] = []
    sightings = Counter[int]()
    for number in range(1, RUNS_MAX + 1):
        outcome = run(draw_case(seed, steps, transport), disputes)
        outcome.is_unsteady = bool(sightings)
        if not outcome.lines or outcome.is_fatal or INTERRUPTED.is_set():
            break
        print(f"run {number} of seed {seed}, {first_difference(outcome)}", flush=True)
        if outcome.dispute:
            disputes.append(outcome.dispute)
        if not outcome.is_void:
            sightings[len(outcome.case.steps)] += 1
        if SIGHTINGS_MIN in sightings.values():
            break
    return outcome


def first_difference(outcome: Outcome) -> str:
    steps = outcome.case.steps
    return f"step {len(steps)}: {outcome.lines[0]}\n    at {steps[-1] if steps else 'the start'}"


def explore(run: Run, args: argparse.Namespace) -> dict[int, Outcome]:
    """Returns the outcomes by seed."""
    seeds = iter(range(args.seed, args.seed + args.count))
    deadline = time.monotonic() + args.seconds
    outcomes = {}

    def work(_job: int) -> None:
        for seed in itertools.takewhile(lambda _: time.monotonic() < deadline and not INTERRUPTED.is_set(), seeds):
            outcomes[seed] = outcome = decide(run, seed, args.steps, args.transport)
            if outcome.lines and not INTERRUPTED.is_set():
                print(f"DIFF seed {seed}, {first_difference(outcome)}", flush=True)

    with ThreadPoolExecutor(args.jobs) as pool:
        list(pool.map(work, range(args.jobs)))
    return outcomes


def smallest(found: Outcome, run: Run, args: argparse.Namespace) -> Outcome:
    def find_failure(cases: Sequence[Case]) -> Case | None:
        nonlocal found
        with ThreadPoolExecutor(args.jobs) as pool:
            outcomes = [] if INTERRUPTED.is_set() else list(pool.map(lambda case: run(case, ()), cases))
        alike = [it for it in outcomes if it.case.steps and kind_of(it) == kind_of(found)]
        found = min(alike, key=lambda it: len(repr(it.case)), default=found)
        return found.case if alike else None

    if found.case.steps and not found.is_void:
        shrink(found.case, find_failure, args.jobs, args.shrink)
    return found


def main() -> int:
    args = parse()
    programs.require("ip", "dig", "openssl")
    agent, consul = args.agent or programs.built("agent"), programs.real_consul()
    isolate()
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: INTERRUPTED.set())
    run = partial(lockstep.run, consul=consul, agent=agent, judge=Judge())
    outcomes = explore(run, args)
    failing = [seed for seed, outcome in outcomes.items() if outcome.lines]
    longest_first = sorted(failing, key=lambda seed: -len(outcomes[seed].case.steps))
    for seed in {kind_of(outcomes[seed]): seed for seed in longest_first}.values():
        print(describe(f"the steps of seed {seed}", smallest(outcomes[seed], run, args)), flush=True)
    for name, count in sum((it.known for it in outcomes.values()), Counter[str]()).most_common():
        print(f"{count:>6} known: {name}")
    steps = sum(len(it.case.steps) for it in outcomes.values())
    unsteady = sum(it.is_unsteady and not it.lines for it in outcomes.values())
    print(f"{len(outcomes)} sequences, {steps} steps, {unsteady} unsteady")
    print(f"{len(outcomes) - len(failing)} passed, {len(failing)} failed")
    if INTERRUPTED.is_set():
        return 130
    return 1 if failing or 2 * unsteady >= len(outcomes) else 0


if __name__ == "__main__":
    sys.exit(main())
