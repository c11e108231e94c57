"""Uses the built image through `docker`, as the users of the official Consul image do.

    python3 -m package.image [TEST]...

QUORATE_IMAGE names the image, `quorate` by default. QUORATE_CONSUL_IMAGE names Consul's, for the migration; by default
that is the same image with Debian's Consul 1.8.7 in it. Needs root, and a package archive for the derived image.
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
import uuid
from pathlib import Path

from drills import pages
from lab import programs
from lab.credentials import certify
from lab.launcher import wait_for

IMAGE = os.environ.get("QUORATE_IMAGE", "quorate")
# Consul may take over a minute to make a returned server a voter again.
LIMIT_S = 300
TOKEN = "7d1a1b52-43c4-4d0e-9a43-5b1f0c6e2a11"
ACLS = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}}}
WITH_ACLS = f"--env=CONSUL_LOCAL_CONFIG={json.dumps(ACLS)}"
HTTP = "http://127.0.0.1:8500/v1"
AGENT_STATUS = "cat /proc/$(pgrep -o -x consul)/status"
DERIVED = f"""
FROM {IMAGE}
RUN if command -v apk; then apk add --no-cache make && adduser -D app; \\
    else apt-get update && apt-get install -y --no-install-recommends make && useradd -m app; fi
COPY ca.pem /usr/local/share/ca-certificates/own.crt
RUN update-ca-certificates && grep -F "$(sed -n 2p /usr/local/share/ca-certificates/own.crt)" \\
    /etc/ssl/certs/ca-certificates.crt
COPY --from={IMAGE} /bin/consul /opt/copied
RUN /opt/copied version && touch /var/log/own /run/own "$HOME/own" && test "$HOME" = /root
CMD ["sh", "-c", "nohup consul agent -dev >/var/log/consul.log"]
"""


class CommandError(AssertionError):
    pass


def run(*argv: str | Path, limit_s: int = LIMIT_S) -> str:
    """Returns the standard output of a command that must succeed."""
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s, check=False)
    if done.returncode:
        raise CommandError(f"exit code {done.returncode} of {argv}:\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def eventually(text: str, *argv: str) -> None:
    """Waits until the command succeeds, and prints the text."""

    def holds() -> bool:
        printed = run(*argv)
        if text not in printed:
            raise CommandError(printed)
        return True

    wait_for(f"{argv} prints {text!r}", holds, LIMIT_S, 0.5, (CommandError,))


def unique_name() -> str:
    return f"quorate-test-{uuid.uuid4().hex[:12]}"


def state_of(folder: Path) -> dict[Path, tuple[int, int, int, int]]:
    """Returns owner, group, mode and the time of the last change, for the folder and all that is in it."""
    found = {it: it.lstat() for it in [folder, *folder.rglob("*")]}
    return {path: (it.st_uid, it.st_gid, it.st_mode, it.st_ctime_ns) for path, it in found.items()}


class Container:
    def __init__(self) -> None:
        self.name = unique_name()

    def shell(self, commands: str) -> list[str]:
        return ["docker", "exec", self.name, "sh", "-ec", commands]

    def run(self, commands: str) -> str:
        return run(*self.shell(commands))

    def eventually(self, commands: str, text: str = "") -> None:
        try:
            eventually(text, *self.shell(commands))
        except TimeoutError as error:
            raise AssertionError(f"{error}\n{self.log()}") from None

    def wait_for_leader(self) -> None:
        self.eventually(f"curl -sS {HTTP}/status/leader", ":8300")

    def log(self) -> str:
        return run("sh", "-c", 'docker logs "$0" 2>&1', self.name)

    def status(self, field: str) -> list[str]:
        """Returns a field of the agent's /proc/PID/status."""
        return str(re.findall(f"^{field}:(.*)", self.run(AGENT_STATUS), re.M)[0]).split()


class Case(unittest.TestCase):
    def folder(self, owner: int = 0, mode: int = 0o755) -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="image-")))
        folder.chmod(mode)
        os.chown(folder, owner, owner)
        return folder

    def build(self, containerfile: str, folder: Path) -> str:
        image = unique_name()
        (folder / "Containerfile").write_text(containerfile)
        run("docker", "build", "-t", image, "-f", folder / "Containerfile", folder, limit_s=600)
        self.addCleanup(run, "docker", "rmi", image)
        return image

    def start(self, *arguments: str) -> Container:
        """Starts an agent with the arguments of `docker run`, and waits for its leader."""
        container = Container()
        run("docker", "run", "--detach", "--network=none", f"--name={container.name}", *arguments)
        self.addCleanup(run, "docker", "rm", "--force", "--volumes", container.name)
        container.wait_for_leader()
        return container

    def once(self, *arguments: str) -> str:
        return run("docker", "run", "--rm", "--network=none", *arguments)

    def assert_has_acls(self, container: Container) -> None:
        container.eventually(f"consul kv put -token={TOKEN} a b")
        self.assertEqual(container.run(f"curl -s -o /dev/null -w %{{http_code}} -X PUT {HTTP}/kv/a"), "403")


