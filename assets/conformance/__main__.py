"""Runs scenarios on Consul 1.8.7 and on Quorate side by side, and prints where they differ."""

import argparse
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import textwrap
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from conformance import compare, later, side, steps
from conformance.compare import Result, Verdict
from conformance.transport import PLAIN, TRANSPORTS
from lab import hosts, programs

HERE = Path(__file__).resolve().parent
# Marks the directory of a scenario as one that a later run may delete.
MARK = ".conformance"


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("assets/conformance/run", description=__doc__)
    parser.add_argument("--agent", type=programs.executable, help="default: the release build")
    parser.add_argument("--jobs", type=int, default=6, help="scenarios at a time (default: %(default)s)")
    parser.add_argument("--out", type=Path, help="keep the logs and files of all hosts in this directory")
    parser.add_argument(
        "--transport", action="append", choices=TRANSPORTS, help=f"of requests; may be repeated (default: {PLAIN})"
    )
    parser.add_argument("--verbose", action="store_true", help="print every step")
    parser.add_argument("--list", action="store_true", help="list the scenarios and run nothing")
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    return parser.parse_args()


def interrupt(_number: int, _frame: object) -> None:
    """Kills the processes that steps wait for. Each scenario then ends, and removes its own labs."""
    side.INTERRUPTED.set()
    for namespace in hosts.namespaces():
        if namespace.startswith(f"lab.{compare.LAB_PREFIX}"):
            _, name, host = namespace.split(".")
            with contextlib.suppress(hosts.LabError):
                hosts.send(hosts.Lab(name).pids(host), signal.SIGKILL)


def run_name(scenario: steps.Scenario, transport: str) -> str:
    return scenario.name if transport == PLAIN else f"{scenario.name}.{transport}"


def report(scenario: steps.Scenario, name: str, results: Sequence[Result], seconds: float, is_verbose: bool) -> str:
    lines = []
    for result in results:
        if is_verbose or result.has_failed():
            step, verdict = result.step, result.verdict
            lines.append(f"{verdict.name} {scenario.name}.py:{step.line} [{step.section}] {step.name()}")
            lines += [f"    {line}" for line in result.lines[:30] or [verdict.value] * result.has_failed()]
    same, known = (sum(one.verdict is verdict for one in results) for verdict in (Verdict.PASS, Verdict.KNOWN))
    counts = f"{same} same, {known} known differences, {len(results) - same - known} failed"
    return "\n".join([*lines, f"{name}: {counts}, {len(scenario.steps) - len(results)} not run, {seconds:.0f} s"])


def main() -> int:
    args = parse()
    every = {path.stem: steps.load(path) for path in sorted(HERE.glob("scenarios/[a-z]*.py"))}
    try:
        known = compare.known_steps((HERE / "differences.toml").read_text(), list(every.values()))
    except compare.StaleEntryError as error:
        sys.exit(f"differences.toml: {error}")
    additions = later.load((HERE / "later.toml").read_text())
    if unknown := set(args.scenarios) - set(every):
        sys.exit(f"no such scenarios: {', '.join(sorted(unknown))}; see --list")
    scenarios = [every[name] for name in dict.fromkeys(args.scenarios or every)]
    if args.list:
        print("\n".join(f"{one.name:<18} {len(one.steps):>3} steps  {one.about}" for one in scenarios))
        return 0
    transports = dict.fromkeys(args.transport or [PLAIN])
    # The scenarios with the most hosts start first, because they wait longest for gossip.
    scenarios.sort(key=lambda one: -one.hosts)
    planned = [(one, transport) for one in scenarios for transport in transports if transport in one.transports]
    if not planned:
        sys.exit("none of these scenarios runs over that --transport")
    for directory in (args.out / run_name(*one) for one in planned if args.out):
        if os.path.lexists(directory) and not (directory / MARK).exists():
            sys.exit(f"{directory} is not from an earlier run: move it, or choose another --out")
    if os.geteuid() != 0:
        sys.exit("network namespaces need root")
    programs.require("ip", "dig", "curl", "jq", "openssl")
    agent, consul = args.agent or programs.built("agent"), programs.real_consul()
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # A signal that is ignored, as under `nohup`, stays ignored.
            signal.signal(number, interrupt)

    def run(scenario: steps.Scenario, transport: str, top: Path) -> list[Result]:
        name = run_name(scenario, transport)
        directory = top / name
        earlier: list[Result] = []
        while True:
            side.end_if_interrupted()
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir(parents=True, exist_ok=True)
            (directory / MARK).touch()
            began = time.monotonic()
            results = compare.run(scenario, consul, agent, known, additions, directory, earlier, transport)
            text = report(scenario, name, results, time.monotonic() - began, args.verbose) + "\n"
            if not compare.is_repeated(results, earlier):
                print(text, end="", flush=True)
                return results
            earlier.append(results[-1])
            print(textwrap.indent(text, f"attempt {len(earlier)}: "), end="", flush=True)

    with tempfile.TemporaryDirectory(prefix="conformance-") as temporary, ThreadPoolExecutor(args.jobs) as pool:
        top = (args.out or Path(temporary)).resolve()
        runs = [pool.submit(run, one, transport, top) for one, transport in planned]
        results = [result for done in as_completed(runs) for result in done.result()]
    failed = sum(result.has_failed() for result in results)
    for addition in additions if not args.scenarios and PLAIN in transports else []:
        if not addition.uses:
            print(f"STALE later.toml: no step has {addition.what}")
            failed += 1
    listed = sum(result.verdict is Verdict.KNOWN for result in results)
    not_run = sum(len(one.steps) for one, _ in planned) - len(results)
    print(f"{listed} steps differ as listed in differences.toml")
    print(f"{not_run} steps were not run, because their scenarios ended early")
    print(f"{len(results) - failed - listed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
