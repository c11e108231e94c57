"""Snapshots: saved, inspected and restored, also damaged ones and one of Consul."""

from conformance.steps import (
    blocking,
    cli,
    client,
    dns,
    file,
    http,
    kill,
    one_server,
    restart,
    section,
    shell,
    start,
    stop,
    wait,
)

hosts = 3

one_server()
client("n3", "three")

section("something to keep")
http("n1", "PUT /v1/kv/a", body="one", status=200)
http("n1", "PUT /v1/kv/dir/b?flags=42", body="two", status=200)
http("n1", "PUT /v1/kv/empty", body="", status=200)
http(
    "n3",
    "PUT /v1/agent/service/register",
    status=200,
    body={
        "Name": "web",
        "Port": 80,
        "Tags": ["a", "b"],
        "Meta": {"v": "1"},
        "Check": {"TTL": "600s", "Status": "passing"},
    },
)
http(
    "n1",
    "PUT /v1/catalog/register",
    status=200,
    body={
        "Node": "ext",
        "Address": "10.0.0.9",
        "NodeMeta": {"k": "v"},
        "Service": {"Service": "db", "Port": 5432},
        "Check": {"Name": "up", "Status": "passing"},
    },
)
http(
    "n1",
    "PUT /v1/session/create",
    body={"Name": "keeps", "Checks": [], "LockDelay": "0s"},
    status=200,
    save={"sid": "ID"},
)
http("n1", "PUT /v1/kv/lock?acquire={sid}", body="held", status=200, contains="true")
http("n1", "POST /v1/query", body={"Name": "q", "Service": {"Service": "web"}}, status=200)
wait(http("n1", "GET /v1/catalog/service/web"), until="three")

section("over HTTP")
http("n1", "GET /v1/snapshot", into="http.snap", body_ignored=True, status=200)
http("n3", "GET /v1/snapshot?stale", into="stale.snap", body_ignored=True, status=200)
http("n1", "GET /v1/snapshot?dc=nope", status=500)
http("n1", "POST /v1/snapshot", status=405)
http("n1", "DELETE /v1/snapshot", status=405)

section("what an archive consists of")
shell("n1", "tar tzf {dir}/http.snap", exit=0, sort=True)
shell(
    "n1",
    "cd {dir} && mkdir -p open && tar xzf http.snap -C open && cd open && sha256sum -c SHA256SUMS",
    exit=0,
    sort=True,
)
shell(
    "n1",
    "jq . {dir}/open/meta.json",
    json=True,
    exit=0,
    ignore=["ID", "Term", "Size", "ConfigurationIndex", "Peers"],
)
shell(
    "n1",
    "cat {dir}/open/meta.json",
    json=True,
    exit=0,
    see=lambda v: [v[0]["ID"].count("-"), v[0]["Index"] > 10, v[0]["Size"] > 500],
)
shell(
    "n1", "test $(stat -c %s {dir}/open/state.bin) = $(jq .Size {dir}/open/meta.json) && echo the size is right", exit=0
)

section("the commands")
INSPECT = dict(sub=[(r"^(ID|Size|Index|Term)(\s+).*", r"\1\2<n>")])
SAVED = dict(sub=[(r"index \d+", "index <n>")])
cli("n1", "snapshot save {dir}/cmd.snap", exit=0, **SAVED)
cli("n1", "snapshot inspect {dir}/cmd.snap", exit=0, **INSPECT)
cli("n1", "snapshot inspect {dir}/http.snap", exit=0, **INSPECT)
cli("n3", "snapshot save -stale {dir}/from-client.snap", exit=0, **SAVED)
cli("n3", "snapshot inspect {dir}/from-client.snap", exit=0, **INSPECT)
shell("n1", "{reference} snapshot inspect {dir}/http.snap", exit=0, title="the reference reads it", **INSPECT)
shell("n1", "{reference} snapshot inspect {dir}/cmd.snap", exit=0, title="the reference reads it", **INSPECT)

section("restored in the same cluster")
http("n1", "PUT /v1/kv/a", body="changed", status=200)
http("n1", "PUT /v1/kv/later", body="x", status=200)
http("n1", "DELETE /v1/kv/dir/b", status=200)
http("n1", "PUT /v1/session/destroy/{sid}", status=200)
http("n1", "PUT /v1/catalog/deregister", body={"Node": "ext"}, status=200)
http("n1", "GET /v1/kv/later", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/kv/later?index={idx}&wait=20s", timeout=30, header_names=[]),
    trigger=cli("n1", "snapshot restore {dir}/cmd.snap"),
    slack=3,
)
cli("n1", "snapshot restore {dir}/cmd.snap", exit=0)
http(
    "n1",
    "GET /v1/kv/?recurse",
    status=200,
    expect=lambda r: [k["Key"] for k in r.json] == ["a", "dir/b", "empty", "lock"],
)
http("n3", "GET /v1/kv/a?raw", status=200, contains="one")
http("n1", "GET /v1/session/info/{sid}", status=200, expect=lambda r: len(r.json) == 1)
http("n1", "GET /v1/catalog/node/ext", status=200, contains="5432")
http("n1", "GET /v1/query/q/execute", status=200, see=lambda v: len(v["Nodes"]))
http("n1", "PUT /v1/kv/after", body="writes go on", status=200, contains="true")
http("n1", "PUT /v1/snapshot", body_from="http.snap", status=200)
http("n1", "GET /v1/kv/after", status=404)
http("n3", "PUT /v1/snapshot", body_from="stale.snap", status=200)
http("n1", "GET /v1/kv/?keys", status=200)