class Mounts(Case):
    def test_a_project_folder_stays_as_it_is(self) -> None:
        project = self.folder(1234)
        (project / ".git").mkdir(0o700)
        (project / ".env").touch(0o600)
        (project / "local.json").write_text('{"datacenter": "fra"}')
        before = state_of(project)
        mount = f"--volume={project}:/consul/config"
        self.assertIn("Consul v", self.once(mount, WITH_ACLS, IMAGE, "version"))
        container = self.start(mount, WITH_ACLS, IMAGE)
        self.assert_has_acls(container)
        self.assertEqual(container.run("consul catalog datacenters"), "fra")
        self.assertEqual(state_of(project), before)

    def test_a_configuration_keeps_its_owner_inside_the_mounted_data(self) -> None:
        data = self.folder()
        (data / "config").mkdir()
        (data / "config/.env").touch()
        before = state_of(data / "config")
        mounts = [f"--volume={data}:/consul/data", f"--volume={data}/config:/consul/config"]
        self.start(*mounts, IMAGE, "-server", "-bootstrap", "-bind=127.0.0.1", "-data-dir=/consul/data")
        self.assertEqual(state_of(data / "config"), before)

    def test_files_may_be_read_only(self) -> None:
        secrets = self.folder()
        (secrets / "acl.json").write_text(json.dumps(ACLS))
        files = [f"--volume={secrets}/acl.json:/consul/{it}/acl.json:ro" for it in ("config", "data")]
        folders = [f"--volume={self.folder()}:/consul/{it}" for it in ("config", "data")]
        self.assert_has_acls(self.start(*folders, *files, IMAGE))
        self.assert_has_acls(self.start(f"--volume={secrets}:/consul/config:ro", IMAGE))

    def test_the_next_step_can_read_a_snapshot_of_root(self) -> None:
        data = f"--volume={self.folder()}:/consul/data"
        self.start(data, IMAGE).run("consul snapshot save /consul/data/a.snap")
        self.assertIn("Index", self.once(data, IMAGE, "snapshot", "inspect", "/consul/data/a.snap"))


class Starts(Case):
    def test_every_command_for_an_agent_reads_the_configuration(self) -> None:
        for command in "-dev -client 0.0.0.0", "consul agent -dev", "/bin/consul agent -dev", "console agent -dev":
            with self.subTest(command):
                self.assert_has_acls(self.start(WITH_ACLS, IMAGE, *command.split()))

    def test_the_variables_work_for_root_and_users_and_with_a_read_only_root(self) -> None:
        variables = [WITH_ACLS, "--env=CONSUL_BIND_INTERFACE=lo", "--env=CONSUL_CLIENT_INTERFACE=lo"]
        users = [
            ([], "100"),
            (["--user=consul", "--cap-drop=all"], "100"),
            (["--user=4711:4711"], "4711"),
            (["--env=CONSUL_UID=4711", "--env=CONSUL_GID=4712"], "4711"),
            (["--env=CONSUL_DISABLE_PERM_MGMT="], "0"),
        ]
        for flags, user in users:
            for root in [], ["--read-only"]:
                with self.subTest(flags + root):
                    data = [f"--volume={self.folder(mode=0o777)}:/state", "--env=CONSUL_DATA_DIR=/state"]
                    container = self.start(*flags, *root, *data, *variables, IMAGE, "agent", "-server", "-bootstrap")
                    self.assert_has_acls(container)
                    self.assertEqual(container.status("Uid"), [user] * 4)
                    container.run("test -d /state/raft")

    def test_the_agent_gets_added_groups_and_privileged_ports(self) -> None:
        flags = ["--group-add=4242", "--read-only", "--env=CONSUL_ALLOW_PRIVILEGED_PORTS="]
        container = self.start(*flags, IMAGE, "agent", "-dev", "-dns-port=53")
        self.assertEqual(container.status("Groups"), ["1000", "4242"])
        self.assertEqual(int(container.status("CapEff")[0], 16), 1 << 10)
        container.run("nc -z 127.0.0.1 53")

    def test_a_wrapped_entrypoint_has_an_init(self) -> None:
        container = self.start("--entrypoint=sh", IMAGE, "-c", 'exec docker-entrypoint.sh "$@"', "-", "agent", "-dev")
        self.assertEqual(container.run("cat /proc/1/comm"), "dumb-init")
        orphan = container.run("sleep 0.1 >/dev/null & echo $!")
        container.eventually(f"test ! -e /proc/{orphan}")
        run("docker", "stop", "-t", "60", container.name)
        # Consul: a server that stops without a leave exits with 1. A kill would give 137.
        self.assertEqual(run("docker", "inspect", "--format={{.State.ExitCode}}", container.name), "1")

    def test_the_default_command_forgets_its_keys(self) -> None:
        container = self.start(IMAGE)
        container.eventually("consul kv put a b")
        run("docker", "restart", container.name)
        container.eventually(f"curl -s -w %{{http_code}} {HTTP}/kv/a", "404")

    def test_the_default_command_leaves_the_data_of_a_server_alone(self) -> None:
        data = f"--volume={self.folder()}:/consul/data"
        server = self.start(data, IMAGE, "agent", "-server", "-bootstrap", "-bind=127.0.0.1")
        server.eventually("consul kv put a b")
        run("docker", "stop", server.name)
        default = self.start(data, IMAGE)
        default.eventually(f"curl -s -w %{{http_code}} {HTTP}/kv/a", "404")
        default.run("consul kv delete -recurse /")
        self.assertIn("to open that data", default.log())
        run("docker", "stop", default.name)
        run("docker", "start", server.name)
        server.eventually(f"curl -s {HTTP}/kv/a?raw", "b")

    def test_the_log_is_in_the_time_zone(self) -> None:
        self.assertRegex(self.start("--env=TZ=Asia/Kolkata", IMAGE).log(), r"\d\+0530 \[INFO\]")

    def test_the_default_command_opens_the_port_of_grpc(self) -> None:
        self.start(IMAGE).eventually("nc -z 127.0.0.1 8502")


