"""Measures Consul 1.8.7 and Quorate in turns, and prints medians and ratios as Markdown."""

import argparse
import json
import os
import platform
import random
import re
import resource
import signal
import statistics
import sys
from functools import partial
from pathlib import Path
from typing import TextIO

from bench import (
    bulk,
    conditions,
    cost,
    counts,
    etcd,
    history,
    identity,
    production,
    record,
    replication,
    scale,
    throughput,
    timing,
    training,
    watchers,
    workloads,
)
from bench.agents import FAILURES, Run, Samples, Table
from bench.tables import markdown
from bench.width.run import width
from lab import programs
from lab.isolation import isolate


def single(run: Run) -> Samples:
    """DNS and health on one server."""
    with run.servers(1) as (server,):
        throughput.register_web(server, 10)
        yield from throughput.dns_load(run, "DNS SRV of 10 instances", server, "web.service.consul", "SRV")
        throughput.register_web(server, 100)
        yield from throughput.measure(run, "health of 100 instances", [server], server, throughput.HEALTH, [64])


BENCHES = {
    bench.__name__: bench
    for bench in (
        *(production.production, single, replication.replicated, replication.zones, counts.counts),
        *(throughput.kv_write, throughput.kv_read, throughput.catalog, throughput.dns),
        *(throughput.overload, throughput.ceiling),
        *(workloads.locks, workloads.snapshots, workloads.security),
        *(timing.startup, timing.bootstrap, timing.elect_kill, timing.elect_stop, timing.gossip, timing.idle),
        *(timing.failover, timing.datacenters),
        *(history.history, history.history_memory),
        *(bulk.bulk, bulk.bulk_large, bulk.bulk_busy, bulk.bulk_production),
        *(scale.blocking, scale.large, scale.big_catalog, record.record, watchers.watchers),
        *(conditions.conditions, identity.identity, training.training),
    )
}
# `cost` and `width` are not among `BENCHES`, because they take all programs at once instead of one `Run`.
DESCRIPTIONS = {bench.__name__: bench.__doc__ for bench in (*BENCHES.values(), cost.cost, width)}
# The benchmarks that obey `--case` and `--profile`.
WITH_CASES = {"production", "bulk", "bulk_large", "bulk_busy", "bulk_production", "width"}
SINGLE_REPETITION = {"conditions", "counts", "training", *WITH_CASES}
TOOLS = {"single": ["wrk", "dnsperf"], "dns": ["dnsperf"], "ceiling": ["wrk", "cc"], "big_catalog": ["setsid"]}
TOOLS["production"] = ["wrk", "dnsperf", "openssl", "haproxy", "nft"]
TOOLS["zones"] = ["wrk", "cc"]
TOOLS["counts"] = ["perf", "valgrind", "vgdb", "readelf"]
TOOLS["history"] = ["wrk"]
TOOLS["identity"] = TOOLS["training"] = ["openssl"]
TOOLS["width"] = ["openssl", "setsid"]
TOOLS["bulk_production"] = ["openssl", "nft"]
TOOLS |= {name: ["wrk"] for name in ("replicated", "kv_write", "kv_read", "catalog", "overload", "locks", "security")}


def named_program(text: str) -> tuple[str, str]:
    name, path = text.split("=", 1)
    return name, programs.executable(path)


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"invalid regular expression: {error}") from error


