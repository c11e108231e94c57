"""Starts Consul 1.8.7 and Quorate on random hosts, and shrinks those on which they differ. Needs root."""

import argparse
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from conformance.start import lockstep
from conformance.start.generate import SIMPLIFICATIONS, Case, draw_case
from conformance.start.lockstep import Bench, Outcome
from lab import programs, shrinking
from lab.isolation import isolate

# The seconds that the two agents get to converge, in successive runs. A difference counts only if every run shows it,
# since a slow agent is not a different one.
PATIENCES_S = (2, 6, 20)
LINES_MAX = 6
COUNT = 24
INTERRUPTED = threading.Event()

type Run = Callable[[Case, float], Outcome]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("assets/conformance/starts", description=__doc__)
    parser.add_argument("--agent", type=programs.executable, help="another program than the release build")
    parser.add_argument("--seed", type=int, default=0, help="of the first case; the next ones count up")
    parser.add_argument("--count", type=int, help=f"of cases; {COUNT} without --minutes")
    parser.add_argument("--minutes", type=float, help="begin no case after this time")
    parser.add_argument("--jobs", type=int, default=1, help="cases at a time")
    parser.add_argument("--shrink", type=int, default=20, help="the most runs to shrink a difference")
    parser.add_argument("--verbose", action="store_true", help="print every case")
    return parser.parse_args()


def set_up(directory: Path, consul: str, agent: str) -> Bench:
    """Copies the programs to a place where an unprivileged user can run them, and where no build replaces them."""
    directory.chmod(0o755)
    certificates = directory / "tls"
    certificates.mkdir()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365"
    for options in (
        "-subj /CN=CA -keyout ../ca-key.pem -out ca.pem",
        "-subj /CN=server.fra.consul -addext subjectAltName=DNS:server.fra.consul -addext basicConstraints=CA:FALSE"
        " -CA ca.pem -CAkey ../ca-key.pem -keyout key.pem -out cert.pem",
    ):
        subprocess.run(f"{request} {options}".split(), cwd=certificates, check=True, capture_output=True)
    copies = [Path(shutil.copy(source, directory / name)) for source, name in ((consul, "consul"), (agent, "agent"))]
    for copy in copies:
        copy.chmod(0o755)
    return Bench(str(copies[0]), str(copies[1]), certificates, directory)


def decide(run: Run, case: Case) -> Outcome:
    """Repeats a case with more patience while it differs. A crash counts at once."""
    for patience_s in PATIENCES_S:
        outcome = run(case, patience_s)
        if not outcome.lines or kind_of(outcome) == "Quorate crashes" or INTERRUPTED.is_set():
            break
    return outcome


def kind_of(outcome: Outcome) -> str:
    return outcome.lines[0].partition(": ")[0] if outcome.lines else ""


def smallest(run: Run, found: Outcome, runs_max: int) -> Outcome:
    def find_failure(cases: Sequence[Case]) -> Case | None:
        nonlocal found
        if INTERRUPTED.is_set():
            return None
        outcome = run(cases[0], PATIENCES_S[0])
        if kind_of(outcome) != kind_of(found):
            return None
        found = outcome
        return found.case

    shrinking.shrink(found.case, SIMPLIFICATIONS, find_failure, 1, runs_max)
    return found


def verdict(outcome: Outcome) -> str:
    if outcome.lines:
        return "differences"
    if outcome.known:
        return "explained"
    return "both refused" if outcome.is_refused else "both started"


def describe(title: str, outcome: Outcome) -> str:
    stop = "" if outcome.case.is_killed else ", stopped by SIGTERM"
    head = f"{title} ({' '.join(outcome.case.features)}{stop}): {'; '.join(outcome.story)}"
    return "\n".join([head, *(f"    {line}" for line in outcome.lines[:LINES_MAX])])


def explore(run: Run, args: argparse.Namespace) -> list[Outcome]:
    count = args.count or (sys.maxsize - args.seed if args.minutes else COUNT)
    seeds = iter(range(args.seed, args.seed + count))
    deadline = time.monotonic() + 60 * (args.minutes or math.inf)
    outcomes = []

    def work(_job: int) -> None:
        for seed in seeds:
            if time.monotonic() > deadline:
                return
            outcome = decide(run, draw_case(seed))
            if INTERRUPTED.is_set():
                return
            outcomes.append(outcome)
            if outcome.lines:
                print(describe(f"DIFF seed {seed}", smallest(run, outcome, args.shrink)), flush=True)
            elif args.verbose:
                print(describe(f"{verdict(outcome)}: seed {seed}", outcome), flush=True)

    with ThreadPoolExecutor(args.jobs) as pool:
        list(pool.map(work, range(args.jobs)))
    return outcomes


def main() -> int:
    args = parse()
    if os.geteuid():
        sys.exit("run as root: the cases change the owners of files")
    programs.require("ip", "ss", "dig", "openssl")
    agent, consul = args.agent or programs.built("agent"), programs.real_consul()
    isolate()
    os.umask(0o022)
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: INTERRUPTED.set())
    with tempfile.TemporaryDirectory(prefix="starts-") as directory:
        bench = set_up(Path(directory), consul, agent)
        outcomes = explore(lambda case, patience_s: lockstep.run(case, bench, patience_s), args)
    for manual, count in Counter(known.manual for it in outcomes for known in it.known).most_common():
        print(f"{count:>6} explained: {manual}")
    verdicts = Counter(map(verdict, outcomes))
    counts = (f"{verdicts[it]} {it}" for it in ("both started", "both refused", "explained", "differences"))
    print(f"{len(outcomes)} cases: {', '.join(counts)}")
    if INTERRUPTED.is_set():
        return 130
    return 1 if verdicts["differences"] else 0


if __name__ == "__main__":
    sys.exit(main())
