"""ACLs in a federation, with and without token replication."""

from typing import Any

from conformance.steps import (
    Step,
    blocking,
    cli,
    client,
    dns,
    http,
    kill,
    log,
    nolog,
    one_server,
    restart,
    section,
    sleep,
    start,
    wait,
)

hosts = 4

ACL = {"enabled": True, "default_policy": "deny", "token_ttl": "1s", "policy_ttl": "1s", "role_ttl": "1s"}
BASE = {"primary_datacenter": "dc1", "disable_update_check": True}
COPIER = "5c0f7d1e-0000-4000-8000-000000000001"
NEVER = "0001-01-01T00:00:00Z"
KEYS = 'key_prefix "app/" { policy = "write" }'
# The wording of errors about an unreachable datacenter is not compared.
AWAY: dict[str, Any] = dict(status=500, body_ignored=True, timeout=30)


def ask(host: str, request: str, body: object = None, token: str | None = "root", **more: Any) -> Step:
    return http(host, request, body=body, token=token, **more)


def names(items: Any) -> list[str]:
    return sorted(item["Name"] for item in items)


def described(tokens: Any) -> list[Any]:
    return sorted([token["Description"], token["Local"]] for token in tokens)


def progress(status: Any) -> dict[str, Any]:
    """Returns the status of ACL replication, with each index and time reduced to whether it is set."""
    return {
        key: value > 0 if key.endswith("Index") else value != NEVER if key == "LastSuccess" else value
        for key, value in status.items()
        if key != "LastError"
    }


def secondary(host: str, node: str, datacenter: str, **acl: Any) -> None:
    start(
        host,
        f"-server -bootstrap-expect 1 -data-dir {{data}} -bind={{ip}} -node={node} -datacenter={datacenter}",
        config={
            **BASE,
            "performance": {"raft_multiplier": 1},
            "retry_join_wan": ["{n1}"],
            "retry_interval_wan": "1s",
            "acl": {**ACL, **acl, "tokens": {"agent": "root", "replication": COPIER, "master": "of-a-secondary"}},
        },
    )


section("the primary")
one_server(config={**BASE, "acl": {**ACL, "tokens": {"master": "root", "agent": "root"}}}, token="root")
ask(
    "n1",
    "PUT /v1/acl/policy",
    {"Name": "copy", "Rules": 'acl = "write"\noperator = "write"\nservice_prefix "" { policy = "read" }'},
    status=200,
)
ask(
    "n1", "PUT /v1/acl/token", {"SecretID": COPIER, "Description": "copier", "Policies": [{"Name": "copy"}]}, status=200
)
ask("n1", "PUT /v1/acl/policy", {"Name": "app", "Rules": KEYS}, status=200, save={"app": "ID"})
ask("n1", "PUT /v1/acl/role", {"Name": "apps", "Policies": [{"Name": "app"}]}, status=200, save={"apps": "ID"})
ask(
    "n1",
    "PUT /v1/acl/token",
    {"Description": "early", "Roles": [{"Name": "apps"}]},
    status=200,
    save={"early": "SecretID", "early_id": "AccessorID"},
)
ask(
    "n1",
    "PUT /v1/acl/token",
    {"Description": "of dc1", "Local": True, "Policies": [{"Name": "app"}]},
    status=200,
    save={"of_dc1": "SecretID"},
)
http("n1", "GET /v1/acl/replication", status=200, expect=lambda r: not r.json["Enabled"])

