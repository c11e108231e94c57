"""One server: its log, members, catalog and DNS, a restart and a leave."""

from conformance.steps import (
    banner,
    cli,
    dns,
    http,
    log,
    section,
    start,
    stop,
    wait,
)

hosts = 1

section("start")
start("n1", "-server -bootstrap -data-dir {data} -node=alpha -bind={ip}")
banner("n1", ignore=["BootstrapExpect is set"])
wait(http("n1", "GET /v1/status/leader"), until='"{n1}:8300"', timeout=15)
log("n1", ["EventMemberJoin: alpha.dc1 {ip}"])
log(
    "n1",
    [
        "EventMemberJoin: alpha {ip}",
        "heartbeat timeout reached, starting election",
        "entering candidate state",
        "election won: tally=1",
        "entering leader state",
        "cluster leadership acquired",
        "New leader elected: payload=alpha",
        "member joined, marking health alive: member=alpha",
    ],
)
# The first sync races with the leader's own registration.
log("n1", ["entering leader state", "Synced node info"], timeout=40)
wait(http("n1", "GET /v1/catalog/node/alpha"), until="lan_ipv4")
log("n1", ["Started DNS server: address=127.0.0.1:8600 network=udp"])
log("n1", ["Started HTTP server: address=127.0.0.1:8500 network=tcp"])
log("n1", ["Consul agent running!|Agent running!"])

section("members")
cli("n1", "members", exit=0, contains="alive")
cli("n1", "members -detailed", exit=0)
http("n1", "GET /v1/agent/members", status=200)

section("catalog over HTTP")
http("n1", "GET /v1/catalog/nodes", status=200)
http("n1", "GET /v1/catalog/nodes?pretty", status=200, text=True, sub=[(r'Index": \d+', 'Index": <index>')])
http("n1", "GET /v1/catalog/node/alpha", status=200)
http("n1", "GET /v1/catalog/services", status=200)
http("n1", "GET /v1/catalog/service/consul", status=200)
http("n1", "GET /v1/catalog/datacenters", status=200)
http("n1", "GET /v1/health/node/alpha", status=200)
http("n1", "GET /v1/health/service/consul?passing", status=200)
http("n1", "GET /v1/status/peers", status=200)

section("catalog over DNS")
dns("n1", "alpha.node.consul")
dns("n1", "alpha.node.consul", "ANY")
dns("n1", "Alpha.NODE.consul")
dns("n1", "alpha.node.dc1.consul")
dns("n1", "alpha.node.consul", dig=["+tcp"])
dns("n1", "alpha.node.consul", dig=["+noedns"])
dns("n1", "alpha.node.consul", dig=["+norecurse"])
dns("n1", "alpha.node.consul", "AAAA")
dns("n1", "consul.service.consul")
dns("n1", "consul.service.consul", "SRV")
dns("n1", "nobody.node.consul")
dns("n1", "consul", "SOA")
dns("n1", "consul", "NS")

section("restart on the same data")
stop("n1", "TERM")
start("n1", "-server -bootstrap -data-dir {data} -node=alpha -bind={ip}")
wait(http("n1", "GET /v1/status/leader"), until='"{n1}:8300"', timeout=15)
http("n1", "GET /v1/catalog/nodes", status=200)

section("Ctrl-C with leave asked for: it leaves")
stop("n1", "KILL")
start("n1", "-server -bootstrap -data-dir {data} -node=alpha -bind={ip}", config={"skip_leave_on_interrupt": False})
wait(http("n1", "GET /v1/status/leader"), until='"{n1}:8300"', timeout=15)
stop("n1", "INT", timeout=30)
log(
    "n1",
    [
        "Caught: signal=interrupt",
        "Gracefully shutting down agent",
        "server starting leave",
        "EventMemberLeave: alpha.dc1 {ip}",
        "EventMemberLeave: alpha {ip}",
        "shutdown complete",
    ],
)
