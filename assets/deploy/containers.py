"""Runs the servers of HashiCorp's chart without Kubernetes.

Each is a chroot into the image on a host of the lab, with the rendered command, environment, files and probe.
Needs root, PyYAML, docker and helm.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

import yaml  # type: ignore[import-untyped]

from lab import programs
from lab.credentials import GOSSIP_KEY, certify
from lab.hosts import Lab, address
from lab.launcher import Launcher, wait_for

HERE = Path(__file__).resolve().parent
ENTER = """
hostname "$HOSTNAME"
mount -t proc proc "$0/proc"
for device in null urandom; do mount --bind /dev/$device "$0/dev/$device"; done
exec chroot "$@"
"""
SERVICE = "consul-server.consul.svc"
# The first call of the chart's ACL job, with the token as $0.
GRPC_CALL = rf"""
printf '\0\0\0\0\0' | curl -sS --http2 --cacert "$CONSUL_CACERT" -H "x-consul-token: $0" --data-binary @- \
    -H 'content-type: application/grpc' -D - -o /dev/null \
    https://{SERVICE}:8502/hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures
"""


@dataclass
class Container:
    name: str
    user: str
    command: list[str]
    probe: list[str]
    # None stands for the address of the container.
    env: dict[str, str | None]
    files: dict[str, str]
    host: str = ""


def output(*argv: str | Path) -> str:
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


def export(image: str, archive: Path) -> None:
    container = output("docker", "create", image).strip()
    try:
        output("docker", "export", f"--output={archive}", container)
    finally:
        output("docker", "rm", "--volumes", container)


def from_chart(chart: str, directory: Path) -> list[Container]:
    values = ["-f", str(HERE / "helm-values.yaml"), "--set", "global.datacenter=fra"]
    rendered = yaml.safe_load_all(output("helm", "template", "consul", chart, "-n", "consul", *values))
    objects = {(it["kind"], it["metadata"]["name"]): it for it in rendered if it}
    servers = objects["StatefulSet", "consul-server"]["spec"]
    pod = servers["template"]["spec"]
    spec = pod["containers"][0]
    # In Kubernetes, the chart's jobs and its init container would write the certificates and locality.json.
    certify(directory, "ca")
    certify(directory, "server", ["DNS:server.fra.consul", "DNS:localhost", f"DNS:{SERVICE}"])
    secrets = {"ca/tls.crt": "ca.pem", "server/tls.crt": "server.pem", "server/tls.key": "server.pem.key"}
    files = {f"/consul/tls/{path}": (directory / name).read_text() for path, name in secrets.items()}
    files["/consul/extra-config/locality.json"] = '{"locality":{"region":""}}'
    mounts = {it["name"]: it["mountPath"] for it in spec["volumeMounts"]}
    for volume in pod["volumes"]:
        if "configMap" in volume:
            data = objects["ConfigMap", volume["configMap"]["name"]]["data"]
            files |= {f"{mounts[volume['name']]}/{name}": text for name, text in data.items()}
    env = {it["name"]: it.get("value") for it in spec["env"]} | {"GOSSIP_KEY": GOSSIP_KEY}
    user = "{runAsUser}:{runAsGroup}".format(**pod["securityContext"])
    probe = spec["readinessProbe"]["exec"]["command"]
    names = [f"consul-server-{number}" for number in range(servers["replicas"])]
    return [Container(name, user, spec["command"], probe, env, files) for name in names]


class Deployment(Launcher):
    def __init__(self, directory: Path, archive: Path, containers: list[Container]) -> None:
        super().__init__(directory, {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"})
        self.containers = containers
        for container in containers:
            self.unpack(archive, container)
        self.lab = Lab(f"deploy-{os.getpid()}")
        self.lab.up(9)
        self.free_hosts = self.lab.hosts()

    def __exit__(self, *_: object) -> None:
        self.lab.down()
        super().__exit__()

    def unpack(self, archive: Path, container: Container) -> None:
        root = self.directory / container.name
        for folder in "proc", "consul/extra-config":
            (root / folder).mkdir(parents=True)
        shutil.chown(root / "consul/extra-config", int(container.user.split(":")[0]))
        output("tar", "-C", root, "--numeric-owner", "-xf", archive)
        for path, text in (container.files | {"/dev/null": "", "/dev/urandom": ""}).items():
            file = root / path.lstrip("/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)

    def inside(self, container: Container, *argv: str) -> list[str]:
        root = str(self.directory / container.name)
        env = [f"{name}={value or address(container.host)}" for name, value in container.env.items()]
        enter = ["unshare", "--mount", "sh", "-ec", ENTER, root, f"--userspec={container.user}", root]
        return self.lab.command(container.host, ["env", f"HOSTNAME={container.name}", *env, *enter, *argv])

    def run(self, container: Container, *argv: str) -> str | None:
        """Runs a command in a container. Returns its output, or None if it fails."""
        command = self.inside(container, *argv)
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, timeout=60, check=False)
        return None if done.returncode else done.stdout

    def wait(self, container: Container, *argv: str, prints: str = "") -> None:
        def succeeds() -> bool:
            self.check_running(container.name)
            text = self.run(container, *argv)
            return text is not None and prints in text

        wait_for(f"{container.name}: {argv} prints {prints!r}", succeeds, every_s=0.5)

    def start(self, containers: list[Container]) -> None:
        """Starts the containers, each at an address that none has had before."""
        for container in containers:
            container.host = self.free_hosts.pop()
        hosts = "".join(f"{address(it.host)} {SERVICE}\n" for it in self.containers if it.host)
        for container in self.containers:
            (self.directory / container.name / "etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
            # `multi on` makes a name in /etc/hosts resolve to all its addresses, as it would in DNS.
            (self.directory / container.name / "etc/host.conf").write_text("multi on\n")
        for container in containers:
            self.launch(container.name, self.inside(container, *container.command))

    def form(self) -> None:
        first, *others = self.containers
        self.start([first])
        self.wait(first, "nc", "-z", "127.0.0.1", "8600")
        if self.run(first, *first.probe) is not None:
            raise SystemExit("the probe passes without a leader")
        self.start(others)
        for container in self.containers:
            self.wait(container, *container.probe)
        print("ok  the probe fails without a leader, and passes on three servers")

    def replace(self, containers: list[Container], token: str) -> None:
        value = f"of {len(containers)}"
        self.wait(containers[0], "consul", "kv", "put", f"-token={token}", "kept", value)
        for container in containers:
            self.processes[container.name].send_signal(signal.SIGTERM)
        for container in containers:
            self.processes[container.name].wait(30)
        self.start(containers)
        for container in self.containers:
            self.wait(container, *container.probe)
            self.wait(container, "consul", "kv", "get", f"-token={token}", "kept", prints=value)
        state = ["consul", "operator", "autopilot", "state", "-format=json", f"-token={token}"]
        self.wait(containers[0], "sh", "-c", '"$@" | jq -e ".FailureTolerance == 1"', "-", *state)
        print(f"ok  {len(containers)} replaced at new addresses: the data and three voters are back")

    def bootstrap(self) -> str:
        first = self.containers[0]
        text = wait_for("ACLs", lambda: self.run(first, "consul", "acl", "bootstrap", "-format=json"), every_s=1)
        token = str(json.loads(text)["SecretID"])
        self.wait(first, "sh", "-c", GRPC_CALL, token, prints="grpc-status: 0")
        self.wait(first, "sh", "-c", GRPC_CALL, "", prints="grpc-status: 16")
        print("ok  gRPC over TLS answers with a token, and refuses without one")
        return token


def main() -> None:
    parser = argparse.ArgumentParser("python3 -m deploy.containers", description=__doc__)
    parser.add_argument("image", help="the name of the image")
    parser.add_argument("chart", help="the chart, as helm takes it")
    args = parser.parse_args()
    programs.require("helm", "docker", "ip", "openssl")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="deploy-") as temporary:
        archive = Path(temporary, "root.tar")
        export(args.image, archive)
        containers = from_chart(args.chart, Path(temporary))
        with Deployment(Path(temporary), archive, containers) as deployment:
            try:
                deployment.form()
                token = deployment.bootstrap()
                deployment.replace(containers[:1], token)
                deployment.replace(containers, token)
            except TimeoutError:
                print(*map(deployment.log_tail, deployment.processes), sep="\n\n")
                raise


if __name__ == "__main__":
    main()