section("restored in a fresh cluster")
# The archive of Consul below has ACLs.
one_server("n2", "two", config={"acl": {"enabled": False}})
http("n2", "PUT /v1/kv/own", body="x", status=200)
shell("n2", "cp {dir}/../n1/cmd.snap {dir}/other.snap", exit=0)
cli("n2", "snapshot restore {dir}/other.snap", exit=0)
http("n2", "GET /v1/kv/?recurse", status=200)
http("n2", "GET /v1/session/list", status=200)
http("n2", "GET /v1/catalog/service/db", status=200)
stop("n2", "KILL")
restart("n2")
wait(http("n2", "GET /v1/kv/a?raw"), until="one", timeout=20)
# After the restore, the server registers its own node in the catalog again.
wait(http("n2", "GET /v1/catalog/node/two"), until="lan_ipv4", timeout=70)
http("n2", "GET /v1/catalog/node/ext", status=200)

section("an archive that a genuine Consul 1.8.7 made")
file("n2", "genuine.snap", data="consul-1.8.7.snap")
cli("n2", "snapshot inspect {dir}/genuine.snap", exit=0)
cli("n2", "snapshot restore {dir}/genuine.snap", exit=0)
http("n2", "GET /v1/kv/?recurse", status=200)
http("n2", "GET /v1/session/list", status=200, unordered=True)
http("n2", "GET /v1/query", status=200, unordered=True)
http("n2", "GET /v1/catalog/node/shop-1", status=200)
http("n2", "GET /v1/health/service/shop", status=200)
http("n2", "GET /v1/catalog/services", status=200)
dns("n2", "shop.service.consul", "SRV")

section("archives that are damaged change nothing")
shell(
    "n1",
    "head -c 200 {dir}/cmd.snap > {dir}/cut.snap; head -c 100 /dev/zero > {dir}/zero.snap; "
    ": > {dir}/empty.snap; echo hello | gzip > {dir}/nottar.snap",
    exit=0,
)
shell(
    "n1",
    "cd {dir}/open && cp state.bin kept && printf x >> state.bin && tar czf ../sum.snap meta.json state.bin SHA256SUMS "
    "&& cp kept state.bin "
    "&& tar czf ../nosums.snap meta.json state.bin && tar czf ../nostate.snap meta.json SHA256SUMS "
    "&& echo x > extra && tar czf ../extra.snap meta.json state.bin SHA256SUMS extra",
    exit=0,
)
# The failing stage is compared, not the wording of gzip and tar errors.
UNPACKING = [
    (
        r"(failed to decompress snapshot|failed to read snapshot metadata|failed reading snapshot): [^)]*",
        r"\1: <reason>",
    ),
    (r'(?<=file missing for )"\S+"', "<one>"),
]
for name in "cut", "zero", "empty", "nottar", "sum", "nosums", "nostate", "extra", "absent":
    cli("n1", f"snapshot inspect {{dir}}/{name}.snap", exit=1, sub=UNPACKING)
for name in "zero", "sum", "absent":
    cli("n1", f"snapshot restore {{dir}}/{name}.snap", exit=1, sub=UNPACKING)
http("n1", "PUT /v1/snapshot", body_from="cut.snap", status=500, text=True, sub=UNPACKING)
http("n1", "PUT /v1/snapshot", body="", status=500, text=True, sub=UNPACKING)
http("n1", "GET /v1/kv/?keys", status=200)
for words in (
    "save",
    "save a b",
    "save {dir}/no/dir.snap",
    "inspect",
    "inspect a b",
    "restore",
    "restore a b",
    "bogus",
):
    cli("n1", "snapshot " + words, sub=[(r"tmp\d+|\.\d+\.unverified", "<tmp>")])

section("without a leader")
kill("n2")
shell("n2", "rm -rf {data}")
start(
    "n2",
    "-server -bootstrap-expect 3 -data-dir {data} -node=two -bind={ip}",
    config={"performance": {"raft_multiplier": 1}},
)
http("n2", "GET /v1/snapshot", status=500, timeout=20, retry=0)
# A server that never had a leader has no snapshot for a stale read either.
http("n2", "GET /v1/snapshot?stale", status=500, timeout=20, retry=0, body_ignored=True)
http("n2", "PUT /v1/snapshot", body="x", status=500, timeout=20)
cli("n2", "snapshot save {dir}/none.snap", exit=1, timeout=20)
