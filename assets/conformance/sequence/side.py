"""A server and a client of one program on a loopback of their own: performs steps, and reads the resulting state."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
from pathlib import Path
from typing import Any

from conformance import normalise
from conformance.sequence.generate import EXTERNAL_NODES, HOSTS, SECRETS, SERVICE_NAMES, TAGS, Step
from conformance.transport import AT_ONCE, PLAIN, Caller, Manner, draw_manner, listener_settings
from lab.cluster import Cluster
from lab.credentials import acl
from lab.http_client import Client
from lab.launcher import Settings, wait_for

ADDRESSES = {"server": "127.0.0.1", "client": "127.0.0.2"}
DATACENTER = "fra"
UNKNOWN_ID = "cccccccc-0000-4000-8000-000000000001"
# An agent that takes longer counts as hanging.
LIMIT_S = 40
SETTINGS: Settings = {
    "datacenter": DATACENTER,
    "primary_datacenter": DATACENTER,
    "check_update_interval": "0s",
    "performance": {"raft_multiplier": 1},
    "gossip_lan": {"probe_interval": "500ms", "probe_timeout": "400ms"},
}
ACL = acl(**dict.fromkeys(["master", "agent", "default"], SECRETS["root"])) | {"token_ttl": "1ns", "policy_ttl": "1ns"}
AGENT_READS = ("agent/services", "agent/checks")
STATE_READS = (
    "catalog/services",
    "health/state/any",
    "session/list",
    "kv/?recurse",
    *(f"catalog/node/{it}" for it in (*HOSTS, *EXTERNAL_NODES)),
    *(f"health/service/{it}?passing" for it in SERVICE_NAMES),
)
APP_READS = ("acl/token/self", "catalog/service/web", "session/list", "kv/?keys")
QUESTIONS = (
    *((f"{it}.service.consul", "SRV") for it in SERVICE_NAMES),
    (f"{TAGS[0]}.{SERVICE_NAMES[0]}.service.consul", "A"),
    (f"{EXTERNAL_NODES[0]}.node.consul", "A"),
)

type Observation = dict[str, Any]


class SequenceSide(Cluster):
    """All methods but `close` must be called in the thread that has the loopback."""

    def __init__(self, program: str, has_acls: bool, transport: str) -> None:
        super().__init__(program, ADDRESSES, [ADDRESSES["server"]], env={"PATH": os.environ["PATH"]})
        self.has_acls = has_acls
        self.transport = transport
        self.connections = {it: self.connection(it) for it in HOSTS}
        # The IDs that the servers have chosen: the latest for each name, and a label for each that both sides share.
        self.ids: dict[str, str] = {}
        self.labels: dict[str, str] = {}
        self.starts = dict.fromkeys(HOSTS, 0)

    def listener_directory(self, host: str) -> Path:
        return self.directory / f"{host}-transport"

    def connection(self, host: str) -> Client | Caller:
        def connect(port: int) -> socket.socket:
            return socket.create_connection((ADDRESSES[host], port), LIMIT_S)

        if self.transport == PLAIN:
            return self.client(host, LIMIT_S)
        return Caller(self.transport, self.listener_directory(host), connect, LIMIT_S)

    def form(self) -> None:
        for host in HOSTS:
            self.definitions(host).write_text("{}")
            self.start(host)

    def close(self) -> None:
        self.__exit__()
        for connection in self.connections.values():
            connection.close()

    def definitions(self, host: str) -> Path:
        return self.directory / f"{host}-definitions.json"

    def start(self, host: str) -> None:
        """Returns once the new process has written its node, and the running agents reach the server."""
        self.starts[host] += 1
        settings = SETTINGS | {"node_meta": {"start": str(self.starts[host])}, "acl": ACL if self.has_acls else None}
        self.configure(
            host, settings | listener_settings(self.transport, self.listener_directory(host), ADDRESSES[host])
        )
        self.start_agent(host, self.agent, "-config-file", str(self.definitions(host)))

        def is_ready(name: str) -> bool:
            self.check_running()
            status, nodes = self.send(name, "GET", f"catalog/nodes?node-meta=start:{self.starts[name]}")
            is_written = status == 200 and any(it["Node"] == name for it in nodes)
            has_acls = self.send(name, "GET", "acl/token/self")[0] == 200
            return is_written and has_acls == self.has_acls and self.is_healthy(name)

        # A request that times out is a hang, and is not repeated.
        wait_for(f"{host} is back", lambda: all(map(is_ready, self.processes)), LIMIT_S, 0.1, (ConnectionError,))

    def is_healthy(self, host: str) -> bool:
        status, checks = self.send("server", "GET", f"health/node/{host}")
        return status == 200 and any((it["CheckID"], it["Status"]) == ("serfHealth", "passing") for it in checks)

    def restart(self, host: str, how: signal.Signals) -> None:
        self.check_running(host)
        self.stop(host, how)
        self.connections[host].close()
        if host == "client":
            # The server must see the client as failed before the client returns. Otherwise the speed of failure
            # detection would decide whether the client's sessions survive.
            wait_for("the server sees the client as failed", lambda: not self.is_healthy(host), LIMIT_S, 0.1)
        self.start(host)

    def send(
        self,
        host: str,
        method: str,
        target: str,
        body: str | None = None,
        token: str = "root",
        manner: Manner = AT_ONCE,
    ) -> tuple[int, Any]:
        connection, headers = self.connections[host], {"X-Consul-Token": SECRETS[token]}
        if isinstance(connection, Caller):
            status, _, data = connection.request(method, f"/v1/{target}", body, headers, manner)
        else:
            _, status, _, data = connection.request(method, f"/v1/{target}", body, headers=headers)
        text = normalise.UUID.sub(lambda it: self.labels.get(it[0], it[0]), data.decode())
        with contextlib.suppress(ValueError):
            return status, json.loads(text)
        return status, text

    def fill(self, text: str) -> str:
        if "{index}" in text:
            status, found = self.send("server", "GET", text.partition("?")[0])
            text = text.replace("{index}", str(found[0]["ModifyIndex"] if status == 200 else 1))
        return re.sub(r"\{(\w+)\}", lambda it: self.ids.get(it[1], UNKNOWN_ID), text)

    def perform(self, step: Step) -> Observation:
        if step.verb == "RESTART":
            self.restart(step.host, signal.Signals[step.target])
            return {}
        if step.verb == "RELOAD":
            self.definitions(step.host).write_text(json.dumps(step.body))
            return self.perform(Step(step.host, "PUT", "agent/reload"))
        body = None if step.body is None else self.fill(json.dumps(step.body))
        status, answer = self.send(
            step.host, step.verb, self.fill(step.target), body, step.token, draw_manner(str(step))
        )
        if status == 200 and step.target in ("session/create", "acl/policy"):
            name = step.body.get("Name", "")
            self.ids[name] = answer["ID"]
            self.labels[answer["ID"]] = f"<{name} #{len(self.labels) + 1}>"
        return {"answer": {"status": status, "body": normalise.body(answer)}}

    def observe(self, host: str) -> Observation:
        """Reads the view of each agent, and the catalog and DNS through one of them."""

        def read(at: str, path: str, token: str = "root") -> dict[str, Any]:
            status, body = self.send(at, "GET", path, token=token)
            if status == 200 and path == "session/list":
                # Sessions are compared by ID: in a list, one missing session would make all later ones differ.
                body = {session["ID"]: session for session in body}
            if status == 200 and path.endswith("?passing"):
                # The `passing` filter of Consul 1.8.7 changes the order of the instances, so they are sorted.
                body.sort(key=lambda it: (it["Node"]["Node"], it["Service"]["ID"]))
            return {"status": status, "body": normalise.body(body, unordered=path == "catalog/services")}

        seen = {f"{at} {path}": read(at, path) for at in HOSTS for path in AGENT_READS}
        seen |= {path: read(host, path) for path in STATE_READS}
        seen |= {f"{path} as app": read(host, path, "app") for path in APP_READS if self.has_acls}
        return seen | self.resolve(host)

    def resolve(self, host: str) -> Observation:
        dig = ["dig", f"@{ADDRESSES[host]}", "-p", "8600", "+nocookie", "+bufsize=4096"]
        words = [word for question in QUESTIONS for word in question]
        output = subprocess.run([*dig, *words], capture_output=True, text=True, timeout=2 * LIMIT_S).stdout
        responses = output.split(";; Got answer:")[1:]
        if len(responses) != len(QUESTIONS):
            raise TimeoutError(f"no DNS response from {host}")
        return {f"DNS {name}": normalise.dig(it, False) for (name, _), it in zip(QUESTIONS, responses, strict=True)}
