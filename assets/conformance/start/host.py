"""One side of a case: a directory, a loopback, and an agent that runs there without privileges."""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from typing import Any

from conformance import normalise
from conformance.start import features, mutations
from conformance.start.features import FEATURES, RESET_FILE, ROOT_TOKEN, SINK_PORT, SOCKET
from conformance.start.generate import Case, Step
from conformance.start.mutations import LATE, USER, Edit
from conformance.start.sink import Sink, payload
from lab.http_client import Client
from lab.launcher import ExitedError, Launcher, wait_for

LIMIT_S = 60
POLL_S = 0.1
EPHEMERAL_PORTS = range(32768, 65536)
HTTP_PORTS = (8500, 8510, 8511)
HTTPS_PORTS = (8443, 8444)
DNS_PORTS = (8600, 8610, 8611)
# The fields of `DebugConfig` for settings whose effect would take long to see.
SETTINGS = (
    "ACLsEnabled",
    "ACLEnableTokenPersistence",
    "AdvertiseAddrWAN",
    "AllowWriteHTTPFrom",
    "CheckUpdateInterval",
    "DNSOnlyPassing",
    "EnableLocalScriptChecks",
    "EncryptVerifyIncoming",
    "HTTPMaxConnsPerClient",
    "LeaveOnTerm",
    "RPCMaxBurst",
    "ReconnectTimeoutLAN",
    "RejoinAfterLeave",
    "RetryJoinIntervalLAN",
    "RetryJoinLAN",
)

type Observation = dict[str, Any]


