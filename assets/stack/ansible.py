"""Ansible's modules set up access control, a service, a check, a key and a session."""

import json
import os
from typing import Any

from lab.credentials import ACL
from stack.agents import MANAGEMENT_TOKEN, api, read_key, start_agents
from stack.steps import CLIENT, command, expect, step, wait

ACCESSOR, SECRET = "3b9e1a70-52c4-4d1f-a6e8-90f7c2d45b18", "c48a2f96-0d71-4e35-b9c2-6a1e8f3d7054"
RULES = 'key_prefix "app/" { policy = "write" }'


def module(name: str, /, **arguments: Any) -> Any:
    """Runs one module on this host, and returns its result."""
    credentials = {} if name == "acl_bootstrap" else {"token": MANAGEMENT_TOKEN}
    text = json.dumps({"host": CLIENT} | credentials | arguments)
    output = command("ansible", "localhost", "--module-name", f"community.general.consul_{name}", "--args", text)
    return json.loads(output.partition("=>")[2])


def converge(name: str, /, **arguments: Any) -> None:
    """Runs a module twice: only the first run may report a change."""
    expect([module(name, **arguments)["changed"] for _ in range(2)], [True, False])


def names(path: str) -> list[str]:
    return [entry["Name"] for entry in api("GET", path)]


def run() -> None:
    os.environ["ANSIBLE_PIPELINING"] = "1"
    with step("a server and a client agent start without tokens", is_needed=True):
        start_agents({"primary_datacenter": "dc1", "acl": ACL})

    with step("bootstrap makes the chosen secret a management token, once", is_needed=True):
        converge("acl_bootstrap", bootstrap_secret=MANAGEMENT_TOKEN)
        expect([policy["Name"] for policy in api("GET", "acl/token/self")["Policies"]], ["global-management"])
        api("PUT", "agent/token/agent", {"Token": MANAGEMENT_TOKEN})

    with step("a policy is created once and changed once"):
        converge("policy", name="app", rules=RULES.replace("write", "read"))
        converge("policy", name="app", rules=RULES)
        expect(api("GET", "acl/policy/name/app")["Rules"], RULES)

    with step("a role is created once, and gets the policy"):
        converge("role", name="app", service_identities=[{"service_name": "web"}])
        # With a policy the module always reports a change: it compares a name with a name and an ID.
        module("role", name="app", policies=[{"name": "app"}])
        expect([policy["Name"] for policy in api("GET", "acl/role/name/app")["Policies"]], ["app"])

    with step("a token is created once"):
        converge("token", accessor_id=ACCESSOR, secret_id=SECRET, roles=[{"name": "app"}])
        expect(api("GET", "acl/token/self", token=SECRET)["AccessorID"], ACCESSOR)

    with step("that token registers a service once"):
        converge("agent_service", token=SECRET, name="web", service_port=8081, tags=["live"], meta={"team": "shop"})
        wait(lambda: [entry["ServicePort"] for entry in api("GET", "catalog/service/web?tag=live")], [8081])

    with step("two runs leave one check"):
        # The module always reports a change: it looks for fields that no agent returns.
        for _ in range(2):
            module("agent_check", token=SECRET, name="alive", service_id="web", tcp=f"{CLIENT}:8500", interval="1s")
        wait(lambda: [(one["Name"], one["Status"]) for one in api("GET", "health/checks/web")], [("alive", "passing")])

    with step("that token writes a key once"):
        converge("kv", token=SECRET, key="app/colour", value="green")
        expect(read_key("app/colour"), "green")

    with step("a session locks a key once, and releases it when it is destroyed"):
        # The module creates a session on every run.
        session = module("session", name="deploy")["session_id"]
        converge("kv", key="app/lock", value="mine", state="acquire", session=session)
        expect(api("GET", "kv/app/lock")[0].get("Session"), session)
        module("session", id=session, state="absent")
        expect(api("GET", "kv/app/lock")[0].get("Session"), None)

    with step("the key, check and service are removed once"):
        converge("kv", key="app/colour", state="absent")
        converge("agent_check", name="alive", state="absent")
        converge("agent_service", name="web", state="absent")
        expect((api("GET", "kv/app/?keys"), api("GET", "agent/services")), (["app/lock"], {}))

    with step("the token, role and policy are removed once"):
        converge("token", accessor_id=ACCESSOR, state="absent")
        converge("role", name="app", state="absent")
        converge("policy", name="app", state="absent")
        expect((names("acl/roles"), "app" in names("acl/policies")), ([], False))
