"""Traefik builds routes from the catalog and from the key-value store."""

import sys
from functools import partial
from typing import Any

from lab.http_client import fetch
from stack.agents import ADDRESS, WITH_ACL, api, put_key, start_cluster
from stack.steps import CLIENT, CLUSTER, WAIT_SECONDS, expect, http, start, step, wait, write

RULES = """
key_prefix "traefik" { policy = "read" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }
"""
BACKENDS = {"one": 8081, "two": 8082}
WATCHING, POLLING, KEYS, CONNECT = 9001, 9002, 9003, 9004


def start_traefik(port: int, providers: dict[str, Any]) -> None:
    config = {
        "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
        "entryPoints": {"web": {"address": f"{CLIENT}:{port}"}},
        "providers": providers | {"providersThrottleDuration": "100ms"},
    }
    # Traefik reads the JSON from a .yml file, since JSON is valid YAML.
    start(f"traefik-{port}", "traefik", "--configFile", write(f"traefik-{port}.yml", config))


def answering(port: int) -> set[str]:
    """Returns the backends that answer a few requests, which Traefik sends to each in turn."""
    return {http("GET", f"http://{CLIENT}:{port}/name", headers={"Host": "web.test"}) for _ in range(6)}


def run() -> None:
    start_cluster(WITH_ACL | {"connect": {"enabled": True}})

    with step("two instances of a service are registered", is_needed=True):
        token = CLUSTER.create_token("traefik", RULES)
        tags = ["traefik.enable=true", "traefik.http.routers.web.rule=Host(`web.test`)"]
        for name, port in BACKENDS.items():
            write(f"{name}/name", name)
            start(name, sys.executable, "-m", "http.server", "--bind", CLIENT, "--directory", name, str(port))
            check = {"TTL": "1h", "Status": "passing"}
            api(
                "PUT", "agent/service/register", {"ID": name, "Name": "web", "Port": port, "Tags": tags, "Check": check}
            )

    catalog = {"endpoint": {"address": ADDRESS, "token": token}, "exposedByDefault": False}
    modes: list[tuple[str, int, dict[str, Any]]] = [
        ("watch", WATCHING, {"watch": True, "refreshInterval": "1h"}),
        ("cache and stale", POLLING, {"cache": True, "stale": True, "refreshInterval": "1s"}),
    ]
    for mode, port, options in modes:
        with step(f"with {mode}, requests reach both instances"):
            start_traefik(port, {"consulCatalog": catalog | options})
            wait(partial(answering, port), {"one", "two"})

        with step(f"with {mode}, a critical instance gets none until it recovers"):
            api("PUT", "agent/check/fail/service:one")
            wait(partial(answering, port), {"two"})
            api("PUT", "agent/check/pass/service:one")
            wait(partial(answering, port), {"one", "two"})

    with step("Traefik's query for the services is in the agent's cache"):
        # The request is sent only once, because a second one would hit the cache entry of the first.
        url = f"http://{ADDRESS}/v1/catalog/services?cached&stale"
        response = fetch("GET", url, token=token, timeout_s=WAIT_SECONDS).checked()
        expect(response.headers["X-Cache"], "HIT")

    with step("with connectAware, a request reaches a native service by mutual TLS"):
        leaf, roots = api("GET", "agent/connect/ca/leaf/native"), api("GET", "connect/ca/roots")["Roots"]
        files = ["-cert", write("native.crt", leaf["CertPEM"]), "-key", write("native.key", leaf["PrivateKeyPEM"])]
        files += ["-CAfile", write("root.crt", roots[0]["RootCert"])]
        start(
            "native",
            "openssl",
            "s_server",
            "-www",
            "-Verify",
            "2",
            "-verify_return_error",
            "-accept",
            f"{CLIENT}:8443",
            *files,
        )
        tags = [
            "traefik.enable=true",
            "traefik.consulcatalog.connect=true",
            "traefik.http.routers.native.rule=Host(`native.test`)",
        ]
        api(
            "PUT", "agent/service/register", {"Name": "native", "Port": 8443, "Tags": tags, "Connect": {"Native": True}}
        )
        endpoint = {
            "address": ADDRESS,
            "token": CLUSTER.create_token("mesh", RULES + 'service "traefik" { policy = "write" }'),
        }
        start_traefik(
            CONNECT, {"consulCatalog": catalog | {"endpoint": endpoint, "connectAware": True, "refreshInterval": "1s"}}
        )
        wait(
            lambda: "/svc/traefik" in http("GET", f"http://{CLIENT}:{CONNECT}/", headers={"Host": "native.test"}), True
        )

    server = "traefik/http/services/web/loadbalancer/servers/0/url"
    with step("keys define a route", is_needed=True):
        put_key("traefik/http/routers/web/rule", "Host(`web.test`)")
        put_key("traefik/http/routers/web/service", "web")
        put_key(server, f"http://{CLIENT}:{BACKENDS['one']}")
        start_traefik(KEYS, {"consul": {"endpoints": [ADDRESS], "token": token}})
        wait(lambda: answering(KEYS), {"one"})

    with step("a changed key moves the route"):
        put_key(server, f"http://{CLIENT}:{BACKENDS['two']}")
        wait(lambda: answering(KEYS), {"two"})
