"""Sessions, locks, semaphores and the command `lock`."""

from typing import Any

from conformance.steps import (
    Answer,
    begin,
    blocking,
    cli,
    client,
    finish,
    http,
    kill,
    log,
    one_server,
    section,
    shell,
    sleep,
    wait,
)

hosts = 3


def is_true(r: Answer) -> bool:
    return r.text.strip() == "true"


def is_false(r: Answer) -> bool:
    return r.text.strip() == "false"


def is_gone(r: Answer) -> bool:
    return bool(r.json == [])


def is_free(r: Answer) -> bool:
    return "Session" not in r.json[0]


# The wording of JSON errors is not compared.
DECODER = dict(status=400, text=True, sub=[(r"(?<=Request decode failed: ).*", "<reason>")])


def session(host: str, save: str, status: int = 200, **body: Any) -> None:
    http(host, "PUT /v1/session/create", body=body, status=status, save={save: "ID"})


one_server(config={"session_ttl_min": "1s"})
client("n2", "two")
client("n3", "three")
wait(http("n1", "GET /v1/catalog/nodes"), until=lambda r: len(r.json) == 3)

section("leader election with curl")
API = "http://127.0.0.1:8500/v1"
shell(
    "n2",
    f'curl -s -X PUT -d \'{{"Name": "dbservice"}}\' {API}/session/create',
    json=True,
    exit=0,
    save={"two": '"ID":"([^"]+)"'},
)
shell(
    "n3",
    f'curl -s -X PUT -d \'{{"Name": "dbservice"}}\' {API}/session/create',
    json=True,
    exit=0,
    save={"three": '"ID":"([^"]+)"'},
)
shell("n2", f"curl -s -X PUT -d 'two leads' '{API}/kv/service/db/leader?acquire={{two}}'", contains="true")
shell("n3", f"curl -s -X PUT -d 'three leads' '{API}/kv/service/db/leader?acquire={{three}}'", contains="false")
shell("n3", f"curl -s {API}/kv/service/db/leader", json=True, contains='"Session"')
shell("n3", f"curl -s {API}/session/info/{{two}}", json=True, contains="dbservice")
http("n3", "GET /v1/kv/service/db/leader", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n3", "GET /v1/kv/service/db/leader?index={idx}&wait=20s", timeout=30, expect=is_free),
    trigger=http("n2", "PUT /v1/kv/service/db/leader?release={two}", body="nobody leads"),
)
shell("n3", f"curl -s -X PUT -d 'three leads' '{API}/kv/service/db/leader?acquire={{three}}'", contains="true")
http(
    "n2",
    "GET /v1/kv/service/db/leader",
    see=lambda v: [v[0]["LockIndex"], v[0]["Value"]],
    expect=lambda r: r.json[0]["LockIndex"] == 2,
)
shell("n3", f"curl -s -X PUT {API}/session/destroy/{{three}}", contains="true")
http("n2", "GET /v1/kv/service/db/leader", expect=is_free)
http("n2", "PUT /v1/session/destroy/{two}", status=200, expect=is_true)

section("the fields of a session")
session("n1", "plain")
http("n1", "GET /v1/session/info/{plain}", status=200)
session("n1", "full", Name="full", Node="two", LockDelay="20s", Behavior="delete", TTL="3600s", Checks=["serfHealth"])
http("n2", "GET /v1/session/info/{full}", status=200)
session(
    "n2", "newer", Name="newer", NodeChecks=["serfHealth"], ServiceChecks=None, Behavior="release", LockDelay="1500ms"
)
http("n2", "GET /v1/session/info/{newer}", status=200)
session("n2", "bare", Name="no checks", Checks=[], NodeChecks=[], LockDelay="0s")
http("n2", "GET /v1/session/info/{bare}", status=200)
http("n1", "GET /v1/session/list", status=200, unordered=True, expect=lambda r: len(r.json) == 4)
http("n1", "GET /v1/session/node/two", status=200, unordered=True, expect=lambda r: len(r.json) == 3)
http("n3", "GET /v1/session/node/three", status=200, expect=is_gone)
http("n1", "PUT /v1/session/create?dc=nope", body={"Name": "there"}, status=500)
http("n1", "PUT /v1/session/renew/{full}", status=200)
http("n1", "PUT /v1/session/renew/{plain}", status=200, title="renewed without a TTL")
for one in "plain", "full", "newer", "bare":
    http("n3", f"PUT /v1/session/destroy/{{{one}}}", status=200, expect=is_true)
