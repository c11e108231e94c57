"""Runs programs that people use with Consul against a cluster of the agent."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from lab import programs
from stack import install, sandbox

NAMES = [*install.PACKAGES, "go-client", *install.EXAMPLES]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("assets/stack/run", description=__doc__)
    parser.add_argument("--agent", type=programs.executable, help="default: the release build")
    parser.add_argument("--out", type=Path, help="keep logs and files in this directory, which must be new")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(NAMES)} (default: all)")
    return parser.parse_args()


def main() -> int:
    args = parse()
    if unknown := set(args.names) - set(NAMES):
        sys.exit(f"no such programs: {', '.join(sorted(unknown))}; choose from {', '.join(NAMES)}")
    if args.out and os.path.lexists(args.out):
        sys.exit(f"{args.out} exists: remove it, or choose another --out")
    if os.geteuid() != 0:
        sys.exit("network namespaces need root")
    programs.require("unshare", "mount", "ip", "dig", "openssl")
    agent = args.agent or programs.built("agent")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        installed = {name: install.install(name) for name in dict.fromkeys(args.names or NAMES)}
    except subprocess.CalledProcessError as error:
        sys.exit(f"cannot install the programs: {error}")
    with tempfile.TemporaryDirectory(prefix="stack-") as temporary:
        top = (args.out or Path(temporary)).resolve()
        failed = [name for name, prefix in installed.items() if not sandbox.passes(name, prefix, agent, top / name)]
    print(f"{len(installed) - len(failed)} programs passed, {len(failed)} failed", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