section("two secondaries copy what is there")
secondary("n2", "two", "dc2", enable_token_replication=True)
secondary("n3", "three", "dc3")
wait(
    http("n2", "GET /v1/acl/replication"),
    timeout=40,
    title="replication of tokens begins",
    until=lambda r: r.json["ReplicationType"] == "tokens" and min(r.json[k] for k in r.json if k.endswith("Index")) > 0,
)
wait(
    http("n3", "GET /v1/acl/replication"),
    timeout=40,
    until=lambda r: (
        r.json["ReplicationType"] == "policies" and r.json["ReplicatedIndex"] > 0 and r.json["ReplicatedRoleIndex"] > 0
    ),
)
client(
    "n4",
    "four",
    server="n2",
    flags="-datacenter=dc2",
    token="root",
    config={**BASE, "acl": {**ACL, "tokens": {"agent": "root"}}},
)
for host in "n2", "n3", "n4":
    http(host, "GET /v1/acl/replication", status=200, see=progress)
    ask(
        host,
        "GET /v1/acl/policies",
        status=200,
        see=lambda v: sorted([p["Name"], p["Hash"]] for p in v if not p["Name"].startswith("builtin/")),
        expect=lambda r: len([p for p in r.json if p["Name"] != "builtin/global-read-only"]) == 3,
    )
    ask(host, "GET /v1/acl/role/{apps}", status=200)
    ask(host, "GET /v1/acl/token/{early_id}", status=200)
    ask(host, "GET /v1/acl/token/self", token="{early}", status=200)
http("n1", "GET /v1/acl/replication?dc=dc2", status=200, see=progress)
ask(
    "n2", "GET /v1/acl/tokens", status=200, see=described, expect=lambda r: "of dc1" not in r.text and "early" in r.text
)
log("n2", ["started ACL Policy replication"])
log("n2", ["started ACL Token replication"])
nolog("n3", "started ACL Token replication")
ask("n2", "GET /v1/kv/app/a", token="of-a-secondary", status=403, title="the master token of a secondary is none")
http("n2", "PUT /v1/acl/bootstrap", body_ignored=True, expect=lambda r: r.status != 200)

section("a global token counts everywhere")
for host, where in ("n2", "dc2"), ("n3", "dc3"), ("n4", "dc2"), ("n4", "dc1"), ("n1", "dc3"), ("n3", "dc2"):
    ask(host, "PUT /v1/kv/app/a?dc=" + where, "x", token="{early}", status=200)
    ask(host, "PUT /v1/kv/other?dc=" + where, "x", token="{early}", status=403)
    http(host, "PUT /v1/kv/app/a?dc=" + where, body="x", status=403)
ask("n1", "GET /v1/kv/app/a?dc=dc2", token="nobody-has-this", status=403)
ask("n3", "GET /v1/kv/app/a", token="nobody-has-this", status=403)
ask("n1", "GET /v1/catalog/nodes?dc=dc2", token="{early}", status=200, expect=lambda r: r.json == [])
ask(
    "n1",
    "GET /v1/catalog/nodes?dc=dc2",
    status=200,
    see=lambda v: [n["Node"] for n in v],
    expect=lambda r: len(r.json) == 2,
)

section("what is written at a secondary goes to the primary and comes back")
ask(
    "n4",
    "PUT /v1/acl/policy",
    {"Name": "west", "Rules": 'key_prefix "west/" { policy = "write" }', "Datacenters": ["dc2"]},
    status=200,
    save={"west": "ID"},
)
ask("n1", "GET /v1/acl/policy/{west}", status=200, retry=0)
ask("n3", "PUT /v1/acl/role", {"Name": "westerners", "Policies": [{"Name": "west"}]}, status=200)
ask(
    "n2",
    "PUT /v1/acl/token",
    {"Description": "late", "Roles": [{"Name": "westerners"}]},
    status=200,
    save={"late": "SecretID", "late_id": "AccessorID"},
)
ask("n1", "GET /v1/acl/token/{late_id}", status=200, retry=0)
ask("n2", "PUT /v1/acl/policy", {"Name": "bad name"}, status=500)
ask("n2", "PUT /v1/acl/policy", {"Name": "west"}, status=500)
ask("n2", "PUT /v1/acl/policy", {"Name": "mine"}, token="{early}", status=403)
for host in "n2", "n3":
    wait(ask(host, "GET /v1/acl/roles"), until="westerners", timeout=15)
    ask(host, "GET /v1/acl/policy/name/west", status=200)
