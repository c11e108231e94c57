"""Lets things outside a server hang under load, and checks that its other work goes on."""

import contextlib
import json
import os
import re
import socket
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from lab.cluster import until
from lab.credentials import TOKEN
from lab.hosts import address
from lab.issuer import Issuer
from lab.launcher import Settings, merged

from .resolver import query
from .testbed import CLIENT, OPERATOR, SERVERS, Testbed

VICTIM, WITNESS = SERVERS[:2]
# A host that takes connections and packets, and never answers.
SILENT, PORT = address(OPERATOR), 9000
SECONDS = 60
PROBE_LIMIT_S = 5
# How much the second half of the run may add.
THREADS_GROWTH_MAX, MEMORY_GROWTH_MAX_MIB = 16, 32


@dataclass
class Scene:
    cluster: Testbed
    settings: Settings = field(default_factory=dict)
    wrapper: list[str] = field(default_factory=list)
    # What is done once the cluster runs, and what is repeated twice a second.
    preparations: list[Callable[[], object]] = field(default_factory=list)
    loads: list[Callable[[], object]] = field(default_factory=list)
    cleanup: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)

    def open(self, host: str, kind: int = socket.SOCK_STREAM) -> socket.socket:
        opened = self.cleanup.enter_context(self.cluster.lab.open_socket(host, lambda: socket.socket(type=kind)))
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        return opened

    def add_checks(self, name: str, checks: Sequence[Settings]) -> None:
        service = {"name": name, "token": TOKEN, "checks": [{"interval": "5s"} | it for it in checks]}
        self.settings.setdefault("services", []).append(service)

    def add_watches(self, handler: Settings) -> None:
        self.settings.setdefault("watches", []).extend([{"type": "key", "key": "probe", "token": TOKEN} | handler] * 10)

    def full_pipe(self, name: str) -> str:
        """Returns a file whose writes hang, as on a lost NFS mount."""
        path = self.cluster.directory / name
        os.mkfifo(path)
        pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        self.cleanup.callback(os.close, pipe)
        os.write(pipe, bytes(1 << 20))
        return str(path)

    def send_unread(self, host: str, line: str, body: str = "") -> None:
        connection = self.open(host)
        connection.connect(("127.0.0.1", 8500))
        head = f"{line} HTTP/1.1\r\nHost: a\r\nX-Consul-Token: {TOKEN}\r\nContent-Length: {len(body)}\r\n\r\n"
        connection.sendall((head + body).encode())


def name_servers(scene: Scene) -> None:
    scene.wrapper = scene.cluster.with_name_servers([SILENT] * 3)
    scene.add_checks("by-name", [{"http": f"http://app-{it}.example/", "timeout": "1s"} for it in range(120)])


def scripts(scene: Scene) -> None:
    scene.add_checks("script", [{"args": ["sleep", "600"], "timeout": "20s"}] * 30)


def docker(scene: Scene) -> None:
    scene.cluster.env["DOCKER_HOST"] = f"tcp://{SILENT}:{PORT}"
    scene.add_checks("container", [{"args": ["true"], "docker_container_id": "app", "timeout": "20s"}] * 30)


def watch_handlers(scene: Scene) -> None:
    posts = {"handler_type": "http", "http_handler_config": {"path": f"http://{SILENT}:{PORT}/"}}
    scene.add_watches(posts)


def watch_scripts(scene: Scene) -> None:
    scene.add_watches({"args": ["sleep", "600"]})


def log_file(scene: Scene) -> None:
    scene.settings |= {"log_file": scene.full_pipe("hung.log"), "log_level": "debug"}


def audit_file(scene: Scene) -> None:
    scene.settings["audit"] = {"enabled": True, "sink": {"main": {"path": scene.full_pipe("hung-audit.json")}}}


def metrics_sink(scene: Scene) -> None:
    scene.settings["telemetry"] = {"statsite_address": f"{SILENT}:{PORT}"}


def recursors(scene: Scene) -> None:
    scene.settings["recursors"] = [SILENT]
    asker = scene.open(VICTIM, socket.SOCK_DGRAM)
    scene.loads.append(lambda: [asker.sendto(query(f"a{it}.example"), ("127.0.0.1", 8600)) for it in range(100)])


def login_provider(scene: Scene) -> None:
    jwt = Issuer().sign({})
    authority = (scene.cluster.directory / "ca.pem").read_text()
    config = {"Host": f"https://{SILENT}:{PORT}", "CACert": authority, "ServiceAccountJWT": jwt}
    method = {"Name": "hung", "Type": "kubernetes", "Config": config}
    body = json.dumps({"AuthMethod": "hung", "BearerToken": jwt})
    scene.preparations.append(lambda: scene.cluster.put("acl/auth-method", method))
    scene.loads.append(lambda: scene.send_unread(CLIENT, "POST /v1/acl/login", body))


def slow_readers(scene: Scene) -> None:
    def read_nothing() -> None:
        for number in range(40):
            scene.cluster.put(f"kv/large/{number}", "x" * 250_000)
        for path in ["kv/large/?recurse&stale", "agent/monitor?loglevel=debug", "agent/events", "snapshot?stale"] * 8:
            scene.send_unread(VICTIM, f"GET /v1/{path}")

    scene.preparations.append(read_nothing)


