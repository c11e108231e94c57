"""The effect of ACL rules: requests refused with 403, and filtered lists."""

from typing import Any

from conformance.steps import (
    cli,
    dns,
    http,
    kill,
    log,
    one_server,
    restart,
    section,
    shell,
    sleep,
    start,
    wait,
)

hosts = 2

ACL = {"enabled": True, "default_policy": "deny", "enable_token_persistence": True}
KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
SHORT = {"token_ttl": "1s", "policy_ttl": "1s", "role_ttl": "1s"}  # Makes the client's ACL cache expire quickly.


def holder(name: str, rules: str) -> None:
    """Creates a token with only these rules, and saves its secret as `name`."""
    http("n1", "PUT /v1/acl/policy", token="root", body={"Name": name, "Rules": rules}, status=200)
    http(
        "n1",
        "PUT /v1/acl/token",
        token="root",
        body={"Description": name, "Policies": [{"Name": name}]},
        status=200,
        save={name: "SecretID"},
    )


one_server(config={"encrypt": KEY, "acl": {**ACL, "tokens": {"master": "root", "agent": "root"}}}, token="root")

section("a client whose agent has no token is a member and no more")
start("n2", "-data-dir {data} -node=two -bind={ip} -retry-join={n1}", config={"encrypt": KEY, "acl": {**ACL, **SHORT}})
wait(http("n1", "GET /v1/catalog/nodes", token="root"), until='"two"')
log("n2", ["Node info update blocked by ACLs"], timeout=15)
http("n1", "GET /v1/catalog/node/two", token="root", status=200)
holder("agent_two", 'node "two" { policy = "write" }\nservice_prefix "" { policy = "read" }')
# Right after its start, Consul's client does not know yet that the servers have tokens.
wait(http("n2", "GET /v1/agent/self"), until="Permission denied")
http("n2", "PUT /v1/agent/token/agent", body={"Token": "{agent_two}"}, status=403)
http("n2", "PUT /v1/agent/token/bogus", body={"Token": "x"}, token="root", status=404)
cli("n2", "acl set-agent-token agent {agent_two}", token="root", exit=0)
log("n2", ["Updated agent's ACL token: token=agent"])
wait(http("n1", "GET /v1/catalog/node/two", token="root"), until="lan_ipv4", timeout=90)

section("keys")
for key in ("public/a", "public/secret/b", "public/secret/c", "read/x", "other"):
    http("n1", "PUT /v1/kv/" + key, body="v", token="root", status=200)
holder(
    "keys",
    'key_prefix "public/" { policy = "write" }\n'
    'key_prefix "public/secret/" { policy = "deny" }\n'
    'key "public/secret/c" { policy = "read" }\n'
    'key_prefix "read/" { policy = "read" }',
)
for status, requests in (
    (
        200,
        (
            "GET /v1/kv/public/a",
            "GET /v1/kv/public/secret/c",
            "GET /v1/kv/?recurse",
            "GET /v1/kv/?keys",
            "GET /v1/kv/?keys&separator=/",
            "PUT /v1/kv/public/new",
            "DELETE /v1/kv/public/new",
        ),
    ),
    (
        403,
        (
            "GET /v1/kv/public/secret/b",
            "GET /v1/kv/none",
            "PUT /v1/kv/public/secret/c",
            "PUT /v1/kv/read/x",
            "PUT /v1/kv/none?cas=0",
            "DELETE /v1/kv/other",
            "DELETE /v1/kv/public/?recurse",
        ),
    ),
    (404, ("GET /v1/kv/public/none", "GET /v1/kv/other?recurse", "GET /v1/kv/other?keys")),
):
    for request in requests:
        http("n2", request, body="w" if request[0] == "P" else None, token="{keys}", status=status)
for operations in (
    [
        {"KV": {"Verb": "set", "Key": "public/t", "Value": "dA=="}},
        {"KV": {"Verb": "set", "Key": "other", "Value": "dA=="}},
    ],
    [{"KV": {"Verb": "set", "Key": "public/t", "Value": "dA=="}}],
    [{"KV": {"Verb": "get", "Key": "other"}}, {"KV": {"Verb": "get", "Key": "public/t"}}],
):
    http("n1", "PUT /v1/txn", body=operations, token="{keys}")
cli("n2", "kv get other", token="{keys}", exit=1)
cli("n2", "kv get -recurse", token="{keys}", exit=0)
cli("n2", "kv put other x", token="{keys}", exit=1)

