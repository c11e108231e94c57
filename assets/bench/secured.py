"""Clusters as they run in production: with a gossip key, verified TLS, and ACLs that deny by default."""

import contextlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.agents import Agent, Run, routing_rules, settled
from lab.credentials import ENCRYPTION, TOKEN, acl, certify, grant, secret
from lab.launcher import Settings, merged, wait_for

DATACENTER = "east"
RULE_COUNT = 20
# The client's default token.
LIMITED_TOKEN = secret("limited")


@dataclass
class SecuredAgents:
    # The leader is the first. Requests to a server without a token have the management token.
    servers: list[Agent]
    # Requests to the client without a token have `LIMITED_TOKEN`.
    client: Agent
    # The directory has the certificates, and the audit logs in a folder for each agent.
    directory: Path
    # Lets a Quorate client connect to the leader's RPC port from now on.
    unblock_leader: Callable[[], None]

    @property
    def leader(self) -> Agent:
        return self.servers[0]

    @property
    def agents(self) -> list[Agent]:
        return [*self.servers, self.client]

    def audit_lines(self, agent: Agent) -> int:
        return sum(file.read_bytes().count(b"\n") for file in (self.directory / agent.address).iterdir())


def secured_config(run: Run, directory: Path, datacenter: str = "dc1") -> Settings:
    """Returns the settings of a server at which requests without a token have the management token."""
    certify(directory, "ca")
    encryption = ENCRYPTION | certificate(run, directory, f"server.{datacenter}.consul")
    return encryption | {
        "datacenter": datacenter,
        "primary_datacenter": datacenter,
        "acl": acl(master=TOKEN, default=TOKEN),
        "verify_incoming_rpc": True,
    }


def certificate(run: Run, directory: Path, name: str) -> Settings:
    return certify(directory, name, [f"IP:{run.address(number)}" for number in range(1, 5)])


def audit_config(folder: Path) -> Settings:
    """Returns the settings that audit.md advises."""
    folder.mkdir()
    sink = {"path": f"{folder}/audit.json", "rotate_bytes": 100 << 20, "rotate_max_files": 15}
    return {"audit": {"enabled": True, "sink": {"file": sink}}}


@contextlib.contextmanager
def cluster(run: Run, config: Settings | None = None, has_audit_log: bool = False) -> Iterator[SecuredAgents]:
    """Starts three servers and a client, and returns when the client can write with its default token.

    A client picks a server at random every few minutes, and a follower costs most requests one more hop than the
    leader. So that no figure depends on that draw, the client cannot connect to the leader's RPC port.
    """
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        addresses = [run.address(number) for number in (1, 2, 3)]
        server_config = secured_config(run, directory, DATACENTER) | (config or {})
        client_config = merged(server_config, certificate(run, directory, f"client.{DATACENTER}.consul"))
        client_config["acl"] = server_config["acl"] | {"tokens": {"agent": TOKEN, "default": LIMITED_TOKEN}}

        def start(number: int, settings: Settings) -> Agent:
            audit = audit_config(directory / run.address(number)) if has_audit_log else {}
            return stack.enter_context(run.agent(number, config=settings | audit, servers=addresses))

        servers = settled([start(number, server_config) for number in (1, 2, 3)])
        # Consul's servers start with legacy ACLs, and refuse policies until all have changed over.
        for server in servers:
            wait_for("the ACL system", partial(server.http.probe, "/v1/acl/policies"), every_s=0.05)
        create_token(servers[0], "limited")
        block = stack.enter_context(contextlib.ExitStack())
        if run.name == "Consul":
            stack.enter_context(redirection(run.address(4), servers[0].address, servers[1].address))
        else:
            to_leader = f"from {run.address(4)} to {servers[0].address} ipproto tcp dport 8300"
            block.enter_context(routing_rules(f"pref 10 {to_leader} prohibit"))
        client = start(4, client_config)

        def client_writes() -> bool:
            client.check_alive()
            return client.http.writes("probe/ready")

        wait_for("a write through the client", client_writes, every_s=0.05)
        yield SecuredAgents(servers, client, directory, block.close)


@contextlib.contextmanager
def redirection(client: str, leader: str, follower: str) -> Iterator[None]:
    """Leads a client's connections from the leader's RPC port to that of a follower.

    Consul's client would fail the requests that meet a refused connection, whenever it changes its server.
    """
    rule = f"ip saddr {client} ip daddr {leader} tcp dport 8300 dnat to {follower}"
    table = f"table ip bench {{ chain out {{ type nat hook output priority -100; {rule}; }}; }}"
    subprocess.run(["nft", table], check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete table ip bench"], check=True)


def create_token(leader: Agent, name: str, denials: Sequence[str] = ()) -> str:
    """Returns the secret of a new token with a policy of its own, which has twenty rules.

    The token reads the catalog and the keys below `config/`, and writes those below `bench/` and `probe/`.
    `denials` are the subjects of rules that deny, such as `node_prefix "rack1"`.
    """
    rules = grant("read", "node", "service").splitlines()
    rules.append('key_prefix "config/" { policy = "read" }')
    rules += [f'key_prefix "{folder}/" {{ policy = "write" }}' for folder in ("bench", "probe")]
    rules += [f'{subject} {{ policy = "deny" }}' for subject in denials]
    for number in range(RULE_COUNT - len(rules)):
        resource = "service" if number % 2 else "key"
        rules.append(f'{resource}_prefix "{name}-{number}" {{ policy = "write" }}')
    return leader.launcher.create_token(name, "\n".join(rules), SecretID=secret(name))
