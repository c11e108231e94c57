"""The endpoints of /v1/agent: members, services, checks and maintenance."""

from conformance.steps import (
    cli,
    client,
    dns,
    file,
    gone,
    http,
    kill,
    log,
    one_server,
    section,
    wait,
)

hosts = 2

one_server(config={"enable_script_checks": True})
client("n2", "two", config={"node_meta": {"rack": "r1"}})
wait(http("n1", "GET /v1/catalog/nodes"), until='"two"')

section("self and members")
http("n1", "GET /v1/agent/self", status=200, see=lambda v: sorted(v))
http("n1", "GET /v1/agent/self", status=200, see=lambda v: {**v["Config"], "NodeID": "", "Version": "", "Revision": ""})
http("n1", "GET /v1/agent/self", status=200, see=lambda v: v["Meta"])
http("n2", "GET /v1/agent/self", status=200, see=lambda v: v["Meta"])
http(
    "n1",
    "GET /v1/agent/self",
    status=200,
    see=lambda v: {k: sorted(x) for k, x in v["Stats"].items() if k in ("agent", "consul", "raft", "serf_lan")},
)
http(
    "n2",
    "GET /v1/agent/self",
    status=200,
    see=lambda v: {k: sorted(x) for k, x in v["Stats"].items() if k in ("agent", "consul", "serf_lan")},
)
http("n1", "GET /v1/agent/self", status=200, see=lambda v: {k: x for k, x in v["Member"].items() if k != "Tags"})
http("n1", "GET /v1/agent/self", status=200, see=lambda v: sorted(v["Member"]["Tags"]))
http("n2", "GET /v1/agent/self", status=200, see=lambda v: sorted(v["Member"]["Tags"]))
http("n1", "GET /v1/agent/self", status=200, see=lambda v: sorted(v["Coord"]))
http("n1", "GET /v1/agent/members", status=200, unordered=True)
http("n1", "GET /v1/agent/members?wan=1", status=200)
http("n2", "GET /v1/agent/members?wan=1")
http("n1", "GET /v1/agent/members?segment=nope")
http("n1", "GET /v1/agent/host", retry=0, body_ignored=True)

section("register a service")
http(
    "n1",
    "PUT /v1/agent/service/register",
    status=200,
    body={
        "ID": "web1",
        "Name": "web",
        "Tags": ["primary", "v1"],
        "Address": "10.1.10.12",
        "Port": 8080,
        "Meta": {"version": "4.0"},
        "EnableTagOverride": False,
        "Weights": {"Passing": 10, "Warning": 1},
        "Check": {"DeregisterCriticalServiceAfter": "90m", "TTL": "600s", "Notes": "a note"},
    },
)
http("n1", "GET /v1/agent/services", status=200)
http("n1", "GET /v1/agent/service/web1", status=200)
http("n1", "GET /v1/agent/service/nope", status=404)
http("n1", "GET /v1/agent/checks", status=200)
http("n1", "GET /v1/catalog/service/web", status=200, contains="web1")
http("n2", "GET /v1/catalog/service/web", status=200, contains="web1")
http("n2", "GET /v1/health/service/web", status=200, contains="critical")
http("n2", "GET /v1/health/service/web?passing", status=200)
http("n1", "GET /v1/agent/health/service/name/web")
http("n1", "GET /v1/agent/health/service/id/web1")
http("n1", "GET /v1/agent/health/service/id/web1?format=text")
http("n1", "GET /v1/agent/health/service/name/nope")
dns("n1", "web.service.consul")

section("TTL check: pass, warn, fail, update")
http("n1", "PUT /v1/agent/check/pass/service:web1?note=all%20good", status=200)
http("n1", "GET /v1/agent/checks", status=200, contains="all good")
http("n2", "GET /v1/health/service/web?passing", status=200, contains="web1")
http("n1", "GET /v1/agent/health/service/name/web", status=200)
dns("n1", "web.service.consul")
dns("n2", "web.service.consul", "SRV")
dns("n2", "primary.web.service.consul")
http("n1", "PUT /v1/agent/check/warn/service:web1?note=hm", status=200)
http("n2", "GET /v1/health/checks/web", status=200, contains="warning")
http("n1", "GET /v1/agent/health/service/name/web")
dns("n2", "web.service.consul")
http("n1", "PUT /v1/agent/check/fail/service:web1", status=200)
http("n2", "GET /v1/health/checks/web", status=200, contains="critical")
http("n1", "GET /v1/agent/health/service/name/web")
dns("n2", "web.service.consul")
http("n1", "PUT /v1/agent/check/update/service:web1", status=200, body={"Status": "passing", "Output": "curl reported"})
http("n2", "GET /v1/health/checks/web", status=200, contains="curl reported")
http("n1", "PUT /v1/agent/check/update/service:web1", body={"Status": "great"})
http("n1", "PUT /v1/agent/check/update/service:web1", body="{")
http("n1", "PUT /v1/agent/check/update/nope", body={"Status": "passing"})
http("n1", "PUT /v1/agent/check/pass/nope")
http("n1", "GET /v1/agent/check/pass/service:web1", status=405)

