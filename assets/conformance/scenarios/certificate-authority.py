"""The built-in CA: roots, certificates of services, its configuration, and a rotation."""

from functools import partial
from typing import Any

from conformance import steps
from conformance.steps import blocking, cli, client, one_server, section, shell, wait

hosts = 2

# Consul 1.8.7 does not set X-Consul-KnownLeader for the CA roots, so that header is not compared.
http = partial(steps.http, ignore_headers=["x-consul-knownleader", "x-cache", "age"])

CONNECT = {"connect": {"enabled": True, "ca_config": {"cluster_id": "11111111-2222-3333-4444-555555555555"}}}
RANDOM = ["ActiveRootID", "ID", "SigningKeyID", "RootCert", "SerialNumber", "IntermediateCerts.*", "Name"]
LEAF = ["SerialNumber", "CertPEM", "PrivateKeyPEM"]
API = "curl -sf http://127.0.0.1:8500/v1"
CONFIG = {"LeafCertTTL": "48h", "IntermediateCertTTL": "8760h", "RotationPeriod": "2160h"}


def verifies(service: str, root: str) -> None:
    """Requires that the service's certificate chain leads to the CA certificate in the file `root`."""
    shell(
        "n2",
        f"{API}/agent/connect/ca/leaf/{service} | jq -r .CertPEM > leaf.pem; "
        f"openssl verify -CAfile {root} -untrusted leaf.pem leaf.pem",
        exit=0,
    )


one_server(config=CONNECT)
client("n2", "two", config={"connect": {"enabled": True}})

section("roots and leaves")
wait(http("n2", "GET /v1/connect/ca/roots"), until="BEGIN CERTIFICATE")
http("n2", "GET /v1/connect/ca/roots", status=200, ignore=RANDOM)
http("n2", "GET /v1/agent/connect/ca/roots", status=200, ignore=RANDOM)
http("n2", "GET /v1/agent/connect/ca/leaf/web", status=200, ignore=LEAF, header_names=["x-cache"], ignore_headers=[])
http("n2", "GET /v1/agent/connect/ca/leaf/web", status=200, ignore=LEAF, header_names=["x-cache"], ignore_headers=[])
shell("n2", f"{API}/connect/ca/roots | jq -r '.Roots[0].RootCert' > first.pem", exit=0)
verifies("web", "first.pem")
shell(
    "n2",
    "openssl x509 -in leaf.pem -noout -ext subjectAltName,keyUsage,extendedKeyUsage,basicConstraints",
    exit=0,
    sort=True,
)

section("configuration")
INVALID: dict[str, dict[str, Any]] = {
    "a short lifetime": {"LeafCertTTL": "1m"},
    "a long lifetime": {"LeafCertTTL": "9000h"},
    "an unknown type of key": {"PrivateKeyType": "x", "PrivateKeyBits": 256},
}
for title, config in INVALID.items():
    http(
        "n2",
        "PUT /v1/connect/ca/configuration",
        {"Provider": "consul", "Config": CONFIG | config},
        title=title,
        status=500,
        body_ignored=True,
    )
http("n2", "PUT /v1/connect/ca/configuration", {"Provider": "consul", "Config": CONFIG}, status=200)
http("n2", "GET /v1/connect/ca/configuration", status=200)
cli("n2", "connect ca get-config", exit=0, json=True)

section("rotation")
ROTATE = """openssl ecparam -name prime256v1 -genkey -noout > key.pem
jq -n --rawfile key key.pem '.Provider = "consul" | .Config.PrivateKey = $key |
.Config.LeafCertTTL = "48h" | .Config.IntermediateCertTTL = "8760h"' > ca.json"""
shell("n2", ROTATE, exit=0)
http("n2", "GET /v1/connect/ca/roots", ignore=RANDOM, save={"roots": "header:X-Consul-Index"})
blocking(
    http(
        "n2",
        "GET /v1/connect/ca/roots?index={roots}&wait=10s",
        see=lambda it: sorted(root["Active"] for root in it["Roots"]),
    ),
    trigger=cli("n2", "connect ca set-config -config-file ca.json", exit=0),
)
shell("n2", f"{API}/connect/ca/roots | jq -r '.Roots[] | select(.Active).RootCert' > second.pem", exit=0)
verifies("db", "first.pem")
verifies("db", "second.pem")
