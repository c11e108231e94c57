"""Two datacenters, joined over the WAN."""

from conformance.steps import (
    blocking,
    cli,
    client,
    dns,
    gone,
    http,
    kill,
    log,
    one_server,
    restart,
    section,
    wait,
)

hosts = 4

one_server("n1", "one")
one_server("n2", "two", flags="-datacenter=dc2")
# For dc2, n3 returns the WAN addresses and n1 the LAN addresses.
client("n3", "three", server="n1", config={"translate_wan_addrs": True})
client("n4", "four", server="n2", flags="-datacenter=dc2", config={"advertise_addr_wan": "198.51.100.4"})

section("before the join")
cli("n1", "members -wan", exit=0)
cli("n3", "members -wan")
http("n1", "GET /v1/catalog/datacenters", status=200, expect=lambda r: r.json == ["dc1"])
http("n1", "GET /v1/kv/a?dc=dc2", status=500)
http("n3", "GET /v1/catalog/nodes?dc=dc2", status=500)
dns("n1", "two.node.dc2.consul")
cli(
    "n1", "join {n2}", exit=1, title="a join over the LAN is refused", sub=[(r"Member '\w+'", "Member '<one of them>'")]
)

section("joined")
cli("n1", "join -wan {n2}", exit=0, contains="Successfully joined cluster by contacting 1 nodes.")
wait(cli("n2", "members -wan"), until="one.dc1", timeout=15)
for host in "n1", "n2":
    cli(host, "members -wan", exit=0, sort=True)
    cli(host, "members", exit=0, sort=True)
http("n1", "GET /v1/agent/members?wan=1", status=200, unordered=True)
log(
    "n1",
    [
        "agent: .WAN. joining: wan_addresses=.{n2}.",
        "serf.wan: serf: EventMemberJoin: two.dc2 {n2}",
        "joined: number_of_nodes=1",
    ],
)
log(
    "n2",
    [
        "serf.wan: serf: EventMemberJoin: one.dc1 {n1}",
        "Handled event for server in area: event=member-join server=one.dc1 area=wan",
    ],
)
cli("n3", "join -wan {n2}")
for host in "n1", "n2", "n3", "n4":
    http(host, "GET /v1/catalog/datacenters", status=200, expect=lambda r: len(r.json) == 2, retry=15)
cli("n1", "catalog datacenters", exit=0)

section("requests to the other datacenter")
http(
    "n4",
    "PUT /v1/agent/service/register",
    status=200,
    body={"Name": "web", "Port": 80, "Tags": ["blue"], "Check": {"TTL": "600s", "Status": "passing"}},
)
http("n2", "PUT /v1/kv/where", body="in dc2", status=200)
wait(http("n2", "GET /v1/health/service/web?passing"), until="four")
http("n3", "GET /v1/catalog/nodes?dc=dc2", status=200, expect=lambda r: len(r.json) == 2)
http("n3", "GET /v1/catalog/services?dc=dc2", status=200)
http("n3", "GET /v1/catalog/service/web?dc=dc2", status=200)
http("n3", "GET /v1/health/node/four?dc=dc2", status=200)
for host in "n1", "n3":
    http(host, "GET /v1/health/service/web?dc=dc2&passing", status=200)
    http(host, "GET /v1/kv/where", status=404)
    http(host, "GET /v1/kv/where?dc=dc2", status=200)
    http(host, "GET /v1/kv/where?dc=dc3", status=500)
    dns(host, "web.service.dc2.consul")
dns("n3", "web.service.consul")
dns("n3", "blue.web.service.dc2.consul", "SRV")
dns("n3", "four.node.dc2.consul")
dns("n3", "web.service.dc3.consul")
http("n3", "GET /v1/kv/where?dc=dc2&stale", status=200)
http("n3", "PUT /v1/kv/written?dc=dc2", body="from dc1", status=200, contains="true")
http("n4", "GET /v1/kv/written?raw", status=200, contains="from dc1")
http("n3", "GET /v1/kv/written?dc=dc2", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n3", "GET /v1/kv/written?dc=dc2&index={idx}&wait=20s", timeout=30),
    trigger=http("n4", "PUT /v1/kv/written", body="changed"),
)
http("n3", "PUT /v1/session/create?dc=dc2", body={"Node": "four", "Name": "away"}, status=200, save={"sid": "ID"})
http("n3", "PUT /v1/session/create?dc=dc2", body={"Name": "of a node that is not there"})
http("n3", "PUT /v1/kv/lock?dc=dc2&acquire={sid}", body="x", status=200, contains="true")
http("n2", "GET /v1/session/list", status=200, expect=lambda r: len(r.json) == 1)
http("n1", "GET /v1/session/list", status=200, expect=lambda r: r.json == [])
http(
    "n1",
    "PUT /v1/txn?dc=dc2",
    body=[{"KV": {"Verb": "set", "Key": "txn", "Value": "YQ=="}}, {"KV": {"Verb": "get", "Key": "lock"}}],
    status=200,
)
http(
    "n1",
    "PUT /v1/catalog/register?dc=dc2",
    body={"Datacenter": "dc1", "Node": "ext", "Address": "10.0.0.9"},
    status=200,
)
http("n1", "PUT /v1/catalog/register", body={"Datacenter": "dc2", "Node": "ext2", "Address": "10.0.0.10"}, status=200)
# The datacenter in the body overrides ?dc=.
http("n1", "GET /v1/catalog/nodes", status=200, see=lambda v: [n["Node"] for n in v], expect=lambda r: "ext" in r.text)
http(
    "n2",
    "GET /v1/catalog/nodes",
    status=200,
    see=lambda v: [n["Node"] for n in v],
    expect=lambda r: "ext2" in r.text and len(r.json) == 3,
)
http("n1", "GET /v1/status/leader?dc=dc2", status=200)
http("n1", "GET /v1/status/peers?dc=dc2", status=200)
http("n1", "GET /v1/operator/raft/configuration?dc=dc2", status=200)
http("n1", "GET /v1/coordinate/datacenters", status=200, keys=True)