section("checks of their own")
http(
    "n1",
    "PUT /v1/agent/check/register",
    status=200,
    body={"ID": "mem", "Name": "Memory", "TTL": "30s", "Notes": "n", "Status": "passing"},
)
http("n1", "PUT /v1/agent/check/register", status=200, body={"Name": "by-name", "TTL": "30s"})
http(
    "n1",
    "PUT /v1/agent/check/register",
    status=200,
    body={"ID": "web-extra", "Name": "extra", "ServiceID": "web1", "TTL": "30s"},
)
http(
    "n1",
    "PUT /v1/agent/check/register",
    status=200,
    body={
        "ID": "script",
        "Name": "script",
        "Args": ["sh", "-c", "echo hello; exit 1"],
        "Interval": "1s",
        "Timeout": "1s",
    },
)
http("n1", "GET /v1/agent/checks", status=200, contains="hello", retry=10)
http("n1", "GET /v1/health/node/one", status=200, contains="hello", unordered=True, retry=10)
http("n1", "GET /v1/health/state/warning", status=200, contains="hello", retry=10)
http("n1", "GET /v1/health/state/any", status=200, unordered=True)
http("n1", "PUT /v1/agent/check/register", body={"ID": "x", "TTL": "30s"})
http("n1", "PUT /v1/agent/check/register", body={"Name": "x"})
http("n1", "PUT /v1/agent/check/register", body={"Name": "x", "TTL": "soon"})
http("n1", "PUT /v1/agent/check/register", body={"Name": "x", "TTL": "30s", "Status": "great"})
http("n1", "PUT /v1/agent/check/register", body={"Name": "x", "HTTP": "http://127.0.0.1:1/"}, title="no interval")
http("n1", "PUT /v1/agent/check/register", body={"Name": "x", "ServiceID": "nope", "TTL": "30s"}, title="no service")
http("n1", "PUT /v1/agent/check/register", body="{")
http("n1", "PUT /v1/agent/check/register", body="")
http(
    "n1",
    "PUT /v1/agent/check/register",
    status=200,
    body={"ID": "tcp", "Name": "tcp", "TCP": "127.0.0.1:8500", "Interval": "1s"},
)
http(
    "n1",
    "PUT /v1/agent/check/register",
    status=200,
    body={"ID": "http", "Name": "http", "HTTP": "http://127.0.0.1:8500/v1/status/leader", "Interval": "1s"},
)
wait(
    http("n1", "GET /v1/agent/checks"),
    until=lambda r: r.json["tcp"]["Status"] == "passing" and r.json["http"]["Status"] == "passing",
)
http("n1", "GET /v1/agent/checks", status=200, see=lambda v: v["tcp"])
http("n1", "GET /v1/agent/checks", status=200, see=lambda v: {k: x for k, x in v["http"].items() if k != "Output"})
http("n1", "GET /v1/agent/checks", status=200, see=lambda v: v["http"]["Output"][:50])
for c in "mem", "by-name", "web-extra", "script", "tcp", "http":
    http("n1", "PUT /v1/agent/check/deregister/" + c, status=200)
http("n1", "PUT /v1/agent/check/deregister/nope")
http("n1", "GET /v1/agent/checks", status=200)
http("n1", "GET /v1/agent/checks?filter=" + "Status%20%3D%3D%20passing", status=200)