http("n1", "GET /v1/session/list", status=200, expect=is_gone)
for how, nanoseconds in (
    (999, 999e9),
    (1000, 1000),
    ("61s", 61e9),
):  # Consul reads a small LockDelay as seconds, and a large one as nanoseconds.
    session("n1", "delayed", LockDelay=how)
    http(
        "n1",
        "GET /v1/session/info/{delayed}",
        see=lambda v: v[0]["LockDelay"],
        title=f"LockDelay {how!r}",
        expect=(lambda want: lambda r: r.json[0]["LockDelay"] == want)(nanoseconds),
    )

section("refused")
for body in {"Checks": ["serfHealth", "nope"]}, {"ServiceChecks": [{"ID": "nope"}]}, {"TTL": "500ms"}, {"TTL": "24h1s"}:
    http("n1", "PUT /v1/session/create", body=body, title=f"session {body}", status=500)
for malformed in {"Name": 5}, {"LockDelay": "15"}:
    http("n1", "PUT /v1/session/create", body=malformed, title=f"session {malformed}", **DECODER)
http(
    "n1",
    "PUT /v1/session/create",
    body={"Bogus": 1, "ID": "mine"},
    status=200,
    title="what it does not know is passed over",
)
http("n1", "PUT /v1/session/destroy/not-an-id")
http("n1", "PUT /v1/session/renew/not-an-id")
http("n1", "PUT /v1/kv/x?release=00000000-0000-0000-0000-000000000001", body="x")
http("n1", "PUT /v1/kv/x?acquire=", body="x")

section("two contenders for a lock")
session("n2", "a", Name="a", LockDelay="0s")
session("n3", "b", Name="b", LockDelay="0s")
http("n2", "PUT /v1/kv/job?acquire={a}&flags=7", body="a", expect=is_true)
http("n3", "PUT /v1/kv/job?acquire={b}", body="b", expect=is_false)
http("n1", "GET /v1/kv/job", status=200, expect=lambda r: r.json[0]["LockIndex"] == 1 and r.json[0]["Flags"] == 7)
http("n2", "PUT /v1/kv/job?acquire={a}", body="a again", expect=is_true)
http("n1", "GET /v1/kv/job", status=200, expect=lambda r: r.json[0]["LockIndex"] == 1)
http("n3", "PUT /v1/kv/job?release={b}", body="b", expect=is_false)
http("n3", "PUT /v1/kv/job?cas=1", body="b", expect=is_false)
http("n3", "PUT /v1/kv/job", body="a lock is advice", expect=is_true)
http(
    "n1",
    "GET /v1/kv/job",
    status=200,
    expect=lambda r: r.json[0]["LockIndex"] == 0 and "Session" in r.json[0],
    title="a plain write keeps the session, not the LockIndex",
)
http("n2", "PUT /v1/kv/job?release={a}", body="done", expect=is_true)
http("n2", "PUT /v1/kv/job?release={a}", body="done twice", expect=is_false)
http("n3", "PUT /v1/kv/job?acquire={b}", body="b", expect=is_true)
http("n1", "GET /v1/kv/job", status=200, expect=lambda r: r.json[0]["LockIndex"] == 1)
http("n1", "DELETE /v1/kv/job", expect=is_true)
http("n1", "GET /v1/session/info/{b}", see=len)
http("n2", "PUT /v1/kv/job?acquire={a}", body="a", expect=is_true)

section("lock delay: only after a session ended, and only for what it held")
session("n2", "slow", Name="slow", LockDelay="3s")
http("n2", "PUT /v1/kv/delayed?acquire={slow}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/given-back?acquire={slow}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/given-back?release={slow}", body="1", expect=is_true)
http("n3", "PUT /v1/kv/given-back?acquire={b}", body="2", expect=is_true)
http("n2", "PUT /v1/session/destroy/{slow}", expect=is_true)
http("n3", "PUT /v1/kv/delayed?acquire={b}", body="2", expect=is_false)
http("n3", "PUT /v1/kv/delayed", body="writes are free", expect=is_true)
http("n3", "PUT /v1/kv/other?acquire={b}", body="2", expect=is_true)
http("n1", "GET /v1/kv/delayed", expect=is_free)
wait(http("n3", "PUT /v1/kv/delayed?acquire={b}", body="2"), until="true", timeout=6)
log("n1", ["agent.server.kvs: Rejecting lock of key due to lock-delay: key=delayed expire_time="])
http("n1", "GET /v1/kv/delayed", see=lambda v: v[0]["LockIndex"])