def parse() -> argparse.Namespace:
    epilog = "benchmarks:\n" + "\n".join(f"  {name:<15} {text}" for name, text in DESCRIPTIONS.items())
    parser = argparse.ArgumentParser(
        "assets/bench/run", description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("benches", nargs="*", metavar="BENCH", default=["production"], help="default: production; `all` runs every one")
    about = "repeatable; the first is the base of the ratios (default: Consul and the release build)"
    add("--program", action="append", type=named_program, metavar="NAME=PATH", help=about)
    about = (
        "for big_catalog and width; repeatable: the console for the --program of this name (default: the release build)"
    )
    add("--console", action="append", default=[], type=named_program, metavar="NAME=PATH", help=about)
    add("--etcd", type=programs.executable, help="for replicated and zones: this etcd takes turns too")
    add("--load", type=programs.executable, help="for record and watchers (default: the release build of agent-load)")
    add("--nodes", type=int, action="append", help="for record; repeatable (default: 1000 and 10000)")
    about = "for production, width and bulk…: measure only the cases whose name contains a match"
    add("--case", type=pattern, default="", metavar="REGEX", help=about)
    about = "for production, width and bulk…: run `perf record` on the agents, and write a file for each case here"
    add("--profile", type=Path, metavar="DIR", help=about)
    add("--reps", type=int, help="repetitions (default: 5, or 1 for production, conditions, counts, training, bulk…)")
    add("--trials", type=int, default=1, help="failures in each repetition of elections and gossip (default: 1)")
    add("--secs", type=int, default=5, help="length of a load (default: %(default)s)")
    add("--seed", type=int, default=random.getrandbits(31), help="of the drawn names and tokens (default: random)")
    add("--quick", action="store_true", help="one short, small repetition, to see that a benchmark works")
    add("--out", type=Path, help="also write every sample to this file, as JSON lines")
    options = parser.parse_args()
    if options.benches == ["all"]:
        options.benches = list(DESCRIPTIONS)
    if unknown := set(options.benches) - set(DESCRIPTIONS):
        parser.error(f"no such benchmarks: {', '.join(sorted(unknown))}")
    if (options.case.pattern or options.profile) and not set(options.benches) <= WITH_CASES:
        parser.error(f"--case and --profile apply only to: {', '.join(sorted(WITH_CASES))}")
    if "production" in options.benches and not any(map(options.case.search, production.CASES)):
        parser.error("--case matches none of the cases of production:\n  " + "\n  ".join(production.CASES))
    if options.reps is None:
        options.reps = 1 if set(options.benches) <= SINGLE_REPETITION else 5
    if options.quick:
        options.reps = options.secs = 1
    return options


def number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def cell(values: list[float], base: list[float] | None) -> str:
    text = number(statistics.median(values))
    if len(values) > 1:
        text += f" ({number(min(values))} to {number(max(values))})"
    if base and base is not values and statistics.median(base):
        text += f", {statistics.median(values) / statistics.median(base):.3g} x"
    return text


def print_table(title: str, names: list[str], table: Table) -> None:
    rows = []
    for key, values in table.items():
        rows.append([*key, *(cell(values[name], values.get(names[0])) if name in values else "" for name in names)])
    print(f"\n## {title}\n", markdown(["case", "metric", *names], rows), sep="\n", flush=True)


def write_sample(out: TextIO, bench: str, program: str, case: str, metric: str, value: float) -> None:
    sample = {"bench": bench, "program": program, "case": case, "metric": metric, "value": value}
    print(json.dumps(sample), file=out, flush=True)


def run_in_turns(bench: str, paths: dict[str, str], options: argparse.Namespace, out: TextIO) -> bool:
    """Prints the table, and returns whether all programs passed."""
    failed = False
    table: Table = {}
    turns = {name: partial(BENCHES[bench], Run(name, path, options)) for name, path in paths.items()}
    if bench.startswith("history"):
        # Consul has no history of keys.
        turns.pop("Consul", None)
    if bench in ("replicated", "zones") and options.etcd:
        turns[etcd.NAME] = partial(BENCHES[bench], Run(etcd.NAME, options.etcd, options))
    for rep in range(options.reps):
        for name in reversed(turns) if rep % 2 else turns:
            print(f"{bench} {rep + 1}/{options.reps}: {name}", file=sys.stderr)
            samples: list[tuple[str, str, float]] = []
            try:
                samples.extend(turns[name]())
            except FAILURES as error:
                print(f"FAILED {bench}, {name}: {error}", flush=True)
                failed = True
                # `record` keeps the samples from before a failure, since they show how far a program scales.
                samples = samples if bench == "record" else []
            for case, metric, value in samples:
                table.setdefault((case, metric), {}).setdefault(name, []).append(value)
                write_sample(out, bench, name, case, metric, value)
    print_table(bench, list(turns), table)
    return not failed


def run_cost(paths: dict[str, str], options: argparse.Namespace, out: TextIO) -> bool:
    try:
        table = cost.cost([Run(name, path, options) for name, path in paths.items()])
    except FAILURES as error:
        print(f"FAILED cost: {error}", flush=True)
        return False
    for (case, metric), by_program in table.items():
        for name, values in by_program.items():
            for value in values:
                write_sample(out, "cost", name, case, metric, value)
    memory = {row: table.pop(row) for row in cost.IDLE_MEMORY}
    print_table("cost", list(paths), table)
    print_table("cost at rest", list(dict.fromkeys(["Consul", *paths])), memory)
    return True


def run_width(paths: dict[str, str], options: argparse.Namespace, out: TextIO) -> bool:
    return width([Run(name, path, options) for name, path in paths.items()], partial(write_sample, out, "width"))


def main() -> int:
    options = parse()
    programs.require("ip", *{tool for name in options.benches for tool in TOOLS.get(name, [])})
    if options.profile:
        programs.require("perf")
    if options.etcd:
        programs.require("h2load")
    if {"record", "watchers"} & set(options.benches):
        options.load = options.load or programs.built("agent-load")
    if not options.program or "cost" in options.benches:
        # Consul is fetched now, because the private network namespace cannot reach Debian's mirror.
        os.environ["QUORATE_REAL_CONSUL"] = programs.real_consul()
    paths = dict(options.program or [("Consul", programs.real_consul()), ("Quorate", programs.built("agent"))])
    consoles = dict(options.console)
    if unknown := consoles.keys() - paths.keys():
        sys.exit(f"--console names no program: {', '.join(sorted(unknown))}; there are: {', '.join(paths)}")
    if {"big_catalog", "width"} & set(options.benches):
        options.consoles = {name: consoles.get(name) or programs.built("console") for name in paths}
    isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    print(f"{os.cpu_count()} cores, Linux {platform.release()}, load {os.getloadavg()[0]:.1f} at the start.")
    loads = "" if set(options.benches) <= {"cost", "width"} else f" with loads of {options.secs} s"
    print(f"Median (range) of {options.reps} repetitions{loads}, and the ratio of medians.")
    random.seed(options.seed)
    print(f"Names and tokens are drawn with --seed {options.seed}.")
    with open(options.out or os.devnull, "w") as out:
        runners = {"cost": run_cost, "width": run_width}
        passed = [runners.get(bench, partial(run_in_turns, bench))(paths, options, out) for bench in options.benches]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
