"""Tests the parts of the packages that need no build: the container's entrypoint, postinst, the copy of the manual.

The entrypoint runs with a `consul` that prints how it was started. Needs root and BusyBox.
"""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
CONSUL = """#!/bin/sh
[ "$2" != --help ] || exec test "$1" = members
echo "$(id -u):$(id -G) $(sed -n 's/^CapAmb:.0*\\(.\\)/\\1/p' /proc/$$/status) $*"
"""
# Gives the entrypoint a loopback and a /dev/shm of its own, and the users of the image.
PREPARE = """
ip link set lo up
mount -B passwd /etc/passwd
mount -B group /etc/group
mount -B shm /dev/shm
PATH=$PWD/bin:$PATH exec /usr/bin/setpriv --clear-groups "$@"
"""
# Gives postinst an /etc and a /run of its own.
PREPARE_HOST = """
mount -B etc /etc
mount -B run /run
PATH=$PWD/bin:$PATH exec sh "$@"
"""
AGENT = "agent -data-dir=my data -config-dir=my config"
FOUR_CAPABILITIES = "--bounding-set=-all,+chown,+setuid,+setgid,+kill"
OWN, VARIABLE = '{"datacenter": "fra"}', '{"a": "\\n"}'


class Entrypoint(unittest.TestCase):
    """Runs it with the shell and the tools of Debian."""

    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "my config", "bin", "shm":
            (self.root / name).mkdir()
        self.local = self.root / "my config/local.json"
        (self.root / "passwd").write_text("root:x:0:0::/:\nconsul:x:100:1000::/:\n")
        (self.root / "group").write_text("root:x:0:root\ndisk:x:6:root\nconsul:x:1000:\n")
        (self.root / "bin/consul").write_text(CONSUL)
        shutil.copy(HERE / "docker-entrypoint.sh", self.root / "entrypoint")
        for name in "", "bin/consul", "entrypoint":
            (self.root / name).chmod(0o755)

    def start(self, arguments: str = "agent", user: str = "", **variables: str) -> str:
        """Returns the user, groups, capabilities and arguments of `consul`, or the error. `user` is for setpriv."""
        variables = {"DATA_DIR": "my data", "CONFIG_DIR": "my config"} | variables
        env = {f"CONSUL_{name}": value for name, value in variables.items()} | {"PATH": "/usr/bin:/usr/sbin"}
        container = ["unshare", "--mount", "--net", "sh", "-ec", PREPARE, "-", "/usr/bin/setpriv", *user.split()]
        argv = [*container, "sh", "entrypoint", *arguments.split()]
        done = subprocess.run(argv, cwd=self.root, env=env, capture_output=True, text=True, timeout=60, check=False)
        return f"failed: {done.stderr}" if done.returncode else done.stdout.strip()

    def owner(self, name: str) -> tuple[int, int]:
        found = (self.root / name).lstat()
        return found.st_uid, found.st_gid

    def added_file(self, started: str) -> str:
        """Returns the text of the file that the entrypoint has added to the arguments."""
        return (self.root / started.partition(" -config-file /dev/")[2]).read_text().strip()

    def test_the_agent_owns_its_data_but_not_its_configuration(self) -> None:
        (self.root / "my data").mkdir()
        (self.root / "my data/a.snap").touch()
        (self.root / "my data/link").symlink_to("../passwd")
        self.assertEqual(self.start("agent -server"), f"100:1000 0 {AGENT} -server")
        self.assertEqual([self.owner(it) for it in ("my data", "my data/a.snap")], [(100, 1000)] * 2)
        self.assertEqual([self.owner(it) for it in ("my config", "passwd")], [(0, 0)] * 2)

    def test_four_capabilities_suffice_for_closed_volumes_of_any_owner(self) -> None:
        data = ["my data", "my data/raft", "my data/raft/log", "my data/raft/log/1", "my data/node-id"]
        config = ["my data/etc/config", "my data/etc/config/.env"]
        for name in "my data/raft/log", config[0]:
            (self.root / name).mkdir(parents=True)
        for owner in 0, 4711:
            for name in *data, "my data/etc", *config:
                (self.root / name).touch()
                (self.root / name).chmod(0o700)
                os.chown(self.root / name, owner, owner)
            started = self.start(user=FOUR_CAPABILITIES, CONFIG_DIR=config[0], LOCAL_CONFIG=VARIABLE)
            self.assertRegex(started, "^100:1000 0 agent ")
            self.assertEqual({self.owner(it) for it in [*data, config[0]]}, {(100, 1000)})
            self.assertEqual(self.owner(config[1]), (owner, owner))

    def test_a_closed_configuration_directory_changes_its_owner_only_for_a_command_that_reads_it(self) -> None:
        (self.root / "my config").chmod(0o700)
        (self.root / "my config/.env").touch()
        self.start("members")
        self.assertEqual(self.owner("my config"), (0, 0))
        self.start()
        self.assertEqual([self.owner("my config"), self.owner("my config/.env")], [(100, 1000), (0, 0)])

    def test_a_configuration_inside_the_data_directory_keeps_its_owner(self) -> None:
        (self.root / "my data/config").mkdir(parents=True)
        self.start(CONFIG_DIR="my data/config")
        self.assertEqual([self.owner("my data"), self.owner("my data/config")], [(100, 1000), (0, 0)])

    def test_one_directory_for_both_changes_only_its_own_owner(self) -> None:
        (self.root / "my config/.env").touch()
        self.start(DATA_DIR="my config")
        self.assertEqual([self.owner("my config"), self.owner("my config/.env")], [(100, 1000), (0, 0)])

    def test_the_directories_have_defaults(self) -> None:
        started = self.start(DATA_DIR="", CONFIG_DIR="", DISABLE_PERM_MGMT="1")
        self.assertEqual(started, "0:0 0 agent -data-dir=/consul/data -config-dir=/consul/config")
        started = self.start("-server", DATA_DIR="", CONFIG_DIR="", DISABLE_PERM_MGMT="1")
        self.assertEqual(started, "0:0 0 agent -config-dir=/consul/config -server")

    def test_a_missing_configuration_directory_is_left_for_the_agent_to_refuse(self) -> None:
        self.assertIn("-config-dir=typo", self.start(CONFIG_DIR="typo", LOCAL_CONFIG=VARIABLE))
        self.assertFalse((self.root / "typo").exists())

    def test_the_user_need_not_have_a_name(self) -> None:
        self.assertEqual(self.start(UID="4711", GID="4712"), f"4711:4712 0 {AGENT}")
        self.assertEqual(self.owner("my data"), (4711, 4712))

    def test_the_agent_keeps_added_groups_but_not_those_of_root(self) -> None:
        self.assertEqual(self.start(user="--groups 0,6,4242"), f"100:1000 4242 0 {AGENT}")

    def test_an_empty_switch_keeps_user_and_owners(self) -> None:
        (self.root / "my data").mkdir()
        self.assertEqual(self.start(DISABLE_PERM_MGMT=""), f"0:0 0 {AGENT}")
        self.assertEqual(self.owner("my data"), (0, 0))

    def test_privileged_ports_take_one_capability(self) -> None:
        self.assertEqual(self.start(ALLOW_PRIVILEGED_PORTS=""), f"100:1000 400 {AGENT}")

    def test_a_switch_is_obeyed_or_refused(self) -> None:
        for name in "DISABLE_PERM_MGMT", "ALLOW_PRIVILEGED_PORTS":
            for value in "false", "0", "No", "false\r":
                self.assertEqual(self.start(**{name: value}), f"100:1000 0 {AGENT}")
            self.assertRegex(self.start(**{name: "never"}), f"^failed: CONSUL_{name} .* true or false")

    def test_only_root_changes_the_user(self) -> None:
        user = "--reuid 7 --regid 8 --clear-groups"
        self.assertEqual(self.start(user=user), f"7:8 0 {AGENT}")
        self.assertRegex(self.start(user=user, UID="9"), "^failed: CONSUL_UID")

    def test_flags_win_over_interfaces(self) -> None:
        for name in ("BIND", "CLIENT"):
            interface = f"{name}_INTERFACE"
            self.assertEqual(self.start(**{interface: "lo"}), f"100:1000 0 {AGENT} -{name.lower()}=127.0.0.1")
            self.assertEqual(self.start(**{interface: "eth9", name: "-a  *"}), f"100:1000 0 {AGENT} -a *")
            self.assertRegex(self.start(**{interface: "eth9"}), f"^failed: CONSUL_{interface}: interface eth9")

    def test_every_command_for_an_agent_reads_the_configuration(self) -> None:
        for arguments, expected in [
            ("-dev -config-file a", f"{AGENT} -dev -config-file a"),
            ("consul", "-config-dir my config"),
            ("consul agent -dev", "agent -dev -config-dir my config"),
            ("consul -config-dir other", "-config-dir other -config-file my config/local.json"),
            ("consul agent --config-file=a", "agent --config-file=a -config-file my config/local.json"),
            ("--version", "--version"),
            ("members -wan", "members -wan"),
        ]:
            self.assertEqual(self.start(arguments, LOCAL_CONFIG=VARIABLE), f"100:1000 0 {expected}")

    def test_the_local_configuration_is_written_for_any_program_and_follows_the_variable(self) -> None:
        for text in "{}", VARIABLE:
            self.assertEqual(self.start("id -u", LOCAL_CONFIG=text), "0")
            self.assertEqual(self.local.read_text().strip(), text)

    def test_only_the_agents_user_and_group_may_read_the_local_configuration(self) -> None:
        self.local.write_text("{}\n \t \t\n")
        self.local.chmod(0o644)
        for arguments, variables, owner in [
            ("agent", {}, (100, 1000)),
            ("id", {"UID": "7", "GID": "8"}, (7, 8)),
            ("agent", {"DISABLE_PERM_MGMT": "1"}, (0, 0)),
        ]:
            self.start(arguments, LOCAL_CONFIG=VARIABLE, **variables)
            self.assertEqual((self.owner("my config/local.json"), self.local.stat().st_mode & 0o777), (owner, 0o640))
        self.assertEqual(list(self.local.parent.iterdir()), [self.local])

    def test_the_local_configuration_is_not_written_through_a_link(self) -> None:
        self.local.symlink_to("../elsewhere")
        self.assertEqual(self.added_file(self.start(LOCAL_CONFIG=VARIABLE)), VARIABLE)
        self.assertFalse((self.root / "elsewhere").exists())

    def test_a_local_json_of_the_user_is_kept(self) -> None:
        self.local.write_text(OWN)
        self.assertEqual(self.start(LOCAL_CONFIG=OWN), f"100:1000 0 {AGENT}")
        self.assertEqual(self.added_file(self.start(LOCAL_CONFIG=VARIABLE)), VARIABLE)
        self.assertRegex(self.start("id", LOCAL_CONFIG=VARIABLE), "^failed: CONSUL_LOCAL_CONFIG: .* id would run")
        self.assertEqual(self.local.read_text(), OWN)

    def test_the_variable_needs_no_writable_configuration_directory(self) -> None:
        (self.root / "shm").chmod(0o1777)
        started = self.start(user="--reuid 7 --regid 8 --clear-groups", LOCAL_CONFIG=VARIABLE)
        self.assertEqual(self.added_file(started), VARIABLE)