section("behaviour: delete removes what was held, release keeps it")
session("n2", "del", Behavior="delete", LockDelay="0s")
http("n2", "PUT /v1/kv/d/held?acquire={del}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/d/was-held?acquire={del}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/d/was-held?release={del}", body="1", expect=is_true)
http("n2", "PUT /v1/session/destroy/{del}", expect=is_true)
http("n1", "GET /v1/kv/d/?keys", expect=lambda r: r.json == ["d/was-held"])

section("a TTL that runs out, one that is renewed")
session("n2", "short", Name="short", TTL="4s", LockDelay="0s")
session("n2", "kept", Name="kept", TTL="4s", LockDelay="0s", Behavior="delete")
http("n2", "PUT /v1/kv/ttl/short?acquire={short}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/ttl/kept?acquire={kept}", body="1", expect=is_true)
sleep(4.5)
http("n2", "PUT /v1/session/renew/{kept}", status=200, see=lambda v: [v[0]["Name"], v[0]["TTL"]])
http("n1", "GET /v1/session/info/{short}", see=len, retry=0, expect=lambda r: len(r.json) == 1)
wait(http("n1", "GET /v1/session/info/{short}"), until=is_gone, timeout=10)
http("n1", "GET /v1/kv/ttl?keys")
http("n1", "GET /v1/kv/ttl/short", expect=is_free)
http("n1", "GET /v1/kv/ttl/kept", contains="Session", retry=0)
wait(http("n1", "GET /v1/session/info/{kept}"), until=is_gone, timeout=15)
http("n1", "GET /v1/kv/ttl?keys")
http("n2", "PUT /v1/session/renew/{kept}", status=404)

section("a check that turns critical ends the session, a warning does not")
http(
    "n2",
    "PUT /v1/agent/service/register",
    status=200,
    body={"Name": "db", "Port": 1, "Check": {"TTL": "600s", "Status": "passing"}},
)
http("n2", "PUT /v1/agent/check/register", status=200, body={"Name": "disk", "TTL": "600s", "Status": "passing"})
wait(
    http("n1", "GET /v1/health/node/two"),
    until=lambda r: {c["CheckID"]: c["Status"] for c in r.json}.get("disk") == "passing" and "service:db" in r.text,
)
session("n2", "w1", Name="by disk", Checks=["serfHealth", "disk"], LockDelay="0s")
session("n2", "w2", Name="by service", ServiceChecks=[{"ID": "service:db"}], LockDelay="0s")
session("n2", "w3", Name="by old name", Checks=["service:db"], LockDelay="0s")
http("n1", "GET /v1/session/info/{w2}", status=200)
http("n1", "GET /v1/session/info/{w3}", status=200)
http("n1", "GET /v1/session/info/{w1}", status=200)
http("n2", "PUT /v1/kv/by/disk?acquire={w1}", body="1", expect=is_true)
http("n2", "PUT /v1/kv/by/service?acquire={w2}", body="1", expect=is_true)
http("n2", "PUT /v1/agent/check/warn/disk", status=200)
wait(http("n1", "GET /v1/health/node/two"), until="warning")
http("n1", "GET /v1/session/info/{w1}", see=len, expect=lambda r: len(r.json) == 1)
http("n2", "PUT /v1/agent/check/fail/disk", status=200)
wait(http("n1", "GET /v1/session/info/{w1}"), until=is_gone, timeout=5)
http("n1", "GET /v1/kv/by/disk", expect=is_free)
http("n1", "GET /v1/kv/by/service", contains="Session")
http("n2", "PUT /v1/session/create", body={"Checks": ["disk"]}, status=500)
http("n2", "PUT /v1/agent/service/deregister/db", status=200)
wait(http("n1", "GET /v1/session/info/{w2}"), until=is_gone, timeout=5)
http("n1", "GET /v1/session/info/{w3}", status=200, expect=is_gone)
http("n1", "GET /v1/kv/by/service", expect=is_free)

section("the command: run a child while the lock is held")
cli("n2", 'lock locks/one "echo held: $CONSUL_LOCK_HELD"', exit=0, timeout=30, contains="held: true")
cli("n2", "lock -verbose locks/one echo inside", exit=0, timeout=30)
cli("n2", "lock -shell=false locks/one echo one two", exit=0, timeout=30)
cli("n2", "lock locks/one exit 3", timeout=30)
cli("n2", "lock -child-exit-code locks/one exit 3", timeout=30)
cli("n2", "lock -pass-stdin locks/one cat", stdin="from stdin\n", exit=0, timeout=30)
cli("n2", "lock -shell=false locks/one /no/such/program", timeout=30)
http("n1", "GET /v1/kv/locks?keys", status=404)

