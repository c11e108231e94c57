"""Logins and certificates, which a large job requests all at once when it starts."""

import json
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from bench.agents import Agent, BenchError, Http, Run, Samples, cpu_s, now
from lab.issuer import Issuer
from lab.launcher import wait_for

COUNT, CONNECTIONS = 1_000, 16
ROOT = "7d3f5c1e-9a42-4b68-8e07-2c6b1f4a9d53"
CONFIG = {
    "primary_datacenter": "dc1",
    "acl": {"enabled": True, "default_policy": "allow", "tokens": {"master": ROOT}},
    # The default limit of Consul and Quorate, 50 certificates a second, would hide the cost of signing.
    "connect": {"enabled": True, "ca_config": {"csr_max_per_second": 0}},
}


def measure(case: str, servers: Sequence[Agent], ask: Callable[[Http, int], str]) -> Samples:
    """Sends `COUNT` requests on several connections. Two equal answers fail the run, since each must be newly made."""

    def share(first: int) -> list[str]:
        http = Http(servers[0].address)
        return [ask(http, number) for number in range(first, COUNT, CONNECTIONS)]

    before, start = cpu_s(servers), now()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        answers = {answer for answers in pool.map(share, range(CONNECTIONS)) for answer in answers}
    took, used = now() - start, cpu_s(servers) - before
    if len(answers) != COUNT:
        raise BenchError(f"{case}: {len(answers)} distinct answers")
    yield case, "time, ms", took * 1e3
    yield case, "server CPU, ms", used * 1e3


def identity(run: Run) -> Samples:
    """1,000 logins with an RS256 token and 1,000 certificates of services, on three servers."""
    issuer = Issuer()
    login = {"AuthMethod": "ci", "BearerToken": issuer.sign({"sub": "job", "app": "web"})}
    config = {"JWTValidationPubKeys": [issuer.public_key], "ClaimMappings": {"app": "app"}}
    with run.servers(3, CONFIG) as servers:
        http = servers[0].http
        wait_for("the first token", lambda: http.probe(f"/v1/acl/token/self?token={ROOT}"))
        http.send("PUT", f"/v1/acl/auth-method?token={ROOT}", {"Name": "ci", "Type": "jwt", "Config": config})
        rule = {"AuthMethod": "ci", "BindType": "service", "BindName": "${value.app}"}
        http.send("PUT", f"/v1/acl/binding-rule?token={ROOT}", rule)
        wait_for("the CA", lambda: http.probe("/v1/agent/connect/ca/leaf/first"))
        yield from measure(
            "1,000 logins", servers, lambda http, _: json.loads(http.send("POST", "/v1/acl/login", login))["SecretID"]
        )
        yield from measure(
            "1,000 certificates", servers, lambda http, n: http.get(f"/v1/agent/connect/ca/leaf/s{n}")["CertPEM"]
        )
