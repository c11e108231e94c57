"""The endpoints of /v1/catalog and /v1/health."""

from conformance.steps import (
    cli,
    client,
    dns,
    http,
    one_server,
    section,
    wait,
)

hosts = 2

one_server()
client("n2", "two")
wait(http("n1", "GET /v1/catalog/nodes"), until='"two"')

section("register an external node, service and check")
http(
    "n1",
    "PUT /v1/catalog/register",
    status=200,
    body={
        "Datacenter": "dc1",
        "Node": "ext1",
        "Address": "10.9.0.1",
        "TaggedAddresses": {"lan": "10.9.0.1", "wan": "198.18.0.1"},
        "NodeMeta": {"external": "yes", "kind": "db"},
        "Service": {
            "ID": "redis1",
            "Service": "redis",
            "Tags": ["primary", "v1"],
            "Address": "10.9.0.7",
            "Port": 6379,
            "Meta": {"ver": "5"},
        },
        "Check": {
            "Node": "ext1",
            "CheckID": "service:redis1",
            "Name": "Redis health",
            "Notes": "n",
            "Status": "passing",
            "ServiceID": "redis1",
        },
    },
)
http(
    "n1",
    "PUT /v1/catalog/register",
    status=200,
    body={
        "Node": "ext2",
        "Address": "10.9.0.2",
        "Service": {"Service": "redis", "Port": 6380, "Tags": ["secondary"]},
        "Checks": [{"Name": "a", "Status": "critical", "ServiceID": "redis"}, {"Name": "b", "Status": "passing"}],
    },
)
http("n1", "PUT /v1/catalog/register", status=200, body={"Node": "ext3", "Address": "10.9.0.3"})
http("n1", "GET /v1/catalog/nodes", status=200)
http("n1", "GET /v1/catalog/nodes?node-meta=external:yes", status=200)
http("n1", "GET /v1/catalog/nodes?node-meta=external:no", status=200)
http("n1", "GET /v1/catalog/nodes?filter=Meta.external%20%3D%3D%20yes", status=200)
http("n1", "GET /v1/catalog/nodes?filter=Node%20matches%20%22ext.%22", status=200)
http("n1", "GET /v1/catalog/services", status=200)
http("n1", "GET /v1/catalog/services?node-meta=external:yes", status=200)
http("n1", "GET /v1/catalog/service/redis", status=200)
http("n1", "GET /v1/catalog/service/redis?tag=primary", status=200)
http("n1", "GET /v1/catalog/service/redis?tag=primary&tag=v1", status=200)
http("n1", "GET /v1/catalog/service/redis?tag=primary&tag=secondary", status=200)
http("n1", "GET /v1/catalog/service/redis?filter=%22v1%22%20in%20ServiceTags", status=200)
http("n1", "GET /v1/catalog/service/redis?filter=ServicePort%20%3D%3D%206380", status=200)
http("n1", "GET /v1/catalog/service/nope", status=200)
http("n1", "GET /v1/catalog/connect/redis", status=200)
http("n1", "GET /v1/catalog/node/ext1", status=200)
http("n1", "GET /v1/catalog/node/ext1?filter=Port%20%3D%3D%201", status=200)
http("n1", "GET /v1/catalog/node/nope", status=200)
http("n1", "GET /v1/catalog/node-services/ext1", status=200)
http("n1", "GET /v1/catalog/node-services/nope", status=200)
http("n1", "GET /v1/catalog/datacenters", status=200)

section("health")
http("n1", "GET /v1/health/node/ext1", status=200)
http("n1", "GET /v1/health/node/nope", status=200)
http("n1", "GET /v1/health/checks/redis", status=200, unordered=True)
http("n1", "GET /v1/health/checks/nope", status=200)
http("n1", "GET /v1/health/service/redis", status=200)
http("n1", "GET /v1/health/service/redis?passing", status=200)
http("n1", "GET /v1/health/service/redis?passing=false", status=200)
http("n1", "GET /v1/health/service/redis?passing=maybe")
http("n1", "GET /v1/health/service/redis?tag=secondary", status=200)
http("n1", "GET /v1/health/service/redis?node-meta=kind:db", status=200)
http("n1", "GET /v1/health/service/redis?filter=Node.Meta.kind%20%3D%3D%20db", status=200)
http("n1", "GET /v1/health/service/redis?filter=Checks.Status%20%3D%3D%20critical")
http("n1", "GET /v1/health/state/passing", status=200, unordered=True)
http("n1", "GET /v1/health/state/critical", status=200)
http("n1", "GET /v1/health/state/any", status=200, unordered=True)
http("n1", "GET /v1/health/state/nope")
http("n1", "GET /v1/health/state/ANY", status=200)
http("n1", "GET /v1/health/connect/redis", status=200)

