"""Prepared queries and templates, over HTTP and DNS."""

from typing import Any

from conformance.steps import (
    client,
    dns,
    http,
    one_server,
    section,
    wait,
)

hosts = 2

one_server()
client("n2", "two", config={"node_meta": {"rack": "r2"}})

section("a service in three states on four nodes")
for i, (state, tags, meta) in enumerate(
    [
        ("passing", ["v1", "main"], "a"),
        ("passing", ["v2"], "a"),
        ("warning", ["v2", "main"], "b"),
        ("critical", ["v1"], "b"),
    ],
    1,
):
    http(
        "n1",
        "PUT /v1/catalog/register",
        status=200,
        title=f"register w{i}",
        body={
            "Node": f"w{i}",
            "Address": f"10.5.0.{i}",
            "NodeMeta": {"zone": meta},
            "Service": {"Service": "web", "Port": 8000 + i, "Tags": tags, "Meta": {"build": str(i % 2)}},
            "Checks": [{"Name": "alive", "Status": "passing"}, {"Name": "web", "Status": state, "ServiceID": "web"}],
        },
    )


def names(v: Any) -> list[Any]:
    return [sorted(n["Node"]["Node"] for n in v["Nodes"]), v["Service"], v["DNS"], v["Datacenter"], v["Failovers"]]


def query(save: str, status: int = 200, **body: Any) -> None:
    http(
        "n1",
        "POST /v1/query",
        body=body,
        status=status,
        save={save: "ID"} if status == 200 else {},
        title=f"query {body}",
    )


section("made, read, changed, removed")
http("n1", "GET /v1/query", status=200, expect=lambda r: r.json == [])
query("web", Name="web", Service={"Service": "web"})
http("n1", "GET /v1/query/{web}", status=200)
http("n2", "GET /v1/query", status=200)
http("n1", "GET /v1/query/web", title="read by name")
query(
    "full",
    Name="full",
    Service={
        "Service": "web",
        "Failover": {"NearestN": 3, "Datacenters": ["dc1", "dc2"]},
        "IgnoreCheckIDs": ["c"],
        "Near": "_agent",
        "OnlyPassing": True,
        "Tags": ["v1", "!v2"],
        "NodeMeta": {"zone": "a"},
        "ServiceMeta": {"build": "1"},
        "Connect": False,
    },
    DNS={"TTL": "10s"},
)
http("n1", "GET /v1/query/{full}", status=200)
http(
    "n1",
    "PUT /v1/query/{full}",
    status=200,
    body={"Name": "fuller", "Service": {"Service": "web", "OnlyPassing": True}},
)
http("n1", "GET /v1/query/{full}", status=200)
http("n1", "GET /v1/query/full/execute", status=404)
http("n1", "GET /v1/query/fuller/execute", status=200, see=names)
query("nameless", status=500, Service={"Service": "web"})
http("n1", "GET /v1/query", status=200, unordered=True, see=lambda v: sorted(q["Name"] for q in v))
http("n1", "DELETE /v1/query/{full}", status=200)
http("n1", "DELETE /v1/query/{full}")
http("n1", "GET /v1/query/{full}", status=404)
http("n1", "PUT /v1/query/{full}", body={"Name": "again", "Service": {"Service": "web"}})

section("executed")
http("n2", "GET /v1/query/{web}/execute", status=200, unordered=True)
http("n2", "GET /v1/query/web/execute", status=200, see=names, expect=lambda r: len(r.json["Nodes"]) == 3)
http("n2", "GET /v1/query/web/execute?limit=1", status=200, see=lambda v: len(v["Nodes"]))
http("n2", "GET /v1/query/web/execute?limit=x", status=500, text=True, sub=[(r"(?<=Bad limit: ).*", "<reason>")])
http("n2", "GET /v1/query/web/execute?stale", status=200, see=names)
http("n2", "GET /v1/query/web/execute?dc=nope", status=500)
http("n1", "GET /v1/query/web/explain", status=200)
http("n1", "GET /v1/query/nope/execute", status=404)
http("n1", "GET /v1/query/nope/explain", status=404)
http("n1", "GET /v1/query/00000000-0000-0000-0000-000000000001/execute", status=404)


def result(title: str, service: dict[str, Any], expected: list[str]) -> None:
    """Changes the query and compares the nodes of its result."""
    http(
        "n1",
        "PUT /v1/query/{try}",
        body={"Name": "try", "Service": {"Service": "web", **service}},
        status=200,
        title="set " + title,
    )
    http(
        "n1",
        "GET /v1/query/try/execute",
        status=200,
        see=names,
        title=title,
        expect=lambda r: sorted(n["Node"]["Node"] for n in r.json["Nodes"]) == expected,
    )


section("filters")
query("try", Name="try", Service={"Service": "web"})
result("OnlyPassing", {"OnlyPassing": True}, ["w1", "w2"])
result("a tag", {"Tags": ["v2"]}, ["w2", "w3"])
result("a tag in other letters", {"Tags": ["V2"]}, ["w2", "w3"])
result("two tags", {"Tags": ["v2", "main"]}, ["w3"])
result("a tag and not another", {"Tags": ["main", "!v1"]}, ["w3"])
result("not a tag", {"Tags": ["!v1"]}, ["w2", "w3"])
result("NodeMeta", {"NodeMeta": {"zone": "a"}}, ["w1", "w2"])
result("ServiceMeta", {"ServiceMeta": {"build": "1"}}, ["w1", "w3"])
result("IgnoreCheckIDs", {"IgnoreCheckIDs": ["web"], "OnlyPassing": True}, ["w1", "w2", "w3", "w4"])
result("a failover that leads nowhere", {"Service": "none", "Failover": {"Datacenters": ["dc9"]}}, [])
result("a service that is not there", {"Service": "none"}, [])

