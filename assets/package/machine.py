"""Machines with Debian 13 and its systemd, in systemd-nspawn on the hosts of a lab. Needs root."""

import contextlib
import hashlib
import os
import re
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path

from lab.launcher import Launcher, wait_for

PACKAGES = (
    "systemd-sysv,dbus,sudo,ca-certificates,iproute2,python3,jq,curl,openssl,openssh-server,"
    "bind9-dnsutils,systemd-resolved,unbound,dns-root-data,dnsmasq"
)
ENV = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin",
    "HOME": "/root",
    "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1",
}
COMMAND_LIMIT_S, SLOW_LIMIT_S = 120, 900
# Moves the shell into the cgroups of $0, and hides the systemd of this host, if it has one.
CONFINE = """
for cgroup in $0; do echo $$ >"$cgroup/cgroup.procs"; done
mount -t tmpfs -o X-mount.mkdir none /run/systemd
exec "$@"
"""


class CheckError(ChildProcessError):
    pass


def output(argv: Sequence[str], limit_s: float = COMMAND_LIMIT_S, stdin: str = "") -> str:
    """Runs a command. Returns both of its outputs, which the error also has."""
    done = subprocess.run(
        argv, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=limit_s, check=False
    )
    if done.returncode:
        raise CheckError(f"exit code {done.returncode} of: {argv[-1].strip()}\n{done.stdout.strip()}")
    return done.stdout


def debian_root() -> Path:
    """Returns the root of the machines, which is installed into the user's cache on first use."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    root = cache / f"real-debian-13-{hashlib.sha256(PACKAGES.encode()).hexdigest()[:8]}"
    if not root.exists():
        archives = output(["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)"]).split()
        archive = next((it for it in archives if it.endswith("/debian/")), None)
        if archive is None:
            raise CheckError("no Debian archive among this machine's package sources")
        partial = root.with_suffix(".part")
        shutil.rmtree(partial, ignore_errors=True)
        cache.mkdir(parents=True, exist_ok=True)
        quiet = 'chroot "$1" systemctl disable unbound dnsmasq apt-daily.timer apt-daily-upgrade.timer'
        flags = ["--variant=apt", f"--include={PACKAGES}", f"--customize-hook={quiet}"]
        output(["mmdebstrap", *flags, "trixie", str(partial), archive], SLOW_LIMIT_S)
        partial.rename(root)
    return root


@contextlib.contextmanager
def nspawn(root: Path, name: str, volatile: str = "overlay") -> Iterator[list[str]]:
    """Yields the command for a container, and removes its cgroups afterwards. By default it does not change `root`."""
    # systemd needs only these trees, which have no controllers on a host with hybrid cgroups.
    trees = re.findall(r"^\S+ (\S+) (?:cgroup2 |cgroup \S*name=systemd)", Path("/proc/mounts").read_text(), re.M)
    cgroups = [Path(tree, f"quorate-{uuid.uuid4()}") for tree in trees]
    confined = ["unshare", "--mount", "sh", "-ec", CONFINE, " ".join(map(str, cgroups))]
    flags = ["--quiet", "--register=no", "--keep-unit", "--link-journal=no", f"--volatile={volatile}"]
    try:
        for cgroup in cgroups:
            cgroup.mkdir()
        yield [*confined, *with_env("systemd-nspawn", *flags, f"--directory={root}", f"--machine={name}")]
    finally:
        for cgroup in cgroups:
            for directory, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(directory)


def with_env(*argv: str) -> list[str]:
    return ["env", "--ignore-environment", *(f"{name}={value}" for name, value in ENV.items()), *argv]


class Machine:
    def __init__(self, init: int) -> None:
        self.enter = with_env("nsenter", f"--target={init}", "--all", "--root", "--wd")
        self.root = Path(f"/proc/{init}/root")

    def run(self, commands: str, stdin: str = "") -> str:
        """Runs commands as root up to the first that fails, and returns their output."""
        return output([*self.enter, "bash", "-ec", commands], stdin=stdin)

    def expect(self, commands: str, *texts: str) -> None:
        printed = self.run(commands)
        for text in texts:
            if text not in printed:
                raise CheckError(f"{commands} does not print {text!r}, but:\n{printed.strip()}")

    def eventually(self, commands: str, *texts: str) -> None:
        def holds() -> bool:
            self.expect(commands, *texts)
            return True

        wait_for(commands, holds, every_s=0.5, retry_on=(CheckError,))

    def write(self, path: str, text: str) -> None:
        self.run(f"install -D -m 644 /dev/stdin {path}", text)


@contextlib.contextmanager
def boot(root: Path, name: str, namespace: str, packages: Path) -> Iterator[Machine]:
    """Boots a machine in a network namespace, with the directory `packages` as /OUT, and halts it afterwards."""
    flags = ["--boot", "--console=passive", "--resolv-conf=off", f"--network-namespace-path=/run/netns/{namespace}"]
    with nspawn(root, name) as command, Launcher() as launcher:
        process = launcher.launch(name, [*command, *flags, f"--bind-ro={packages}:/OUT"])

        def init() -> int | None:
            launcher.check_running()
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
            return next((int(it) for it in children if Path(f"/proc/{it}/comm").read_text() == "systemd\n"), None)

        try:
            machine = Machine(wait_for("systemd starts", init, every_s=0.1, retry_on=(OSError,)))
            machine.eventually("systemctl is-active multi-user.target")
            machine.run(f"hostname {name}; echo 127.0.1.1 {name} >>/etc/hosts")
            yield machine
        finally:
            launcher.stop(name, signal.SIGTERM)