wait(ask("n2", "GET /v1/acl/tokens"), until='"late"', timeout=15)
ask("n2", "PUT /v1/acl/token/{late_id}/clone", {"Description": "twin"}, status=200, save={"twin_id": "AccessorID"})
ask("n1", "GET /v1/acl/token/{twin_id}", status=200, retry=0)
ask("n3", "DELETE /v1/acl/token/{twin_id}", status=200)
ask("n1", "GET /v1/acl/token/{twin_id}", status=403, retry=0)
cli("n4", 'acl policy create -name by-command -rules \'node_prefix "" { policy = "read" }\'', token="root", exit=0)
ask("n1", "GET /v1/acl/policies", status=200, see=names)

section("Datacenters of a policy: where the data are counts, not where one asks")
ask("n2", "PUT /v1/kv/west/a", "x", token="{late}", status=200)
ask("n1", "PUT /v1/kv/west/a?dc=dc2", "x", token="{late}", status=200)
ask("n1", "PUT /v1/kv/west/a", "x", token="{late}", status=403)
ask("n2", "PUT /v1/kv/west/a?dc=dc1", "x", token="{late}", status=403)
ask("n3", "PUT /v1/kv/west/a", "x", token="{late}", status=403)

section("local tokens")
ask(
    "n4",
    "PUT /v1/acl/token",
    {"Description": "of dc2", "Local": True, "Policies": [{"Name": "app"}]},
    status=200,
    save={"of_dc2": "SecretID", "of_dc2_id": "AccessorID"},
)
ask("n3", "PUT /v1/acl/token", {"Local": True}, status=500, contains="Local tokens are disabled")
ask("n2", "PUT /v1/kv/app/b", "x", token="{of_dc2}", status=200)
ask("n1", "PUT /v1/kv/app/b", "x", token="{of_dc2}", status=403, contains="ACL not found")
ask("n2", "PUT /v1/kv/app/b", "x", token="{of_dc1}", status=403, contains="ACL not found")
# A token's own datacenter knows that it is local and forwards the request as anonymous. Others forward the token.
ask("n2", "PUT /v1/kv/app/b?dc=dc1", "x", token="{of_dc2}", status=403, contains="Permission denied")
ask("n1", "PUT /v1/kv/app/b?dc=dc2", "x", token="{of_dc2}", status=200)
ask("n1", "GET /v1/acl/token/{of_dc2_id}", status=403)
ask("n1", "GET /v1/acl/token/{of_dc2_id}?dc=dc2", status=200)
ask("n1", "GET /v1/acl/tokens", status=200, see=described)
ask("n2", "GET /v1/acl/tokens", status=200, see=described, expect=lambda r: "of dc2" in r.text and "twin" not in r.text)

section("changes and deletions arrive")
ask(
    "n2",
    "GET /v1/acl/policies",
    status=200,
    save={"idx": "header:X-Consul-Index"},
    see=names,
    expect=lambda r: "by-command" in r.text,
)
sleep(2)
blocking(
    ask("n2", "GET /v1/acl/policies?index={idx}&wait=20s", timeout=30, see=names),
    slack=5,
    trigger=ask(
        "n1", "PUT /v1/acl/policy/{app}", {"Name": "renamed", "Rules": KEYS + '\nkey "more" { policy = "write" }'}
    ),
)
for host in "n2", "n3", "n4":
    wait(ask(host, "PUT /v1/kv/more", "x", token="{early}"), until="true", timeout=15)
ask("n2", "GET /v1/acl/role/{apps}", status=200, contains="renamed")
ask("n1", "DELETE /v1/acl/token/{late_id}", status=200)
ask("n1", "DELETE /v1/acl/policy/{west}", status=200)
for host in "n2", "n3", "n4":
    wait(ask(host, "GET /v1/kv/west/a", token="{late}"), until="ACL not found", timeout=15)
    ask(host, "GET /v1/acl/policies", status=200, see=names, expect=lambda r: "west" not in names(r.json))

