"""Looks up names on random hosts with Go's resolver and the agent's, and fails where they differ without a reason."""

import argparse
import os
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from conformance.lookup import scenarios
from conformance.lookup.generate import Case, draw_case
from conformance.lookup.host import Program, agent_program, go_program, observe
from conformance.lookup.judge import KNOWN, Difference, differences
from lab import programs
from lab.isolation import isolate

# This many cases from the seed 0 meet each known difference.
COUNT = 200
WITHOUT_ADDRESSES = ("no such host", "i/o timeout", "failure", "no address with a route")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "assets/conformance/lookups", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("--agent", type=programs.executable, help="another program than the release build")
    parser.add_argument("--seed", type=int, default=0, help="of the first case; the next ones count up")
    parser.add_argument("--count", type=int, default=COUNT, help="of cases")
    parser.add_argument("--names", type=int, default=10, help="drawn for a case")
    parser.add_argument("--jobs", type=int, default=8, help="cases at a time")
    return parser.parse_args()


def compare(agent: Program, go: Program, case: Case) -> tuple[list[str], list[Difference]]:
    theirs = observe(case, go)
    return theirs, differences(case, observe(case, agent), theirs, partial(observe, program=go))


def report(seed: int, case: Case, unexplained: list[Difference]) -> None:
    print(f"DIFF seed {seed}, host {case.own_name} with {case.own_ipv6 or 'no IPv6'}")
    print(*(f"    {name}: {text!r}" for name, text in case.files.items()), sep="\n")
    print(*(f"    {it} {case.behaviours[it]}" for it in case.used_servers), sep="\n")
    for it in unexplained:
        print(f"    {it.name:.40}: Go {it.go:.150}; Quorate {it.agent:.150}", flush=True)


def main() -> int:
    args = parse()
    programs.require("ip", "go", "mount", "hostname")
    agent = args.agent or programs.built("agent")
    if os.geteuid() != 0:
        sys.exit("needs root, to capture packets in its namespaces")
    isolate()
    cases = {seed: draw_case(seed, args.names) for seed in range(args.seed, args.seed + args.count)}
    outcomes, reasons, verdicts = Counter[str](), Counter[str](), Counter[str]()
    with tempfile.TemporaryDirectory(prefix="lookups-") as directory, ThreadPoolExecutor(args.jobs) as pool:
        go = f"{directory}/lookup"
        build = ["go", "build", "-buildvcs=false", "-o", go]
        subprocess.run(build, cwd=Path(__file__).with_name("go"), env=os.environ | {"CGO_ENABLED": "0"}, check=True)
        misses = pool.submit(scenarios.misses, agent)
        results = pool.map(partial(compare, agent_program(agent), go_program(go)), cases.values())
        for (seed, case), (theirs, found) in zip(cases.items(), results, strict=True):
            outcomes.update(it if it in WITHOUT_ADDRESSES else "addresses" for it in theirs)
            # A difference that needs several amendments does not show which of them.
            reasons.update(it.reasons[0].manual for it in found if len(it.reasons) == 1)
            verdicts.update("explained" if it.reasons else "failed" for it in found)
            if unexplained := [it for it in found if not it.reasons]:
                report(seed, case, unexplained)
    for line in misses.result():
        print("DIFF", line)
    stale = [it for it in KNOWN if not reasons[it.manual] and args.seed == 0 and args.count >= COUNT]
    for known in KNOWN:
        print(f"{'STALE' if known in stale else 'KNOWN'} {reasons[known.manual]:4} {known.manual}")
    print("Go's outcomes:", ", ".join(f"{count} {it}" for it, count in outcomes.most_common()))
    same = outcomes.total() - verdicts.total()
    print(f"{same} lookups were the same, {verdicts['explained']} explained, {verdicts['failed']} failed")
    return 1 if verdicts["failed"] or misses.result() or stale or not outcomes["addresses"] else 0


if __name__ == "__main__":
    sys.exit(main())
