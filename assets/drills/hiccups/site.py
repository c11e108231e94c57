"""Three servers and three clients in the production set-up, each with an instance of one service."""

import contextlib
import itertools
import socket
from collections.abc import Sequence
from functools import partial

from lab.cluster import until
from lab.credentials import TOKEN
from lab.hosts import address
from lab.launcher import Settings, merged

from ..testbed import SERVERS, Testbed

CLIENTS = ("n4", "n5", "n6")
# Hosts for agents that return at another address.
SPARE_SERVERS = ("n7", "n8", "n9")
SPARE_CLIENTS = ("n10", "n11", "n12")
HOSTS = (*SERVERS, *CLIENTS, *SPARE_SERVERS, *SPARE_CLIENTS)
SERVICE = "payments-settlement-gateway"
SERVICE_PORT = 9000
CHECK_INTERVAL = "5s"
LAB_NUMBERS = itertools.count()


def node_name(host: str) -> str:
    return f"payments-production-fra-7c9f6d5b8e-{host}"


class Site(Testbed):
    def __init__(self, agent: str) -> None:
        super().__init__(f"hiccups{next(LAB_NUMBERS)}", agent, "")
        self.host_count = len(HOSTS)
        self.servers: Sequence[str] = SERVERS
        self.clients: Sequence[str] = CLIENTS
        self.listeners = self._cleanup.enter_context(contextlib.ExitStack())

    @property
    def agents(self) -> list[str]:
        return [*self.servers, *self.clients]

    @property
    def writing_client(self) -> str:
        return self.clients[0]

    @property
    def idle_client(self) -> str:
        return self.clients[1]

    @property
    def resolving_client(self) -> str:
        return self.clients[2]

    def settings(self, host: str) -> Settings:
        is_server = host in self.servers
        check = {"tcp": f"127.0.0.1:{SERVICE_PORT}", "interval": CHECK_INTERVAL}
        tokens = {"master": TOKEN if is_server else None, "replication": None}
        return {
            "node_name": node_name(host),
            "acl": {"tokens": tokens, "enable_token_replication": None},
            "services": [{"name": SERVICE, "port": SERVICE_PORT, "check": check}],
            "leave_on_terminate": False if host == self.idle_client else None,
        }

    def install(self, host: str, changes: Settings | None = None) -> None:
        """Starts the host's instance of the service, and configures its agent."""
        listener = self.listeners.enter_context(self.lab.open_socket(host, socket.socket))
        listener.bind(("0.0.0.0", SERVICE_PORT))
        # The kernel completes each connection of the check, and the backlog lasts for hours.
        listener.listen(4096)
        self.configure(host, merged(self.settings(host), changes or {}))

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        """Starts an agent without a terminal, as a service manager does."""
        super().start(host, ["setsid", *wrapper], agent)

    def assemble(self) -> None:
        for host in self.agents:
            self.install(host)
        for host in self.servers:
            self.start(host)
        self.issue_tokens({host: node_name(host) for host in HOSTS})
        # Consul's servers have cached for 30 s that their tokens do not exist. `recover` starts them again.
        for host in self.servers:
            self.stop(host)

    def recover(self) -> None:
        """Connects all hosts, starts the agents that are down, and waits until all is well."""
        self.lab.partition([])
        for host in itertools.filterfalse(self.is_running, self.agents):
            self.start(host)
        self.await_servers()
        for host in self.agents:
            until(f"{host} sees all members alive", partial(self.sees_all_alive, host))
            until(f"the check of {host} passes", partial(self.check_passes, host))
        until(
            "all instances pass", lambda: len(self.ask(f"health/service/{SERVICE}?passing") or []) == len(self.agents)
        )

    def await_servers(self) -> None:
        until("all servers replicate", lambda: self.replicas() == set(self.servers))
        self.settle()

    def listens(self, host: str) -> bool:
        status, _ = self.request("status/leader", host, None, None)
        return status != 0

    def sees_all_alive(self, host: str) -> bool:
        alive = {it["Addr"] for it in self.ask("agent/members", host) or [] if it["Status"] == 1}
        return alive == set(map(address, self.agents))

    def check_passes(self, host: str) -> bool:
        return [it["Status"] for it in (self.ask("agent/checks", host) or {}).values()] == ["passing"]

    def has_failed(self, host: str) -> bool:
        """Returns whether the catalog has given up the node."""
        checks = self.ask(f"health/node/{node_name(host)}", self.resolving_client)
        return checks is not None and ("serfHealth", "passing") not in [(it["CheckID"], it["Status"]) for it in checks]

    def acquire_lock(self, host: str, key: str) -> str:
        """Returns the holder, a new session that depends on the health of the host's node."""
        # A connection that the previous event has broken fails the first request of Consul's agent.
        session = until(f"{host} has a session", lambda: self.ask("session/create", host, "{}"))["ID"]
        until(f"{host} holds a lock", lambda: self.ask(f"kv/{key}?acquire={session}", host, ""))
        return str(session)

    def read(self, path: str) -> list[Settings]:
        """Returns the entries below a path of the KV store, by a consistent read."""
        target = f"kv/{path}?recurse&consistent"
        entries: list[Settings] = until(f"the keys of {path}", lambda: self.ask(target, self.resolving_client))
        return entries
