"""Paths of the programs under test."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

LAB = Path(__file__).resolve().parent


def executable(path: str) -> str:
    return os.path.abspath(shutil.which(path) or sys.exit(f"no program {path}"))


def built(name: str) -> str:
    """Returns the release build of `agent` or `console`."""
    path = Path(os.environ.get("CARGO_TARGET_DIR", LAB.parent.parent / "target"), "release", name)
    return executable(str(path)) if path.exists() else sys.exit(f"no {path}: run cargo build --release -p {name}")


def real_consul() -> str:
    """Returns Consul 1.8.7."""
    return real("consul")


def real(name: str) -> str:
    """Returns Debian's `consul` or `etcd`, fetched on first use unless QUORATE_REAL_NAME has its path."""
    variable = f"QUORATE_REAL_{name.upper()}"
    if path := os.environ.get(variable):
        return executable(path)
    done = subprocess.run([LAB / f"real-{name}"], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"cannot fetch {name}: set {variable} to its path")
    return done.stdout.strip()


def require(*tools: str) -> None:
    if missing := [tool for tool in tools if not shutil.which(tool)]:
        sys.exit(f"missing programs: {', '.join(missing)}")
