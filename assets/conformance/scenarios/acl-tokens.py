"""ACL bootstrap, tokens, policies and roles, by HTTP, command and configuration."""

from typing import Any

from conformance.steps import (
    Step,
    cli,
    file,
    http,
    kill,
    log,
    one_server,
    refuses,
    restart,
    section,
    shell,
    start,
    stop,
    wait,
)

hosts = 1

SERVER = "-server -bootstrap-expect 1 -data-dir {data} -node=one -bind={ip}"
FAST = {"performance": {"raft_multiplier": 1}}
ABSENT = "11111111-2222-3333-4444-555555555555"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
MANAGEMENT = "00000000-0000-0000-0000-000000000001"
RESET = [(r"reset index: \d+", "reset index: <n>")]


def ask(request: str, body: object = None, token: str = "{root}", **more: Any) -> Step:
    return http("n1", request, body=body, token=token, **more)


def command(words: str, **more: Any) -> Step:
    return cli("n1", "acl " + words, token="{root}", **more)


def ready() -> None:
    wait(http("n1", "GET /v1/status/leader"), until='"{ip}:8300"', timeout=20)


section("ACLs disabled")
one_server()
for request in ("GET /v1/acl/tokens", "PUT /v1/acl/bootstrap", "PUT /v1/agent/token/default"):
    http("n1", request, body={} if request[0] == "P" else None, status=401)
http("n1", "GET /v1/catalog/nodes", token=ABSENT, status=200)
cli("n1", "acl token list", exit=1)
http("n1", "PUT /v1/kv/before", body="kept", status=200)
stop("n1", "TERM")

section("ACLs enabled, before the bootstrap")
start(
    "n1", SERVER, config={**FAST, "acl": {"enabled": True, "default_policy": "deny", "enable_token_persistence": True}}
)
ready()
log("n1", ["initializing acls", "Created ACL 'global-management' policy", "Created ACL anonymous token"], timeout=15)
http("n1", "GET /v1/agent/self", status=403)
http("n1", "GET /v1/kv/before", status=403)
http("n1", "GET /v1/catalog/nodes", status=200, expect=lambda r: r.json == [])
http("n1", "GET /v1/acl/tokens", status=403)
http("n1", "GET /v1/acl/token/self", status=403)
http("n1", "GET /v1/catalog/nodes", token=ABSENT, status=403)
cli("n1", "members", exit=2)
cli("n1", "acl token list", exit=1)

section("bootstrap")
http("n1", "GET /v1/acl/bootstrap", status=405)
http("n1", "PUT /v1/acl/bootstrap", status=200, save={"root": "SecretID", "rootid": "AccessorID"})
http("n1", "PUT /v1/acl/bootstrap", status=403, text=True, sub=RESET)
cli("n1", "acl bootstrap", exit=1, sub=RESET)
ask("GET /v1/kv/before", status=200)
ask("GET /v1/agent/self", status=200, see=lambda v: v["Config"]["NodeName"])
ask("GET /v1/acl/token/self", status=200)

section("bootstrap reset")
shell("n1", "curl -s -X PUT http://127.0.0.1:8500/v1/acl/bootstrap", sub=RESET, save={"index": r"reset index: (\d+)"})
file("n1", "data/acl-bootstrap-reset", "1")
http("n1", "PUT /v1/acl/bootstrap", status=500, text=True, sub=RESET)
file("n1", "data/acl-bootstrap-reset", "{index}")
cli("n1", "acl bootstrap", exit=0, save={"second": r"SecretID:\s+(\S+)"})
http("n1", "GET /v1/acl/token/self", token="{second}", status=200)
http("n1", "GET /v1/acl/token/self", token="{root}", status=200)
shell("n1", "ls {data}/acl-bootstrap-reset", exit=2)
http("n1", "PUT /v1/acl/bootstrap", status=403, text=True, sub=RESET)

