"""The hosts of one sequence in the production set-up: their agents' settings, their disks, and requests to them."""

import itertools
import json
import os
import shutil
import struct
import uuid
from pathlib import Path
from typing import Any

from lab.credentials import TOKEN, secret
from lab.hosts import address
from lab.launcher import Settings

from ..testbed import Testbed
from .model import PRIMARY, SECONDARY, Agent, Steps, World

REQUEST_S = 2
# The agent accepts this token without a server.
RECOVERY_TOKEN = secret("recovery")
FIREWALL = "table inet firewall { chain input { type filter hook input priority 0; tcp dport 8301 reject; }; }"
LAB_NUMBERS = itertools.count()


class Site(Testbed):
    """A cluster whose methods take the host names of a sequence, such as s1, instead of the lab's, such as n1."""

    def __init__(self, steps: Steps, agent: str, consul: str) -> None:
        # Agents that only form `-dev` clusters run as on a laptop.
        super().__init__(f"recovery{next(LAB_NUMBERS)}", agent, "", is_open=steps[0].verb != "form")
        self.consul = consul
        self.world = World()
        # The host that has got the step `late-write`, and whether it has acknowledged the write.
        self.late_write: tuple[str, bool] | None = None
        hosts = dict.fromkeys(host for step in steps for host in step.hosts)
        self.places = {host: f"n{number}" for number, host in enumerate(hosts, 1)}
        self.host_count = len(hosts)
        # With a terminal as an agent's input, SIGINT is Ctrl-C.
        keyboard, self.terminal = os.openpty()
        self._cleanup.callback(os.close, keyboard)
        self._cleanup.callback(os.close, self.terminal)

    def address(self, host: str) -> str:
        return address(self.places[host])

    def host_at(self, rpc_address: object) -> str | None:
        return next((it for it in self.places if f"{self.address(it)}:8300" == rpc_address), None)

    def disk(self, host: str) -> Path:
        return self.directory / self.places[host]

    def disk_image(self, host: str) -> Path:
        return self.directory / f"{host}.image"

    def fill_disk(self, host: str, source: Path | None) -> None:
        shutil.rmtree(self.disk(host), ignore_errors=True)
        if source:
            shutil.copytree(source, self.disk(host))

    def fixed_id(self, agent: Agent) -> str | None:
        return str(uuid.UUID(int=agent.id_number << 96 | 1)) if "fixed-ids" in self.world.options else None

    def node_id(self, agent: Agent) -> str:
        return self.fixed_id(agent) or (self.disk(agent.host) / "node-id").read_text().strip()

    def program(self, agent: Agent) -> str:
        return self.consul if agent.runs_consul else self.agent

    def join_addresses(self, agent: Agent) -> list[str]:
        if agent.host == "s1" and "no-join" in self.world.options:
            return []
        dead = [address(f"n{self.host_count + 1}")] * ("dead-join" in self.world.options)
        is_tagged = "join-all" in self.world.options and not agent.is_stranger
        hosts = [it for it in self.places if it[0] in "sc"] if is_tagged else agent.joins
        return [self.address(it) for it in hosts if it != agent.host] + dead

    def settings(self, agent: Agent) -> Settings:
        settings: Settings = {
            "node_name": agent.node_name,
            "node_id": self.fixed_id(agent),
            "server": agent.is_server,
            "bootstrap": agent.bootstraps or None,
            "bootstrap_expect": agent.expects or None,
            "retry_join": self.join_addresses(agent) or None,
            "retry_max": 2 if agent.gives_up_joining else None,
        }
        if self.is_open:
            return settings
        is_primary_server = agent.is_server and agent.datacenter == PRIMARY
        is_secondary_server = agent.is_server and agent.datacenter == SECONDARY
        tokens = {
            # Nodes change their names, so the agents share a token for all nodes.
            "agent": secret("operator"),
            "agent_master": None if "no-recovery-token" in self.world.options else RECOVERY_TOKEN,
            "master": TOKEN if is_primary_server else None,
            "replication": secret("replication") if is_secondary_server else None,
        }
        return settings | {
            "datacenter": agent.datacenter,
            "acl": {"tokens": tokens, "enable_token_replication": is_secondary_server},
            "addresses": {"https": "127.0.0.1"},
            "autopilot": {"server_stabilization_time": "1s"},
        }

    def launch_agent(self, agent: Agent, changes: Settings, *flags: str) -> None:
        """Starts an agent. Its process and log are named after its host in the sequence, such as s1."""
        place = self.places[agent.host]
        self.configure(place, self.settings(agent) | changes)
        argv = [self.program(agent), "agent", "-config-file", str(self.config_file(place)), *flags]
        self.launch(agent.host, self.lab.command(place, argv), stdin=self.terminal)

    def send(
        self, host: str, path: str, body: str | bytes | None = None, token: str = TOKEN, seconds: float = REQUEST_S
    ) -> tuple[int, bytes]:
        return self.request(path, self.places[host], body, "" if self.is_open else token, seconds)

    def value(self, host: str, path: str, body: str | None = None, token: str = TOKEN) -> Any:
        """Sends a request to a host's agent. Returns the decoded response, or None after an error."""
        status, answer = self.send(host, path, body, token)
        return json.loads(answer or "true") if status == 200 else None

    def keys(self, host: str, mode: str) -> set[str] | None:
        """Returns the writer's keys, or None after an error."""
        status, answer = self.send(host, f"kv/written/?keys&{mode}")
        if status == 404:
            return set()
        return set(json.loads(answer)) if status == 200 else None

    def leader_of(self, host: str) -> str | None:
        return self.host_at(self.value(host, "status/leader", token=""))

    def voters(self, host: str, mode: str = "") -> list[str]:
        """Returns the voters in the Raft configuration that `host` reports, or an empty list after an error."""
        raft = self.value(host, f"operator/raft/configuration?{mode}") or {}
        hosts = (self.host_at(it["Address"]) for it in raft.get("Servers") or [] if it["Voter"])
        return list(filter(None, hosts))

    def resolves(self, host: str, name: str) -> bool:
        labels = b"".join(bytes([len(it)]) + it.encode() for it in name.split("."))
        query = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 1, 1)
        try:
            with self.lab.connect(self.places[host], 8600, REQUEST_S) as connection:
                connection.sendall(struct.pack("!H", len(query)) + query)
                _length, _id, _flags, _questions, answers = struct.unpack("!5H", connection.makefile("rb").read(10))
        except OSError, struct.error:
            return False
        return bool(answers)

    def reject_gossip_over_tcp(self, host: str) -> None:
        self.run(self.places[host], "nft", FIREWALL).check_returncode()

    def cut_silent_hosts(self) -> None:
        self.lab.partition([[self.places[it.host]] for it in self.world.agents.values() if it.is_silent])