class Distribution(Case):
    def test_the_usual_probes_work(self) -> None:
        check = {"id": "ping", "name": "ping", "args": ["ping", "-c1", "127.0.0.1"], "interval": "1s"}
        config = json.dumps({"enable_local_script_checks": True, "check": check})
        container = self.start(f"--env=CONSUL_LOCAL_CONFIG={config}", IMAGE)
        container.run("nc -z 127.0.0.1 8500; if nc -z 127.0.0.1 1; then exit 1; fi")
        container.eventually(f"wget -T 3 -q -O - {HTTP}/status/leader", ":8300")
        container.eventually(f"/usr/bin/curl -sS {HTTP}/agent/checks | /usr/bin/jq -r .ping.Status", "passing")

    def test_an_image_can_be_derived(self) -> None:
        folder = self.folder()
        certify(folder, "ca")
        self.start(self.build(DERIVED, folder)).run("make --version; id app; test -d ~app")

    def test_the_programs_can_be_copied_out(self) -> None:
        container = self.start(IMAGE)
        folder = self.folder()
        for program in "consul", "agent", "console":
            run("docker", "cp", f"{container.name}:/bin/{program}", folder)
            self.assertFalse((folder / program).is_symlink())
            self.assertEqual(run(folder / program, "--version"), container.run(f"/usr/bin/{program} --version"))

    def test_a_scanner_finds_the_system_its_packages_and_the_licences(self) -> None:
        self.assertRegex(self.once(IMAGE, "cat", "/etc/os-release"), r"(?m)^ID=(alpine|debian)$")
        self.assertIn("curl", self.once(IMAGE, "sh", "-c", "apk info || dpkg-query --show"))
        labels = json.loads(run("docker", "image", "inspect", IMAGE))[0]["Config"]["Labels"]
        self.assertIn(labels["org.opencontainers.image.version"], self.once(IMAGE, "console", "--version").split())
        notices = self.once(IMAGE, "zcat", "/usr/share/doc/quorate/third-party-licences.gz")
        for text in "openraft v", "Copyright (c) Tokio Contributors", "aws-lc/LICENSE":
            self.assertIn(text, notices)


class Project(Case):
    """Has a directory for a Compose file with three servers."""

    SERVERS = ("server-1", "server-2", "server-3")

    def setUp(self) -> None:
        self.project = self.folder()
        self.name = unique_name()
        self.addCleanup(run, *self.shell("docker compose down --volumes --timeout 0"))

    def shell(self, commands: str) -> list[str]:
        variables = [f"COMPOSE_PROJECT_NAME={self.name}", f"CONSUL_HTTP_TOKEN={TOKEN}"]
        return ["env", f"--chdir={self.project}", *variables, "sh", "-ec", commands]

    def at(self, server: str, command: str) -> list[str]:
        return self.shell(f"docker compose exec -e CONSUL_HTTP_TOKEN {server} {command}")


