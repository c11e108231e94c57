"""Checks that a build keeps the data of all releases, and the interfaces of the newest."""

import argparse
import json
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

from lab import programs
from lab.isolation import isolate
from lab.launcher import ExitedError
from upgrade import reads, storage
from upgrade.interfaces import interfaces, lost
from upgrade.state import FIRST_RELEASE

DATA = Path(__file__).resolve().parent / "data"
# Only the newest release has this file.
INTERFACES = "interfaces.json"


def check(agent: str, console: str) -> Iterator[str | None]:
    [newest] = DATA.glob(f"*/{INTERFACES}")
    gone = lost(json.loads(newest.read_text()), interfaces(agent, console), f"gone since {newest.parent.name}")
    yield "\n".join(gone) or None
    for release in sorted(DATA.iterdir()):
        yield from (text and f"{release.name}: {text}" for text in storage.check(agent, console, release))
        if release.name != FIRST_RELEASE:
            yield storage.replay(console, release / "recording")


def record(agent: str, console: str, out: Path) -> None:
    replaced = list(out.parent.glob(f"*/{INTERFACES}"))
    out.mkdir()
    try:
        storage.record(agent, console, out)
        (out / INTERFACES).write_text(json.dumps(interfaces(agent, console), indent=1, sort_keys=True) + "\n")
    except BaseException:
        # A failed recording is removed, because every directory in `data` counts as a release.
        shutil.rmtree(out)
        raise
    for file in replaced:
        file.unlink()


def main() -> int:
    parser = argparse.ArgumentParser("assets/upgrade/run", description=__doc__)
    parser.add_argument("--agent", type=programs.executable, help="default: the release build")
    parser.add_argument("--console", type=programs.executable, help="default: the release build")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--rolling-from", metavar="OLD", type=programs.executable, help="upgrade a running cluster")
    mode.add_argument("--record", metavar="COMMIT", help="store the data and interfaces of this build as a release")
    args = parser.parse_args()
    programs.require("ip", "tar", "xz", "openssl")
    isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    agent = args.agent or programs.built("agent")
    if args.rolling_from:
        results = [*storage.rolling(args.rolling_from, agent), *reads.in_mixed_cluster(args.rolling_from, agent)]
    elif args.record:
        console, out = args.console or programs.built("console"), DATA / args.record
        if out.exists():
            sys.exit(f"{out} exists")
        record(agent, console, out)
        print(f"recorded {out}")
        return 0
    else:
        results = list(check(agent, args.console or programs.built("console")))
    failures = [text for text in results if text]
    for text in failures:
        print(f"DIFF {text}")
    print(f"{len(results) - len(failures)} passed, {len(failures)} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ExitedError, TimeoutError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