section("DNS and a failover ask with a token too")
ask("n4", "PUT /v1/agent/service/register", {"Name": "web", "Port": 80}, status=200)
wait(ask("n1", "GET /v1/catalog/service/web?dc=dc2"), until="four", timeout=15)
ask(
    "n1",
    "PUT /v1/acl/policy",
    {"Name": "look", "Rules": 'node_prefix "" { policy = "read" }\nservice "web" { policy = "read" }'},
    status=200,
)
ask(
    "n1",
    "PUT /v1/acl/token",
    {"Description": "looker", "Policies": [{"Name": "look"}]},
    status=200,
    save={"looker": "SecretID"},
)
wait(ask("n1", "GET /v1/catalog/service/web?dc=dc2", token="{looker}"), until="four", timeout=15)
ask(
    "n1",
    "POST /v1/query",
    {"Name": "web", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc3", "dc2"]}}},
    status=200,
)
ask(
    "n1",
    "POST /v1/query",
    {"Name": "lent", "Token": "{looker}", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}},
    status=200,
)
WENT: dict[str, Any] = dict(status=200, see=lambda v: [v["Datacenter"], v["Failovers"], len(v["Nodes"])])
ask("n1", "GET /v1/query/web/execute", token="{looker}", expect=lambda r: len(r.json["Nodes"]) == 1, **WENT)
http("n1", "GET /v1/query/web/execute", expect=lambda r: r.json["Nodes"] == [], **WENT)
http("n1", "GET /v1/query/lent/execute", expect=lambda r: len(r.json["Nodes"]) == 1, **WENT)
dns("n1", "web.service.dc2.consul", contains="status: NXDOMAIN")
dns("n1", "lent.query.consul", contains="status: NOERROR")
ask("n1", "PUT /v1/agent/token/default", {"Token": "{looker}"}, status=200)
dns("n1", "web.service.dc2.consul", contains="status: NOERROR")
ask("n1", "PUT /v1/agent/token/default", {"Token": ""}, status=200)

section("the primary is away")
ask(
    "n1",
    "PUT /v1/acl/token",
    {"Description": "unused", "Roles": [{"Name": "apps"}]},
    status=200,
    save={"unused": "SecretID", "unused_id": "AccessorID"},
)
wait(ask("n2", "GET /v1/acl/tokens"), until='"unused"', timeout=15)
ask("n3", "PUT /v1/kv/app/c", "x", token="{early}", status=200)
kill("n1")
sleep(3)
for host in "n2", "n4":
    ask(host, "PUT /v1/kv/app/c", "x", token="{unused}", status=200)
    ask(host, "PUT /v1/kv/other", "x", token="{unused}", status=403)
    ask(host, "PUT /v1/kv/app/c", "x", token="never-seen", status=403)
ask("n3", "PUT /v1/kv/app/c", "x", token="{early}", status=200, title="extend-cache: a token seen before still counts")
ask("n3", "PUT /v1/kv/other", "x", token="{early}", status=403)
ask("n3", "GET /v1/kv/app/c?dc=dc2&raw", token="{early}", status=200, title="secondaries still reach each other")
ask("n2", "PUT /v1/acl/policy", {"Name": "meanwhile"}, **AWAY)
ask("n2", "PUT /v1/acl/token", {"Description": "meanwhile"}, **AWAY)
ask("n2", "PUT /v1/acl/token", {"Description": "meanwhile", "Local": True, "Roles": [{"Name": "apps"}]}, status=200)
ask("n2", "GET /v1/acl/policies", status=200, see=names)
wait(http("n2", "GET /v1/acl/replication"), until=lambda r: r.json["LastError"] > r.json["LastSuccess"], timeout=20)
log("n2", ["ACL replication error"])

section("and back")
restart("n1")
wait(ask("n1", "DELETE /v1/acl/token/{unused_id}"), until="true", timeout=30, every=0.5)
wait(ask("n2", "GET /v1/kv/app/c", token="{unused}"), until="ACL not found", timeout=70, every=0.5)
wait(ask("n2", "PUT /v1/acl/policy", {"Name": "afterwards"}), until="afterwards", timeout=30, every=0.5)
ask("n2", "GET /v1/acl/tokens", status=200, see=described)
