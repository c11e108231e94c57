"""Counters of running programs that need neither symbols nor hardware counters."""

import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from bench.agents import Agent, BenchError, cpu_s

type Work = Callable[[], None]
# Does the work, and returns the agents' totals meanwhile, by metric.
type Meter = Callable[[Sequence[Agent], Work], dict[str, float]]

# The functions through which Rust calls any allocator.
ALLOCATOR_SYMBOL = re.compile(r"^(\w+) [tT] __rustc::__rust_(?:alloc|alloc_zeroed|realloc)$", re.M)


def scheduler(agents: Sequence[Agent], work: Work) -> dict[str, float]:
    before_wakeups = sum(agent.wakeups() for agent in agents)
    before_s = cpu_s(agents)
    work()
    used_s = cpu_s(agents) - before_s
    return {"CPU time, µs": used_s * 1e6, "wake-ups": sum(agent.wakeups() for agent in agents) - before_wakeups}


def system_calls(agents: Sequence[Agent], work: Work) -> dict[str, float]:
    pids = ",".join(str(agent.process.pid) for agent in agents)
    # perf counts while its command runs: from the empty line to the end of the input.
    argv = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", pids, "--", "sh", "-c", "echo; exec cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout
        perf.stdout.readline()
        work()
        _, output = perf.communicate(timeout=30)
    if not (match := re.search(r"^(\d+),", output, re.M)):
        raise BenchError(f"perf cannot count system calls, which needs root and tracepoints: {output[-400:]}")
    return {"system calls": int(match[1])}


class Callgrind:
    """Counts instructions in user space, and allocations, of agents that were started with `wrapper`."""

    def __init__(self, directory: Path, program: Path) -> None:
        self.directory = directory
        self.allocators = allocator_addresses(program)
        self.prefix = f"--vgdb-prefix={directory}/vgdb"
        self.wrapper = ["valgrind", "--tool=callgrind", "--trace-children=yes", "--instr-atstart=no", self.prefix]
        self.wrapper += ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no", "--compress-strings=no"]
        self.wrapper += ["--fair-sched=yes", f"--callgrind-out-file={directory}/dump.%p"]

    def command(self, agents: Sequence[Agent], *words: str) -> None:
        argvs = [["vgdb", self.prefix, f"--pid={agent.process.pid}", *words] for agent in agents]
        processes = [subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for argv in argvs]
        statuses = [process.wait(30) for process in processes]
        if any(statuses):
            raise BenchError(f"vgdb {' '.join(words)} ended with {statuses}")

    def dumps(self, agents: Sequence[Agent]) -> Iterator[str]:
        """Returns what each agent has counted since its last dump."""
        self.command(agents, "dump")
        for file in self.directory.glob("dump.*.*"):
            yield file.read_text()
            file.unlink()

    def count(self, agents: Sequence[Agent], work: Work) -> dict[str, float]:
        self.command(agents, "zero")
        work()
        instructions = 0
        allocations = 0
        for dump in self.dumps(agents):
            instructions += int(re.findall(r"^totals: (\d+)", dump, re.M)[0])
            for address in self.allocators:
                allocations += sum(map(int, re.findall(rf"\n{address:#x} (\d+)", dump)))
        return {"instructions": instructions, **({"allocations": allocations} if self.allocators else {})}


def allocator_addresses(program: Path) -> list[int]:
    """Returns the first instruction of each entry point, or nothing for a stripped program."""
    symbols = subprocess.check_output(["nm", "--demangle", program], text=True, stderr=subprocess.DEVNULL)
    addresses = [int(address, 16) for address in ALLOCATOR_SYMBOL.findall(symbols)]
    if not addresses:
        print(f"allocations are not counted: build {program} with CARGO_PROFILE_RELEASE_STRIP=none", file=sys.stderr)
    return addresses
