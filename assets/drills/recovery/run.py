"""Runs named or given sequences on both programs, and prints their verdicts."""

import argparse
import contextlib
import itertools
import shlex
import signal
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .cases import CASES, OPERATOR_CASES
from .judge import Finding, Record, duration, failures, harms, judge
from .model import InvalidStepError, Steps, after, parse, to_text
from .perform import INTERRUPTED, perform


@dataclass(frozen=True)
class Result:
    name: str
    steps: Steps
    records: dict[str, Record]
    findings: list[Finding]

    @property
    def failure(self) -> Finding | None:
        return next(iter(failures(self.findings)), None)

    def failing_steps(self) -> Steps:
        return self.steps[: self.failure.position] if self.failure else self.steps

    def verdict(self) -> str:
        if self.failure:
            return f"FAILED: {self.failure.kind}"
        if self.findings:
            return f"known: {self.findings[0].reason}"
        if "Quorate" not in self.records:
            return "not judged"
        return "passed" if has_recovered(self.records["Quorate"]) else "no recovery, and none by Consul"


def has_recovered(record: Record) -> bool:
    return not record.obstacle and all(None not in it.seconds.values() for it in record.checkpoints)


def cell(record: Record) -> str:
    """Names the slowest time to each goal, and each kind of harm."""
    times: dict[str, list[float | None]] = {}
    for checkpoint in record.checkpoints:
        for goal, seconds in checkpoint.seconds.items():
            times.setdefault(goal, []).append(seconds)
    slowest = {goal: None if None in all_ else max(filter(None, all_)) for goal, all_ in times.items()}
    words = [f"{goal} {duration(seconds)}" for goal, seconds in slowest.items()]
    return ", ".join(filter(None, [*words, record.obstacle, *dict.fromkeys(it.kind for it in harms(record))]))


def command(steps: Steps) -> str:
    return f"assets/drills/run recovery {shlex.quote(to_text(steps))}"


class Runner:
    def __init__(self, agents: dict[str, str], args: argparse.Namespace) -> None:
        self.agents = agents
        self.args = args
        self.kinds = [it for it in agents if args.kind in (None, it)]
        self.numbers = itertools.count(1)

    def run(self, name: str, steps: Steps, kinds: Sequence[str]) -> Result:
        """Runs a sequence once on each program, and judges it. A failed run is not repeated to get a better verdict."""
        label = f"{next(self.numbers)}-{name}"

        def on(kind: str) -> Record:
            logs = self.args.out / label / kind if self.args.out else None
            return perform(steps, self.agents[kind], self.agents["Consul"], self.args.limit, logs)

        with ThreadPoolExecutor(len(kinds)) as pool:
            records = dict(zip(kinds, pool.map(on, kinds), strict=True))
        ours = records.get("Quorate")
        theirs = records.get("Consul")
        findings = judge(ours, theirs, must_recover=name in CASES or not theirs) if ours else []
        return Result(label, steps, records, findings)

    def run_all(self, sequences: Iterator[tuple[str, Steps]]) -> list[Result]:
        results = []

        def work(_job: int) -> None:
            with contextlib.suppress(KeyboardInterrupt):
                for name, steps in sequences:
                    results.append(result := self.run(name, steps, self.kinds))
                    cells = [result.name, *map(cell, result.records.values()), result.verdict()]
                    print(f"| {' | '.join(cells)} |\n", end="", flush=True)
                    self.explain(result)

        print(f"| run | {' | '.join(self.kinds)} | verdict |\n{'|---' * (len(self.kinds) + 2)}|", flush=True)
        with ThreadPoolExecutor(self.args.jobs) as pool:
            list(pool.map(work, range(self.args.jobs)))
        return results

    def explain(self, result: Result) -> None:
        if result.failure:
            lines = [f"{it.kind}: {it.text}" for it in failures(result.findings)]
            lines = [f"FAILED {result.name}", *lines, command(result.failing_steps())]
            print("\n    ".join(lines) + "\n", end="", file=sys.stderr, flush=True)


def chosen(args: argparse.Namespace) -> Iterator[tuple[str, Steps]]:
    """Returns the sequences to run, with their names. The result is no generator, because threads share it."""
    sequences = []
    named = CASES | OPERATOR_CASES
    for name in args.names or named:
        if name not in named and ";" not in name:
            sys.exit(f"no such case: {name}; there are: {', '.join(named)}")
        steps = parse(named.get(name, name))
        try:
            after(steps)
        except InvalidStepError as error:
            sys.exit(str(error))
        sequences += [(name if name in named else "given", steps)] * args.times
    return iter(sequences)


def run(agents: dict[str, str], args: argparse.Namespace) -> bool:
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: INTERRUPTED.set())
    runner = Runner(agents, args)
    results = runner.run_all(chosen(args))
    verdicts = Counter(it.verdict() for it in results)
    print(f"\n{len(results)} runs: {'; '.join(f'{count} {it}' for it, count in verdicts.most_common())}", flush=True)
    return bool(results) and not any(it.failure for it in results) and not INTERRUPTED.is_set()
