"""The parts of a host that both programs accept: files, flags, and what an agent makes of them.

Paths are relative to the agent's working directory. A file in `flags` has flags by name, so that it is edited as JSON.
"""

from dataclasses import dataclass, field
from typing import Any

ROOT_TOKEN = "aaaaaaaa-0000-4000-8000-000000000001"
NODE_ID = "bbbbbbbb-0000-4000-8000-000000000001"
GOSSIP_KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
SHORT_GOSSIP_KEY = "cg8StVXbQJ0gPvMd9o7yrg=="
SINK_PORT = 9000
SINK = f"127.0.0.1:{SINK_PORT}"
SOCKET = "run/http.sock"
RESET_FILE = "data/acl-bootstrap-reset"
KEYRING = "data/serf/local.keyring"
OLD_LOGS = tuple(f"log/consul-160000000{number}123456789.log" for number in range(4))
HANDLER = '#!/bin/sh\ncat >"out/.$1" && mv "out/.$1" "out/$1"\n'
DIRECTORIES = ("conf", "flags", "data", "run", "log", "out", "tls")


@dataclass(frozen=True)
class Feature:
    # The feature's files by path. A text is written as it is, and any other value as JSON.
    files: dict[str, Any] = field(default_factory=dict)
    # Paths besides `files` that a case may edit, even before the first start.
    uses: tuple[str, ...] = ()
    # Paths to edit once an agent has run.
    leaves: tuple[str, ...] = ()
    # Paths that only Consul writes, which a case may edit when Quorate takes over from Consul.
    consul_leaves: tuple[str, ...] = ()
    # Paths and bodies of the PUT requests after the first start.
    writes: tuple[tuple[str, Any], ...] = ()
    # The number of watches that call a handler after a start.
    handlers: int = 0
    needs: tuple[str, ...] = ()
    excludes: tuple[str, ...] = ()


def conf(name: str, **settings: Any) -> dict[str, Any]:
    return {f"conf/{name}.json": settings}


def flags(name: str, **values: Any) -> dict[str, Any]:
    return {f"flags/{name}.json": {flag.replace("_", "-"): value for flag, value in values.items()}}


# Settings that a case never edits, because without them it would only wait.
FIXED = {"bind_addr": "127.0.0.1", "disable_update_check": True, "performance": {"raft_multiplier": 1}}
FIXED_FOR_SERVERS = {"server": True, "bootstrap": True}

WEB = {
    "id": "web-1",
    "name": "web",
    "tags": ["v1", "blue"],
    "address": "10.0.0.7",
    "port": 80,
    "meta": {"team": "shop"},
    "weights": {"passing": 3, "warning": 1},
    "enable_tag_override": False,
    "tagged_addresses": {"wan": {"address": "192.0.2.7", "port": 8080}},
    "check": {"ttl": "1h", "status": "passing", "notes": "by the application"},
}
CHECKS = [
    {"id": "page", "name": "Page", "http": f"http://{SINK}/check", "method": "GET", "interval": "1h", "timeout": "5s"},
    {"id": "port", "name": "Port", "tcp": SINK, "interval": "1h", "success_before_passing": 2},
    {"id": "job", "name": "Job", "args": ["true"], "interval": "1h"},
    {"id": "beat", "name": "Beat", "ttl": "1h", "status": "warning"},
]
PROGRAM_WATCHES = [
    {"type": "key", "key": "app/color", "stale": True, "args": ["./handler", "key"]},
    {"type": "keyprefix", "prefix": "app/", "handler_type": "script", "handler": "./handler prefix"},
    {"type": "service", "service": "none", "tag": ["v1"], "passingonly": True, "args": ["./handler", "service"]},
]
HTTP_WATCH = {
    "type": "key",
    "key": "app/color",
    "handler_type": "http",
    "http_handler_config": {
        "path": f"http://{SINK}/watch",
        "method": "PUT",
        "header": {"X-Team": ["shop"]},
        "timeout": "30s",
        "tls_skip_verify": False,
    },
}
COLOR = ("kv/app/color", "blue")

