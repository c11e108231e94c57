"""A cluster whose hosts look as the manual assumes: the package's paths and user, `systemctl`, `ssh` and `scp`."""

import json
import os
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from lab.launcher import Settings, merged

from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS, Testbed

HOSTS = (*SERVERS, CLIENT, OPERATOR, *FAR_SERVERS)
USERS = {"root": 0, "quorate": 901, "consul": 902, "application": 903}
DATA_DIR = "/var/lib/quorate"
TLS_FILES = {"ca_file": "ca.pem", "cert_file": "agent.pem", "key_file": "agent-key.pem"}

SCRIPTS = {
    # Runs a command with the host's own /etc and /var/lib.
    "enter": """
root={directory}/$(hostname)
exec unshare --mount sh -ec 'mount --bind $0/var/lib /var/lib; mount --bind $0/etc /etc; exec "$@"' "$root" "$@"
""",
    "systemctl": """
# A migration's trial starts Quorate beside the running Consul.
if [ "$*" = 'start quorate' ] && [ "$(cat /etc/unit)" = consul ]; then
    setting() {{ sed -n "s/^$1=//p" /etc/systemd/system/quorate.service.d/*.conf; }}
    program=$(readlink -f {directory}/bin/agent)
    cd "${{program%/*}}"
    exec setpriv --reuid="$(setting User)" --regid="$(setting Group)" --clear-groups \\
        "./${{program##*/}}" $(setting ExecStart)
fi
case $* in
    'enable --now '*) set -- start "$3" ;;
    'disable --now '*) set -- stop "$3" ;;
esac
[ "$1" != start ] || printf %s "$2" >/etc/unit
[ "$2" = "$(cat /etc/unit)" ] || exit 0
{directory}/node "$1" "$(hostname)"
[ "$1" = stop ] || timeout 30 sh -c 'until ss -Hltn sport = 8500 | grep -q .; do sleep 0.2; done'
""",
    "ssh": """
host=${{1#root@}}
shift
exec {on_host} enter sh -c "$*"
""",
    "scp": """
exec cp "$1" "$2" "{directory}/$(echo "${{3#root@}}" | tr -d :)"
""",
}


def as_user(name: str) -> list[str]:
    return ["setpriv", f"--reuid={USERS[name]}", f"--regid={USERS[name]}", "--clear-groups"]


class Installation(Testbed):
    def __init__(self, name: str, agent: str, console: str, consul: str) -> None:
        super().__init__(name, agent, console)
        # The program of each systemd unit.
        self.units = {"quorate": agent, "consul": consul}
        self.directory.chmod(0o711)
        self.work = self.directory / "work"
        self.work.mkdir(0o700)
        self.write_programs({"agent": agent, "console": console, "consul": consul})
        for host in HOSTS:
            self.install(host)

    def write_programs(self, programs: dict[str, str]) -> None:
        folder = self.directory / "bin"
        folder.mkdir()
        for name, program in programs.items():
            (folder / name).symlink_to(program)
        on_host = shlex.join(self.lab.command("HOST", [])).replace("HOST", "$host")
        for name, script in SCRIPTS.items():
            (folder / name).write_text("#!/bin/sh -e" + script.format(directory=self.directory, on_host=on_host))
            (folder / name).chmod(0o755)

    def path(self, host: str, path: str) -> Path:
        return self.directory / host / path.lstrip("/")

    def install(self, host: str) -> None:
        self.path(host, "").mkdir(0o700)
        self.path(host, "/etc/quorate/tls").mkdir(parents=True)
        self.path(host, DATA_DIR).mkdir(parents=True)
        self.path(host, "/etc/passwd").write_text("".join(f"{it}:x:{n}:{n}::/:\n" for it, n in USERS.items()))
        self.path(host, "/etc/group").write_text("".join(f"{it}:x:{n}:\n" for it, n in USERS.items()))
        self.path(host, "/etc/protocols").write_text("tcp 6\nudp 17\n")
        self.enable("quorate", [host])

    def enable(self, unit: str, hosts: Sequence[str]) -> None:
        for host in hosts:
            self.path(host, "/etc/unit").write_text(unit)
            os.chown(self.path(host, DATA_DIR), USERS[unit], USERS[unit])

    def lose(self, hosts: Sequence[str]) -> None:
        """Kills the agents, and empties their data directories but for the node ID."""
        for host in hosts:
            self.stop(host)
        for host in hosts:
            files = [it for it in self.path(host, DATA_DIR).iterdir() if it.name != "node-id"]
            subprocess.run(["rm", "-r", *files], check=True)

    def configure(self, host: str, settings: Settings) -> None:
        super().configure(host, {"data_dir": DATA_DIR, "leave_on_terminate": False} | settings)
        whole = json.loads((self.directory / f"{host}.json").read_text())
        for key in TLS_FILES.keys() & whole.keys():
            installed = f"/etc/quorate/tls/{TLS_FILES[key]}"
            shutil.copyfile(whole[key], self.path(host, installed))
            whole[key] = installed
        self.path(host, "/etc/quorate/agent.json").write_text(json.dumps(whole))

    def reconfigure(self, hosts: Sequence[str], changes: Settings) -> None:
        for host in hosts:
            file = self.path(host, "/etc/quorate/agent.json")
            file.write_text(json.dumps(merged(json.loads(file.read_text()), changes)))

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        unit = self.path(host, "/etc/unit").read_text()
        program = Path(agent or self.units[unit])
        drop_ins = self.path(host, f"/etc/systemd/system/{unit}.service.d").glob("*.conf")
        service = {"User": unit, "ExecStart": "agent -config-dir=/etc/quorate"}
        service |= dict(line.split("=", 1) for it in drop_ins for line in it.read_text().splitlines() if "=" in line)
        # The program starts from its own directory, since its user may be unable to enter the directories above.
        command = ["env", "-u", "CONSUL_HTTP_TOKEN", "-C", str(program.parent), *as_user(service["User"])]
        self.spawn(host, host, ["enter", *wrapper, *command, f"./{program.name}", *service["ExecStart"].split()])
