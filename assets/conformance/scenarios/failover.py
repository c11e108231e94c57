"""Three servers elect a leader, and another one when it is killed."""

from conformance.scenarios._bootstrap import bootstrap
from conformance.steps import (
    cli,
    dns,
    http,
    kill,
    leader,
    log,
    restart,
    section,
    wait,
)

hosts = 3

bootstrap(hosts)

section("the leader is killed: another one leads")
kill("{leader}")
leader("{f1}", other_than="{leader}", timeout=40, was="old")
log(
    "{leader}",
    [
        "heartbeat timeout reached, starting election",
        "entering candidate state",
        "election won: tally=2",
        "cluster leadership acquired",
    ],
)
log("{leader}", ["New leader elected: payload=server"])
wait(cli("{leader}", "members -http-addr={leader_ip}:8500"), until="failed", timeout=40)
cli("{leader}", "members -http-addr={leader_ip}:8500", exit=0, sort=True, sub=[(r"server\S+  172\S+:8301", "<node>")])
wait(http("{leader}", "GET /v1/health/state/critical"), until="serfHealth", timeout=20)
http(
    "{leader}",
    "GET /v1/health/state/critical",
    see=lambda v: [sorted(c.items()) for c in [{k: c[k] for k in ("CheckID", "Name", "Status", "Output")} for c in v]],
)
http("{leader}", "PUT /v1/kv/where/am/i", body="still here", status=200)
http("{leader}", "GET /v1/kv/where/am/i?raw", status=200)
dns("{leader}", "consul.service.consul", count_only=True)

section("the old leader comes back and follows")
restart("{old}")
wait(cli("{leader}", "members -http-addr={leader_ip}:8500"), until=lambda r: r.text.count("alive") == 3, timeout=40)
wait(http("{old}", "GET /v1/kv/where/am/i?raw"), until="still here", timeout=20)
http("{old}", "GET /v1/kv/where/am/i?raw&stale", status=200)
http("{old}", "GET /v1/status/peers", status=200, see=sorted)