FEATURES = {
    "base": Feature(
        conf("base", node_name="one", datacenter="fra", data_dir="data", log_level="info"),
        uses=("conf", "data"),
        leaves=("data/node-id", "data/serf", "data/serf/local.snapshot"),
    ),
    "server": Feature(leaves=("data/raft",), excludes=("join",)),
    "flags": Feature(flags("flags", node="two", client="127.0.0.1", domain="consul", node_meta=["rack:r1"], ui=True)),
    "id-flag": Feature(flags("id-flag", node_id=NODE_ID), leaves=("data/node-id",)),
    "id": Feature(conf("id", node_id=NODE_ID, disable_host_node_id=True), leaves=("data/node-id",)),
    "meta": Feature(conf("meta", node_meta={"zone": "a"}, advertise_addr="127.0.0.1", advertise_addr_wan="127.0.0.9")),
    "key-flag": Feature(flags("key-flag", encrypt=SHORT_GOSSIP_KEY), leaves=(KEYRING,)),
    "key": Feature(conf("key", encrypt=GOSSIP_KEY, encrypt_verify_incoming=True), leaves=(KEYRING,)),
    "ports": Feature(conf("ports", ports={"http": 8510, "dns": 8610, "serf_lan": 8311}, client_addr="127.0.0.1")),
    "join": Feature(conf("join", retry_join=["127.0.0.1:1"], retry_interval="30s", rejoin_after_leave=True)),
    "signals": Feature(conf("signals", leave_on_terminate=False, reconnect_timeout="24h", check_update_interval="1m")),
    "limits": Feature(conf("limits", limits={"http_max_conns_per_client": 100, "rpc_max_burst": 500})),
    "telemetry": Feature(
        conf("telemetry", telemetry={"prometheus_retention_time": "1m", "prefix_filter": ["+consul.raft"]})
    ),
    "http": Feature(
        conf("http", http_config={"response_headers": {"X-Team": "shop"}, "allow_write_http_from": ["127.0.0.0/8"]})
    ),
    "dns": Feature(
        conf("dns", recursors=["127.0.0.1:1"], dns_config={"service_ttl": {"*": "5s"}, "only_passing": True}),
        needs=("server",),
    ),
    "socket": Feature(
        conf("socket", addresses={"http": f"127.0.0.1 unix://{SOCKET}"}, unix_sockets={"mode": "0660"}),
        uses=("run",),
        leaves=(SOCKET,),
    ),
    "pid": Feature(conf("pid", pid_file="run/pid"), uses=("run",), leaves=("run/pid",)),
    "logs": Feature(
        conf("logs", log_file="log/consul.log", log_rotate_bytes=200, log_rotate_max_files=2)
        | dict.fromkeys(OLD_LOGS, "an old line\n"),
        uses=("log",),
    ),
    "log-folder": Feature(
        flags("log-folder", log_file="log/", log_rotate_bytes=200, log_rotate_max_files=2)
        | dict.fromkeys(OLD_LOGS, "an old line\n"),
    ),
    "https": Feature(
        conf("https", ports={"https": 8443}, tls_min_version="tls12")
        | conf("certificate", ca_file="tls/ca.pem", cert_file="tls/cert.pem", key_file="tls/key.pem"),
        uses=("tls/ca.pem", "tls/cert.pem", "tls/key.pem"),
    ),
    "service": Feature(conf("service", service=WEB)),
    "checks": Feature(conf("checks", checks=CHECKS, enable_local_script_checks=True)),
    "registered": Feature(
        writes=(
            ("agent/service/register", {"Name": "db", "Port": 5432, "Tags": ["main"], "Check": {"TTL": "1h"}}),
            ("agent/check/pass/service:db", None),
        ),
        consul_leaves=("data/services", "data/services/*", "data/checks/[0-9a-f]*", "data/checks/state/*"),
    ),
    "watches": Feature(conf("watches", watches=PROGRAM_WATCHES), writes=(COLOR,), handlers=3, needs=("server",)),
    "webhook": Feature(conf("webhook", watches=[HTTP_WATCH]), writes=(COLOR,), handlers=1, needs=("server",)),
    "acl": Feature(
        conf("acl", acl={"enabled": True, "tokens": {"master": ROOT_TOKEN}}),
        needs=("server",),
    ),
    "tokens": Feature(
        conf("tokens", acl={"enable_token_persistence": True}),
        writes=tuple((f"agent/token/{kind}", {"Token": ROOT_TOKEN}) for kind in ("default", "agent", "replication")),
        leaves=("data/acl-tokens.json",),
        needs=("server", "acl"),
    ),
    "reset": Feature(leaves=(RESET_FILE,), needs=("server", "acl")),
}
