"""The cluster of `width`: a server and a client with a gossip key, verified TLS, ACLs that deny, and the data."""

import contextlib
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.agents import Agent, Http, Run, cpu_s, now, settled
from bench.secured import DATACENTER, certificate, create_token, secured_config
from bench.width.data import Data
from lab.credentials import TOKEN, acl
from lab.issuer import Issuer
from lab.launcher import merged, wait_for

AUTH_METHOD = "ci"
# The folder whose keys have a history.
HISTORY = "history/"
REST_S = 1


@dataclass
class Site:
    run: Run
    data: Data
    server: Agent
    client: Agent
    # The working directory of commands and verbs.
    directory: Path
    issuer: Issuer
    # The secret of a token that may read neither a tenth of the services, nor a tenth of the nodes.
    partial_token: str
    # The CPU time of both agents in each second without requests.
    rest_share: float = 0

    @property
    def agents(self) -> list[Agent]:
        return [self.server, self.client]

    @property
    def console(self) -> str:
        return str(self.run.options.consoles[self.run.name])

    def environment(self) -> dict[str, str]:
        address = f"{self.client.address}:8500"
        own = {"HOME": str(self.directory), "CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": TOKEN}
        return own | {"PATH": self.server.launcher.env["PATH"], "CHECKPOINT_DISABLE": "1", "LANG": "C.UTF-8"}

    def prepare(self, *argv: str) -> bytes:
        """Runs a program outside the measurement."""
        return subprocess.check_output(argv, cwd=self.directory, env=self.environment(), timeout=300)

    def measure_rest(self) -> None:
        """Takes the median of short periods, so that work which the last requests have left does not count."""
        shares = []
        for _ in range(5):
            began, before = now(), cpu_s(self.agents)
            time.sleep(REST_S / 5)
            shares.append((cpu_s(self.agents) - before) / (now() - began))
        self.rest_share = sorted(shares)[2]


@contextlib.contextmanager
def running(run: Run, data: Data) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        servers = [run.address(1)]
        config = secured_config(run, directory, DATACENTER) | {"ui": True, "connect": {"enabled": True}}
        config |= {"disable_remote_exec": False, "telemetry": {"prometheus_retention_time": "1h"}}
        server = stack.enter_context(run.agent(1, config=config, servers=servers))
        settled([server])
        wait_for("the ACL system", partial(server.http.probe, "/v1/acl/policies"), every_s=0.05)
        data.load(server.http)
        issuer = Issuer()
        add_login(server.http, issuer)
        if run.name != "Consul":
            server.http.send("PUT", f"/v1/kv-history/{HISTORY}")
        token = create_token(server, "partial", ['service_prefix "service-web"', 'node_prefix "node-web"'])
        config = merged(config, certificate(run, directory, f"client.{DATACENTER}.consul"))
        config |= {"acl": acl(agent=TOKEN, default=TOKEN), "services": data.local_definitions()}
        client = stack.enter_context(run.agent(2, config=config, servers=servers))
        wait_for("the client's services", partial(has_synced, server, client, data), 300, every_s=0.2)
        yield Site(run, data, server, client, directory, issuer, token)


def add_login(http: Http, issuer: Issuer) -> None:
    http.send("PUT", "/v1/acl/auth-method", auth_method(AUTH_METHOD, issuer))
    http.send("PUT", "/v1/acl/binding-rule", {"AuthMethod": AUTH_METHOD, "BindType": "service", "BindName": "job"})


def auth_method(name: str, issuer: Issuer) -> dict[str, object]:
    return {"Name": name, "Type": "jwt", "Config": {"JWTValidationPubKeys": [issuer.public_key]}}


def has_synced(server: Agent, client: Agent, data: Data) -> bool:
    client.check_alive()
    return server.http.probe(f"/v1/health/node/{client.name}", 10).count(b'"service:local-') == len(data.local_services)
