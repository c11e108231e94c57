"""The hosts of the manual's procedures as machines with systemd, sshd and the Debian package."""

import contextlib
import re
import shutil
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from drills.installation import HOME, HOSTS, Installation
from lab.hosts import address

from .machine import SLOW_LIMIT_S, Machine, boot, nspawn, output

INSTALL = "dpkg -i /OUT/quorate_*.deb"
# A failure of the service, unless the drill has killed it.
CRASH = re.compile(r"quorate.service: Main process exited, code=\w+, status=(?!9/).*|.* panicked at .*")
# No procedure needs these units, and they take half of the time of a boot.
IDLE_UNITS = (
    "systemd-resolved systemd-logind console-getty ldconfig systemd-journal-catalog-update systemd-sysusers "
    "systemd-update-done systemd-remount-fs dev-hugepages.mount sys-fs-fuse-connections.mount"
)
# Where Consul waits in each machine for `add_consul`.
CONSUL = "opt/consul-program"


def install_into(root: Path, debian: Path, packages: Path, consul: str) -> None:
    """Makes `root` a copy of `debian` with the package installed, which spares each machine the unpacking."""
    output(["cp", "--archive", str(debian), str(root)], SLOW_LIMIT_S)
    shutil.copy(consul, root / CONSUL)
    with nspawn(root, "install", volatile="no") as command:
        script = f"{INSTALL}; systemctl mask {IDLE_UNITS}"
        output(
            [*command, f"--bind-ro={packages}:/OUT", "--private-network", "--console=pipe", "sh", "-ec", script],
            SLOW_LIMIT_S,
        )


class Machines(Installation):
    def __init__(self, name: str, root: Path, packages: Path, programs: Path) -> None:
        super().__init__(name, str(programs / "agent"), str(programs / "console"))
        self.root = root
        self.packages = packages
        self.machines: dict[str, Machine] = {}
        self.switches = {host: contextlib.ExitStack() for host in HOSTS}
        self.earlier_failures: list[str] = []
        self.ssh_key = self.directory / "id_ed25519"
        output(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.ssh_key)])

    def __exit__(self, *_: object) -> None:
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(super().__exit__)
            for host in HOSTS:
                cleanup.callback(self.switches[host].close)

    def provide(self, host: str) -> None:
        if host in self.machines:
            self.stop(host)
            self.earlier_failures += self.failures_of(host)
            del self.machines[host]
            self.switches[host].close()
        machine = self.switches[host].enter_context(boot(self.root, host, self.lab.namespace(host), self.packages))
        self.machines[host] = machine
        public_key = self.ssh_key.with_suffix(".pub").read_text()
        self.write_file(host, ".ssh/authorized_keys", public_key)
        self.write_file(host, ".ssh/known_hosts", "* " + (self.root / "etc/ssh/ssh_host_ed25519_key.pub").read_text())
        shutil.copy(self.ssh_key, self.path(host, ".ssh"))
        machine.run("cat >>/etc/hosts", "".join(f"{address(it)} {it}\n" for it in HOSTS))

    def add_consul(self, host: str) -> None:
        self.path(host, "/usr/bin/consul").symlink_to(f"/{CONSUL}")
        self.machines[host].run("useradd --system --user-group --home-dir /etc/consul.d --shell /bin/false consul")

    def install_version(self, is_earlier: bool) -> None:
        """There is only one package. An upgrade installs it again, which runs its scripts."""
        if not is_earlier:
            for machine in self.machines.values():
                machine.run(INSTALL)

    def as_root(self, host: str, script: str, seconds: float) -> subprocess.CompletedProcess[str]:
        command = [*self.machines[host].enter, "timeout", str(seconds), "bash", "-ec", f"cd\n{script}"]
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds + 10, check=False
        )

    def path(self, host: str, path: str) -> Path:
        return self.machines[host].root / Path(HOME, path).relative_to("/")

    def route_to(self, server: str) -> str:
        return f"ssh://root@{address(server)} --ssh-servers"

    def failures(self) -> list[str]:
        return self.earlier_failures + [it for host in self.machines for it in self.failures_of(host)]

    def failures_of(self, host: str) -> list[str]:
        return [f"{host}: {line}" for line in CRASH.findall(self.log(host))]

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        self.machines[host].run("systemctl start --no-block quorate")

    def stop(self, name: str, how: int = signal.SIGKILL) -> None:
        if name not in HOSTS:
            super().stop(name, how)
        elif how == signal.SIGKILL and self.is_running(name):
            self.machines[name].run("systemctl kill --kill-whom=main --signal=KILL quorate; systemctl stop quorate")
        else:
            self.machines[name].run("systemctl stop quorate")

    def is_running(self, name: str) -> bool:
        return self.listens_at(name, 8500) if name in HOSTS else super().is_running(name)

    def log(self, name: str) -> str:
        if name not in self.machines:
            return super().log(name)
        return self.machines[name].run("journalctl --quiet --output=cat --unit=quorate --unit=consul")
