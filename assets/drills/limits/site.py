"""Three servers and the busy host in the production set-up, with the programs of that host."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.cluster import until
from lab.credentials import grant, secret
from lab.launcher import Settings

from ..testbed import CLIENT, SERVERS, Testbed
from . import plan
from .commands import PYTHON, Program

# A silent name server costs a lookup 5 s, so a check has time for one such wait, and not for two.
CHECK = {"interval": "3s", "timeout": "7s"}
LARGE_KEY_BYTES = 300_000
WRITERS = 8
# Consul's watches retry after 5, 20 and 45 s.
CATCH_UP_LIMIT_S = 180


class Site(Testbed):
    def __init__(self, kind: str, agent: str, size: plan.Size) -> None:
        super().__init__(f"limits-{kind}-{size.services}", agent, "")
        self.env["PYTHONPATH"] = str(Path(__file__).parents[2])
        self.host_count = len(SERVERS) + 1
        self.size = size
        self.version = 0

    def put_all(self, requests: list[tuple[str, object]]) -> None:
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(lambda it: self.put(*it), requests))

    def create_tenants(self) -> None:
        """Creates tokens of one role, which has a rule for each service."""
        rules = [f'service "{plan.service(it)}" {{ policy = "write" }}\n' for it in range(self.size.services)]
        rules += [grant("read", "node", "service"), grant("write", "key")]
        self.put("acl/policy", {"Name": "tenant", "Rules": "".join(rules)})
        self.put("acl/role", {"Name": "tenant", "Policies": [{"Name": "tenant"}]})
        secrets = [secret(plan.token_name(it)) for it in range(self.size.tokens)]
        self.put_all([("acl/token", {"SecretID": it, "Roles": [{"Name": "tenant"}]}) for it in secrets])

    def publish(self) -> None:
        """Writes the current version of each watched key and external service, at a server."""
        requests: list[tuple[str, object]] = []
        for number in range(self.size.subjects):
            name = plan.external_service(number)
            node = {"Node": name, "Address": f"{name}.example", "NodeMeta": {"external-node": "true"}}
            requests.append(("catalog/register", node | {"Service": {"Service": name, "Port": self.version}}))
            requests.append((f"kv/{plan.watched_key(number)}?flags={self.version}", "x"))
        self.put_all(requests)

    def client_settings(self) -> Settings:
        def service(number: int) -> Settings:
            name = plan.service(number)
            check = CHECK | {"tcp": f"{name}.example:{plan.SERVICE_PORT}"}
            return {"name": name, "port": plan.SERVICE_PORT, "token": secret(plan.token_name(number)), "check": check}

        def watch(number: int) -> Settings:
            handler = {"path": f"http://{plan.LOOPBACK}:{plan.HANDLER_PORT}/{number}"}
            subject = {"type": "key", "key": plan.watched_key(number % self.size.subjects)}
            token = secret(plan.token_name(number))
            return subject | {"token": token, "handler_type": "http", "http_handler_config": handler}

        return {
            "services": [service(it) for it in range(self.size.services)],
            "watches": [watch(it) for it in range(self.size.watches)],
            "recursors": plan.NAME_SERVERS,
            "limits": {"http_max_conns_per_client": 0},
        }

    def assemble(self) -> None:
        for host in SERVERS:
            self.configure(host, {})
            self.start(host)
        self.serve("upstreams", CLIENT, plan.SERVICE_PORT, [*PYTHON, f"{__package__}.upstreams"])
        self.load = Program(self, f"{__package__}.load", str(self.size.services))
        self.issue_tokens({host: host for host in (*SERVERS, CLIENT)})
        self.create_tenants()
        self.put_all([(f"kv/{plan.large_key(it)}", os.urandom(LARGE_KEY_BYTES)) for it in range(self.size.subjects)])
        self.version += 1
        self.publish()
        until("the handlers listen", lambda: self.listens_at(CLIENT, plan.HANDLER_PORT))
        self.configure(CLIENT, self.client_settings())
        self.start(CLIENT, self.with_name_servers(plan.NAME_SERVERS))

    def recover(self) -> None:
        """Waits until the catalog has all checks as passing, and all watchers and watches are up to date."""

        def all_pass() -> bool:
            checks = self.ask(f"health/node/{CLIENT}", CLIENT) or []
            passing = [it for it in checks if it["Status"] == "passing"]
            # One more is that of gossip.
            return len(passing) == self.size.services + 1

        self.eventually("all checks pass", all_pass, CATCH_UP_LIMIT_S)
        self.load.command("catch-up", self.version)
        self.load.reply("all watchers and watches are up to date", CATCH_UP_LIMIT_S)
