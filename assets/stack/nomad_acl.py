"""Nomad with access control: services and tasks get their tokens by logging in with their identities."""

from stack.agents import ADDRESS, MANAGEMENT_TOKEN, WITH_ACL, api, healthy_ports, put_key, start_cluster
from stack.nomad import NOMAD, SERVICE, TEMPLATE, rendered, run_job, start_nomad
from stack.steps import CLUSTER, command, expect, step, wait

RULES = """
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "write" }
service_prefix "" { policy = "write" }
"""
IDENTITIES = """
token = "%s"
service_identity {
  aud = ["consul.io"]
  ttl = "1h"
}
task_identity {
  aud = ["consul.io"]
  ttl = "1h"
}
"""
SETUP = ["nomad", "setup", "consul", "-y", f"-jwks-url={NOMAD}/.well-known/jwks.json"]


def logins() -> list[str]:
    """Returns the service identities and roles of the tokens that logins have created."""
    tokens = api("GET", "acl/tokens?authmethod=nomad-workloads")
    services = [it["ServiceName"] for token in tokens for it in token.get("ServiceIdentities", [])]
    return sorted(services + [it["Name"] for token in tokens for it in token.get("Roles", [])])


def as_operator(*words: str) -> None:
    command("env", f"CONSUL_HTTP_ADDR={ADDRESS}", f"CONSUL_HTTP_TOKEN={MANAGEMENT_TOKEN}", *words)


def run_web(name: str, port: int) -> None:
    # Without the block `consul`, a task gets no identity.
    run_job(
        name, port, "consul {}" + SERVICE % (name, 'path = "/"') + TEMPLATE % ('{{ key "web/greeting" }}', "greeting")
    )
    wait(lambda: healthy_ports(name), [port])
    wait(lambda: rendered(name, "greeting"), "hello")


def run() -> None:
    start_cluster(WITH_ACL)
    put_key("web/greeting", "hello")
    start_nomad(IDENTITIES % CLUSTER.create_token("nomad", RULES))

    with step("`nomad setup consul` creates the auth method and its rules, and runs again", is_needed=True):
        as_operator(*SETUP)
        as_operator(*SETUP)
        expect(sorted(rule["BindType"] for rule in api("GET", "acl/binding-rules")), ["role", "service"])

    with step("the service and the template of a job use their identities", is_needed=True):
        run_web("web", 8081)
        expect(logins(), ["nomad-default-tasks", "web"])

    with step("a job starts after Nomad has rotated its key"):
        command("nomad", "operator", "root", "keyring", "rotate", "-now")
        run_web("next", 8082)

    with step("the tokens end with their jobs"):
        for job in "web", "next":
            command("nomad", "job", "stop", "-detach", job)
        wait(logins, [])
        wait(lambda: api("GET", "catalog/service/web"), [])

    with step("`nomad setup consul -destroy` removes the auth method"):
        as_operator(*SETUP, "-destroy")
        expect(api("GET", "acl/auth-methods"), [])
