"""Runs a command for which `docker` is a temporary Podman with runc, so that it needs no daemon and no registry.

The only image is localhost/debian:13-slim, which mmdebstrap makes. The networks of Compose stay in a network namespace.
Needs root, podman, runc, netavark, aardvark-dns, iptables, mmdebstrap, and docker-compose 2 or later.
"""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from lab import programs
from lab.launcher import wait_for

BASE = "localhost/debian:13-slim"
STORAGE = """
[storage]
driver = "overlay"
graphroot = "{0}/images"
runroot = "{0}/run"
"""
# As in Docker, a container may open raw sockets, and inherits its limits.
CONTAINERS = """
[containers]
default_ulimits = []
default_capabilities = ["AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE",
    "NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"]
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "{0}/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
# Otherwise two processes of each `docker compose exec` stay for five minutes.
exit_command_delay = 30
tmp_dir = "{0}/libpod"
"""
DOCKER = """#!/bin/sh
case $1 in
    compose) shift; exec docker-compose "$@" ;;
    build) shift; exec podman build --network host --pull-never "$@" ;;
    *) exec podman "$@" ;;
esac
"""
SERVICE = 'ip link set lo up; exec podman system service --time 0 "$DOCKER_HOST"'
# Debian's image `slim` leaves out the same files.
SLIM = ["exclude=/usr/share/man/*", "exclude=/usr/share/locale/*", "exclude=/usr/share/doc/*", "include=*/copyright"]


def import_debian(directory: Path) -> None:
    targets = ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)"]
    archives = [it for it in subprocess.check_output(targets, text=True).split() if it.endswith("/debian/")]
    root = directory / "debian.tar"
    flags = ["--quiet", "--variant=minbase", *(f"--dpkgopt=path-{it}" for it in SLIM)]
    subprocess.run(["mmdebstrap", *flags, "trixie", root, *archives[:1]], check=True, timeout=900)
    subprocess.run(["podman", "import", "--quiet", root, BASE], check=True, timeout=300)
    root.unlink()


def configure(directory: Path) -> None:
    (directory / "storage.conf").write_text(STORAGE.format(directory))
    (directory / "containers.conf").write_text(CONTAINERS.format(directory))
    (directory / "config.json").write_text("{}")
    docker = directory / "bin/docker"
    docker.parent.mkdir()
    docker.write_text(DOCKER)
    docker.chmod(0o755)
    os.environ.pop("DOCKER_CONTEXT", None)
    os.environ.pop("CONTAINER_HOST", None)
    os.environ.update(
        CONTAINERS_STORAGE_CONF=f"{directory}/storage.conf",
        CONTAINERS_CONF=f"{directory}/containers.conf",
        DOCKER_HOST=f"unix://{directory}/socket",
        DOCKER_CONFIG=str(directory),
        PATH=f"{docker.parent}:{os.environ['PATH']}",
    )


def unmount(path: Path) -> None:
    # Podman binds the directory to itself, which os.path.ismount does not see.
    is_mounted = subprocess.call(["mountpoint", "--quiet", path]) == 0
    if is_mounted:
        subprocess.run(["umount", "--lazy", path], check=True)


def main() -> int:
    if len(sys.argv) < 2:
        sys.exit(f"usage: python3 -m package.engine COMMAND...\n\n{__doc__}")
    programs.require("podman", "runc", "mmdebstrap", "docker-compose", "ip")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="engine-") as temporary:
        directory = Path(temporary)
        configure(directory)
        service = subprocess.Popen(["unshare", "--net", "sh", "-ec", SERVICE])
        try:
            wait_for("Podman's service starts", (directory / "socket").exists, every_s=0.1)
            import_debian(directory)
            return subprocess.call(sys.argv[1:])
        finally:
            remove = ["podman", "--url", os.environ["DOCKER_HOST"], "rm", "--all", "--force", "--time=0"]
            subprocess.run(remove, stdout=subprocess.DEVNULL, check=False, timeout=120)
            service.terminate()
            service.wait(60)
            unmount(directory / "images/overlay")


if __name__ == "__main__":
    sys.exit(main())
