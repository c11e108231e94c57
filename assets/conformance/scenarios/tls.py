"""Certificates, HTTPS, and TLS between agents."""

from conformance.steps import (
    banner,
    cli,
    client,
    http,
    kill,
    leader,
    log,
    refuses,
    section,
    shell,
    start,
    wait,
)
from conformance.transport import PLAIN

hosts = 3
transports = [PLAIN]

SERVER = "-server -bootstrap-expect 1 -data-dir {data} -node=one -bind={ip}"
FAST = {"performance": {"raft_multiplier": 1}}
PKI = "{dir}/../n1/pki/"
CA = PKI + "consul-agent-ca.pem"
TRUST = {"ca": "../n1/pki/consul-agent-ca.pem"}
AS_CLI = {**TRUST, "cert": "../n1/pki/dc1-cli-consul-0.pem", "key": "../n1/pki/dc1-cli-consul-0-key.pem"}
LEADER = "GET /v1/status/leader"
WHY = [(r'(Get "https?:[^"]*"): .*', r"\1: <why>")]  # The wording of TLS errors is not compared.


def pair(kind: str) -> dict[str, str]:
    return {
        "ca_file": CA,
        "cert_file": PKI + f"dc1-{kind}-consul-0.pem",
        "key_file": PKI + f"dc1-{kind}-consul-0-key.pem",
    }


section("making certificates")
cli("n1", "tls cert create -server", exit=1)
cli("n1", "tls ca create", exit=0)
cli("n1", "tls ca create", exit=1)
cli("n1", "tls cert create", exit=1)
cli("n1", "tls cert create -server -client", exit=1)
cli("n1", "tls cert create -server", exit=0)
cli("n1", "tls cert create -server", exit=0)
cli("n1", "tls cert create -client", exit=0)
cli("n1", "tls cert create -cli", exit=0)
cli("n1", "tls cert create -server -dc=dc2 -additional-dnsname=api.example.com -additional-ipaddress=10.0.0.1", exit=0)
shell("n1", "ls *.pem")
for name in (
    "consul-agent-ca",
    "dc1-server-consul-1",
    "dc1-client-consul-0",
    "dc1-cli-consul-0",
    "dc2-server-consul-0",
):
    shell(
        "n1",
        f"openssl x509 -in {name}.pem -noout {'-subject' if 'dc' in name else ''} "
        "-ext basicConstraints,keyUsage,extendedKeyUsage,subjectAltName | tr , '\\n' | sed 's/^ *//'",
        sort=True,
    )
    shell(
        "n1",
        f"openssl verify -CAfile consul-agent-ca.pem {name}.pem "
        f"&& openssl x509 -in {name}.pem -noout -checkend $((364 * 86400))",
        exit=0,
    )
shell("n1", "openssl x509 -in dc1-cli-consul-0.pem -noout -checkend $((366 * 86400))", exit=1)
shell("n1", "openssl x509 -in consul-agent-ca.pem -noout -checkend $((1824 * 86400))", exit=0)

# From here on both sides use certificates that Consul made.
MAKE = "{reference} tls ca create; for kind in server client cli; do {reference} tls cert create -$kind; done"
shell("n1", "set -e; mkdir pki; cd pki; " + MAKE, exit=0)
shell("n1", "set -e; mkdir pki/other; cd pki/other; " + MAKE, exit=0)