section("DNS sees the same")
dns("n2", "ext1.node.consul")
dns("n2", "ext1.node.consul", "TXT")
dns("n2", "redis.service.consul")
dns("n2", "redis.service.consul", "SRV")
dns("n2", "primary.redis.service.consul", "SRV")
dns("n2", "_redis._primary.service.consul", "SRV")
dns("n2", "_redis._tcp.service.consul", "SRV")
dns("n2", "secondary.redis.service.consul")
dns("n2", "redis.service.dc1.consul")
dns("n2", "redis.service.dc9.consul")
dns("n2", "nope.service.consul")
dns("n2", "redis.query.consul")
dns("n2", "example.com")

section("checks that change")
http(
    "n1",
    "PUT /v1/catalog/register",
    status=200,
    body={
        "Node": "ext1",
        "Address": "10.9.0.1",
        "SkipNodeUpdate": True,
        "Check": {
            "CheckID": "service:redis1",
            "Name": "Redis health",
            "Status": "warning",
            "ServiceID": "redis1",
            "Output": "slow",
        },
    },
)
http("n1", "GET /v1/health/service/redis", status=200)
dns("n2", "redis.service.consul")

section("deregister")
http("n1", "PUT /v1/catalog/deregister", status=200, body={"Node": "ext1", "CheckID": "service:redis1"})
http("n1", "GET /v1/health/node/ext1", status=200)
http("n1", "PUT /v1/catalog/deregister", status=200, body={"Node": "ext1", "ServiceID": "redis1"})
http("n1", "GET /v1/catalog/node/ext1", status=200)
http("n1", "PUT /v1/catalog/deregister", status=200, body={"Node": "ext1"})
http("n1", "PUT /v1/catalog/deregister", status=200, body={"Node": "nope"})
http("n1", "PUT /v1/catalog/deregister", body={})
http("n1", "PUT /v1/catalog/deregister", body="{")
http("n1", "GET /v1/catalog/nodes", status=200)

section("invalid registrations")
http("n1", "PUT /v1/catalog/register", body={})
http("n1", "PUT /v1/catalog/register", body={"Node": "x"})
http("n1", "PUT /v1/catalog/register", body={"Address": "10.0.0.1"})
http("n1", "PUT /v1/catalog/register", body="{")
nameless = {"Node": "x", "Address": "10.0.0.1", "Service": {"Port": 1}}
http("n1", "PUT /v1/catalog/register", body=nameless, title="a service without a name")
http("n1", "PUT /v1/catalog/register", body={"Node": "x", "Address": "10.0.0.1", "Datacenter": "nope"})
http(
    "n1",
    "PUT /v1/catalog/register",
    body={"Node": "x", "Address": "10.0.0.1", "Check": {"Name": "c", "ServiceID": "nope"}},
)
http("n1", "PUT /v1/catalog/register", body={"ID": "not-a-uuid", "Node": "x", "Address": "10.0.0.1"})

section("status")
http("n1", "GET /v1/status/leader", status=200)
http("n2", "GET /v1/status/leader", status=200)
http("n2", "GET /v1/status/peers", status=200)
http("n2", "GET /v1/status/leader?pretty", status=200, text=True)

section("operator")
http("n1", "GET /v1/operator/raft/configuration", status=200)
http("n2", "GET /v1/operator/raft/configuration", status=200)
cli("n2", "operator raft list-peers", exit=0)
http("n1", "DELETE /v1/operator/raft/peer", status=400)
http("n1", "DELETE /v1/operator/raft/peer?address=1.2.3.4:8300")
http("n1", "DELETE /v1/operator/raft/peer?id=nope")
http("n1", "GET /v1/operator/raft/peer", status=405)
http("n1", "GET /v1/operator/autopilot/configuration", status=200)
http("n1", "GET /v1/operator/autopilot/health", keys=True)

section("coordinates")
wait(http("n1", "GET /v1/coordinate/nodes"), until=lambda r: len(r.json) == 2, timeout=60)
http("n1", "GET /v1/coordinate/nodes", status=200, unordered=True)
http("n1", "GET /v1/coordinate/node/two", status=200)
http("n1", "GET /v1/coordinate/node/nope")
http("n1", "GET /v1/coordinate/datacenters", status=200)
cli("n1", "rtt one two", exit=0, sub=[(r"[\d.]+ ms", "<time>")])
cli("n1", "rtt one nope")
cli("n1", "rtt")

section("events")
http("n1", "GET /v1/event/list", status=200)
http("n1", "PUT /v1/event/fire/deploy?node=one&service=x&tag=y", body="payload", status=200)
http("n1", "PUT /v1/event/fire/all", body="", status=200)
http("n1", "PUT /v1/event/fire/")
http("n1", "PUT /v1/event/fire/x?node=*bad")
http("n1", "GET /v1/event/fire/x", status=405)
http("n2", "GET /v1/event/list", status=200, contains="all")
http("n2", "GET /v1/event/list?name=all", status=200)
http("n2", "GET /v1/event/list?name=nope", status=200)
cli("n1", "event -name=again pay", exit=0)
cli("n1", "event")
http("n2", "GET /v1/event/list?name=again", status=200, contains="again")
