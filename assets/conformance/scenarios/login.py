"""Auth methods, binding rules, login and logout, through a client."""

from typing import Any

from conformance.steps import Step, cli, client, file, http, one_server, section, wait
from lab.issuer import Issuer

hosts = 2

ROOT = "7d3f5c1e-9a42-4b68-8e07-2c6b1f4a9d53"
ABSENT = "11111111-2222-3333-4444-555555555555"
ACL = {"enabled": True, "default_policy": "deny", "tokens": {"master": ROOT, "agent": ROOT}}
ISSUER = Issuer()
CONFIG = {
    "JWTValidationPubKeys": [ISSUER.public_key],
    "BoundIssuer": "ci",
    "BoundAudiences": ["consul.io"],
    "ClaimMappings": {"app": "app", "/meta/team": "team"},
    "ListClaimMappings": {"groups": "groups"},
}
METHOD = {"Name": "ci", "Type": "jwt", "Description": "d", "MaxTokenTTL": "1h", "Config": CONFIG}
RULE = {"AuthMethod": "ci", "Selector": "value.team == a", "BindType": "service", "BindName": "${value.app}"}
CLAIMS: dict[str, object] = {"iss": "ci", "aud": "consul.io", "sub": "job", "app": "Web", "meta": {"team": "a"}}


def ask(request: str, body: object = None, token: str = ROOT, **more: Any) -> Step:
    return http("n2", request, body=body, token=token, **more)


def login(title: str, bearer: str, **more: Any) -> None:
    http(
        "n2",
        "POST /v1/acl/login",
        {"AuthMethod": "ci", "BearerToken": bearer, "Meta": {"job": "7"}},
        title=title,
        **more,
    )


one_server(config={"primary_datacenter": "dc1", "acl": ACL}, token=ROOT)
client("n2", "two", config={"primary_datacenter": "dc1", "acl": ACL}, token=ROOT)
wait(ask("GET /v1/acl/token/self"), until="SecretID")

section("auth methods")
# Quorate has one index for all ACL tables, so X-Consul-Index is not compared.
ask("GET /v1/acl/auth-methods", status=200, ignore_headers=["x-consul-index"])
ask("GET /v1/acl/auth-method/ci", status=404, header_names=[])
INVALID: dict[str, dict[str, Any]] = {
    "no name": {"Name": ""},
    "a bad name": {"Name": "a b"},
    "an unknown type": {"Type": "x"},
    "no keys": {"Config": {}},
    "a short lifetime": {"MaxTokenTTL": "1s"},
    "an unknown locality": {"TokenLocality": "x"},
    "an unknown algorithm": {"Config": CONFIG | {"JWTSupportedAlgs": ["none"]}},
}
for title, change in INVALID.items():
    ask("PUT /v1/acl/auth-method", METHOD | change, title=f"a method with {title}", status=500)
http("n2", "PUT /v1/acl/auth-method", METHOD, status=403)
ask("PUT /v1/acl/auth-method", METHOD, status=200)
ask("PUT /v1/acl/auth-method/ci", METHOD | {"Type": "kubernetes"}, title="another type", status=500)
ask("PUT /v1/acl/auth-method/ci", METHOD | {"DisplayName": "CI"}, status=200)
ask("GET /v1/acl/auth-method/ci", status=200)
ask("GET /v1/acl/auth-methods", status=200, see=lambda methods: [it["DisplayName"] for it in methods])

section("binding rules")
for title, change in {
    "no method": {"AuthMethod": ""},
    "an unknown method": {"AuthMethod": "x"},
    "an unknown type": {"BindType": "x"},
    "no name": {"BindName": ""},
    "an unknown variable": {"BindName": "${value.x}"},
    "a bad name": {"BindName": "a b"},
}.items():
    ask("PUT /v1/acl/binding-rule", RULE | change, title=f"a rule with {title}", status=500)
login("no rule yet", ISSUER.sign(CLAIMS), status=403)
ask("PUT /v1/acl/binding-rule", RULE, status=200, save={"rule": "ID"})
ask("PUT /v1/acl/binding-rule/{rule}", RULE | {"Description": "d"}, status=200)
ask("PUT /v1/acl/role", {"Name": "ops"}, status=200)
ask("PUT /v1/acl/binding-rule", RULE | {"Selector": "ops in list.groups", "BindType": "role", "BindName": "ops"})
ask("GET /v1/acl/binding-rule/{rule}", status=200)
ask(f"GET /v1/acl/binding-rule/{ABSENT}", status=404, header_names=[])
ask("GET /v1/acl/binding-rules?authmethod=ci", status=200, unordered=True)

section("refused logins")
login("no token", "", status=500)
login("another key", Issuer().sign(CLAIMS), status=500)
login("another issuer", ISSUER.sign(CLAIMS | {"iss": "x"}), status=500)
login("another audience", ISSUER.sign(CLAIMS | {"aud": "x"}), status=500)
login("expired", ISSUER.sign(CLAIMS | {"iat": 1000, "nbf": 1000, "exp": 2000}), status=500)
login("no rule matches", ISSUER.sign(CLAIMS | {"meta": {"team": "b"}}), status=403)
login("a claim that is no name", ISSUER.sign(CLAIMS | {"app": 'a" or "b'}), status=500)
login("unsigned", ISSUER.sign(CLAIMS, "none").rpartition(".")[0] + ".", status=500, body_ignored=True)
http("n2", "POST /v1/acl/login", {"AuthMethod": "x", "BearerToken": "x"}, status=403)

section("login and logout")
login("a service and a role", ISSUER.sign(CLAIMS | {"groups": ["ops"]}), status=200, save={"token": "SecretID"})
ask("GET /v1/acl/token/self", token="{token}", status=200)
ask("PUT /v1/agent/service/register", {"Name": "web"}, token="{token}", status=200)
ask("PUT /v1/agent/service/register", {"Name": "db"}, token="{token}", status=403)
ask("GET /v1/acl/tokens?authmethod=ci", status=200, see=lambda tokens: [it["Description"] for it in tokens])
ask("POST /v1/acl/logout", status=403)
ask("POST /v1/acl/logout", token="{token}", status=200)
ask("GET /v1/acl/tokens?authmethod=ci", status=200)

section("commands")
file("n2", "bearer", ISSUER.sign(CLAIMS))
cli("n2", "acl auth-method list", token=ROOT, exit=0)
cli("n2", "acl binding-rule read -id {rule}", token=ROOT, exit=0)
cli("n2", "login -method ci -bearer-token-file bearer -token-sink-file sink", exit=0)
cli("n2", "logout -token-file sink", exit=0)
cli("n2", "login -method ci -bearer-token-file bearer -token-sink-file sink", exit=0)
cli("n2", "acl auth-method delete -name ci", token=ROOT, exit=0)
ask("GET /v1/acl/binding-rules", status=200)
ask("GET /v1/acl/tokens?authmethod=ci", status=200)