section("three ways to send a token, and which one counts")
KEPT = "GET /v1/kv/before?raw"
http("n1", KEPT, headers={"X-Consul-Token": "{root}"}, status=200)
http("n1", KEPT, headers={"Authorization": "Bearer {root}"}, status=200)
http("n1", KEPT, headers={"Authorization": "Basic {root}"}, status=403)
http("n1", KEPT + "&token={root}", status=200)
http("n1", KEPT + "&token={root}", headers={"X-Consul-Token": ABSENT}, status=200)
http("n1", KEPT, headers={"X-Consul-Token": ABSENT, "Authorization": "Bearer {root}"}, status=403)
file("n1", "secret", "{root}\n")
cli("n1", "kv get before", exit=1)
cli("n1", "kv get before", env={"CONSUL_HTTP_TOKEN": "{root}"}, exit=0)
cli("n1", "kv get before", env={"CONSUL_HTTP_TOKEN_FILE": "{dir}/secret"}, exit=0)
cli("n1", "kv get -token={root} before", exit=0)
cli("n1", "kv get -token-file=secret before", exit=0)

section("policies")
body: object
ask(
    "PUT /v1/acl/policy",
    {"Name": "reader", "Description": "reads all keys", "Rules": 'key_prefix "" { policy = "read" }'},
    status=200,
    save={"reader": "ID"},
)
ask(
    "PUT /v1/acl/policy",
    {"Name": "web", "Rules": '{"service": {"web": {"policy": "write"}}}', "Datacenters": ["dc1"]},
    status=200,
    save={"web": "ID"},
)
ask("POST /v1/acl/policy", {"Name": "posted"}, status=405)
ask("GET /v1/acl/policy/{reader}", status=200)
ask("GET /v1/acl/policy/name/web", status=200)
ask("GET /v1/acl/policies", status=200, unordered=True)
ask(
    "PUT /v1/acl/policy/{web}",
    {"Name": "web", "Description": "no longer of one datacenter", "Rules": 'service "web" { policy = "write" }'},
    status=200,
)
ask("PUT /v1/acl/policy/{web}", {"Name": "reader"}, status=500)
ask("PUT /v1/acl/policy/{web}", {"ID": "{reader}", "Name": "web"}, status=400)
ask("PUT /v1/acl/policy/" + ABSENT, {"Name": "nobody"}, status=500)
for body in (
    {},
    {"Name": "reader"},
    {"Name": "a b"},
    {"ID": ABSENT, "Name": "mine"},
    {"Name": "x", "Bogus": 1},
    {"Name": "x", "Rules": 'key "a" { policy = "maybe" }'},
    {"Name": "x", "Rules": 'key "a" {'},
    "{",
):
    ask(
        "PUT /v1/acl/policy",
        body,
        text=True,
        sub=[(r"(ACL rules|key policy): .*", r"\1: <why>")],
        title=f"refuses the policy {body}",
    )
ask("GET /v1/acl/policy/" + ABSENT)
ask("GET /v1/acl/policy/name/nobody")
ask("DELETE /v1/acl/policy/" + ABSENT, status=200)
ask("DELETE /v1/acl/policy/" + MANAGEMENT, status=500)
ask(
    "PUT /v1/acl/policy/" + MANAGEMENT,
    {"Name": "global-management", "Rules": 'key "a" { policy = "read" }'},
    status=500,
)

section("tokens")
ask(
    "PUT /v1/acl/token",
    {"Description": "the app", "Policies": [{"Name": "reader"}, {"ID": "{web}"}]},
    status=200,
    save={"app": "SecretID", "appid": "AccessorID"},
)
ask(
    "PUT /v1/acl/token",
    {
        "AccessorID": "6a1253d2-1785-24fd-91c2-f8e78c745511",
        "SecretID": "45a3bd52-07c7-47a4-52fd-0745e0cfe967",
        "Local": True,
    },
    status=200,
    expect=lambda r: r.json["SecretID"] == "45a3bd52-07c7-47a4-52fd-0745e0cfe967",
)
ask("GET /v1/acl/token/{appid}", status=200)
ask("GET /v1/acl/tokens", status=200, unordered=True, ignore=["SecretID"])
ask("GET /v1/acl/tokens?policy={reader}", status=200)
http("n1", "GET /v1/acl/token/self", token="{app}", status=200)
http("n1", KEPT, token="{app}", status=200)
http("n1", "PUT /v1/kv/before", body="no", token="{app}", status=403)
http("n1", "GET /v1/acl/tokens", token="{app}", status=403)
for body in (
    {"Policies": [{"Name": "nobody"}]},
    {"Policies": [{"ID": ABSENT}]},
    {"SecretID": "short"},
    {"AccessorID": "{appid}"},
    {"SecretID": "{app}"},
    {"Roles": [{"Name": "nobody"}]},
    {"ServiceIdentities": [{"ServiceName": "Bad Name"}]},
    {"NodeIdentities": [{"NodeName": "two"}]},
    {"ExpirationTTL": "10s"},
    {"ExpirationTTL": "-1h"},
):
    ask("PUT /v1/acl/token", body, status=500, title=f"refuses the token {body}")