class Compose(Project):
    def test_the_example_keeps_its_keys_when_all_containers_are_replaced(self) -> None:
        shutil.copy(pages.DOCS.parent / "deploy/compose.yaml", self.project)
        for command, expected in ("kv put a kept", "Success"), ("kv get a", "kept"):
            run(*self.shell("docker compose up --detach"))
            eventually(expected, *self.at("server-1", f"consul {command}"))
            run(*self.shell("docker compose down"))


class Migration(Project):
    """Follows the section "Containers" of migrate.md, with ACLs."""

    def setUp(self) -> None:
        # Built first, so that it is removed after its containers.
        self.consul = os.environ.get("QUORATE_CONSUL_IMAGE") or self.build_consul()
        super().setUp()

    def build_consul(self) -> str:
        folder = self.folder()
        shutil.copy(programs.real_consul(), folder / "consul")
        return self.build(f"FROM {IMAGE}\nRUN rm /bin/consul\nCOPY consul /bin/consul", folder)

    def edit(self, image: str, flags: str = "") -> None:
        """Writes the user's Compose file."""
        config = ACLS | {"datacenter": "fra", "disable_update_check": True, "retry_join": self.SERVERS}
        variables = {"CONSUL_LOCAL_CONFIG": json.dumps(config)}
        shared: dict[str, object] = {
            "image": image,
            "command": f"agent -server -bootstrap-expect 3 -retry-interval 2s {flags}",
            "environment": variables,
            "restart": "unless-stopped",
        }
        services = {it: shared | {"hostname": it, "volumes": [f"{it}:/consul/data"]} for it in self.SERVERS}
        services["server-2"] |= {"user": "100:1000", "environment": variables | {"CONSUL_DISABLE_PERM_MGMT": "1"}}
        file = {"services": services, "volumes": dict.fromkeys(self.SERVERS)}
        (self.project / "compose.yaml").write_text(json.dumps(file))

    def wait_for_cluster(self, *keys: str) -> str:
        """Waits until there are three voters, and each has the keys. Returns the leader."""
        peers = "consul operator raft list-peers"
        eventually("3", *self.at("server-1", f"{peers} | grep -v unknown | grep -c true"))
        for server in self.SERVERS:
            for key in keys:
                eventually("kept", *self.at(server, f"consul kv get -stale {key}"))
        find_leader = self.at("server-1", f"{peers} | grep leader")
        return wait_for("a leader", lambda: run(*find_leader), LIMIT_S, 0.5, (CommandError,)).split()[0]

    def follow(self, leader: str, *texts: str) -> None:
        """Runs the blocks that contain these texts, with the names of this cluster in place of the example's."""
        section = (pages.DOCS / "migrate.md").read_text().partition("\n## Containers\n")[2].partition("\n## ")[0]
        blocks = [block for _, block in pages.BLOCK.findall(section)]
        followers = " ".join(it for it in self.SERVERS if it != leader)
        for text in texts:
            block = next(it for it in blocks if text in it)
            run(*self.shell(f"leader={leader} followers='{followers}'\n{block}"))

    def test_three_servers_move_there_and_back(self) -> None:
        self.edit(self.consul)
        run(*self.shell("docker compose up --detach"))
        self.wait_for_cluster()
        eventually("Success", *self.at("server-1", "consul kv put first kept"))

        # Only the image has changed.
        self.edit(IMAGE)
        run(*self.shell("docker compose up --detach server-3"))
        eventually("Leave the other servers running", *self.shell("docker compose logs server-3 2>&1"))
        self.edit(self.consul)
        run(*self.shell("docker compose up --detach"))

        leader = self.wait_for_cluster("first")
        self.follow(leader, "snapshot save")
        self.edit(IMAGE, "-bootstrap-snapshot /consul/data/migration.snap")
        self.follow(leader, "compose up")
        leader = self.wait_for_cluster("first")
        self.assertIn("Quorate", run(*self.at(leader, "consul version")))
        self.follow(leader, "rm /consul")
        eventually("Success", *self.at("server-1", "consul kv put second kept"))

        self.follow(leader, "snapshot save", "snapshot unpack")
        self.edit(self.consul)
        self.follow(leader, "compose up")
        leader = self.wait_for_cluster("first", "second")
        self.assertNotIn("Quorate", run(*self.at(leader, "consul version")))
        self.follow(leader, "rm /consul")


if __name__ == "__main__":
    unittest.main(verbosity=2)
