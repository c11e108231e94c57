"""Runs the steps of one program in private network, mount and process namespaces."""

import importlib
import os
import subprocess
import sys
import time
from pathlib import Path

from stack import steps
from stack.steps import CLIENT, SERVER

# The kernel ends all processes of the PID namespace with its first process, which ends with `unshare`.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
# Both ends of the veth pair stay inside, and there is no default route. The mounts hide the machine's sockets and
# control groups, which Nomad would use.
SETUP = f"""
ip link set lo up
ip link add lan up type veth peer name lan-peer
ip link set lan-peer up
ip address add {CLIENT}/24 dev lan
ip address add {SERVER}/24 dev lan
mount -t tmpfs tmpfs /run
if mountpoint -q /sys/fs/cgroup; then umount --lazy /sys/fs/cgroup; fi
exec "$@"
"""


def passes(name: str, prefix: Path, agent: str, directory: Path) -> bool:
    """Runs the steps of the module `name` in `directory`. The path has the program and the agent, also as `consul`."""
    for folder in "bin", "tmp":
        (directory / folder).mkdir(parents=True)
    for program in "agent", "consul":
        (directory / "bin" / program).symlink_to(agent)
    # The user's tokens, proxies and settings stay outside.
    env = {
        "PATH": f"{directory}/bin:{prefix}/bin:{os.environ['PATH']}",
        "PYTHONPATH": str(Path(__file__).resolve().parent.parent),
        "HOME": str(directory),
        "TMPDIR": str(directory / "tmp"),
        "LANG": "C.UTF-8",
        "CHECKPOINT_DISABLE": "1",  # HashiCorp's programs do not look for updates.
        "STACK_PREFIX": str(prefix),
    }
    command = [*UNSHARE, "sh", "-ec", SETUP, "sh", sys.executable, "-BPu", "-m", "stack.sandbox", name]
    return subprocess.run(command, cwd=directory, env=env, stdin=subprocess.DEVNULL, check=False).returncode == 0


def main(name: str) -> int:
    if os.getpid() != 1:
        sys.exit("not in a private namespace: use assets/stack/run")
    began, ending = time.monotonic(), ""
    try:
        importlib.import_module(f"stack.{name.replace('-', '_')}").run()
    except steps.CannotContinueError:
        ending = ", the rest not run"
    counts = steps.COUNTS
    listed = f"{counts['listed']} fail as listed, " * bool(counts["listed"])
    print(f"{name}: {counts['ok']} ok, {listed}{counts['FAILED']} failed{ending}, {time.monotonic() - began:.0f} s\n")
    return 1 if counts["FAILED"] or not counts["ok"] else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1]))
    except KeyboardInterrupt:
        sys.exit(130)
