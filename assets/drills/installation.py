"""The hosts on which a reader follows the manual. stand_ins.py imitates them, and package/systemd.py boots them."""

import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS, Testbed

HOSTS = (*SERVERS, CLIENT, OPERATOR, *FAR_SERVERS)
HOME = "/root"
USERS = {"root": 0, "quorate": 901, "consul": 902, "application": 903}


def as_user(name: str) -> list[str]:
    return ["setpriv", f"--reuid={USERS[name]}", f"--regid={USERS[name]}", "--clear-groups"]


class Installation(Testbed, ABC):
    """`start`, `stop`, `is_running` and `log` apply to the service of a host."""

    # The data directory of Consul's package.
    consul_data_dir = "/opt/consul"

    def __init__(self, name: str, agent: str, console: str) -> None:
        super().__init__(name, agent, console)
        # The workload's applications run as another user, who must be able to read the token's file.
        self.directory.chmod(0o711)

    @abstractmethod
    def provide(self, host: str) -> None:
        """Puts a new host in this place. It has Quorate's package, and root may log in to the other hosts."""

    @abstractmethod
    def add_consul(self, host: str) -> None:
        """Adds the program and the user `consul`."""

    @abstractmethod
    def install_version(self, is_earlier: bool) -> None:
        """Installs a version of the agent on all hosts, and restarts nothing."""

    @abstractmethod
    def as_root(self, host: str, script: str, seconds: float) -> subprocess.CompletedProcess[str]:
        """Runs a Bash script in root's home directory, up to the first command that fails."""

    @abstractmethod
    def path(self, host: str, path: str) -> Path:
        """Returns where this machine sees a file of the host. A relative path begins in root's home directory."""

    @abstractmethod
    def route_to(self, server: str) -> str:
        """Returns the flags with which the console on the operator's host reaches all servers."""

    @abstractmethod
    def failures(self) -> list[str]:
        """Describes each crash of an agent, also if it was started again."""

    def write_file(self, host: str, path: str, text: str) -> None:
        file = self.path(host, path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
