"""Blocking queries and consistency modes."""

from conformance.steps import (
    blocking,
    client,
    http,
    one_server,
    section,
)

hosts = 2

one_server()
client("n2", "two")
http("n1", "PUT /v1/kv/k", body="0", status=200)

section("a change answers")
http("n1", "GET /v1/kv/k", save={"idx": "header:X-Consul-Index"})
blocking(http("n1", "GET /v1/kv/k?index={idx}&wait=20s", timeout=30), trigger=http("n1", "PUT /v1/kv/k", body="1"))
http("n2", "GET /v1/kv/k", save={"idx": "header:X-Consul-Index"})
blocking(http("n2", "GET /v1/kv/k?index={idx}&wait=20s", timeout=30), trigger=http("n1", "PUT /v1/kv/k", body="2"))
http("n1", "GET /v1/kv/k", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/kv/?recurse&index={idx}&wait=20s", timeout=30), trigger=http("n1", "PUT /v1/kv/other", body="2")
)
http("n1", "GET /v1/kv/k", save={"idx": "header:X-Consul-Index"})
blocking(http("n1", "GET /v1/kv/k?index={idx}&wait=20s", timeout=30), trigger=http("n1", "DELETE /v1/kv/k"))

section("no change: the wait runs out")
http("n1", "PUT /v1/kv/k", body="0", status=200)
http("n1", "GET /v1/kv/k", save={"idx": "header:X-Consul-Index"})
blocking(http("n1", "GET /v1/kv/k?index={idx}&wait=2s", timeout=30), show_seconds=True)
blocking(http("n1", "GET /v1/kv/k?index={idx}&wait=2000ms", timeout=30), show_seconds=True)
blocking(
    http("n1", "GET /v1/kv/k?index={idx}&wait=2s", timeout=30),
    trigger=http("n1", "PUT /v1/kv/unrelated", body="x"),
    show_seconds=True,
)

section("an old or absent index answers at once")
blocking(http("n1", "GET /v1/kv/k?index=1&wait=5s"))
blocking(http("n1", "GET /v1/kv/k?index=0&wait=5s"))
blocking(http("n1", "GET /v1/kv/k?wait=5s"))
http("n1", "GET /v1/kv/k?index=x", status=400)
http("n1", "GET /v1/kv/k?index=1&wait=x", status=400)
http("n1", "GET /v1/kv/k?index=-1", status=400)
http("n1", "GET /v1/kv/k?index=1&wait=-1s")

section("a key that does not exist yet")
http("n1", "GET /v1/kv/none", save={"idx": "header:X-Consul-Index"}, status=404)
blocking(
    http("n1", "GET /v1/kv/none?index={idx}&wait=20s", timeout=30), trigger=http("n1", "PUT /v1/kv/none", body="now")
)

section("services and health")
http("n1", "GET /v1/catalog/services", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/catalog/services?index={idx}&wait=20s", timeout=30),
    trigger=http(
        "n1",
        "PUT /v1/catalog/register",
        body={"Node": "e", "Address": "10.0.0.5", "Service": {"Service": "db", "Port": 1}},
    ),
)
http("n1", "GET /v1/health/service/db", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/health/service/db?index={idx}&wait=20s", timeout=30),
    trigger=http(
        "n1",
        "PUT /v1/catalog/register",
        body={"Node": "e", "Address": "10.0.0.5", "Check": {"Name": "c", "Status": "critical", "ServiceID": "db"}},
    ),
)
http("n1", "GET /v1/health/service/db", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/health/service/db?index={idx}&wait=2s", timeout=30),
    trigger=http("n1", "PUT /v1/kv/unrelated", body="y"),
    show_seconds=True,
)
http("n1", "GET /v1/catalog/nodes", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/catalog/nodes?index={idx}&wait=20s", timeout=30),
    trigger=http("n1", "PUT /v1/catalog/register", body={"Node": "f", "Address": "10.0.0.6"}),
)
http("n1", "GET /v1/event/list", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/event/list?index={idx}&wait=20s", timeout=30),
    trigger=http("n1", "PUT /v1/event/fire/go", body="x"),
)
http("n1", "GET /v1/agent/services")
blocking(http("n1", "GET /v1/agent/service/nope?hash=x&wait=2s"))
http("n1", "PUT /v1/agent/service/register", body={"Name": "h", "Port": 1}, status=200)
http("n1", "GET /v1/agent/service/h", status=200, save={"hash": "ContentHash"})
blocking(
    http("n1", "GET /v1/agent/service/h?hash={hash}&wait=20s", timeout=30),
    trigger=http("n1", "PUT /v1/agent/service/register", body={"Name": "h", "Port": 2}),
)

section("consistency")
for h in "n1", "n2":
    http(h, "GET /v1/kv/none?stale", status=200)
    http(h, "GET /v1/kv/none?consistent", status=200)
    http(h, "GET /v1/kv/none?stale&consistent", status=400)
    http(h, "GET /v1/catalog/nodes?stale", status=200)
    http(h, "GET /v1/catalog/nodes?consistent", status=200)
    http(h, "GET /v1/health/service/db?cached", status=200)
    http(h, "GET /v1/health/service/db?cached", status=200, title=f"?cached again at {h}")
    http(h, "GET /v1/health/service/db", headers={"Cache-Control": "max-age=30"}, status=200)
    http(h, "GET /v1/kv/none?dc=nope", status=500)
    http(h, "GET /v1/catalog/nodes?dc=nope", status=500)
    http(h, "GET /v1/kv/none?dc=dc1", status=200)
    http(h, "PUT /v1/kv/none?dc=nope", status=500, body="x")
http("n1", "GET /v1/catalog/nodes?max_stale=1s", status=200)
http("n1", "GET /v1/catalog/nodes?stale&max_stale=x")