section("services: the token that registers one also keeps it in the catalog")
holder("web", 'service "web" { policy = "write" }')
holder("reader", 'service "web" { policy = "read" }\nnode "two" { policy = "read" }')
WEB = {"ID": "web1", "Name": "web", "Tags": ["v1"], "Port": 80, "Check": {"TTL": "600s", "Status": "passing"}}
http("n2", "PUT /v1/agent/service/register", body=WEB, status=403)
http("n2", "PUT /v1/agent/service/register", body=WEB, token="{reader}", status=403)
http("n2", "PUT /v1/agent/service/register", body=WEB, token="{web}", status=200)
log("n2", ["Synced service: service=web1"])
http("n2", "PUT /v1/agent/service/register", body={"Name": "db", "Port": 5432}, token="root", status=200)
for service in ("web", "db"):
    wait(http("n1", "GET /v1/health/service/" + service, token="root"), until="serfHealth")

section("what is refused and what is left out")
for request in (
    "/v1/agent/services",
    "/v1/agent/service/web1",
    "/v1/agent/service/db",
    "/v1/agent/checks",
    "/v1/agent/health/service/name/web",
    "/v1/agent/members",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/catalog/node/two",
    "/v1/catalog/node/one",
    "/v1/catalog/node-services/two",
    "/v1/health/service/web",
    "/v1/health/state/any",
):
    for who in ("reader", "nobody"):
        http(
            "n2",
            "GET " + request,
            token="{reader}" if who == "reader" else None,
            title=f"GET {request} as {who}",
            unordered=True,
        )
# Listing an instance also needs permission to read its node.
http("n2", "GET /v1/catalog/service/web", token="{web}", status=200)
for request, status in (
    ("check/warn/service:web1", 200),
    ("check/register", 403),
    ("service/maintenance/db?enable=true", 403),
    ("maintenance?enable=true", 403),
    ("service/deregister/db", 403),
):
    http(
        "n2",
        "PUT /v1/agent/" + request,
        body={"Name": "disk", "TTL": "60s"} if "register" in request else None,
        token="{web}",
        status=status,
    )
wait(http("n1", "GET /v1/health/checks/web", token="root"), until="warning")

section("the catalog by itself")
EXTERNAL = {"Node": "ext", "Address": "10.0.0.9"}
http("n1", "PUT /v1/catalog/register", body=EXTERNAL, token="{web}", status=403)
http("n1", "PUT /v1/catalog/register", body={**EXTERNAL, "Service": {"Service": "web"}}, token="root", status=200)
http(
    "n1",
    "PUT /v1/catalog/register",
    body={**EXTERNAL, "Service": {"Service": "web", "Port": 81}},
    token="{web}",
    status=200,
)
http("n1", "PUT /v1/catalog/deregister", body=EXTERNAL, token="{web}", status=403)
http("n1", "PUT /v1/catalog/deregister", body={"Node": "ext", "ServiceID": "web"}, token="{web}", status=200)
http("n1", "PUT /v1/catalog/deregister", body=EXTERNAL, token="root", status=200)

section("names: DNS asks with the agent's default token")
dns("n2", "web.service.consul")
dns("n2", "two.node.consul")
http("n2", "PUT /v1/agent/token/default", body={"Token": "{reader}"}, token="root", status=200)
for name, kind in (
    ("web.service.consul", "A"),
    ("v1.web.service.consul", "SRV"),
    ("two.node.consul", "A"),
    ("one.node.consul", "A"),
    ("db.service.consul", "SRV"),
):
    dns("n2", name, kind)
http("n2", "GET /v1/catalog/services", status=200, contains="web")

section("events")
holder("events", 'event_prefix "deploy" { policy = "write" }\nevent "secret" { policy = "read" }')
http("n2", "PUT /v1/event/fire/deploy-web", body="now", token="{events}", status=200)
http("n2", "PUT /v1/event/fire/secret", token="{events}", status=403)
http("n2", "PUT /v1/event/fire/other", token="root", status=200)
wait(http("n2", "GET /v1/event/list", token="root"), until="other")
http("n2", "GET /v1/event/list", token="{events}", status=200, see=lambda v: [e["Name"] for e in v])
cli("n2", "event -name=other", token="{events}", exit=1)

section("sessions")
holder("locks", 'session "two" { policy = "write" }\nkey "lock" { policy = "write" }')
http("n1", "PUT /v1/session/create", body={}, token="{locks}", status=403)
http("n2", "PUT /v1/session/create", body={"Name": "mine"}, token="{locks}", status=200, save={"sid": "ID"})
http("n1", "PUT /v1/session/create", body={"Name": "theirs"}, token="root", status=200, save={"other": "ID"})
http("n2", "GET /v1/session/list", token="{locks}", status=200, see=lambda v: [s["Name"] for s in v])
http("n2", "GET /v1/session/info/{other}", token="{locks}", status=200)
http("n2", "PUT /v1/kv/lock?acquire={sid}", body="x", token="{locks}", status=200, contains="true")
http("n2", "PUT /v1/session/destroy/{other}", token="{locks}", status=403)
http("n2", "PUT /v1/session/destroy/{sid}", token="{locks}", status=200)

