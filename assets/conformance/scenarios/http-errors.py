"""HTTP errors: methods, paths, parameters and bodies."""

from conformance.steps import (
    cli,
    dns,
    http,
    kill,
    one_server,
    section,
    shell,
    start,
)

hosts = 2

start("n2", "-data-dir {data} -node=two -bind={ip}")
section("a client that knows no server")
for path in (
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/kv/a",
    "/v1/kv/a?stale",
    "/v1/health/node/two",
    "/v1/status/leader",
    "/v1/status/peers",
    "/v1/session/list",
    "/v1/event/list",
    "/v1/coordinate/nodes",
    "/v1/operator/raft/configuration",
    "/v1/catalog/datacenters",
    "/v1/agent/services",
    "/v1/agent/checks",
):
    http("n2", "GET " + path)
http("n2", "PUT /v1/kv/a", body="x", status=500)
http("n2", "PUT /v1/event/fire/x", body="x")
http("n2", "PUT /v1/session/create", body={})
http("n2", "PUT /v1/agent/service/register", body={"Name": "local", "Port": 1}, status=200)
http("n2", "GET /v1/agent/services", status=200)
dns("n2", "two.node.consul")
dns("n2", "local.service.consul")

section("a server that waits for others")
start(
    "n1",
    "-server -bootstrap-expect 3 -data-dir {data} -node=one -bind={ip}",
    config={"performance": {"raft_multiplier": 1}},
)
# A request that needs a leader is held for 7 seconds before it is refused.
for path in (
    "/v1/catalog/nodes",
    "/v1/catalog/nodes?stale",
    "/v1/kv/a?consistent",
    "/v1/kv/a?stale",
    "/v1/status/leader",
    "/v1/status/peers",
    "/v1/operator/raft/configuration",
):
    http("n1", "GET " + path, retry=12)
http("n1", "PUT /v1/kv/a", body="x", status=500, timeout=20)
dns("n1", "one.node.consul", timeout=15)
cli("n1", "catalog nodes", timeout=20)
cli("n1", "kv get a", timeout=20)
cli("n1", "members", exit=0)
kill("n1")

section("one server by itself")
shell("n1", "rm -rf {data}")
one_server()

section("paths")
http("n1", "GET /", body_ignored=True)
for path in (
    "/v1",
    "/v1/",
    "/v1/nope",
    "/v2/kv/a",
    "/v1/agent",
    "/v1/agent/",
    "/v1/catalog",
    "/v1/catalog/",
    "/v1/health/",
    "/v1/status",
    "/v1/agent/self/",
):
    # Consul 1.8.7 sends this 404 without a body, and so without a Content-Type.
    http("n1", "GET " + path, status=404, ignore_headers=["content-type"])
http("n1", "OPTIONS /v1/nope", status=404, ignore_headers=["content-type"])
for path in "//v1/agent/self", "/v1/../v1/status/leader":
    http("n1", "GET " + path)

section("methods")
for method, path in (
    ("PUT", "/v1/agent/self"),
    ("DELETE", "/v1/agent/members"),
    ("POST", "/v1/catalog/nodes"),
    ("PUT", "/v1/catalog/services"),
    ("GET", "/v1/catalog/register"),
    ("GET", "/v1/catalog/deregister"),
    ("POST", "/v1/agent/service/register"),
    ("DELETE", "/v1/agent/service/deregister/x"),
    ("PUT", "/v1/status/leader"),
    ("PUT", "/v1/status/peers"),
    ("PUT", "/v1/health/node/x"),
    ("DELETE", "/v1/health/service/x"),
    ("PUT", "/v1/health/state/any"),
    ("POST", "/v1/session/create"),
    ("PUT", "/v1/session/list"),
    ("GET", "/v1/session/destroy/x"),
    ("GET", "/v1/session/renew/x"),
    ("POST", "/v1/txn"),
    ("PUT", "/v1/event/list"),
    ("PUT", "/v1/coordinate/nodes"),
    ("PUT", "/v1/operator/raft/configuration"),
    ("GET", "/v1/agent/reload"),
    ("PUT", "/v1/agent/metrics"),
    ("GET", "/v1/agent/check/register"),
    ("GET", "/v1/agent/check/deregister/x"),
    ("OPTIONS", "/v1/agent/self"),
    ("OPTIONS", "/v1/catalog/register"),
    ("HEAD", "/v1/agent/self"),
    ("HEAD", "/v1/status/leader"),
    ("TRACE", "/v1/agent/self"),
):
    http("n1", f"{method} {path}", retry=0)

section("missing parameters")
for method, path in (
    ("GET", "/v1/catalog/node/"),
    ("GET", "/v1/catalog/service/"),
    ("GET", "/v1/catalog/connect/"),
    ("GET", "/v1/catalog/node-services/"),
    ("GET", "/v1/health/node/"),
    ("GET", "/v1/health/service/"),
    ("GET", "/v1/health/checks/"),
    ("GET", "/v1/health/state/"),
    ("GET", "/v1/health/connect/"),
    ("GET", "/v1/session/info/"),
    ("GET", "/v1/session/node/"),
    ("PUT", "/v1/session/renew/"),
    ("PUT", "/v1/session/destroy/"),
    ("PUT", "/v1/agent/join/"),
    ("PUT", "/v1/agent/force-leave/"),
    ("PUT", "/v1/agent/service/deregister/"),
    ("PUT", "/v1/agent/check/deregister/"),
    ("PUT", "/v1/agent/check/pass/"),
    ("PUT", "/v1/agent/service/maintenance/"),
    ("GET", "/v1/agent/service/"),
    ("GET", "/v1/coordinate/node/"),
    ("GET", "/v1/agent/health/service/name/"),
    ("GET", "/v1/agent/health/service/id/"),
):
    http("n1", f"{method} {path}", retry=0)

section("filters that do not parse")
for path in (
    "/v1/catalog/nodes",
    "/v1/catalog/service/consul",
    "/v1/health/service/consul",
    "/v1/agent/services",
    "/v1/agent/checks",
):
    http("n1", f"GET {path}?filter=bad")
    http("n1", f"GET {path}?filter=Nope%20%3D%3D%201")

section("the rest")
http("n1", "GET /v1/kv/a?stale&consistent", status=400)
http("n1", "GET /v1/catalog/nodes?near=nope", status=200)
http("n1", "GET /v1/agent/monitor?loglevel=bad", status=400)
http("n1", "GET /v1/acl/tokens")
http("n1", "PUT /v1/acl/bootstrap")
http("n1", "GET /v1/query", status=200)
http("n1", "GET /v1/query/nope")
http("n1", "GET /v1/operator/keyring", status=500, text=True)
http("n1", "GET /v1/status/leader", headers={"X-Consul-Token": "nope"}, status=200)
http("n1", "GET /v1/catalog/nodes", headers={"X-Consul-Token": "00000000-0000-0000-0000-00000000dead"})
http("n1", "GET /v1/agent/self", headers={"Accept-Encoding": "gzip"}, body_ignored=True)
