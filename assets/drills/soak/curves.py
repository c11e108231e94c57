"""Measures what a process holds, and judges whether a series of such samples is level."""

import contextlib
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

MIB = 1 << 20
# The columns of a printed curve.
POINTS = 12


@dataclass
class Curve:
    name: str
    # The growth that is no drift.
    allowance: float
    samples: list[float] = field(default_factory=list)

    def growth(self) -> float:
        """Compares the last quarter with the second, since caches and buffers fill in the first."""
        _, second, _, last = medians(self.samples, 4)
        return last - second

    def drifts(self) -> bool:
        return self.growth() > self.allowance


def medians(samples: Sequence[float], count: int) -> list[float]:
    """Returns the median of each of `count` equal parts. There must be as many samples."""
    return [median(samples[part * len(samples) // count : (part + 1) * len(samples) // count]) for part in range(count)]


def table(curves: Sequence[Curve], days: float) -> str:
    count = min(POINTS, len(curves[0].samples))
    heads = ["until day", *(f"{days * (part + 1) / count:.0f}" for part in range(count)), "growth", "allowed", ""]
    rows = [heads, ["---"] * len(heads)]
    for curve in curves:
        points = [f"{it:.1f}".removesuffix(".0") for it in medians(curve.samples, count)]
        verdict = "DRIFTS" if curve.drifts() else "level"
        rows.append([curve.name, *points, f"{curve.growth():+.1f}", f"{curve.allowance:g}", verdict])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def status(pid: int, name: str) -> int:
    return int(re.findall(rf"^{name}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.M)[0])


def memory_mib(pid: int) -> float:
    """Leaves out the mapped program, which the kernel drops and reads at will."""
    return (status(pid, "RssAnon") + status(pid, "VmSwap")) / 1024


def descriptors(pid: int) -> int:
    return len(list(Path(f"/proc/{pid}/fd").iterdir()))


def cpu_ticks(pid: int) -> int:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return int(user) + int(system)


def size_mib(files: Iterable[Path]) -> float:
    total = 0
    for file in files:
        # The programs replace and remove files meanwhile.
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total / MIB
