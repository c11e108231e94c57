"""Two servers elect a leader, and lose the quorum with it."""

from conformance.scenarios._bootstrap import bootstrap
from conformance.steps import (
    cli,
    http,
    kill,
    log,
    section,
    wait,
)

hosts = 2

bootstrap(hosts)
for host in "n1", "n2":
    log(host, ["A cluster with 2 servers will provide no failure tolerance"])

section("two servers cannot lose one")
kill("{leader}")
wait(http("{f1}", "GET /v1/status/leader"), until=lambda r: r.text.strip() == '""', timeout=30)
wait(cli("{f1}", "members -http-addr={f1_ip}:8500"), until="failed", timeout=30)
http("{f1}", "GET /v1/catalog/nodes", status=500, retry=20)
http("{f1}", "GET /v1/kv/where/am/i", status=500, retry=20)
http("{f1}", "PUT /v1/kv/where/am/i", body="nowhere", status=500, timeout=30)
http("{f1}", "GET /v1/kv/where/am/i?stale", status=200, see=lambda v: v[0]["Value"])
http("{f1}", "GET /v1/catalog/nodes?stale", status=200, see=lambda v: [n["Node"] for n in v])
