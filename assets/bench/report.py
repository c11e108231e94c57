"""Measures the release build beside Consul 1.8.7 and etcd, and writes all tables of performance.md."""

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

from bench import printed, tables
from bench.__main__ import TOOLS
from bench.agents import now, proc_number
from bench.width import summary
from lab import programs

HERE = Path(__file__).resolve().parent
PAGE = HERE.parent / "docs/performance.md"
BENCH_LIMIT_S = 30 * 60
STOP_LIMIT_S = 10
ROUNDS = 3
LOAD_S = 2
# A round of `production` takes minutes, in which Consul loads its catalog and fills its cache.
PRODUCTION_LOAD_S = 3
REPEATED = ("replicated", "zones", "ceiling", "single", "failover", "history", "production")
ONCE = ("width", "cost", "bulk_production", "bulk", "bulk_large", "bulk_busy", "watchers", "record")
# `cost` starts Consul itself, and the page has none of its figures for the others: `record` would take seven minutes.
WITHOUT_CONSUL = ("bulk_large", "bulk_busy", "record", "cost")
WITH_ETCD = ("replicated", "zones")
WITH_AGENT_LOAD = ("watchers", "record")
NODES = 10_000


def main() -> int:
    parser = argparse.ArgumentParser("assets/bench/report", description=__doc__)
    about = "directory for samples and logs; benchmarks that have passed there are not repeated"
    parser.add_argument("results", type=Path, help=about)
    results = parser.parse_args().results
    programs.require("ip", "h2load", *{tool for bench in REPEATED + ONCE for tool in TOOLS.get(bench, [])})
    agent = programs.built("agent")
    commit = current_commit()
    claim(results, f"{agent}, built at {os.stat(agent).st_mtime}, commit {commit}\n")
    rounds = [(bench, number) for number in range(1, ROUNDS + 1) for bench in REPEATED]
    rounds += [(bench, 1) for bench in ONCE]
    commands = {f"{bench}-{number}": command(bench, results / f"{bench}-{number}.jsonl") for bench, number in rounds}
    commands |= printed.COMMANDS
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if failed := [name for name, argv in commands.items() if not run(argv, results / name)]:
        sys.exit(f"These failed, so the page is unchanged: {', '.join(failed)}. The same command repeats only them.")
    medians = tables.read_medians(results)
    blocks = tables.render(medians, NODES) | printed.render(results)
    blocks |= {"width": summary.render(medians), "run": caption(commit)}
    text = PAGE.read_text()
    if missing := [marker for marker in blocks if f"<!-- begin {marker} -->\n" not in text]:
        sys.exit(f"{PAGE} lacks `<!-- begin NAME -->` for {', '.join(missing)}: put it where the table belongs")
    PAGE.write_text(tables.fill(text, blocks))
    print(f"Wrote the tables of {PAGE}.")
    return 0


def current_commit() -> str:
    def git(*words: str) -> str:
        return subprocess.check_output(["git", *words], cwd=HERE, text=True).strip()

    if changes := git("status", "--porcelain", "--untracked-files=no", "--", ":/", ":(top,exclude)*.md"):
        sys.exit(f"the page names the commit that was measured, so commit these changes first:\n{changes}")
    return git("rev-parse", "--short=8", "HEAD")


def command(bench: str, samples: Path) -> list[str]:
    """Returns the command for one round."""
    load_s = PRODUCTION_LOAD_S if bench == "production" else LOAD_S
    words = [str(HERE / "run"), bench, "--reps=1", f"--secs={load_s}", f"--out={samples}"]
    if bench not in WITHOUT_CONSUL:
        words.append(f"--program=Consul={programs.real_consul()}")
    words.append(f"--program=Quorate={programs.built('agent')}")
    if bench in WITH_ETCD:
        words.append(f"--etcd={programs.real('etcd')}")
    if bench in WITH_AGENT_LOAD:
        words += [f"--load={programs.built('agent-load')}", f"--nodes={NODES}"]
    return words


def claim(results: Path, description: str) -> None:
    """Keeps the samples of different builds apart."""
    results.mkdir(parents=True, exist_ok=True)
    file = results / "run.txt"
    if file.exists() and file.read_text() != description:
        sys.exit(f"{results} has the results of another build: name another directory")
    file.write_text(description)


def run(argv: Sequence[str], name: Path) -> bool:
    """Runs a benchmark in a process group of its own, unless it has passed before. Returns whether it has passed."""
    log = name.with_suffix(".log")
    passed = name.with_suffix(".passed")
    if passed.exists():
        return True
    began = now()
    with log.open("w") as output:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(BENCH_LIMIT_S)
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(STOP_LIMIT_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    has_passed = process.wait() == 0
    if has_passed:
        passed.touch()
    print(f"{name.name}: {now() - began:.0f} s, {'passed' if has_passed else f'FAILED, see {log}'}", flush=True)
    return has_passed


def caption(commit: str) -> str:
    return (
        f"All tables are from one run at commit `{commit}` on {time.strftime('%Y-%m-%d')}, with {machine()}.\n"
        f"Rates and their latencies are medians of {ROUNDS} rounds, with loads of {PRODUCTION_LOAD_S} s through a "
        f"client and of {LOAD_S} s elsewhere."
    )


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
