"""A server and a client agent on Consul's default ports. The programs talk to the client agent."""

import base64
from typing import Any

from stack.steps import LAUNCHER, expect, http, step, wait

SERVER, CLIENT = "172.20.20.10", "172.20.20.11"
ADDRESS = f"{CLIENT}:8500"
MANAGEMENT_TOKEN = "7d3f5c1e-9a42-4b68-8e07-2c6b1f4a9d53"
ACL = {"enabled": True, "default_policy": "deny"}
WITH_ACL = {
    "primary_datacenter": "dc1",
    "acl": ACL | {"tokens": {"master": MANAGEMENT_TOKEN, "agent": MANAGEMENT_TOKEN}},
}


def api(method: str, path: str, body: object = None, *, token: str = MANAGEMENT_TOKEN) -> Any:
    return http(method, f"http://{ADDRESS}/v1/{path}", body, {"X-Consul-Token": token})


def start_agents(config: dict[str, Any]) -> None:
    server = {"performance": {"raft_multiplier": 1}}
    client = {"retry_interval": "1s"}
    for name, address, role in ("server", SERVER, server), ("client", CLIENT, client):
        LAUNCHER.write_config(name, LAUNCHER.agent_settings(name, address, [SERVER]) | role | config)
        LAUNCHER.start_agent(name, "consul")
    wait(lambda: api("GET", "status/leader"), f"{SERVER}:8300")


def start_cluster(config: dict[str, Any]) -> None:
    with step("a server and a client agent form a cluster", is_needed=True):
        start_agents(config)
        wait(lambda: [check["Node"] for check in api("GET", "health/state/passing")], ["client", "server"])


def create_token(name: str, rules: str) -> str:
    """Returns the secret of a new token that has these rules alone."""
    api("PUT", "acl/policy", {"Name": name, "Rules": rules})
    return str(api("PUT", "acl/token", {"Policies": [{"Name": name}]})["SecretID"])


def put_key(key: str, value: str) -> None:
    expect(api("PUT", f"kv/{key}", value), True)


def read_key(key: str) -> str:
    return base64.b64decode(api("GET", f"kv/{key}")[0]["Value"]).decode()


def healthy_ports(service: str, query: str = "") -> list[int]:
    return sorted(entry["Service"]["Port"] for entry in api("GET", f"health/service/{service}?passing&{query}"))