class Host:
    """All methods must be called in the thread that has the loopback."""

    def __init__(self, case: Case, directory: Path, certificates: Path) -> None:
        self.case = case
        self.features = [FEATURES[name] for name in case.features]
        self.is_server = "server" in case.features
        self.root = directory / "host"
        self.launcher = Launcher(directory, {"PATH": os.environ["PATH"]})
        self.sink = Sink()
        # The agent's name in the launcher. Each start gets a new name, and so a log of its own.
        self.name = ""
        # The node IDs that the agent has drawn, in their order.
        self.node_ids: list[str] = []
        # The TCP ports on which the agent listens, each with its address.
        self.ports: dict[int, str] = {}
        # The headers of the last response that come from `http_config`.
        self.added_headers: list[str] = []
        self.furnish(certificates)

    def close(self) -> None:
        self.launcher.__exit__()
        self.sink.shutdown()
        self.sink.server_close()

    # Files

    def furnish(self, certificates: Path) -> None:
        for name in features.DIRECTORIES:
            (self.root / name).mkdir(parents=True)
        shutil.copytree(certificates, self.root / "tls", dirs_exist_ok=True)
        self.write("handler", features.HANDLER).chmod(0o755)
        self.write("fixed.json", features.FIXED | (features.FIXED_FOR_SERVERS if self.is_server else {}))
        for name, content in self.files().items():
            if name not in self.case.late_files():
                self.write(name, content)
        for path in self.root, *self.root.rglob("*"):
            mutations.give_to_user(path)

    def files(self) -> dict[str, Any]:
        return {name: content for feature in self.features for name, content in feature.files.items()}

    def write(self, name: str, content: Any) -> Path:
        path = self.root / name
        path.write_text(content if isinstance(content, str) else mutations.as_json(content))
        mutations.give_to_user(path)
        return path

    def can_edit(self, edit: Edit) -> bool:
        return edit.mutation == LATE or mutations.find(edit, self.root) is not None

    def edit(self, edit: Edit) -> str | None:
        if edit.mutation != LATE:
            return mutations.apply(edit, self.root)
        path = self.root / edit.target
        if edit.target not in self.files() or not path.parent.is_dir():
            return None
        self.write(edit.target, self.files()[edit.target])
        return f"{edit.target} {LATE}"

    def flags(self) -> list[str]:
        words = []
        for path in sorted((self.root / "flags").glob("*.json")):
            entries = json.loads(path.read_text(), object_pairs_hook=tuple)
            for name, values in entries if isinstance(entries, tuple) else ():
                for value in values if isinstance(values, list) else [values]:
                    text = value if isinstance(value, str) else json.dumps(value)
                    words.append(f"-{name}" if value is None else f"-{name}={text}")
        return words

    # Steps

    def prepare(self, step: Step) -> None:
        """Stops the agent unless the step is a reload."""
        if self.name and step.verb != "reload":
            self.launcher.stop(self.name, signal.SIGKILL if self.case.is_killed else signal.SIGTERM)
            self.sink.requests.clear()
            for path in self.handler_outputs():
                path.unlink()
        if step.verb == "takeover":
            # Quorate takes over Consul's Raft state only as a snapshot, so Consul's Raft directory is removed.
            shutil.rmtree(self.root / "data/raft", ignore_errors=True)

    def start(self, program: str) -> str | None:
        """Starts the agent. Returns the reason if the program refuses to start."""
        self.name = f"start-{len(self.launcher.processes) + 1}"
        argv = [program, "agent", "-config-file=fixed.json", "-config-dir=conf", *self.flags()]
        self.launcher.launch(self.name, argv, cwd=self.root, user=USER, group=USER, extra_groups=[])

        def wait_until(what: str, is_reached: Callable[[], bool]) -> None:
            def probe() -> bool:
                self.launcher.check_running(self.name)
                return is_reached()

            wait_for(what, probe, LIMIT_S, POLL_S, (ConnectionError,))

        try:
            wait_until("the agent runs", lambda: "agent running!" in self.launcher.log(self.name))
            self.find_ports()
            wait_until("the server leads", self.has_settled)
        except ExitedError:
            return self.last_words()
        return None

    def has_settled(self) -> bool:
        """Returns whether a server has a leader and, with ACLs, the anonymous token, which the leader creates last."""
        if not self.is_server or not self.port(HTTP_PORTS):
            return True
        if not self.ask("GET", "status/leader")[1]:
            return False
        status, _ = self.ask("GET", "acl/token/self", token="anonymous")
        return status in (HTTPStatus.OK, HTTPStatus.UNAUTHORIZED)

    def last_words(self) -> str:
        lines = [line.strip() for line in self.launcher.log(self.name).splitlines()]
        telling = [line for line in lines if line and not re.search(r"\[(INFO|WARN|DEBUG)\]", line)]
        crash = "CRASH " if re.search(r" panicked at |^panic: ", "\n".join(lines), re.M) else ""
        after_banner = re.split(r"Log data will now stream in as it occurs:", " ".join(telling))[-1]
        return crash + normalise.text(after_banner).strip()[:600]

    def reload(self) -> str | None:
        """Reloads the configuration. Returns the reason if the agent refuses it."""
        if not self.port(HTTP_PORTS):
            return "no HTTP port"
        try:
            status, body = self.ask("PUT", "agent/reload")
        except ConnectionError:
            try:
                self.launcher.processes[self.name].wait(LIMIT_S)
            except subprocess.TimeoutExpired:
                # Consul: a panic in a handler ends only its connection.
                return "the connection was closed"
            return f"CRASH {self.last_words()}"
        return None if status == 200 else " ".join(str(body).split())

    def use(self) -> None:
        """Sends the requests that leave files in the data directory."""
        if not self.port(HTTP_PORTS):
            return
        for path, body in (write for feature in self.features for write in feature.writes):
            self.ask("PUT", path, body)
        if "reset" in self.case.features:
            index = re.search(r"reset index: (\d+)", str(self.ask("PUT", "acl/bootstrap")[1]))
            if index:
                self.write(RESET_FILE, f"{index[1]}\n")

    def try_reset(self) -> Observation:
        is_possible = "reset" in self.case.features and self.port(HTTP_PORTS)
        return {"acl/bootstrap": self.ask("PUT", "acl/bootstrap")[0]} if is_possible else {}

    # Observations

    def find_ports(self) -> None:
        rows = subprocess.run(["ss", "-Hltn"], capture_output=True, text=True, check=True).stdout.splitlines()
        listeners = sorted(row.split()[3].replace("*", "0.0.0.0").rpartition(":") for row in rows)
        self.ports = {int(port): address for address, _, port in listeners if int(port) != SINK_PORT}

    def port(self, candidates: tuple[int, ...]) -> int | None:
        return next((port for port in self.ports if port in candidates), None)

    def ask(self, method: str, path: str, body: Any = None, token: str = ROOT_TOKEN) -> tuple[int, Any]:
        port = self.port(HTTP_PORTS) or HTTP_PORTS[0]
        content = None if body is None else json.dumps(body)
        with Client(self.ports.get(port, "127.0.0.1"), port, timeout_s=LIMIT_S) as client:
            response = client.request(method, f"/v1/{path}", content, token=token or None)
        self.added_headers = [f"{name}: {it}" for name, it in response.headers.items() if re.match("(?i)x-tea", name)]
        with contextlib.suppress(ValueError):
            return response.status, json.loads(response.text)
        return response.status, response.text

    def handler_outputs(self) -> list[Path]:
        return sorted((self.root / "out").glob("[!.]*"))

    def has_called_all_handlers(self) -> bool:
        return len(self.handler_outputs()) + len(self.sink.requests) >= sum(it.handlers for it in self.features)

    def observe(self) -> Observation:
        if not self.launcher.is_running(self.name):
            return {"exited": self.last_words()}
        self.find_ports()
        seen: Observation = {
            "ports": sorted(f"{at}:{'any' if port in EPHEMERAL_PORTS else port}" for port, at in self.ports.items()),
            "handlers": {path.name: payload(path.read_text()) for path in self.handler_outputs()},
            "webhooks": dict(self.sink.requests),
            "old logs": sum((self.root / name).exists() for name in features.OLD_LOGS),
            "pid file": self.has_pid_file(),
            "socket": self.socket_mode(),
            "https": self.shakes_hands(),
        }
        if self.port(HTTP_PORTS):
            seen |= self.observe_agent()
        if self.is_server and self.port(HTTP_PORTS):
            seen |= self.observe_server()
        return seen

    def has_pid_file(self) -> bool:
        path = self.root / "run/pid"
        return path.is_file() and path.read_bytes().strip() == b"%d" % self.launcher.processes[self.name].pid

    def socket_mode(self) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            if connection.connect_ex(str(self.root / SOCKET)):
                return "closed"
        return oct((self.root / SOCKET).stat().st_mode & 0o777)

    def shakes_hands(self) -> bool:
        port = self.port(HTTPS_PORTS)
        if not port:
            return False
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        try:
            with socket.create_connection((self.ports[port], port), LIMIT_S) as plain, context.wrap_socket(plain):
                return True
        except ssl.SSLError, ConnectionError:
            return False

    def observe_agent(self) -> Observation:
        status, own = self.ask("GET", "agent/self")
        if status != 200:
            return {"agent/self": status}
        seen = {
            "headers": self.added_headers,
            "node": {key: own["Config"][key] for key in ("NodeName", "Datacenter", "Server")},
            "node ID": self.label(own["Config"]["NodeID"]),
            "meta": own["Meta"],
            "gossip": [own["Member"]["Addr"], own["Member"]["Port"], own["Stats"]["serf_lan"]["encrypted"]],
            "settings": {key: own["DebugConfig"].get(key) for key in SETTINGS},
            "services": normalise.body(self.ask("GET", "agent/services")[1]),
            "checks": self.ask("GET", "agent/checks")[1],
        }
        # Consul joins these addresses as they are written, but shows them without white space.
        seen["settings"]["RetryJoinLAN"] = [" ".join(it.split()) for it in seen["settings"]["RetryJoinLAN"] or []]
        for check in seen["checks"].values() if isinstance(seen["checks"], dict) else ():
            # Consul has no type for a check from a file, and each program runs a probe at another time.
            del check["Output"], check["Type"], check["CreateIndex"], check["ModifyIndex"]
            check["ServiceTags"] = check["ServiceTags"] or []
            if check["Name"].lower().startswith(("pag", "por", "jo")):
                check["Status"] = "critical"
        return seen

    def label(self, node_id: str) -> str:
        if node_id.lower().startswith(features.NODE_ID[:8]):
            return node_id
        if node_id not in self.node_ids:
            self.node_ids.append(node_id)
        return f"random #{self.node_ids.index(node_id) + 1}"

    def observe_server(self) -> Observation:
        status, token = self.ask("GET", "acl/token/self", token="")
        seen: Observation = {"default token": token["Description"] if status == 200 else status}
        status, rings = self.ask("GET", "operator/keyring?local-only=true")
        seen["keys"] = [sorted(ring["Keys"]) for ring in rings] if status == 200 else status
        if "dns" in self.case.features and (port := self.port(DNS_PORTS)):
            dig = ["dig", f"@{self.ports[port]}", "-p", str(port), "+nocookie", "+time=20", "consul.service.consul"]
            output = subprocess.run(dig, capture_output=True, text=True, timeout=2 * LIMIT_S).stdout
            seen["dns"] = normalise.dig(output, False)["answer"]
        return seen