section("HTTPS beside HTTP")
start("n1", SERVER, config={**FAST, **pair("server"), "ports": {"https": 8501}})
wait(http("n1", LEADER), until='"{ip}:8300"', timeout=20)
banner("n1")
log("n1", ["Started HTTPS server: address=127.0.0.1:8501 network=tcp"])
http("n1", LEADER, tls=TRUST, status=200)
http("n1", LEADER, tls={**TRUST, "name": "server.dc1.consul"}, status=200)
http("n1", LEADER, tls={**TRUST, "name": "elsewhere.example"})
http("n1", LEADER, tls={"ca": "../n1/pki/other/consul-agent-ca.pem"})
http("n1", LEADER, tls={**TRUST, "newest": "TLSv1_1"})
http("n1", "PUT /v1/kv/big", body="x" * 100000, tls=TRUST, status=200)
http("n1", "GET /v1/kv/big?raw", tls=TRUST, status=200, body_ignored=True, expect=lambda r: len(r.text) == 100000)
shell("n1", "curl -s --cacert pki/consul-agent-ca.pem https://localhost:8501/v1/status/leader", exit=0)
HTTPS = {"CONSUL_HTTP_ADDR": "https://localhost:8501"}
cli("n1", "members", env={**HTTPS, "CONSUL_CACERT": "{dir}/pki/consul-agent-ca.pem"}, exit=0)
cli(
    "n1",
    "members",
    env={
        "CONSUL_HTTP_ADDR": "localhost:8501",
        "CONSUL_HTTP_SSL": "true",
        "CONSUL_CACERT": "{dir}/pki/consul-agent-ca.pem",
    },
    exit=0,
)
cli("n1", "members", env=HTTPS, exit=1, sub=WHY)
cli("n1", "members", env={**HTTPS, "CONSUL_HTTP_SSL_VERIFY": "false"}, exit=0)
cli("n1", "members -http-addr=https://localhost:8501 -ca-file=pki/consul-agent-ca.pem", exit=0)
cli("n1", "members -http-addr=https://localhost:8500 -ca-file=pki/consul-agent-ca.pem", exit=1, sub=WHY)
cli("n1", "members", env={**HTTPS, "CONSUL_CACERT": "{dir}/absent.pem"}, exit=1)
kill("n1")

section("HTTPS alone, with client certificates")
start(
    "n1",
    SERVER,
    config={
        **FAST,
        **pair("server"),
        "verify_incoming": True,
        "verify_outgoing": True,
        "ports": {"http": -1, "https": 8501},
    },
    wait=False,
)
wait(http("n1", LEADER, tls=AS_CLI), until='"{ip}:8300"', timeout=20)
banner("n1")
http("n1", LEADER, may_fail=True)
http("n1", LEADER, tls=TRUST)
http(
    "n1",
    LEADER,
    tls={**TRUST, "cert": "../n1/pki/other/dc1-cli-consul-0.pem", "key": "../n1/pki/other/dc1-cli-consul-0-key.pem"},
)
http(
    "n1",
    "GET /v1/agent/self",
    tls=AS_CLI,
    status=200,
    see=lambda v: {k: x for k, x in v["DebugConfig"].items() if k.startswith(("Verify", "TLSMin", "HTTPSPort"))},
)
SHOWN = {
    "CONSUL_CACERT": "{dir}/pki/consul-agent-ca.pem",
    "CONSUL_CLIENT_CERT": "{dir}/pki/dc1-cli-consul-0.pem",
    "CONSUL_CLIENT_KEY": "{dir}/pki/dc1-cli-consul-0-key.pem",
}
cli("n1", "members", env={**HTTPS, **SHOWN}, exit=0)
cli("n1", "members", env={**HTTPS, "CONSUL_CACERT": SHOWN["CONSUL_CACERT"]}, exit=1, sub=WHY)
cli("n1", "members", exit=1)
cli(
    "n1",
    "operator raft list-peers -http-addr=https://localhost:8501 -ca-file=pki/consul-agent-ca.pem "
    "-client-cert=pki/dc1-cli-consul-0.pem -client-key=pki/dc1-cli-consul-0-key.pem",
    exit=0,
)
kill("n1")

section("invalid settings")
for change in (
    {"cert_file": "{dir}/absent.pem"},
    {"ca_file": "{dir}/absent.pem"},
    {"key_file": PKI + "dc1-cli-consul-0-key.pem"},
    {"ca_file": "", "verify_incoming": True},
    {"ca_file": "", "verify_outgoing": True},
    {"cert_file": "", "key_file": "", "verify_incoming": True},
):
    refuses(
        "n1",
        SERVER,
        config={**FAST, **pair("server"), "ports": {"https": 8501}, **change},
        timeout=6,
        title=f"refuses {change}".replace(PKI, ""),
    )
    shell("n1", "rm -rf {data}")

