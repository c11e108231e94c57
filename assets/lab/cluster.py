"""A cluster of named agents: their settings, requests to them, and waits for their states.

The benchmarks, the sequences, the drills, the pictures, the stack and the upgrade checks all build on it.
"""

import json
import os
from collections.abc import Callable, Mapping, MutableMapping, Sequence
from pathlib import Path
from typing import Any

from lab.http_client import HTTP_ERRORS, Client, Response
from lab.launcher import WAIT_LIMIT_S, Launcher, Process, Settings, merged, wait_for

POLL_S = 0.3
# The limit of a request that must succeed, and of one whose failure is an answer too.
CALL_LIMIT_S, ASK_LIMIT_S = 60, 5


def until[T](what: str, probe: Callable[[], T | None], seconds: float = WAIT_LIMIT_S) -> T:
    return wait_for(what, probe, seconds, POLL_S)


class Cluster(Launcher):
    """Runs the program `agent` at `addresses`, by name. Requests go to the first of these unless they name a host.

    Gossip and Raft keep their default timers, since the benchmarks and the drills measure them.
    """

    def __init__(
        self,
        agent: str,
        addresses: Mapping[str, str],
        server_addresses: Sequence[str] = (),
        directory: Path | None = None,
        env: MutableMapping[str, str] = os.environ,
    ) -> None:
        super().__init__(directory, env)
        self.agent = agent
        self.addresses = addresses
        self.server_addresses = server_addresses
        self.first_host = next(iter(addresses))
        self.token: str | None = None

    def agent_settings(self, host: str) -> Settings:
        """Returns the settings of an agent that joins the servers, as a server if its address is among theirs."""
        address = self.addresses[host]
        settings: Settings = {
            "node_name": host,
            "bind_addr": address,
            "client_addr": address,
            "data_dir": str(self.directory / host),
            "disable_update_check": True,
            # Agents start together, so a first join often fails. The default would repeat it after 30 s.
            "retry_interval": "1s",
        }
        if address in self.server_addresses:
            settings |= {"server": True, "bootstrap_expect": len(self.server_addresses)}
        if any(server != address for server in self.server_addresses):
            settings["retry_join"] = list(self.server_addresses)
        return settings

    def configure(self, host: str, settings: Settings) -> None:
        self.write_config(host, merged(self.agent_settings(host), settings))

    def start(self, host: str) -> None:
        self.start_agent(host, self.agent)

    def start_agent(self, host: str, program: str, *flags: str, wrapper: Sequence[str] = ()) -> Process:
        """Starts an agent with the file of `configure`. `wrapper` precedes its command, as `Lab.command` does."""
        return self.launch(host, [*wrapper, program, "agent", "-config-file", str(self.config_file(host)), *flags])

    def client(self, host: str, seconds: float) -> Client:
        return Client(self.addresses[host], timeout_s=seconds)

    def management_token(self) -> str | None:
        """Returns the token of the requests that name none."""
        return self.token

    def call(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        host: str = "",
        token: str | None = None,
        seconds: float = CALL_LIMIT_S,
    ) -> Response:
        """Requests a path below /v1. Raises one of `HTTP_ERRORS` unless the status is 2xx."""
        token = self.management_token() if token is None else token
        with self.client(host or self.first_host, seconds) as client:
            return client.request(method, f"/v1/{path}", body, token=token).checked()

    def get(self, path: str, host: str = "") -> Any:
        return self.call("GET", path, host=host).json()

    def put(self, path: str, body: object = None, host: str = "") -> Any:
        return self.call("PUT", path, body, host=host).json()

    def request(
        self, path: str, host: str, body: object, token: str | None, seconds: float = ASK_LIMIT_S
    ) -> tuple[int, bytes]:
        """Reads a path below /v1, or with a body writes it. Returns status and body, or 0 and the error."""
        try:
            with self.client(host, seconds) as client:
                answer = client.request("GET" if body is None else "PUT", f"/v1/{path}", body, token=token)
            return answer.status, answer.body
        except HTTP_ERRORS as error:
            return 0, str(error).encode()

    def ask(self, path: str, host: str = "", body: object = None) -> Any:
        """Returns the decoded answer to `request`, or None after an error."""
        status, answer = self.request(path, host or self.first_host, body, self.management_token())
        return json.loads(answer or "true") if status == 200 else None

    def create_token(self, policy: str, rules: str, **fields: str) -> str:
        """Returns the secret of a new token that has only a new policy with these rules."""
        self.put("acl/policy", {"Name": policy, "Rules": rules})
        return str(self.put("acl/token", fields | {"Policies": [{"Name": policy}]})["SecretID"])

    def eventually[T](self, what: str, probe: Callable[[], T | None], seconds: float = WAIT_LIMIT_S) -> T:
        """Waits as `until` does, but repeats a failed request, and raises `ExitedError` once a process has exited."""

        def checked() -> T | None:
            self.check_running()
            self.check_crashes()
            return probe()

        return wait_for(what, checked, seconds, POLL_S, retry_on=(OSError, ValueError))

    def leader(self, servers: Sequence[str] = ()) -> str:
        """Returns the server that two of these name as their leader. By default all servers are asked."""
        servers = servers or [host for host, address in self.addresses.items() if address in self.server_addresses]

        def named() -> str | None:
            answers = [self.ask("status/leader", host) for host in servers]
            return next((host for host in servers if answers.count(f"{self.addresses[host]}:8300") >= 2), None)

        return until("there is a leader", named)

    def raft_voters(self, host: str, field: str = "Node") -> set[str]:
        """Returns a field of each voter in the Raft configuration that `host` reports, or nothing after an error."""
        raft = self.ask("operator/raft/configuration", host) or {"Servers": []}
        return {server[field] for server in raft["Servers"] if server["Voter"]}

    def settle(self, host: str = "") -> None:
        """Waits until autopilot reports that all servers are healthy, and that one may fail."""

        def has_spare() -> bool:
            health = self.ask("operator/autopilot/health", host)
            return bool(health and health["Healthy"] and health["FailureTolerance"] >= 1)

        until("the servers are healthy", has_spare)
