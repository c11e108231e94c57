"""A server and a client agent on Consul's default ports. The programs talk to the client agent."""

import base64
from pathlib import Path
from typing import Any

from lab.credentials import acl
from stack.steps import CLIENT, CLUSTER, SERVER, expect, http, step, wait

ADDRESS = f"{CLIENT}:8500"
MANAGEMENT_TOKEN = "7d3f5c1e-9a42-4b68-8e07-2c6b1f4a9d53"
WITH_ACL = {"primary_datacenter": "dc1", "acl": acl(master=MANAGEMENT_TOKEN, agent=MANAGEMENT_TOKEN)}


def api(method: str, path: str, body: object = None, *, token: str = MANAGEMENT_TOKEN) -> Any:
    return http(method, f"http://{ADDRESS}/v1/{path}", body, {"X-Consul-Token": token})


def start_agents(config: dict[str, Any]) -> None:
    CLUSTER.token = MANAGEMENT_TOKEN
    for name, role in ("server", {"performance": {"raft_multiplier": 1}}), ("client", {}):
        CLUSTER.configure(name, role | config)
        CLUSTER.start(name)
    wait(lambda: api("GET", "status/leader"), f"{SERVER}:8300")


def start_cluster(config: dict[str, Any]) -> None:
    with step("a server and a client agent form a cluster", is_needed=True):
        start_agents(config)
        wait(lambda: [check["Node"] for check in api("GET", "health/state/passing")], ["client", "server"])


def put_key(key: str, value: str) -> None:
    expect(api("PUT", f"kv/{key}", value), True)


def read_key(key: str) -> str:
    return base64.b64decode(api("GET", f"kv/{key}")[0]["Value"]).decode()


def logged_in_services(sink: str) -> list[str]:
    token = api("GET", "acl/token/self", token=Path(sink).read_text())
    return [identity["ServiceName"] for identity in token["ServiceIdentities"]]


def healthy_ports(service: str, query: str = "") -> list[int]:
    return sorted(entry["Service"]["Port"] for entry in api("GET", f"health/service/{service}?passing&{query}"))