class EntrypointWithBusyBox(Entrypoint):
    """Runs it with the shell and the tools of Alpine."""

    def setUp(self) -> None:
        super().setUp()
        busybox = shutil.which("busybox") or self.fail("needs busybox")
        for tool in subprocess.check_output([busybox, "--list"], text=True).split():
            (self.root / "bin" / tool).symlink_to(busybox)


class Postinst(unittest.TestCase):
    def configure(self, earlier: str, service_user: str = "", directory: str = "quorate") -> tuple[int, int]:
        """Returns the group and the mode of an open /etc/quorate, after an upgrade from the version `earlier`."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in f"etc/{directory}", "bin", "run/systemd/system" if service_user else "run":
            (root / name).mkdir(parents=True)
        configuration = root / "etc/quorate"
        if directory != "quorate":
            configuration.symlink_to(directory)
        configuration.chmod(0o755)
        (configuration / "agent.hcl").touch()
        (root / "etc/passwd").write_text("root:x:0:0::/:\nquorate:x:7:7::/:\nconsul:x:8:8::/:\n")
        (root / "etc/group").write_text("root:x:0:\nquorate:x:7:\nconsul:x:8:\n")
        for name in "systemd-sysusers", "systemctl":
            (root / "bin" / name).write_text(f"#!/bin/sh\necho {service_user}\n")
            (root / "bin" / name).chmod(0o755)
        argv = ["unshare", "--mount", "sh", "-ec", PREPARE_HOST, "-", str(HERE / "postinst"), "configure", earlier]
        subprocess.run(argv, cwd=root, stdout=subprocess.DEVNULL, timeout=60, check=True)
        return configuration.stat().st_gid, configuration.stat().st_mode & 0o777

    def test_an_installation_and_an_upgrade_close_the_configuration(self) -> None:
        self.assertEqual([self.configure(earlier) for earlier in ("", "0.7.0")], [(7, 0o750)] * 2)

    def test_the_user_of_a_drop_in_keeps_its_access(self) -> None:
        self.assertEqual(self.configure("0.7.0", service_user="consul"), (8, 0o750))

    def test_consuls_directory_and_a_later_choice_stay(self) -> None:
        self.assertEqual([self.configure("0.7.0", directory="consul.d"), self.configure("0.8.0")], [(0, 0o755)] * 2)


class Manual(unittest.TestCase):
    def test_each_link_and_picture_leads_to_a_file_of_the_package(self) -> None:
        out = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run([HERE / "manual", out], check=True, timeout=60)
        files = {out, *out.rglob("*")}
        self.assertIn("](install.md)", (out / "README.md").read_text())
        for page in out.rglob("*.md"):
            prose = re.sub(r"```.*?```|`[^`\n]*`", "", page.read_text(), flags=re.DOTALL)
            for link in re.findall(r'(?:\]\(|src="|srcset="|href=")([^)"#:]+)[)"#]', prose):
                self.assertTrue(Path(os.path.normpath(page.parent / link)) in files, f"{page.name}: {link}")
