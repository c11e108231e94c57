"""Runs the container's entrypoint, with a `consul` that prints how it was started. Needs root."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

CONSUL = """#!/bin/sh
[ "$2" != --help ] || exec test "$1" = members
echo "$(id -u):$(id -G) $(sed -n 's/^CapAmb:.0*\\(.\\)/\\1/p' /proc/$$/status) $*"
"""
# A command prefix that gives the entrypoint a loopback of its own, and the users of the image.
CONTAINER = [
    "unshare",
    "--mount",
    "--net",
    "sh",
    "-ec",
    'ip link set lo up; mount -B passwd /etc/passwd; exec "$@"',
    "-",
]
AGENT = "agent -data-dir=my data -config-dir=my config"


class Entrypoint(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "my config").mkdir()
        (self.root / "passwd").write_text("root:x:0:0::/:\nconsul:x:100:1000::/:\n")
        (self.root / "consul").write_text(CONSUL)
        shutil.copy(Path(__file__).with_name("docker-entrypoint.sh"), self.root / "entrypoint")
        for name in ("", "consul", "entrypoint"):
            (self.root / name).chmod(0o755)

    def start(self, command: str = "entrypoint agent", **variables: str) -> str:
        """Runs the entrypoint, and returns the user, groups, capabilities and arguments of `consul`, or the error."""
        variables = {"DATA_DIR": "my data", "CONFIG_DIR": "my config"} | variables
        env = {f"CONSUL_{name}": value for name, value in variables.items()}
        env["PATH"] = f"{self.root}:/usr/bin:/usr/sbin"
        argv = [*CONTAINER, *command.split()]
        done = subprocess.run(argv, cwd=self.root, env=env, capture_output=True, text=True, timeout=30, check=False)
        return f"failed: {done.stderr}" if done.returncode else done.stdout.strip()

    def owners(self) -> list[tuple[int, int]]:
        return [(it.stat().st_uid, it.stat().st_gid) for it in self.root.glob("my *")]

    def test_the_agent_gets_and_owns_its_directories(self) -> None:
        self.assertEqual(self.start("entrypoint agent -server"), f"100:1000 0 {AGENT} -server")
        self.assertEqual(self.owners(), [(100, 1000)] * 2)

    def test_the_directories_have_defaults(self) -> None:
        started = self.start(DATA_DIR="", CONFIG_DIR="", DISABLE_PERM_MGMT="1")
        self.assertEqual(started, "0:0 0 agent -data-dir=/consul/data -config-dir=/consul/config")

    def test_a_missing_configuration_is_an_error(self) -> None:
        self.assertRegex(self.start(CONFIG_DIR="typo"), "^failed: .*typo")

    def test_the_user_need_not_have_a_name(self) -> None:
        self.assertEqual(self.start(UID="4711", GID="4712"), f"4711:4712 0 {AGENT}")
        self.assertEqual(self.owners(), [(4711, 4712)] * 2)

    def test_an_empty_switch_keeps_user_and_owners(self) -> None:
        self.assertEqual(self.start(DISABLE_PERM_MGMT=""), f"0:0 0 {AGENT}")
        self.assertEqual(self.owners(), [(0, 0)])

    def test_privileged_ports_take_one_capability(self) -> None:
        self.assertEqual(self.start(ALLOW_PRIVILEGED_PORTS=""), f"100:1000 400 {AGENT}")

    def test_only_root_changes_the_user(self) -> None:
        command = "setpriv --reuid 7 --regid 8 --clear-groups entrypoint agent"
        self.assertEqual(self.start(command), f"7:8 0 {AGENT}")
        self.assertRegex(self.start(command, UID="9"), "^failed: CONSUL_UID")

    def test_flags_win_over_interfaces(self) -> None:
        for name in ("BIND", "CLIENT"):
            interface = f"{name}_INTERFACE"
            self.assertEqual(self.start(**{interface: "lo"}), f"100:1000 0 {AGENT} -{name.lower()}=127.0.0.1")
            self.assertEqual(self.start(**{interface: "eth9", name: "-a  *"}), f"100:1000 0 {AGENT} -a *")
            self.assertRegex(self.start(**{interface: "eth9"}), f"^failed: CONSUL_{interface}: interface eth9")

    def test_the_local_configuration_is_written_for_any_program(self) -> None:
        self.assertEqual(self.start("entrypoint id -u", LOCAL_CONFIG='{"a": "\\n"}'), "0")
        self.assertEqual((self.root / "my config/local.json").read_text(), '{"a": "\\n"}\n')

    def test_a_verb_goes_to_the_agent(self) -> None:
        self.assertEqual(self.start("entrypoint members -wan"), "100:1000 0 members -wan")