# Each hang, and a pattern for the condition or the critical check that must name it.
HANGS: dict[str, tuple[Callable[[Scene], None], str]] = {
    "name-servers": (name_servers, r"name-server .*i/o timeout"),
    "scripts": (scripts, r"check script .*Timed out"),
    "docker": (docker, "check container Timed out"),
    "watch-handlers": (watch_handlers, rf"watch-failed {SILENT}"),
    "watch-scripts": (watch_scripts, "watch-failed sleep .*a change waits"),
    "log-file": (log_file, r"write-failed log_file"),
    "audit-file": (audit_file, r"write-failed \S*hung-audit"),
    "metrics-sink": (metrics_sink, rf"write-failed {SILENT}"),
    "recursors": (recursors, rf"recursor {SILENT}"),
    "login-provider": (login_provider, r"requests-failing POST /v1/acl/login .*no answer"),
    # A reader that is slow harms nobody else, so nothing is reported.
    "slow-readers": (slow_readers, ""),
}


def probes(scene: Scene) -> dict[str, Callable[[], object]]:
    """Returns the work that must go on. Each probe returns whether it has succeeded."""
    cluster = scene.cluster

    def resolves() -> bool:
        with cluster.lab.open_socket(VICTIM, lambda: socket.socket(type=socket.SOCK_DGRAM)) as asker:
            asker.settimeout(PROBE_LIMIT_S)
            asker.sendto(query("consul.service.consul"), ("127.0.0.1", 8600))
            return any(asker.recv(4096)[6:8])

    def replicates() -> bool:
        mark = time.monotonic_ns()
        cluster.ask("kv/probe", CLIENT, mark)
        return until("the write", lambda: bool(cluster.ask("kv/probe?stale&raw", VICTIM) == mark), PROBE_LIMIT_S)

    def passes() -> bool:
        checks = cluster.ask("agent/checks", VICTIM) or {}
        return bool(checks.get("service:local", {}).get("Status") == "passing")

    return {
        "Raft": replicates,
        "gossip": lambda: [it["Status"] for it in cluster.ask("agent/members", WITNESS) or []] == [1] * 4,
        "registrations": lambda: cluster.ask("agent/service/register", VICTIM, {"Name": "new", "Tags": [time.ctime()]}),
        "DNS": resolves,
        "other checks": passes,
    }


def usage(cluster: Testbed) -> tuple[int, int]:
    """Returns the victim's threads, and its memory in MiB."""
    status = Path(f"/proc/{cluster.processes[VICTIM].pid}/status").read_text()
    fields = dict(line.split()[:2] for line in status.splitlines() if line.startswith(("Threads", "VmRSS")))
    return int(fields["Threads:"]), int(fields["VmRSS:"]) >> 10


def reports(cluster: Testbed) -> set[str]:
    conditions = (cluster.ask("operator/conditions", WITNESS) or {}).get("Conditions", [])
    checks = cluster.ask("health/state/critical", WITNESS) or []
    of_checks = {f"check {it['ServiceName']} {it['Output']}" for it in checks}
    return of_checks | {f"{it['Type']} {it['Subject']} {it['Evidence']}" for it in conditions}


def stage(scene: Scene, names: Sequence[str]) -> None:
    scene.open(OPERATOR, socket.SOCK_DGRAM).bind((SILENT, 53))
    listener = scene.open(OPERATOR)
    listener.bind((SILENT, PORT))
    listener.listen(4096)
    scene.add_checks("local", [{"http": "http://localhost:8500/v1/status/leader", "interval": "1s"}])
    for name in names:
        HANGS[name][0](scene)
    scene.cluster.configure(VICTIM, merged(scene.settings, {"enable_local_script_checks": True}))
    scene.cluster.start(VICTIM, scene.wrapper)
    scene.cluster.form()
    until("the first result of a check", probes(scene)["other checks"])
    for prepare in scene.preparations:
        prepare()


def run(cluster: Testbed, names: Sequence[str]) -> bool:
    """Lets these things hang at the same time, and prints what has happened."""
    scene = Scene(cluster)
    with scene.cleanup:
        stage(scene, names)
        work = probes(scene)
        failures = dict.fromkeys(work, 0)
        usages = []
        reported: set[str] = set()
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            for load in scene.loads:
                load()
            for name, probe in work.items():
                try:
                    failures[name] += not probe()
                except OSError:
                    failures[name] += 1
            usages.append(usage(cluster))
            reported |= reports(cluster)
            time.sleep(0.5)
    middle = len(usages) // 2
    threads, memory = map(max, zip(*usages[: middle + 1], strict=True))
    late_threads, late_memory = map(max, zip(*usages[middle:], strict=True))
    print(f"failed probes of {len(usages)}:", ", ".join(f"{name} {count}" for name, count in failures.items()))
    print(f"the most in each half: {threads} and {late_threads} threads, {memory} and {late_memory} MiB")
    is_level = late_threads <= threads + THREADS_GROWTH_MAX and late_memory <= memory + MEMORY_GROWTH_MAX_MIB
    are_named = True
    for name in filter(lambda it: HANGS[it][1], names):
        found = next((it for it in sorted(reported) if re.match(HANGS[name][1], it)), None)
        print(f"{name}: {found or 'NOT REPORTED':.200}")
        are_named &= found is not None
    if not are_named:
        print("reported:", *sorted({it[:160] for it in reported})[:40], sep="\n  ")
    return is_level and are_named and not any(failures.values())
