"""A private loopback for programs that start agents on Consul's default ports."""

import os
import re
import subprocess
import sys

MARK = "QUORATE_ISOLATED"


def isolate() -> None:
    """Runs this program again in a network namespace with nothing but loopback. Without root, in a user namespace."""
    if not os.environ.get(MARK):
        # Programs would send requests for loopback addresses to a proxy, which the new namespace cannot reach.
        env = {name: value for name, value in os.environ.items() if not re.match("CONSUL_|(?i:.*_proxy$)", name)}
        # CHECKPOINT_DISABLE keeps Consul from checking for updates.
        env |= {MARK: "1", "CHECKPOINT_DISABLE": "1"}
        flags = ["--net"] if os.geteuid() == 0 else ["--net", "--map-root-user"]
        os.execvpe("unshare", ["unshare", *flags, sys.executable, *sys.orig_argv[1:]], env)
    bring_up_loopback()


def isolate_thread() -> None:
    """Gives this thread, and the threads and processes that it starts, a new loopback. Call `isolate` first."""
    try:
        os.unshare(os.CLONE_NEWNET)
    except OSError as error:
        raise OSError(error.errno, "cannot create a network namespace") from error
    bring_up_loopback()


def bring_up_loopback() -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
