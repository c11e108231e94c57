"""Prometheus finds targets in the catalog, and scrapes the agent."""

from functools import partial
from typing import Any
from urllib.parse import urlencode

from stack.agents import ADDRESS, WITH_ACL, api, start_cluster
from stack.steps import CLIENT, CLUSTER, SERVER, expect, http, start, step, wait, write

PROMETHEUS = f"{CLIENT}:9090"
RULES = """
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }
"""


def configuration(token: str) -> dict[str, Any]:
    discovery = {"server": ADDRESS, "token": token, "refresh_interval": "1s"}
    copied = {"tags": "tags", "team": "service_metadata_team", "node": "node", "dc": "dc", "health": "health"}
    services = {
        "job_name": "services",
        "consul_sd_configs": [discovery | {"tags": ["metrics", "live"], "node_meta": {"rack": "a"}}],
        "relabel_configs": [
            {"source_labels": [f"__meta_consul_{source}"], "target_label": label} for label, source in copied.items()
        ],
    }
    servers = {
        "job_name": "servers",
        "metrics_path": "/v1/agent/metrics",
        "params": {"format": ["prometheus"]},
        "authorization": {"credentials": token},
        "consul_sd_configs": [discovery | {"services": ["consul"]}],
        "relabel_configs": [
            {"source_labels": ["__meta_consul_address"], "target_label": "__address__", "replacement": "$1:8500"}
        ],
    }
    return {"global": {"scrape_interval": "2s"}, "scrape_configs": [services, servers]}


def targets(job: str) -> list[Any]:
    active = http("GET", f"http://{PROMETHEUS}/api/v1/targets")["data"]["activeTargets"]
    return [target for target in active if target["scrapePool"] == job]


def labels(name: str) -> list[str]:
    return sorted(target["labels"][name] for target in targets("services"))


def instances(query: str) -> list[str]:
    result = http("GET", f"http://{PROMETHEUS}/api/v1/query?{urlencode({'query': query})}")["data"]["result"]
    return [series["metric"]["instance"] for series in result]


def register(name: str, port: int, tags: list[str]) -> None:
    check = {"TTL": "1h", "Status": "passing"}
    service = {"Name": name, "Port": port, "Tags": tags, "Meta": {"team": "shop"}, "Check": check}
    api("PUT", "agent/service/register", service)


def run() -> None:
    telemetry = {"prometheus_retention_time": "10m", "disable_hostname": True}
    start_cluster(WITH_ACL | {"telemetry": telemetry, "node_meta": {"rack": "a"}})

    with step("only the service with both tags on a node of the rack is a target", is_needed=True):
        register("web", 8081, ["metrics", "live"])
        register("staging", 8082, ["metrics"])
        service = {"Service": "web", "Port": 8083, "Tags": ["metrics", "live"]}
        api(
            "PUT", "catalog/register", {"Node": "far", "Address": SERVER, "NodeMeta": {"rack": "b"}, "Service": service}
        )
        file = write("prometheus.yml", configuration(CLUSTER.create_token("prometheus", RULES)))
        start("prometheus", "prometheus", f"--config.file={file}", f"--web.listen-address={PROMETHEUS}")
        wait(lambda: labels("instance"), [f"{CLIENT}:8081"])

    with step("the target has the labels of its service and node"):
        found = [labels(name) for name in ("tags", "team", "node", "dc", "health")]
        expect(found, [[",metrics,live,"], ["shop"], ["client"], ["dc1"], ["passing"]])

    with step("a failed check changes the label of health"):
        api("PUT", "agent/check/fail/service:web")
        wait(lambda: labels("health"), ["critical"])

    with step("targets follow registration and deregistration"):
        register("db", 8084, ["metrics", "live"])
        api("PUT", "agent/service/deregister/web")
        wait(lambda: labels("instance"), [f"{CLIENT}:8084"])

    with step("the server is found and scraped"):
        wait(lambda: [(target["health"], target["lastError"]) for target in targets("servers")], [("up", "")])

    with step("a gauge, a counter and a summary of the server can be queried"):
        for metric in "consul_autopilot_healthy", "consul_raft_apply", "consul_raft_commitTime_count":
            wait(partial(instances, f"{metric} > 0"), [f"{SERVER}:8500"])
