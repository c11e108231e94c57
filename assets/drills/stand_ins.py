"""Hosts that need no boot: each has its own /etc, /var/lib and home, and stand-ins for `systemctl`, `ssh` and `scp`."""

import contextlib
import os
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from lab.hosts import address

from .installation import HOME, HOSTS, USERS, Installation, as_user
from .supervisor import Supervisor

ASSETS = Path(__file__).resolve().parent.parent

SCRIPTS = {
    # Runs a command with the host's own files.
    "enter": """
root={directory}/$(hostname)
export HOME=$root{home}
cd "$HOME"
exec unshare --mount sh -ec 'mount --bind $0/var/lib /var/lib; mount --bind $0/etc /etc; exec "$@"' "$root" "$@"
""",
    # /etc/unit names the service that runs.
    "systemctl": """
case $* in
    'enable --now '*) set -- start "$3" ;;
    'disable --now '*) set -- stop "$3" ;;
    'reload '*) exec kill -HUP "$(cat /etc/pid)" ;;
    'start '* | 'restart '* | 'stop '*) ;;
    *) exit 0 ;;
esac
running=$(cat /etc/unit)
# A migration's trial starts Quorate beside the running Consul.
if [ "$1 $2 $running" = 'start quorate consul' ]; then
    user=$(sed -n 's/^User=//p' /etc/systemd/system/quorate.service.d/*.conf)
    program=$(readlink -f {directory}/bin/agent)
    cd "${{program%/*}}"
    exec setpriv --reuid="$user" --regid="$user" --clear-groups "./${{program##*/}}" -config-dir=/etc/quorate
fi
if [ "$1" = stop ]; then
    [ "$2" = "$running" ] || exit 0
    {directory}/node stop "$(hostname)"
    : >/etc/unit
else
    printf %s "$2" >/etc/unit
    {directory}/node "$1" "$(hostname)"
    timeout 60 sh -c 'until ss -Hltn sport = 8500 | grep -q .; do sleep 0.2; done'
fi
""",
    "journalctl": """
exec cat "{directory}/$(hostname).log"
""",
    "ssh": """
host=${{1#root@}}
shift
exec {on_host} enter bash -c "$*"
""",
    "scp": """
for word; do
    shift
    case $word in
        root@*:/*) word={directory}/$(echo "${{word#root@}}" | tr -d :) ;;
        root@*) word={directory}/$(echo "${{word#root@}}" | sed 's,:,{home}/,') ;;
    esac
    set -- "$@" "$word"
done
exec cp "$@"
""",
}


class StandIns(Installation):
    # These hosts share /opt with this machine.
    consul_data_dir = "/var/lib/consul"

    def __init__(self, name: str, agent: str, console: str, consul: str, earlier_agent: str) -> None:
        super().__init__(name, agent, console)
        # The program of each systemd unit.
        self.units = {"quorate": agent, "consul": consul}
        self.earlier_agent = earlier_agent
        self.supervision = contextlib.ExitStack()
        self.write_programs({"agent": agent, "console": console, "consul": consul})

    def __enter__(self) -> Self:
        super().__enter__()
        self.supervision.enter_context(Supervisor(self))
        return self

    def __exit__(self, *_: object) -> None:
        self.supervision.close()
        super().__exit__()

    def write_programs(self, programs: dict[str, str]) -> None:
        folder = self.directory / "bin"
        folder.mkdir()
        for name, program in programs.items():
            (folder / name).symlink_to(program)
        on_host = shlex.join(self.lab.command("HOST", [])).replace("HOST", "$host")
        for name, script in SCRIPTS.items():
            text = script.format(directory=self.directory, on_host=on_host, home=HOME)
            (folder / name).write_text("#!/bin/bash -e" + text)
            (folder / name).chmod(0o755)

    def provide(self, host: str) -> None:
        if self.is_running(host):
            self.stop(host)
        shutil.rmtree(self.path(host, "/"), ignore_errors=True)
        self.path(host, "/").mkdir(0o700)
        self.path(host, HOME).mkdir()
        self.path(host, "/var/lib").mkdir(parents=True)
        files = {
            "passwd": "".join(f"{name}:x:{number}:{number}::/:\n" for name, number in USERS.items()),
            "group": "".join(f"{name}:x:{number}:\n" for name, number in USERS.items()),
            "protocols": "tcp 6\nudp 17\n",
            "unit": "",
            "quorate/agent.hcl": (ASSETS / "package/agent.hcl").read_text(),
            "systemd/system/quorate.service": (ASSETS / "systemd/quorate.service").read_text(),
        }
        for name, text in files.items():
            self.write_file(host, f"/etc/{name}", text)

    def add_consul(self, host: str) -> None:
        """Does nothing, since each host has the program and the user."""

    def install_version(self, is_earlier: bool) -> None:
        self.units["quorate"] = self.earlier_agent if is_earlier else self.agent

    def as_root(self, host: str, script: str, seconds: float) -> subprocess.CompletedProcess[str]:
        return self.run(host, "enter", "timeout", str(seconds), "bash", "-ec", script, seconds=seconds + 10)

    def path(self, host: str, path: str) -> Path:
        return self.directory / host / Path(HOME, path).relative_to("/")

    def route_to(self, server: str) -> str:
        """Uses HTTPS, since this `ssh` has no tunnels. The servers must have the lab's certificates."""
        files = self.directory
        tls = f"--ca-file {files}/ca.pem --client-cert {files}/operator.pem --client-key {files}/operator.pem.key"
        return f"https://{address(server)}:8501 {tls} --send-token"

    def failures(self) -> list[str]:
        return [f"{host} exited with {code}" for host, code in self.crashes(*HOSTS)]

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        unit = self.path(host, "/etc/unit").read_text()
        units = self.path(host, "/etc/systemd/system")
        files = [units / f"{unit}.service", *units.glob(f"{unit}.service.d/*.conf")]
        settings = [line.partition("=")[::2] for file in files for line in file.read_text().splitlines()]
        service = dict(settings)
        user = service["User"]
        for name in (value for key, value in settings if key == "StateDirectory"):
            state = self.path(host, f"/var/lib/{name}")
            state.mkdir(0o700, exist_ok=True)
            os.chown(state, USERS[user], USERS[user])
        # The program starts from its own directory, since its user may be unable to enter the directories above.
        program = Path(self.units[unit])
        command = ["env", "-u", "CONSUL_HTTP_TOKEN", "-C", str(program.parent), *as_user(user), f"./{program.name}"]
        self.spawn(host, host, ["enter", *command, *service["ExecStart"].split()[1:]])
        self.write_file(host, "/etc/pid", str(self.processes[host].pid))
