"""Reads the log, CPU time and memory of running agents."""

import time
from collections.abc import Iterable
from pathlib import Path

from ..hiccups.faults import process_status
from ..testbed import Testbed


def log_bytes(site: Testbed, hosts: Iterable[str]) -> int:
    return sum(site.log_file(it).stat().st_size for it in hosts)


def cpu_ms(site: Testbed, hosts: Iterable[str]) -> int:
    # The clock of another process, as `clock_getcpuclockid` computes it.
    return round(1000 * sum(time.clock_gettime(~site.processes[it].pid << 3 | 2) for it in hosts))


def reset_peak_memory(site: Testbed, host: str) -> None:
    Path(f"/proc/{site.processes[host].pid}/clear_refs").write_text("5")


def peak_memory_mib(site: Testbed, host: str) -> int:
    return int(process_status(site, host, "VmHWM")) >> 10