ask(
    "PUT /v1/acl/token",
    {"Description": "for an hour", "ExpirationTTL": "1h"},
    status=200,
    save={"hourid": "AccessorID"},
)
ask("PUT /v1/acl/token/{hourid}", {"Description": "for longer", "ExpirationTTL": "2h"}, status=500)
ask("PUT /v1/acl/token/{appid}", {"Description": "the app, changed", "Policies": [{"Name": "reader"}]}, status=200)
ask("PUT /v1/acl/token/{appid}", {"SecretID": ABSENT}, status=500)
ask("PUT /v1/acl/token/{appid}", {"Local": True}, status=500)
ask("PUT /v1/acl/token/" + ABSENT, {"Description": "x"}, status=500)
ask(
    "PUT /v1/acl/token/{appid}/clone",
    {"Description": "its twin"},
    status=200,
    save={"twin": "SecretID", "twinid": "AccessorID"},
)
http("n1", KEPT, token="{twin}", status=200)
ask("DELETE /v1/acl/token/{twinid}", status=200)
http("n1", KEPT, token="{twin}", status=403)
ask("GET /v1/acl/token/{twinid}", status=403)
ask("DELETE /v1/acl/token/{twinid}", status=200)
ask("DELETE /v1/acl/token/" + ANONYMOUS, status=500)
ask("DELETE /v1/acl/token/{rootid}", status=500)

section("the anonymous token")
ask("PUT /v1/acl/token/" + ANONYMOUS, {"Policies": [{"Name": "reader"}]}, status=200)
http("n1", KEPT, status=200)
ask("PUT /v1/acl/token/" + ANONYMOUS, {"Description": "nothing again"}, status=200)
http("n1", KEPT, status=403)

section("roles")
ask(
    "PUT /v1/acl/role",
    {
        "Name": "ops",
        "Description": "on call",
        "Policies": [{"Name": "reader"}],
        "ServiceIdentities": [{"ServiceName": "db", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "one", "Datacenter": "dc1"}],
    },
    status=200,
    save={"ops": "ID"},
)
ask("GET /v1/acl/role/name/ops", status=200)
ask("GET /v1/acl/roles?policy={reader}", status=200)
ask("PUT /v1/acl/role", {"Name": "ops"}, status=500)
ask(
    "PUT /v1/acl/token",
    {"Description": "by role", "Roles": [{"Name": "ops"}]},
    status=200,
    save={"oncall": "SecretID", "oncallid": "AccessorID"},
)
ask("GET /v1/acl/tokens?role={ops}", status=200)
http("n1", KEPT, token="{oncall}", status=200)
ask("PUT /v1/acl/role/{ops}", {"Name": "ops"}, status=200)
http("n1", KEPT, token="{oncall}", status=403)
ask("GET /v1/acl/role/" + ABSENT, status=404)
ask("DELETE /v1/acl/role/{ops}", status=200)
ask("GET /v1/acl/token/{oncallid}", status=200)

section("a policy in use is deleted")
ask("DELETE /v1/acl/policy/{reader}", status=200)
ask("GET /v1/acl/token/{appid}", status=200)
http("n1", KEPT, token="{app}", status=403)