section("the command: a second one waits, or gives up")
begin("holder", cli("n2", 'lock -name=holder locks/job "echo started; sleep 60"'))
wait(http("n1", "GET /v1/kv/locks/job/.lock"), until="Session", timeout=10)
http("n1", "GET /v1/kv/locks/job/.lock", save={"hid": "0.Session"}, status=200)
http("n1", "GET /v1/session/info/{hid}", status=200)
cli("n3", "lock -try=1s locks/job echo never", exit=1, timeout=30)
begin("next", cli("n3", "lock locks/job echo my turn"))
sleep(1)
finish("holder", signal="TERM", timeout=15, ignore=["Failed to terminate"])
finish("next", timeout=30, exit=0)
http("n1", "GET /v1/kv/locks?keys", status=404)

section("the command: the lock is taken away")
begin("loser", cli("n2", 'lock -verbose locks/lost "echo started; exec sleep 60"'))
wait(http("n1", "GET /v1/kv/locks/lost/.lock"), until="Session", timeout=10)
http("n1", "GET /v1/kv/locks/lost/.lock", save={"lid": "0.Session"}, status=200)
sleep(0.5)
http("n1", "PUT /v1/session/destroy/{lid}", expect=is_true)
finish("loser", timeout=30, sub=[(r"child pid \d+", "child pid <n>")], ignore=["Failed to terminate"])

section("the command: two of three at a time")
begin("s1", cli("n2", "lock -n=2 locks/sem exec sleep 60"))
wait(http("n1", "GET /v1/kv/locks/sem/?recurse"), until=lambda r: len(r.json) == 2, timeout=10)
begin("s2", cli("n3", "lock -n=2 locks/sem exec sleep 60"))
wait(http("n1", "GET /v1/kv/locks/sem/?recurse"), until=lambda r: len(r.json) == 3, timeout=10)
http("n1", "GET /v1/kv/locks/sem/.lock", status=200, see=lambda v: [v[0]["Flags"], "Session" in v[0]])
http(
    "n1",
    "GET /v1/kv/locks/sem/.lock?raw",
    status=200,
    see=lambda v: [sorted(v), v["Limit"], list(v["Holders"].values())],
    retry=8,
)
http(
    "n1",
    "GET /v1/kv/locks/sem/?recurse",
    status=200,
    see=lambda v: [[len(k["Key"]), k["Flags"], "Session" in k] for k in v],
)
cli("n3", "lock -n=2 -try=1s locks/sem echo never", exit=1, timeout=30)
cli("n3", "lock -n=3 -try=1s locks/sem echo never", exit=1, timeout=30)
cli("n3", "lock -try=1s locks/sem echo never", exit=1, timeout=30)
# The child gets both INT and TERM, and ends by the first to arrive, so the signal's name is not compared. Consul warns
# if the child has ended before the second.
STOPPED = dict(sub=[(r"signal: \w+", "signal: <one>")], ignore=["Failed to terminate", "could not forward signal"])
finish("s1", signal="INT", **STOPPED)
cli("n3", "lock -n=2 -try=5s locks/sem echo now", exit=0, timeout=30)
finish("s2", signal="INT", **STOPPED)
for words in (
    "lock",
    "lock locks/one",
    "lock -n=0 locks/one true",
    "lock -try=-1s locks/one true",
    "lock -http-addr=127.0.0.1:1 locks/one true",
):
    cli("n2", words, exit=1, timeout=30)

section("a node that fails takes its sessions along")
session("n3", "dies", Name="dies", LockDelay="0s")
session("n3", "lives", Name="lives", LockDelay="0s", Checks=[], NodeChecks=[])
session("n1", "moved", Name="for another node", Node="three", LockDelay="0s", Behavior="delete")
http("n3", "PUT /v1/kv/node/dies?acquire={dies}", body="1", expect=is_true)
http("n3", "PUT /v1/kv/node/lives?acquire={lives}", body="1", expect=is_true)
http("n3", "PUT /v1/kv/node/moved?acquire={moved}", body="1", expect=is_true)
kill("n3")
wait(http("n1", "GET /v1/session/info/{dies}"), until=is_gone, timeout=40)
http("n1", "GET /v1/kv/node/dies", expect=is_free)
http("n1", "GET /v1/kv/node?keys")
http("n1", "GET /v1/session/node/three")
http("n1", "GET /v1/kv/node/lives", contains="Session")
http("n1", "PUT /v1/session/create", body={"Node": "three"}, status=500)
http("n1", "PUT /v1/catalog/deregister", body={"Node": "three"}, status=200)
http("n1", "GET /v1/session/node/three", expect=is_gone)
http("n1", "GET /v1/kv/node/lives", expect=is_free)
