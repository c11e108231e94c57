"""Draws the manual's pictures of the console from the real programs. Needs tmux, ip, openssl and unshare."""

import argparse
import sys
from pathlib import Path

from lab.isolation import isolate
from lab.programs import built, executable, require

from .scenes import SCENES
from .shop import Shop

PICTURES = Path(__file__).resolve().parent.parent / "docs/pictures"


def main() -> None:
    parser = argparse.ArgumentParser(prog="assets/pictures/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"all by default: {', '.join(SCENES)}")
    parser.add_argument("--agent", type=executable, help="the release build by default")
    parser.add_argument("--console", type=executable, help="the release build by default")
    parser.add_argument("--out", type=Path, default=PICTURES, metavar="DIR", help="assets/docs/pictures by default")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in SCENES]:
        parser.error(f"no picture {', '.join(unknown)}")
    agent = arguments.agent or built("agent")
    console = arguments.console or built("console")
    require("tmux", "ip", "openssl", "unshare")
    isolate()
    arguments.out.mkdir(parents=True, exist_ok=True)
    failed = []
    with Shop(agent, console) as cluster:
        cluster.form()
        for name in arguments.names or SCENES:
            try:
                (arguments.out / f"{name}.svg").write_text(SCENES[name](cluster), encoding="utf-8")
                print(f"drew {name}.svg", flush=True)
            except TimeoutError as error:
                failed.append(name)
                print(f"cannot draw {name}.svg: {error}", file=sys.stderr)
    if failed:
        sys.exit(f"not drawn: {', '.join(failed)}")


if __name__ == "__main__":
    main()
