"""Nodes without an agent: any text as a check's status, their coordinates, and both in a snapshot."""

from conformance.steps import blocking, cli, client, dns, http, one_server, section, wait

hosts = 2


def register(node: str, status: str, port: int = 80) -> dict[str, object]:
    return {
        "Node": node,
        "Address": "10.9.0.1",
        "Service": {"Service": "web", "Port": port, "Weights": {"Passing": 5, "Warning": 3}},
        "Check": {"CheckID": "c", "Name": "c", "ServiceID": "web", "Status": status},
    }


def read_statuses() -> None:
    for state in ["unknown", "maintenance", "warning", "critical"]:
        http("n2", f"GET /v1/health/state/{state}", status=200)
    http("n2", "GET /v1/health/service/web", status=200)
    http("n2", "GET /v1/health/service/web?passing", status=200)
    dns("n2", "web.service.consul", "SRV")


one_server()
client("n2", "two")

section("statuses")
for node, status in [("a", "unknown"), ("b", "maintenance"), ("c", "passing"), ("d", "critical")]:
    http("n2", "PUT /v1/catalog/register", body=register(node, status), status=200)
read_statuses()
http("n2", "PUT /v1/session/create", body={"Node": "a", "NodeChecks": ["c"]}, status=200)
http("n2", "PUT /v1/agent/check/register", body={"Name": "alias", "AliasNode": "a", "AliasService": "web"}, status=200)
wait(http("n1", "GET /v1/health/node/two"), until="All checks passing")

section("another port")
http("n2", "GET /v1/catalog/services", save={"index": "header:X-Consul-Index"})
blocking(
    http("n2", "GET /v1/catalog/services?index={index}&wait=20s"),
    trigger=http("n1", "PUT /v1/catalog/register", body=register("c", "passing", 81)),
)

section("coordinates")
for node, place in [("a", 0.9), ("b", 0.1), ("d", 0.7), ("c", 0.5)]:
    coordinate = {"Vec": [place, 0, 0, 0, 0, 0, 0, 0], "Error": 0.5, "Adjustment": 0, "Height": 0.001}
    http("n2", "PUT /v1/coordinate/update", body={"Node": node, "Coord": coordinate}, status=200)
wait(http("n1", "GET /v1/coordinate/node/c"), until='"Coord"', timeout=30)
for host in ["n1", "n2"]:
    http(host, "GET /v1/coordinate/node/a", status=200)
    http(host, "GET /v1/catalog/service/web?near=b", status=200)

section("snapshot")
cli("n1", "snapshot save {dir}/external.snap", exit=0, sub=[(r"index \d+", "index <index>")])
http("n1", "PUT /v1/catalog/deregister", body={"Node": "b"}, status=200)
http("n2", "GET /v1/coordinate/node/b", status=404)
cli("n1", "snapshot restore {dir}/external.snap", exit=0)
http("n2", "GET /v1/coordinate/node/b", status=200)
read_statuses()