section("mutual TLS between agents")
STRICT = {"verify_incoming": True, "verify_outgoing": True, "verify_server_hostname": True}
for host, node in (("n1", "one"), ("n2", "two")):
    start(
        host,
        f"-server -bootstrap-expect 2 -data-dir {{data}} -node={node} -bind={{ip}} "
        "-retry-join={n1} -retry-join={n2} -retry-interval=1s",
        config={**FAST, **pair("server"), **STRICT},
    )
leader("n1", servers=["n1", "n2"])
client("n3", "three", config={**pair("client"), **STRICT})
http("n3", "PUT /v1/kv/k", body="v", status=200)
http("{f1}", "GET /v1/kv/k?raw", status=200, contains="v")
cli("n3", "members", exit=0)
http("n3", "GET /v1/catalog/nodes", status=200, see=lambda v: [n["Node"] for n in v])
kill("n3")

section("servers refuse clients without a certificate of their CA")
for what, tls in (
    ("none", {}),
    (
        "other",
        {
            **pair("client"),
            "cert_file": PKI + "other/dc1-client-consul-0.pem",
            "key_file": PKI + "other/dc1-client-consul-0-key.pem",
            "verify_outgoing": True,
        },
    ),
):
    start(
        "n3",
        "-data-dir {data} -node=three -bind={ip} -retry-join={n1}",
        config=tls,
        title="start n3 with certificate: " + what,
    )
    wait(cli("n3", "members"), until=lambda r: r.text.count("alive") == 3, timeout=20)
    http("n3", "GET /v1/catalog/nodes", status=500, body_ignored=True)
    http("n3", "GET /v1/kv/k", status=500, body_ignored=True)
    kill("n3")
kill("n1")
kill("n2")

section("reload")
shell(
    "n1",
    "rm -rf {data} && mkdir live && cp pki/dc1-server-consul-0.pem live/cert.pem "
    "&& cp pki/dc1-server-consul-0-key.pem live/key.pem",
    exit=0,
)
start(
    "n1",
    SERVER,
    config={
        **FAST,
        "ca_file": CA,
        "cert_file": "{dir}/live/cert.pem",
        "key_file": "{dir}/live/key.pem",
        "ports": {"https": 8501},
    },
)
wait(http("n1", LEADER), until='"{ip}:8300"', timeout=20)
NEW = {**TRUST, "name": "new.example"}
shell(
    "n1",
    "cd pki && {reference} tls cert create -server -additional-dnsname=new.example "
    "&& cp dc1-server-consul-1.pem ../live/cert.pem && cp dc1-server-consul-1-key.pem ../live/key.pem",
    exit=0,
)
http("n1", LEADER, tls=NEW, retry=0)
cli("n1", "reload", exit=0)
http("n1", LEADER, tls=NEW, status=200)
shell("n1", "cp pki/dc1-cli-consul-0-key.pem live/key.pem", exit=0)
cli("n1", "reload", exit=1, title="reload with the wrong key")
http("n1", LEADER, tls=NEW, status=200)
kill("n1")

section("auto_encrypt")
shell("n1", "rm -rf {data}")
shell("n2", "rm -rf {data}")
start("n1", SERVER, config={**FAST, **pair("server"), **STRICT, "auto_encrypt": {"allow_tls": True}})
wait(http("n1", LEADER), until='"{ip}:8300"', timeout=20)
start(
    "n2",
    "-data-dir {data} -node=two -bind={ip} -retry-join={n1}",
    config={"ca_file": CA, "verify_outgoing": True, "verify_server_hostname": True, "auto_encrypt": {"tls": True}},
    timeout=40,
)
banner("n2")
wait(http("n1", "GET /v1/catalog/node/two"), until="lan_ipv4", timeout=30)
http("n2", "PUT /v1/kv/k", body="v", status=200)
http("n2", "GET /v1/kv/k?raw", status=200, contains="v")
refuses("n3", "-server -data-dir {data} -node=x -bind={ip}", config={"auto_encrypt": {"tls": True}}, timeout=6)
refuses("n3", "-data-dir {data} -node=x -bind={ip}", config={"auto_encrypt": {"allow_tls": True}}, timeout=6)