section("prepared queries")
holder(
    "queries",
    'query_prefix "my" { policy = "write" }\nservice_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }',
)
http("n1", "POST /v1/query", body={"Name": "other", "Service": {"Service": "web"}}, token="{queries}", status=403)
http("n1", "POST /v1/query", body={"Name": "my-web", "Service": {"Service": "web"}}, token="{queries}", status=200)
http(
    "n1",
    "POST /v1/query",
    body={"Name": "other", "Service": {"Service": "web"}},
    token="root",
    status=200,
    save={"theirs": "ID"},
)
http("n1", "GET /v1/query", token="{queries}", status=200, see=lambda v: [q["Name"] for q in v])
http("n1", "GET /v1/query/{theirs}", token="{queries}", status=403)
http("n1", "GET /v1/query/my-web/execute", token="{queries}", status=200, see=lambda v: len(v["Nodes"]))
http("n1", "GET /v1/query/my-web/execute", status=200, see=lambda v: len(v["Nodes"]))

section("agents, the operator, the keyring, the rules themselves")
for name, rules in (
    ("agent_read", 'agent "one" { policy = "read" }'),
    ("agent_write", 'agent_prefix "" { policy = "write" }'),
    ("operator_read", 'operator = "read"'),
    ("operator_write", 'operator = "write"'),
    ("keyring_read", '{"keyring": "read"}'),
    ("keyring_write", 'keyring = "write"'),
    ("acl_read", 'acl = "read"'),
    ("acl_write", 'acl = "write"'),
):
    holder(name, rules)
type_only: dict[str, Any] = {"see": lambda v: type(v).__name__}
for request, enough, too_little, more in (
    ("GET /v1/agent/metrics", "agent_read", "operator_write", type_only),
    ("PUT /v1/agent/reload", "agent_write", "agent_read", {}),
    ("GET /v1/agent/host", "operator_read", "agent_write", type_only),
    ("PUT /v1/agent/force-leave/nobody", "operator_write", "agent_write", {}),
    ("GET /v1/operator/raft/configuration", "operator_read", "agent_write", {}),
    ("PUT /v1/operator/autopilot/configuration", "operator_write", "operator_read", {}),
    ("GET /v1/operator/keyring", "keyring_read", "operator_write", {}),
    ("PUT /v1/operator/keyring", "keyring_write", "keyring_read", {}),
    ("GET /v1/acl/policies", "acl_read", "operator_write", {"unordered": True}),
    ("GET /v1/acl/token/00000000-0000-0000-0000-000000000002", "acl_read", "agent_write", {}),
    ("PUT /v1/acl/token", "acl_write", "acl_read", {}),
):
    for who in (enough, too_little):
        http(
            "n1",
            request,
            body={"Key": KEY} if request == "PUT /v1/operator/keyring" else {} if request[0] == "P" else None,
            token=f"{{{who}}}",
            title=f"{request} as {who}",
            **more,
        )
cli("n1", "operator raft list-peers", token="{agent_read}", exit=1)
cli("n1", "info", token="{web}", exit=1)
cli("n2", "members", token="{reader}", exit=0)
cli("n1", "leave", token="{agent_read}", exit=1)
cli("n1", "snapshot save {dir}/s.snap", token="{operator_write}", exit=1)

section("identities")
http(
    "n1",
    "PUT /v1/acl/token",
    token="root",
    body={"ServiceIdentities": [{"ServiceName": "db"}]},
    status=200,
    save={"as_db": "SecretID"},
)
http(
    "n1",
    "PUT /v1/acl/token",
    token="root",
    body={"NodeIdentities": [{"NodeName": "three", "Datacenter": "dc1"}]},
    status=200,
    save={"as_three": "SecretID"},
)
for who, for_service, for_node in (("{as_db}", 200, 403), ("{as_three}", 403, 200)):
    http("n2", "PUT /v1/agent/service/register", body={"Name": "db", "Port": 5433}, token=who, status=for_service)
    http("n1", "PUT /v1/catalog/register", body={"Node": "three", "Address": "10.0.0.3"}, token=who, status=for_node)
    http("n1", "GET /v1/catalog/nodes", token=who, status=200, see=lambda v: [n["Node"] for n in v])
    http("n1", "GET /v1/catalog/services", token=who, status=200)

section("tokens that were set outlive a restart")
kill("n2")
restart("n2")
wait(http("n2", "GET /v1/catalog/services"), until="web", timeout=30)
shell("n2", "stat -c %a {data}/acl-tokens.json", exit=0)
sleep(2)

section("without a server a client uses its cache")
http("n2", "GET /v1/agent/services", token="{reader}", status=200, see=sorted)
kill("n1")
sleep(2)
http("n2", "GET /v1/agent/services", token="{reader}", status=200, see=sorted, retry=0)
http("n2", "GET /v1/agent/self", token="{reader}", status=403, retry=0)
