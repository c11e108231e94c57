"""Measures one build beside Consul 1.8.7 and etcd for at most 40 minutes, and writes the tables of results."""

import argparse
import contextlib
import os
import platform
import re
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from bench import tables
from bench.__main__ import TOOLS
from bench.agents import now, proc_number
from lab import programs

HERE = Path(__file__).resolve().parent
PAGE = HERE.parent / "docs/performance.md"
RUN_LIMIT_S = 40 * 60
BENCH_LIMIT_S = 12 * 60
STOP_LIMIT_S = 10
ROUNDS = 3
LOAD_S = 2
# A round of `production` takes minutes, in which Consul loads its catalog and fills its cache.
PRODUCTION_LOAD_S = 3
# The first round has all benchmarks, so that the time limit costs only repetitions.
REPEATED = ("replicated", "zones", "ceiling", "single", "failover", "history", "production")
ONCE = ("bulk_production", "bulk", "bulk_large", "bulk_busy", "counts", "watchers", "record")
# The page has no figures of Consul for these benchmarks. In `record`, Consul would take seven minutes.
WITHOUT_CONSUL = ("bulk_large", "bulk_busy", "counts", "record")
WITH_ETCD = ("replicated", "zones")
WITH_AGENT_LOAD = ("watchers", "record")
# The length of `--secs` applies only to these benchmarks.
WITH_LOADS = ("production", "replicated", "zones", "ceiling", "single", "history")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("assets/bench/report", description=__doc__)
    add = parser.add_argument
    add("results", type=Path, help="directory for samples and logs; benchmarks that have passed there are not repeated")
    about = f"write only the tables that show one of these benchmarks: {', '.join(ONCE + REPEATED)}"
    add("--only", nargs="+", choices=ONCE + REPEATED, default=ONCE + REPEATED, metavar="BENCH", help=about)
    add("--agent", type=programs.executable, help="default: the release build")
    add("--load", type=programs.executable, help="default: the release build of agent-load")
    add("--quick", action="store_true", help="one short, small round, to see that it works")
    return parser.parse_args()


def main() -> int:
    options = parse()
    chosen = {marker: sources for marker, sources in tables.SOURCES.items() if set(sources) & set(options.only)}
    benches = [bench for sources in chosen.values() for bench in sources]
    programs.require("ip", *{tool for bench in benches for tool in TOOLS.get(bench, [])})
    agent = options.agent or programs.built("agent")
    nodes = 100 if options.quick else 10_000
    commands = {bench: arguments(bench, agent, nodes, options) for bench in benches}
    claim(options.results, f"{agent}, built at {os.stat(agent).st_mtime}, {nodes} nodes\n")
    rounds = range(1, 2 if options.quick else ROUNDS + 1)
    plan = [(bench, number) for number in rounds for bench in benches if number == 1 or bench in REPEATED]
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    deadline = now() + RUN_LIMIT_S - STOP_LIMIT_S
    unfinished = []
    for bench, number in plan:
        samples = options.results / f"{bench}-{number}.jsonl"
        if not samples.exists() and now() < deadline:
            run(commands[bench], samples, min(BENCH_LIMIT_S, deadline - now()))
        if not samples.exists():
            unfinished.append(samples.stem)
    medians = tables.read_medians(options.results)
    measured = {bench for _, bench, _, _ in medians}
    blocks = {
        marker: f"{table}\n\n{caption(chosen[marker], options, unfinished)}"
        for marker, table in tables.render(medians, nodes).items()
        if measured & set(chosen.get(marker, ()))
    }
    text = PAGE.read_text()
    if missing := [marker for marker in blocks if f"<!-- begin {marker} -->\n" not in text]:
        sys.exit(f"{PAGE} lacks `<!-- begin NAME -->` for {', '.join(missing)}: put it where the table belongs")
    PAGE.write_text(tables.fill(text, blocks))
    print(f"Wrote these tables of {PAGE}: {', '.join(blocks) or 'none'}.")
    if unfinished:
        print(f"Failed or out of time: {', '.join(unfinished)}. The same command repeats only these.")
    return 1 if unfinished else 0


def load_s(bench: str) -> int:
    return PRODUCTION_LOAD_S if bench == "production" else LOAD_S


def arguments(bench: str, agent: str, nodes: int, options: argparse.Namespace) -> list[str]:
    """Returns the arguments of `assets/bench/run` for one round."""
    words = [bench, "--reps=1", "--quick" if options.quick else f"--secs={load_s(bench)}"]
    if bench not in WITHOUT_CONSUL:
        words.append(f"--program=Consul={programs.real_consul()}")
    words.append(f"--program=Quorate={agent}")
    if bench in WITH_ETCD:
        programs.require("h2load")
        words.append(f"--etcd={programs.real('etcd')}")
    if bench in WITH_AGENT_LOAD:
        words += [f"--load={options.load or programs.built('agent-load')}", f"--nodes={nodes}"]
    return words


def claim(results: Path, description: str) -> None:
    """Keeps the samples of different builds and sizes apart."""
    results.mkdir(parents=True, exist_ok=True)
    file = results / "run.txt"
    if file.exists() and file.read_text() != description:
        sys.exit(f"{results} has the results of another build or other flags: name another directory")
    file.write_text(description)


def run(words: list[str], samples: Path, limit_s: float) -> None:
    """Runs a benchmark in a process group of its own. Its samples are in a `.partial` file until it has passed."""
    partial = samples.with_suffix(".partial")
    log = samples.with_suffix(".log")
    began = now()
    with log.open("w") as output:
        argv = [str(HERE / "run"), *words, f"--out={partial}"]
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(limit_s)
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(STOP_LIMIT_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    has_passed = process.wait() == 0
    if has_passed:
        partial.rename(samples)
    print(f"{samples.stem}: {now() - began:.0f} s, {'passed' if has_passed else f'FAILED, see {log}'}", flush=True)


def caption(benches: Sequence[str], options: argparse.Namespace, unfinished: Sequence[str]) -> str:
    """Returns the date, the machine and the rounds of one table. Each table has its own, since `--only` writes some."""
    newest = max(file.stat().st_mtime for bench in benches for file in options.results.glob(f"{bench}-*.log"))
    lines = [f"Measured on {time.strftime('%Y-%m-%d', time.localtime(newest))} with {machine()}."]
    loads = f" with loads of {load_s(benches[0])} s" if benches[0] in WITH_LOADS else ""
    if options.quick:
        lines.append("The figures are of a trial with `--quick`: one round, with short loads and little data.")
    elif benches[0] in REPEATED:
        lines.append(f"The figures are medians of {ROUNDS} rounds{loads}.")
    else:
        lines.append(f"The figures are of one run{loads}.")
    if incomplete := [name for name in unfinished if name.partition("-")[0] in benches]:
        lines.append(f"These rounds are incomplete: {', '.join(incomplete)}.")
    return "\n".join(lines)


def machine() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
    cores = f"{os.cpu_count()} cores ({model[1] if model else platform.machine()})"
    memory_gib = proc_number("meminfo", "MemTotal") / 2**20
    return f"{cores}, {memory_gib:.0f} GiB and Linux {platform.release().partition('-')[0]}"


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
