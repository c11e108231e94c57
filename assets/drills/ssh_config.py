"""Drills of `ssh://` with the settings that people have in their ssh_config."""

import contextlib
import os
import signal
import sys
from collections.abc import Iterator

from lab.cluster import until
from lab.hosts import address

from .testbed import OPERATOR
from .trials import Done, Drill, Trial, expect

HOST = "n1"
USERS_PORT = 15432
CODE = "enter this code: 4711"

# A ProxyCommand that asks for a second factor, and connects 12 seconds later. It writes its process ID to a file.
SLOW_PROXY = f"""
import os, pathlib, socket, sys, threading, time
pathlib.Path(sys.argv[2]).write_text(str(os.getpid()))
print({CODE!r}, file=sys.stderr, flush=True)
time.sleep(12)
host = socket.create_connection((sys.argv[1], 22))
def answer():
    while data := host.recv(65536):
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()
    os._exit(0)
threading.Thread(target=answer, daemon=True).start()
while data := os.read(0, 65536):
    host.sendall(data)
os._exit(0)
"""


@contextlib.contextmanager
def configured(trial: Trial, *lines: str) -> Iterator[None]:
    """Puts these lines before those of the lab's ssh_config, which they override."""
    file = trial.cluster.directory / "ssh_config"
    usual = file.read_text()
    file.write_text("\n".join([*lines, usual]))
    try:
        yield
    finally:
        file.write_text(usual)


def wait_for_leader(trial: Trial) -> Done:
    return trial.cluster.use("wait", "--leader", "--timeout", "20s", at=trial.at, seconds=60)


def expect_login(trial: Trial) -> None:
    done = wait_for_leader(trial)
    expect(done.returncode == 0, f"exit code {done.returncode}", done)


def sessions(trial: Trial) -> set[str]:
    """Returns the local addresses of the operator's connections to the host's sshd."""
    listed = trial.cluster.run(OPERATOR, "ss", "-Htn", "state", "established", f"dst {address(HOST)}:22").stdout
    return {line.split()[2] for line in listed.splitlines()}


def ssh_slow_proxy(trial: Trial) -> None:
    proxy = trial.cluster.directory / "slow_proxy.py"
    proxy.write_text(SLOW_PROXY)
    pid_file = proxy.with_suffix(".pid")
    with configured(trial, f"ProxyCommand {sys.executable} {proxy} %h {pid_file}"), trial.screen(trial.at) as screen:
        screen.shows(CODE)
        screen.shows("QUORUM OK", 60)
        os.kill(int(pid_file.read_text()), signal.SIGKILL)
        ended = screen.shows(r"DISCONNECTED.*")[0]
        expect(CODE not in ended or "no login yet" in ended, "the old code is given as the cause of the loss")
        screen.shows(f"no login yet: {CODE}")
        screen.shows("● live", 60)


def ssh_cleared_and_forked(trial: Trial) -> None:
    before = sessions(trial)
    control_path = trial.cluster.directory / "master"
    shared = ["ControlMaster auto", f"ControlPath {control_path}", "ControlPersist yes"]
    for lines in (["ClearAllForwardings yes"], ["ForkAfterAuthentication yes"], shared):
        with configured(trial, *lines):
            expect_login(trial)
        until(f"{lines[0]}: no session is left", lambda: sessions(trial) <= before, 10)


def ssh_own_forwarding(trial: Trial) -> None:
    forwarding = [f"LocalForward {USERS_PORT} 127.0.0.1:8500", "ExitOnForwardFailure yes"]
    with configured(trial, *forwarding), trial.screen(trial.at) as screen:
        screen.shows("QUORUM OK")
        expect_login(trial)
        expect(not trial.cluster.listens_at(OPERATOR, USERS_PORT), "the console has taken the user's port")


def ssh_changed_key(trial: Trial) -> None:
    cluster = trial.cluster
    known_hosts = cluster.directory / "other_known_hosts"
    known_hosts.write_text("")
    with configured(trial, "StrictHostKeyChecking no", f"UserKnownHostsFile {known_hosts}"):
        expect_login(trial)
        known_hosts.write_text(f"{address(HOST)} {(cluster.directory / 'user_key.pub').read_text()}")
        done = wait_for_leader(trial)
    expect(done.returncode == 1, f"exit code {done.returncode} with a changed key", done)
    for text in ("REMOTE HOST IDENTIFICATION HAS CHANGED", "ssh: the host key has changed"):
        expect(text in done.stderr, f"it does not say {text}", done)


DRILLS = [
    Drill(judge, ("ssh",), is_quick=True, is_only_ours=True)
    for judge in (ssh_slow_proxy, ssh_cleared_and_forked, ssh_own_forwarding, ssh_changed_key)
]