section("maintenance")
http("n1", "PUT /v1/agent/service/maintenance/web1?enable=true&reason=broken", status=200)
http("n1", "GET /v1/agent/checks", status=200, contains="broken")
http("n2", "GET /v1/health/service/web", status=200, contains="broken")
dns("n2", "web.service.consul")
http("n1", "PUT /v1/agent/service/maintenance/web1?enable=false", status=200)
http("n2", "GET /v1/health/service/web?passing", status=200, contains="web1")
http("n1", "PUT /v1/agent/service/maintenance/nope?enable=true")
http("n1", "PUT /v1/agent/service/maintenance/web1")
http("n1", "PUT /v1/agent/service/maintenance/web1?enable=maybe")
http("n1", "PUT /v1/agent/maintenance?enable=true", status=200)
http("n1", "GET /v1/agent/checks", status=200, contains="_node_maintenance")
http("n2", "GET /v1/health/node/one", status=200, contains="_node_maintenance", unordered=True)
dns("n2", "consul.service.consul")
dns("n2", "one.node.consul")
http("n1", "PUT /v1/agent/maintenance?enable=false", status=200)
http("n1", "PUT /v1/agent/maintenance")
http("n1", "GET /v1/agent/maintenance?enable=true", status=405)
cli("n1", "maint", exit=0)
cli("n1", "maint -enable -reason=why", exit=0)
cli("n1", "maint", exit=0)
cli("n1", "maint -disable", exit=0)
cli("n1", "maint -enable -service=web1", exit=0)
cli("n1", "maint -disable -service=web1", exit=0)

section("invalid registrations")
http("n1", "PUT /v1/agent/service/register", body="{")
http("n1", "PUT /v1/agent/service/register", body="")
http("n1", "PUT /v1/agent/service/register", body={"Port": 1})
http("n1", "PUT /v1/agent/service/register", body={"Name": "x", "Port": "http"})
http("n1", "PUT /v1/agent/service/register", body={"Name": "x", "Check": {"Interval": "1s"}})
http("n1", "PUT /v1/agent/service/register", body={"Name": "x", "Bogus": 1})
http("n1", "PUT /v1/agent/service/register", body={"Name": "x", "Weights": {"Passing": -1, "Warning": 1}})
http("n1", "PUT /v1/agent/service/register", body={"Name": "bad_name", "Tags": ["bad_tag"]})
http("n1", "PUT /v1/agent/service/register", body={"Name": "x", "Meta": {"bad key": "v"}})
http("n1", "GET /v1/agent/service/register", status=405)
http("n1", "GET /v1/agent/services", status=200)
http("n1", "GET /v1/agent/services?filter=Service%20%3D%3D%20web", status=200)
http("n1", "PUT /v1/agent/service/deregister/bad_name", body_ignored=True)
http("n1", "PUT /v1/agent/service/deregister/nope")
http("n1", "PUT /v1/agent/service/deregister/")

section("deregister")
http("n1", "PUT /v1/agent/service/deregister/web1", status=200)
http("n1", "GET /v1/agent/services", status=200)
http("n2", "GET /v1/catalog/service/web", status=200, expect=lambda r: r.json == [])
dns("n2", "web.service.consul")

section("services by command")
file("n2", "svc.json", {"Service": {"Name": "cmd", "Port": 81, "Tags": ["a"]}})
cli("n2", "services register {dir}/svc.json", exit=0)
cli("n2", "catalog services", exit=0, contains="cmd")
cli("n2", "catalog services -tags", exit=0, contains="cmd")
cli("n2", "catalog nodes -service=cmd", exit=0, contains="two")
cli("n2", "catalog nodes -detailed", exit=0)
cli("n2", "catalog datacenters", exit=0)
cli("n2", "services deregister -id=cmd", exit=0)
cli("n2", "services deregister -id=cmd", title="once more")

section("join and force-leave")
http("n1", "PUT /v1/agent/join/{n2}", status=200)
http("n1", "PUT /v1/agent/join/127.0.0.1:1", sub=[])
http("n1", "GET /v1/agent/join/{n2}", status=405)
http("n1", "PUT /v1/agent/force-leave/nope")
cli("n1", "force-leave nope")
cli("n1", "force-leave")
kill("n2")
wait(cli("n1", "members"), until="failed", timeout=30)
http("n1", "PUT /v1/agent/force-leave/two", status=200)
wait(cli("n1", "members"), until="left", timeout=10)
http("n1", "GET /v1/catalog/nodes", status=200, expect=lambda r: len(r.json) == 1)
log("n1", ["Force leaving node: node=two", "EventMemberLeave|deregistering member"])

section("reload, metrics, leave")
http("n1", "PUT /v1/agent/reload", status=200)
cli("n1", "reload", exit=0)
http("n1", "GET /v1/agent/metrics", status=200, see=lambda v: sorted(v))
http("n1", "GET /v1/agent/leave", status=405)
http("n1", "PUT /v1/agent/leave", status=200, timeout=30)
gone("n1")
