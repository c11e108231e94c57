"""Two Vault servers keep their data and their lock in the key-value store, and register themselves."""

import json
import os
from typing import Any

from stack.agents import ADDRESS, WITH_ACL, api, healthy_ports, start_cluster
from stack.steps import CLIENT, CLUSTER, command, expect, http, kill, start, step, wait, write

FIRST, SECOND = 8200, 8210
RULES = """
key_prefix "vault/" { policy = "write" }
service "vault" { policy = "write" }
agent_prefix "" { policy = "read" }
session_prefix "" { policy = "write" }
"""


def vault(port: int, *words: str) -> str:
    os.environ["VAULT_ADDR"] = f"http://{CLIENT}:{port}"
    return command("vault", *words).strip()


def status(port: int, name: str) -> Any:
    return http("GET", f"http://{CLIENT}:{port}/v1/sys/{name}")


def start_vault(port: int, token: str) -> None:
    consul = {"address": ADDRESS, "token": token}
    config = {
        "disable_mlock": True,
        "api_addr": f"http://{CLIENT}:{port}",
        "listener": {"tcp": {"address": f"{CLIENT}:{port}", "tls_disable": True}},
        "storage": {"consul": consul | {"session_ttl": "10s"}},
        "service_registration": {"consul": consul},
    }
    start(f"vault-{port}", "vault", "server", "-config", write(f"vault-{port}.json", config))
    wait(lambda: status(port, "seal-status")["storage_type"], "consul")


def wait_for_roles(active: int, standby: list[int]) -> None:
    wait(lambda: status(active, "leader")["is_self"], True)
    wait(lambda: (healthy_ports("vault", "tag=active"), healthy_ports("vault", "tag=standby")), ([active], standby))


def run() -> None:
    start_cluster(WITH_ACL)

    with step("two sealed servers register as critical", is_needed=True):
        token = CLUSTER.create_token("vault", RULES)
        start_vault(FIRST, token)
        start_vault(SECOND, token)
        wait(lambda: [check["Status"] for check in api("GET", "health/checks/vault")], ["critical"] * 2)

    with step("init stores the keyring", is_needed=True):
        keys = json.loads(vault(FIRST, "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"))
        os.environ["VAULT_TOKEN"] = keys["root_token"]
        expect(api("GET", "kv/vault/core/keyring?keys"), ["vault/core/keyring"])

    with step("unsealed, they register as active and standby", is_needed=True):
        vault(FIRST, "operator", "unseal", keys["unseal_keys_b64"][0])
        wait_for_roles(FIRST, [])
        vault(SECOND, "operator", "unseal", keys["unseal_keys_b64"][0])
        wait_for_roles(FIRST, [SECOND])

    with step("secrets are written, listed, read and deleted", is_needed=True):
        vault(FIRST, "secrets", "enable", "-path=secret", "kv")
        for path in "secret/db", "secret/team/old":
            vault(FIRST, "write", path, "password=swordfish")
        expect(json.loads(vault(FIRST, "list", "-format=json", "secret")), ["db", "team/"])
        expect(vault(FIRST, "read", "-field=password", "secret/db"), "swordfish")
        vault(FIRST, "delete", "secret/team/old")
        expect(json.loads(vault(FIRST, "list", "-format=json", "secret")), ["db"])

    with step("the standby takes over after a step-down", is_needed=True):
        vault(FIRST, "operator", "step-down")
        wait_for_roles(SECOND, [FIRST])
        expect(vault(SECOND, "read", "-field=password", "secret/db"), "swordfish")
        vault(SECOND, "write", "secret/db", "password=marlin")

    with step("the standby takes over after the active server is killed"):
        kill(f"vault-{SECOND}")
        wait_for_roles(FIRST, [])
        expect(vault(FIRST, "read", "-field=password", "secret/db"), "marlin")
