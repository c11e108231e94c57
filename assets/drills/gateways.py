"""The configuration of HAProxy and OpenSSH, which stand between an operator and the agents."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from lab.credentials import certify
from lab.hosts import address

HAPROXY = """
global
    nbthread 1
    maxconn 500
defaults
    mode http
    option redispatch 1
    timeout connect 2s
    timeout client 11m
    timeout server 11m
frontend plain
    bind :8500
    default_backend servers
frontend below_a_path
    bind :443 ssl crt {directory}/balancer.pem
    http-request deny deny_status 404 unless {{ path_beg /consul/ }}
    http-request replace-path /consul(/.*) \\1
    default_backend servers
backend servers
    http-reuse always
    balance roundrobin
    default-server ssl verify required ca-file {directory}/ca.pem crt {directory}/balancer.pem
"""

SSHD = """
HostKey {directory}/host_key
AuthorizedKeysFile {directory}/user_key.pub
AuthenticationMethods publickey
KexAlgorithms curve25519-sha256
PermitUserRC no
PidFile none
StrictModes no
"""

SSH = """
IdentityFile {directory}/user_key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile {directory}/known_hosts
StrictHostKeyChecking yes
UpdateHostKeys no
"""


def haproxy(directory: Path, host: str, servers: Sequence[str]) -> list[str]:
    """Returns the command of a balancer before the HTTPS ports of the servers."""
    certify(directory, "balancer", [f"IP:{address(host)}"])
    (directory / "balancer.pem").write_text(
        "".join((directory / name).read_text() for name in ("balancer.pem", "balancer.pem.key"))
    )
    backends = "".join(f"    server {it} {address(it)}:8501\n" for it in servers)
    (directory / "haproxy.cfg").write_text(HAPROXY.format(directory=directory) + backends)
    return ["haproxy", "-db", "-f", str(directory / "haproxy.cfg")]


def sshd(directory: Path) -> list[str]:
    """Returns the command of an SSH server, and writes a bin/ssh that logs in there without ~/.ssh."""
    for key in ("host_key", "user_key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / key], check=True)
    (directory / "known_hosts").write_text(f"* {(directory / 'host_key.pub').read_text()}")
    (directory / "sshd_config").write_text(SSHD.format(directory=directory))
    (directory / "ssh_config").write_text(SSH.format(directory=directory))
    client = directory / "bin/ssh"
    client.parent.mkdir()
    client.write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {directory}/ssh_config "$@"\n')
    client.chmod(0o755)
    # sshd needs /run/sshd, and gets one that only it sees.
    private_run = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /run && mkdir /run/sshd && exec "$@"', "sh"]
    return [*private_run, str(shutil.which("sshd")), "-De", "-f", str(directory / "sshd_config")]