section("events")
http("n1", "PUT /v1/event/fire/over-there?dc=dc2", body="x", status=200)
wait(http("n4", "GET /v1/event/list"), until="over-there", timeout=10)
http("n2", "GET /v1/event/list", status=200, ignore=["LTime"], expect=lambda r: len(r.json) == 1)
http("n1", "GET /v1/event/list", status=200, expect=lambda r: r.json == [])

section("commands with -datacenter")
cli("n3", "kv put -datacenter=dc2 cmd one", exit=0)
cli("n3", "kv get -datacenter=dc2 cmd", exit=0)
cli("n3", "kv get cmd", exit=1)
cli("n3", "catalog nodes -datacenter=dc2", exit=0)
cli("n3", "catalog services -datacenter=dc2", exit=0)
cli("n3", "operator raft list-peers -datacenter=dc2", exit=0)
cli("n3", "watch -datacenter=dc2 -type=key -key=cmd", exit=0, json=True)
cli("n3", "snapshot save -datacenter=dc2 {dir}/dc2.snap", exit=0, sub=[(r"index \d+", "index <n>")])
cli("n3", "lock -datacenter=dc2 locks/far echo inside", timeout=30)
cli("n1", "rtt -wan one.dc1 two.dc2", sub=[(r"[\d.]+ ms", "<time>")], retry=40)
cli("n3", "kv get -datacenter=dc3 cmd", exit=1)
cli("n3", "members -datacenter=dc2")

section("a prepared query that goes elsewhere when there is nothing here")
http(
    "n1",
    "POST /v1/query",
    body={
        "Name": "web",
        "Service": {"Service": "web", "OnlyPassing": True, "Failover": {"NearestN": 2, "Datacenters": ["dc2"]}},
    },
    status=200,
    save={"q": "ID"},
)
http(
    "n1",
    "POST /v1/query",
    body={"Name": "fixed", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc9", "dc2"]}}},
    status=200,
)
for host in "n1", "n3":
    http(
        host,
        "GET /v1/query/web/execute",
        status=200,
        expect=lambda r: r.json["Datacenter"] == "dc2" and r.json["Failovers"] == 1,
    )
    http(
        host,
        "GET /v1/query/fixed/execute",
        status=200,
        see=lambda v: [v["Datacenter"], v["Failovers"], len(v["Nodes"])],
    )
    dns(host, "web.query.consul")
    dns(host, "web.query.consul", "SRV")
http("n3", "PUT /v1/agent/service/register", status=200, body={"Name": "web", "Port": 81})
wait(http("n1", "GET /v1/health/service/web?passing"), until="three")
http(
    "n1",
    "GET /v1/query/web/execute",
    status=200,
    expect=lambda r: r.json["Datacenter"] == "dc1" and r.json["Failovers"] == 0,
)
dns("n1", "web.query.consul")
http("n2", "GET /v1/query/web/execute", status=404)
http("n2", "GET /v1/query/web/execute?dc=dc1", status=200, see=lambda v: v["Datacenter"])
http("n3", "PUT /v1/agent/service/deregister/web", status=200)

section("the other one is killed")
kill("n2")
# The errors about an unreachable datacenter must come quickly, and may have any wording.
AWAY = dict(status=500, timeout=20, body_ignored=True, expect=lambda r: r.elapsed < 5)
http("n1", "GET /v1/kv/where?dc=dc2", retry=0, **AWAY)
wait(cli("n1", "members -wan"), until="failed", timeout=90)
cli("n1", "members -wan", exit=0, sort=True)
log("n1", ["serf.wan: serf: EventMemberFailed: two.dc2 {n2}"])
http("n1", "GET /v1/kv/where?dc=dc2", **AWAY)
http("n3", "GET /v1/kv/where?dc=dc2", **AWAY)
http("n1", "GET /v1/catalog/datacenters", status=200)
http(
    "n1",
    "GET /v1/query/web/execute",
    status=200,
    see=lambda v: [v["Datacenter"], v["Failovers"], v["Nodes"]],
    timeout=20,
)
dns("n1", "web.service.dc2.consul", timeout=15)
http("n1", "GET /v1/kv/where", status=404)

section("it comes back by itself")
restart("n2")
wait(http("n1", "GET /v1/kv/where?dc=dc2&raw"), until="in dc2", timeout=90)
cli("n1", "members -wan", exit=0, sort=True)
cli("n2", "members -wan", exit=0, sort=True)

section("it leaves")
cli("n2", "leave", exit=0, timeout=40)
gone("n2", timeout=40)
wait(cli("n1", "members -wan"), until="left", timeout=20)
cli("n1", "members -wan", exit=0, sort=True)
http("n1", "GET /v1/catalog/datacenters", status=200)
http("n1", "GET /v1/kv/where?dc=dc2", status=500, timeout=20)