section("near an agent: that node first")
for host in "n1", "n2":
    http(host, "PUT /v1/agent/service/register", status=200, body={"Name": "cache", "Port": 6379})
wait(http("n1", "GET /v1/catalog/service/cache"), until=lambda r: len(r.json) == 2)
wait(http("n1", "GET /v1/coordinate/nodes"), until=lambda r: len(r.json) == 2, timeout=60)
query("near", Name="near", Service={"Service": "cache", "Near": "_agent"})
for host in "n1", "n2":
    http(
        host, "GET /v1/query/near/execute", status=200, see=lambda v: [n["Node"]["Node"] for n in v["Nodes"]], retry=20
    )
http(
    "n1",
    "GET /v1/query/near/execute?near=two",
    status=200,
    see=lambda v: [n["Node"]["Node"] for n in v["Nodes"]],
    retry=20,
)
http("n1", "GET /v1/query/near/explain", status=200)

section("templates")
query(
    "tpl",
    Name="geo-",
    Template={"Type": "name_prefix_match", "Regexp": "^geo-(.*?)-([^-]+?)$"},
    Service={"Service": "${match(1)}", "Tags": ["${match(2)}", "${name.full}"]},
)
http("n1", "GET /v1/query/geo-web-main/explain", status=200)
http("n1", "GET /v1/query/geo-web/explain", status=200)
http("n1", "GET /v1/query/geo/explain", status=404)
http("n1", "GET /v1/query/{tpl}/execute")
query(
    "tpl2",
    Name="geo-db",
    Template={"Type": "name_prefix_match"},
    Service={"Service": "${name.prefix}|${name.suffix}|${name.full}|${match(0)}|${agent.segment}"},
)
http("n1", "GET /v1/query/geo-db-main/explain", status=200)
query(
    "all",
    Name="",
    Template={"Type": "name_prefix_match", "Regexp": "^([^.]+)", "RemoveEmptyTags": True},
    Service={"Service": "${name.full}", "Tags": ["${match(2)}", ""]},
)
http("n1", "GET /v1/query/web/explain", status=200, title="a name of its own comes before a template")
http("n1", "GET /v1/query/cache/execute", status=200, see=names)
http("n1", "GET /v1/query/cache/explain", status=200)

section("DNS")
query("ttl", Name="slow-web", Service={"Service": "web", "OnlyPassing": True}, DNS={"TTL": "45s"})
for host in "n1", "n2":
    dns(host, "slow-web.query.consul")
    dns(host, "slow-web.query.consul", "SRV")
dns("n1", "slow-web.query.dc1.consul")
dns("n1", "SLOW-WEB.query.consul")
dns("n1", "{ttl}.query.consul", count_only=True)
query("dotted", Name="db.cache", Service={"Service": "cache"})
dns("n1", "db.cache.query.consul")
dns("n1", "cache.query.consul")
dns("n1", "none.query.consul")
dns("n1", "query.consul")
http("n1", "DELETE /v1/query/{all}", status=200)
dns("n1", "none.query.consul")

section("bound to a session")
http("n1", "PUT /v1/session/create", body={"Name": "q"}, status=200, save={"sid": "ID"})
query("bound", Name="bound", Session="{sid}", Service={"Service": "web"})
http("n1", "GET /v1/query/{bound}", status=200)
http("n1", "PUT /v1/session/destroy/{sid}", status=200)
http("n1", "GET /v1/query/{bound}", status=404)

section("refused")
query("x", status=500, Name="web", Service={"Service": "web"})
query("x", status=500, Name="tpl", Template={"Type": "nope"}, Service={"Service": "web"})
query("x", status=500, Name="geo-", Template={"Type": "name_prefix_match"}, Service={"Service": "web"})
for template, service in (
    ({"Type": "name_prefix_match", "Regexp": "("}, "web"),
    ({"Type": "name_prefix_match"}, "${nope"),
):
    http(
        "n1",
        "POST /v1/query",
        body={"Name": "bad", "Template": template, "Service": {"Service": service}},
        status=500,
        text=True,
        title=f"template {template} of {service}",
        sub=[(r"(?<=Bad Regexp: ).*|(?<=parse error: ).*", "<reason>")],
    )
query("x", status=500, Name="bad")
query("x", status=500, Name="bad", Service={"Service": "web", "Failover": {"NearestN": -1}})
query("x", status=500, Name="bad", Service={"Service": "web"}, DNS={"TTL": "soon"})
query("x", status=500, Name="bad", Service={"Service": "web"}, DNS={"TTL": "-1s"})
query("x", status=500, Name="bad", Service={"Service": "web"}, Session="00000000-0000-0000-0000-000000000001")
query("x", status=500, Name="bad", Service={"Service": "web"}, Session="nope")
query("x", status=500, ID="00000000-0000-0000-0000-000000000001", Name="bad", Service={"Service": "web"})
http("n1", "POST /v1/query", body="{", status=400)
http("n1", "POST /v1/query", body="")
for method, path in (
    ("PUT", "/v1/query"),
    ("DELETE", "/v1/query"),
    ("POST", "/v1/query/{web}"),
    ("POST", "/v1/query/web/execute"),
    ("PUT", "/v1/query/web/explain"),
    ("DELETE", "/v1/query/web"),
    ("OPTIONS", "/v1/query"),
    ("OPTIONS", "/v1/query/web"),
):
    http("n1", f"{method} {path}")
