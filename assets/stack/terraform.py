"""Terraform keeps its state and its lock in the key-value store."""

import json
import os
import secrets
from functools import partial
from pathlib import Path

from stack.agents import ADDRESS, WITH_ACL, api, read_key, start_cluster
from stack.steps import CLUSTER, command, expect, kill, start, step, wait, write

RULES = """
key_prefix "state/" { policy = "write" }
session_prefix "" { policy = "write" }
"""
# The module's resource is built into Terraform, so no provider is fetched.
MODULE = """
terraform {
  backend "consul" {
    address = "%s"
    path = "state/app"
  }
}
resource "terraform_data" "value" { input = file("value.txt") }
output "value" { value = terraform_data.value.output }
"""


def terraform(*words: str, code: int = 0) -> str:
    return command("terraform", *words, code=code)


def apply(value: str) -> None:
    write("value.txt", value)
    terraform("apply", "-auto-approve")


def stored(key: str) -> str:
    return str(json.loads(read_key(key))["outputs"]["value"]["value"])


def run() -> None:
    os.environ["TF_CLI_ARGS"] = "-no-color"
    start_cluster(WITH_ACL)

    with step("apply stores the state and releases the lock", is_needed=True):
        os.environ["CONSUL_HTTP_TOKEN"] = CLUSTER.create_token("terraform", RULES)
        write("main.tf", MODULE % ADDRESS)
        terraform("init")
        apply("first")
        expect(stored("state/app"), "first")
        expect(api("GET", "kv/state/?keys"), ["state/app"])

    with step("a plan finds nothing to change"):
        terraform("plan", "-detailed-exitcode")

    with step("the lock of a run that waits for approval refuses a second run", is_needed=True):
        write("value.txt", "second")
        start("holder", "terraform", "apply")
        wait(lambda: "Enter a value" in Path("holder.log").read_text(), True)
        session = api("GET", "kv/state/app/.lock")[0]["Session"]
        refusal = terraform("apply", "-auto-approve", code=1)
        expect([text for text in ("Error acquiring the state lock", session) if text not in refusal], [])
        expect(stored("state/app"), "first")

    with step("force-unlock frees the lock of a killed run"):
        kill("holder")
        expect(len(api("GET", f"session/info/{session}")), 1)
        terraform("force-unlock", "-force", session)
        expect(api("GET", f"session/info/{session}"), [])
        # `apply` is repeated, because Terraform does not wait for the lock delay of the destroyed session.
        wait(partial(apply, "second"), None)
        expect(stored("state/app"), "second")

    with step("a workspace has a state of its own until it is deleted"):
        terraform("workspace", "new", "staging")
        apply("staged")
        expect((stored("state/app"), stored("state/app-env:staging")), ("second", "staged"))
        expect(terraform("workspace", "list").split(), ["default", "*", "staging"])
        terraform("workspace", "select", "default")
        terraform("workspace", "delete", "-force", "staging")
        expect(terraform("workspace", "list").split(), ["*", "default"])

    with step("a state above the size limit of a value is stored in chunks"):
        large = secrets.token_hex(200_000)
        apply(large)
        chunks = json.loads(read_key("state/app"))["chunks"]
        expect(len(chunks), 3)
        expect(terraform("output", "-raw", "value") == large, True)

    with step("destroy removes the chunks"):
        expect(len(api("GET", "kv/state/app/tfstate.?keys")), 3)
        terraform("destroy", "-auto-approve")
        expect(api("GET", "kv/state/?keys"), ["state/app"])
