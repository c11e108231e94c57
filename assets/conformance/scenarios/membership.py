"""A client joins a server, leaves, fails and returns."""

from conformance.steps import (
    banner,
    cli,
    dns,
    gone,
    http,
    kill,
    log,
    section,
    start,
    stop,
    wait,
)

hosts = 2

section("two agents, two clusters")
start("n1", "-server -bootstrap-expect 1 -data-dir {data} -node=alpha -bind={ip}")
start("n2", "-data-dir {data} -node=beta -bind={ip}")
banner("n1", ignore=["BootstrapExpect is set"])
banner("n2")
wait(http("n1", "GET /v1/status/leader"), until='"{n1}:8300"', timeout=15)
cli("n1", "members", exit=0, contains="alpha")
cli("n2", "members", exit=0, contains="beta")
http("n2", "GET /v1/catalog/nodes", status=500)
http("n2", "GET /v1/agent/members", status=200)
dns("n2", "alpha.node.consul")

section("join")
cli("n1", "join {n2}", exit=0, contains="Successfully joined cluster by contacting 1 nodes.")
wait(cli("n2", "members"), until="alpha", timeout=5)
cli("n1", "members", exit=0, sort=True)
cli("n2", "members", exit=0, sort=True)
log("n1", ["EventMemberJoin: beta {n2}", "member joined, marking health alive: member=beta"])
log("n2", ["EventMemberJoin: alpha {n1}", 'adding server: server="alpha .Addr: tcp/{n1}:8300. .DC: dc1."'])
log("n1", ["joining: lan_addresses=.{n2}.", "joined: number_of_nodes=1"])

section("querying nodes")
wait(http("n1", "GET /v1/catalog/nodes"), until="beta", timeout=10)
wait(http("n2", "GET /v1/catalog/nodes"), until="beta", timeout=10)
http("n1", "GET /v1/catalog/nodes", status=200)
http("n2", "GET /v1/catalog/nodes", status=200)
http("n2", "GET /v1/catalog/node/beta", status=200)
http("n1", "GET /v1/health/node/beta", status=200)
http("n2", "GET /v1/status/leader", status=200)
http("n2", "GET /v1/agent/members", status=200, unordered=True)
cli("n2", "catalog nodes", exit=0)
for host in "n1", "n2":
    dns(host, "alpha.node.consul")
    dns(host, "beta.node.consul")
    dns(host, "beta.node.dc1.consul", "ANY")
dns("n2", "consul.service.consul", "SRV")

section("graceful leave (Ctrl-C)")
# The first sync must be over, or it would put the client back into the catalog while the client leaves.
log("n2", ["Synced node info"], timeout=30)
stop("n2", "INT", timeout=20)
log(
    "n2",
    [
        "Caught: signal=interrupt",
        "Gracefully shutting down agent",
        "client starting leave",
        "EventMemberLeave: beta {n2}",
        "shutdown complete",
    ],
)
wait(cli("n1", "members"), until="left", timeout=10)
cli("n1", "members", exit=0, sort=True, contains="left")
log("n1", ["EventMemberLeave: beta {n2}", "deregistering member: member=beta reason=left"])
# An agent that syncs while it leaves is back in the catalog until the leader reconciles, within a minute.
wait(http("n1", "GET /v1/catalog/nodes"), until=lambda r: len(r.json) == 1, timeout=80)
http("n1", "GET /v1/catalog/node/beta")
http("n1", "GET /v1/health/node/beta")
dns("n1", "beta.node.consul")
http("n1", "GET /v1/agent/members", status=200, unordered=True)

section("back, joining at start")
start("n2", "-data-dir {data} -node=beta -bind={ip} -join={n1}")
log("n2", ["EventMemberJoin: alpha {n1}", "joined: number_of_nodes=1"])
wait(cli("n1", "members"), until=lambda r: r.text.count("alive") == 2, timeout=15)
log("n2", ["Synced node info"], timeout=30)
wait(http("n1", "GET /v1/catalog/nodes"), until="beta", timeout=10)
cli("n1", "members", exit=0, sort=True)
http("n1", "GET /v1/health/node/beta")

section("killed: failed, kept in the catalog, critical")
kill("n2")
wait(cli("n1", "members"), until="failed", timeout=30)
cli("n1", "members", exit=0, sort=True, contains="failed")
log("n1", ["EventMemberFailed: beta {n2}", "member failed, marking health critical: member=beta"])
wait(http("n1", "GET /v1/health/node/beta"), until="critical", timeout=10)
http("n1", "GET /v1/health/node/beta")
http("n1", "GET /v1/health/state/critical")
http("n1", "GET /v1/catalog/nodes")
http("n1", "GET /v1/agent/members", status=200, unordered=True)
dns("n1", "beta.node.consul")

section("back after a failure")
start("n2", "-data-dir {data} -node=beta -bind={ip} -join={n1}")
wait(cli("n1", "members"), until=lambda r: r.text.count("alive") == 2, timeout=15)
cli("n1", "members", exit=0, sort=True)
cli("n2", "members", exit=0, sort=True)
wait(http("n1", "GET /v1/health/node/beta"), until="passing", timeout=10)
http("n1", "GET /v1/health/node/beta")

section("the leave command")
log("n2", ["Synced node info"], timeout=30)
cli("n2", "leave", exit=0, contains="Graceful leave complete")
gone("n2", timeout=15)
wait(cli("n1", "members"), until="left", timeout=10)
cli("n1", "members", exit=0, sort=True)
cli("n2", "members", exit=1)

section("failed joins")
cli("n1", "join", exit=1)
cli("n1", "join 127.0.0.1:1", exit=1, sub=[(r"dial tcp.*|read tcp.*", "<network error>")])