section("by command")
file("n1", "rules.hcl", 'service_prefix "" {\n  policy = "read"\n}\n')
command('policy create -name=keys -description "reads keys" -rules \'key_prefix "" { policy = "read" }\'', exit=0)
command("policy create -name=services -rules=@rules.hcl -format=json", exit=0, json=True)
command("policy create -name=keys", exit=1)
command("policy list", exit=0, sort=True)
command("policy read -name=keys", exit=0)
command('policy update -name=keys -description "still reads"', exit=0)
command(
    "token create -description=cli -policy-name=keys -service-identity=web:dc1",
    exit=0,
    save={"cliid": r"AccessorID:\s+(\S+)", "clisecret": r"SecretID:\s+(\S+)"},
)
command("token create -policy-name=keys -expires-ttl=1h -local -format=json", exit=0, json=True)
command("token create -policy-name=nobody", exit=1)
command("token create", exit=1)
command("token read -id={cliid}", exit=0)
cli("n1", "acl token read -self", token="{clisecret}", exit=0)
command("token update -id={cliid} -policy-name=services -merge-policies -description=more", exit=0)
command("token clone -id={cliid} -description=copy", exit=0)
command("token list", exit=0, sort=True)
command("token delete -id={cliid}", exit=0)
command("role create -name=crew -policy-name=keys -service-identity=db", exit=0)
command("role list", exit=0)
command("role read -name=crew -format=json", exit=0, json=True)
command("role delete -name=crew", exit=0)
command("policy delete -name=services", exit=0)

section("a restart forgets nothing")
kill("n1")
restart("n1")
ready()
wait(http("n1", "GET /v1/acl/token/self", token="{root}"), until="AccessorID", timeout=15)
ask("GET /v1/acl/tokens", status=200, unordered=True, ignore=["SecretID"])
http("n1", "PUT /v1/acl/bootstrap", status=403, text=True, sub=RESET)

section("tokens in the configuration")
MASTER, LOCAL = "b1gs33cr3t-0000", "cd5e1e9a-0f7e-4d4e-9e80-7e3a4d7d3c11"
SETTINGS = {
    "see": lambda v: {
        k: v["DebugConfig"].get(k)
        for k in ("ACLsEnabled", "ACLDatacenter", "ACLDefaultPolicy", "ACLDownPolicy", "ACLTokenTTL", "ACLMasterToken")
    }
}
kill("n1")
shell("n1", "rm -rf {data}")
start(
    "n1",
    SERVER,
    config={
        **FAST,
        "acl": {
            "enabled": True,
            "default_policy": "deny",
            "down_policy": "extend-cache",
            "tokens": {
                "master": MASTER,
                "agent_master": LOCAL,
                "agent": MASTER,
                "default": "anonymous",
                "replication": ABSENT,
            },
        },
    },
)
ready()
wait(http("n1", "GET /v1/acl/token/self", token=MASTER), until="Master Token", timeout=15)
http("n1", "GET /v1/agent/self", token=MASTER, status=200, **SETTINGS)
http("n1", "GET /v1/agent/self", token=LOCAL, status=200, see=lambda v: v["Config"]["NodeName"])
http("n1", "GET /v1/kv/a", token=LOCAL, status=403)
http("n1", "PUT /v1/acl/bootstrap", status=403, text=True, sub=RESET)
http("n1", "GET /v1/acl/tokens", token=MASTER, status=200, unordered=True, ignore=["SecretID"])

section("the old names of these keys")
kill("n1")
shell("n1", "rm -rf {data}")
start(
    "n1",
    SERVER,
    config={
        **FAST,
        "acl_datacenter": "dc1",
        "acl_master_token": MASTER,
        "acl_default_policy": "deny",
        "acl_down_policy": "deny",
        "acl_ttl": "15s",
    },
)
ready()
wait(http("n1", "GET /v1/acl/token/self", token=MASTER), until="Master Token", timeout=15)
http("n1", "GET /v1/kv/a", status=403)
http("n1", "GET /v1/kv/a", token=MASTER, status=404)
http("n1", "GET /v1/agent/self", token=MASTER, status=200, **SETTINGS)
log("n1", ["The 'acl_datacenter' field is deprecated"])
kill("n1")

section("values that are refused")
for acl in (
    {"enabled": True, "default_policy": "maybe"},
    {"enabled": True, "down_policy": "maybe"},
    {"enabled": True, "token_ttl": "x"},
    {"enabled": True, "tokens": {"bogus": "x"}},
):
    refuses("n1", SERVER, config={"acl": acl}, timeout=4, title=f"refuses acl {acl}")
    shell("n1", "rm -rf {data}")
