"""Three servers and a client on loopback addresses, and the state that they are filled with."""

import base64
import itertools
import json
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from lab.http_client import Client, fetch
from lab.launcher import Launcher, wait_for

KEY = base64.b64encode(bytes(range(32))).decode()
HOSTS = {"one": "127.0.31.1", "two": "127.0.31.2", "three": "127.0.31.3", "edge": "127.0.31.4"}
SERVERS = ["one", "two", "three"]
# The requests whose answers must be the same before and after an upgrade, each with the agent to ask.
REQUESTS = [
    ("one", "/v1/kv/?recurse"),
    ("one", "/v1/catalog/nodes"),
    ("one", "/v1/catalog/services"),
    ("one", "/v1/catalog/service/web"),
    ("one", "/v1/catalog/service/printer"),
    ("one", "/v1/catalog/node/edge"),
    ("one", "/v1/health/service/web"),
    ("one", "/v1/health/node/edge"),
    ("one", "/v1/health/node/outside"),
    ("edge", "/v1/agent/services"),
    ("edge", "/v1/agent/checks"),
    ("one", "/v1/operator/autopilot/configuration"),
    ("one", "/v1/operator/keyring"),
]
# Releases after the first also hold ACLs, sessions, locks, prepared queries and proxies, and run with default deny.
FIRST_RELEASE = "a8fd702"
ROOT, READER = "0a0a0a0a-1111-4222-8333-444444444444", "0b0b0b0b-1111-4222-8333-444444444444"
TOKENS = {"master": ROOT, "agent": ROOT}
ACL = {"enabled": True, "default_policy": "deny", "enable_token_persistence": True, "tokens": TOKENS}
LATER_REQUESTS = [
    ("one", "/v1/acl/tokens"),
    ("one", "/v1/acl/policies"),
    ("one", "/v1/acl/roles"),
    ("one", "/v1/acl/policy/name/read-many"),
    ("one", "/v1/session/list"),
    ("one", "/v1/query"),
    ("one", "/v1/query/geo-web/explain"),
    ("one", "/v1/catalog/node/outside"),
    ("one", "/v1/catalog/service/batch-proxy"),
    ("one", "/v1/kv/locks/held"),
    ("edge", f"/v1/kv/?keys&token={READER}"),
]
# Later releases also hold auth methods, binding rules, templated policies, the CA and services with several ports.
BEFORE_LOGIN = {FIRST_RELEASE, "5711484"}
LOGIN_REQUESTS = [
    ("one", "/v1/acl/auth-method/jobs-snapshot"),
    ("one", "/v1/acl/auth-method/jobs-log"),
    ("one", "/v1/acl/binding-rules"),
    ("one", "/v1/connect/ca/roots"),
    ("one", "/v1/catalog/service/ported"),
]
# The releases before 0.3.0, which hold no history of keys.
BEFORE_HISTORY = BEFORE_LOGIN | {"dec76bf"}
HISTORY_REQUESTS = [("one", "/v1/kv-history/kept/?recurse"), ("one", "/v1/kv-history/kept/?recurse&view=deleted")]
# The releases before 0.4.0, whose clusters have no ID.
BEFORE_CLUSTER_ID = BEFORE_HISTORY | {"4ff89a7"}
# Fields that are not compared, because a start of the agents changes them.
VOLATILE = {"ModifyIndex", "Output", "NumNodes", "RaftIndex"}


class ReleaseCluster(Launcher):
    """Three servers and a client; each may run another program."""

    def __init__(self, root: str, program: str, release: str | None = None) -> None:
        """`release` limits the state to the kinds that this release has."""
        super().__init__(Path(root), os.environ)
        self.programs = dict.fromkeys(HOSTS, program)
        self.is_first_release = release == FIRST_RELEASE
        self.has_login = release not in BEFORE_LOGIN
        self.has_history = release not in BEFORE_HISTORY
        self.has_cluster_id = release not in BEFORE_CLUSTER_ID

    def __enter__(self) -> Self:
        try:
            for name in HOSTS:
                self.start(name)
            self.ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def start(self, name: str) -> None:
        settings = self.agent_settings(name, HOSTS[name], [HOSTS[server] for server in SERVERS])
        settings |= {"raft_snapshot_threshold": 200, "raft_snapshot_interval": "1s", "raft_trailing_logs": 50}
        settings["retry_join"] = [address for other, address in HOSTS.items() if other != name]
        settings["encrypt"] = KEY
        if not self.is_first_release:
            settings["acl"] = ACL
        self.write_config(name, settings)
        self.start_agent(name, self.programs[name])

    def ask(self, name: str, path: str, method: str = "GET", body: object = None, timeout: float = 10) -> bytes:
        """Returns the body of the response, or raises `StatusError`."""
        token = None if self.is_first_release or "token=" in path else ROOT
        return fetch(method, f"http://{HOSTS[name]}:8500{path}", body, token=token, timeout_s=timeout).checked().body

    def until(self, what: str, test: Callable[[], Any], seconds: float = 60) -> Any:
        def probe() -> Any:
            self.check_running()
            self.check_crashes()
            return test()

        return wait_for(what, probe, seconds, every_s=0.1, retry_on=(OSError, ValueError))

    def ready(self) -> None:
        def all_pass() -> bool:
            checks = json.loads(self.ask("one", "/v1/health/state/passing"))
            return {c["Node"] for c in checks if c["CheckID"] == "serfHealth"} >= set(HOSTS)

        self.until("a leader and four healthy nodes", all_pass)

    def has_synced_nodes(self) -> bool:
        nodes = json.loads(self.ask("one", "/v1/catalog/nodes"))
        return {node["Node"] for node in nodes if node["TaggedAddresses"]} >= set(HOSTS)

    def answers(self) -> dict[str, Any]:
        requests = REQUESTS if self.is_first_release else REQUESTS + LATER_REQUESTS
        if self.has_login:
            requests = requests + LOGIN_REQUESTS
        if self.has_history:
            requests = requests + HISTORY_REQUESTS
        answers = {f"{name} {path}": strip(json.loads(self.ask(name, path))) for name, path in requests}
        if self.has_cluster_id:
            answers |= {f"{name} cluster-id": self.cluster_ids(name) for name in HOSTS}
        return answers

    def lan_members(self, name: str) -> list[Any]:
        """Reads the snapshot of the event stream, because `/v1/agent/members` omits the tags that Quorate adds."""
        with Client(HOSTS[name], timeout_s=10).stream("GET", "/v1/agent/events?kind=member", token=ROOT) as lines:
            snapshot = itertools.takewhile(lambda line: line.strip() != b"event: snapshot-end", lines)
            events = [json.loads(line.removeprefix(b"data:")) for line in snapshot if line.startswith(b"data:")]
        return [event for event in events if event.get("Pool") == "lan"]

    def cluster_ids(self, name: str) -> dict[str, str | None]:
        """Returns the cluster ID in an agent's file, and in the gossip tag of each server as that agent lists it."""
        tags = {member["Name"]: member["Tags"].get("cluster") for member in self.lan_members(name)}
        file = (self.directory / name / "cluster-id").read_text().strip()
        return {"file": file} | {f"tag of {server}": tags.get(server) for server in SERVERS}

    def agreed_cluster_id(self) -> str | None:
        """Returns the cluster ID, or None unless all files and tags have the same one."""
        ids = {found for name in HOSTS for found in self.cluster_ids(name).values()}
        return ids.pop() if len(ids) == 1 else None


def strip(value: Any, fields: set[str] = VOLATILE) -> Any:
    if isinstance(value, dict):
        return {k: strip(v, fields) for k, v in sorted(value.items()) if k not in fields}
    if isinstance(value, list):
        return sorted((strip(v, fields) for v in value), key=lambda v: json.dumps(v, sort_keys=True))
    return value


def fill_later_kinds(ask: Callable[..., bytes], part: str) -> None:
    """Writes ACLs, a proxy, a session with a lock, a prepared query and a transaction.

    Runs before and after the Raft snapshot, so that each kind of record is in the snapshot and in the log.
    """
    first = part == "snapshot"
    policy = json.loads(
        ask(
            "one",
            "/v1/acl/policy",
            "PUT",
            {
                "Name": "read-many" if first else "read-late",
                "Description": "für Leser",
                "Datacenters": ["dc1"],
                "Rules": 'key_prefix "many/00" { policy = "read" }\nkey "many/0001" { policy = "deny" }',
            },
        )
    )
    role = json.loads(
        ask(
            "one",
            "/v1/acl/role",
            "PUT",
            {
                "Name": f"role-{part}",
                "Policies": [{"ID": policy["ID"]}],
                "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
                "NodeIdentities": [{"NodeName": "edge", "Datacenter": "dc1"}],
            },
        )
    )
    ask(
        "one",
        "/v1/acl/token",
        "PUT",
        {
            "Description": part,
            "Roles": [{"ID": role["ID"]}],
            "Local": not first,
            **({"SecretID": READER} if first else {}),
        },
    )
    ask(
        "one",
        "/v1/catalog/register",
        "PUT",
        {
            "Node": "outside",
            "Address": "192.0.2.1",
            "NodeMeta": {"external-node": "true"},
            "Service": {
                "ID": f"proxy-{part}",
                "Service": "batch-proxy",
                "Kind": "connect-proxy",
                "Port": 21000,
                "Tags": [],
                "Meta": {},
                "TaggedAddresses": {"wan": {"Address": "192.0.2.8", "Port": 443}},
                "Proxy": {
                    "DestinationServiceName": "batch",
                    "Config": {"protocol": "http"},
                    "Upstreams": [{"DestinationName": "db", "LocalBindPort": 9191}],
                },
            },
            "Checks": [
                {
                    "CheckID": f"probe-{part}",
                    "Name": "probe",
                    "Status": "passing",
                    "Type": "http",
                    "Definition": {
                        "HTTP": "http://192.0.2.1/",
                        "Interval": "10s",
                        "Timeout": "2s",
                        "Header": {"X-A": ["b"]},
                    },
                }
            ],
        },
    )
    session = json.loads(
        ask(
            "one",
            "/v1/session/create",
            "PUT",
            {
                "Name": part,
                "Node": "outside",
                "NodeChecks": [f"probe-{part}"],
                "LockDelay": "7s",
                "Behavior": "release" if first else "delete",
            },
        )
    )["ID"]
    key = "locks/held" if first else "locks/late"
    for step in ("acquire", "release", "acquire"):
        ask("one", f"/v1/kv/{key}?{step}={session}&flags=7", "PUT", b"holder")
    ask(
        "one",
        "/v1/query",
        "POST",
        {
            "Name": "geo-" if first else "plain",
            "Token": READER,
            "DNS": {"TTL": "9s"},
            **({"Template": {"Type": "name_prefix_match", "Regexp": "^geo-(.*)$"}} if first else {"Session": session}),
            "Service": {
                "Service": "${match(1)}" if first else "web",
                "Tags": ["!old"],
                "OnlyPassing": True,
                "Failover": {"NearestN": 2, "Datacenters": ["dc2"]},
            },
        },
    )
    ask("one", "/v1/txn", "PUT", [{"KV": {"Verb": "set", "Key": f"txn/{part}/{n}", "Value": "eA=="}} for n in range(3)])


def fill_login(ask: Callable[..., bytes], part: str) -> None:
    """Writes an auth method, a binding rule, a templated token, the CA and a service with several ports.

    Runs before and after the Raft snapshot, so that the records are in the snapshot and in the log.
    """
    private_key = subprocess.check_output(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"])
    public_key = subprocess.check_output(["openssl", "pkey", "-pubout"], input=private_key).decode()
    config = {
        "JWTValidationPubKeys": [public_key],
        "JWTSupportedAlgs": ["ES256"],
        "BoundAudiences": ["consul.io"],
        "ClaimMappings": {"job": "job"},
    }
    method = f"jobs-{part}"
    ask("one", "/v1/acl/auth-method", "PUT", {"Name": method, "Type": "jwt", "MaxTokenTTL": "1h", "Config": config})
    rule = {"AuthMethod": method, "BindType": "service", "BindName": "${value.job}", "Selector": 'value.job != "x"'}
    ask("one", "/v1/acl/binding-rule", "PUT", rule)
    token = {"Description": f"templated {part}", "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}
    ask("one", "/v1/acl/token", "PUT", token)
    ask("one", f"/v1/agent/connect/ca/leaf/web-{part}")
    ports = [{"Name": "http", "Port": 80, "Default": True}, {"Name": "admin", "Port": 81}]
    service = {"ID": part, "Service": "ported", "Locality": {"Region": "r", "Zone": "z"}, "Ports": ports}
    ask("one", "/v1/catalog/register", "PUT", {"Node": "ports", "Address": "192.0.2.2", "Service": service})


def fill_history(ask: Callable[..., bytes], part: str) -> None:
    """Changes, deletes and purges keys that have a history, once before and once after the Raft snapshot."""
    if part == "snapshot":
        ask("one", "/v1/kv/kept/earlier", "PUT", b"before the history")
        ask("one", "/v1/kv-history/kept/?max-age=876000h", "PUT")
    for key in ("earlier", f"{part}/a", f"{part}/b", "secret"):
        for value in (b"one", "zwölf".encode(), bytes(range(256))):
            ask("two", f"/v1/kv/kept/{key}?flags=3", "PUT", value)
    ask("edge", f"/v1/kv/kept/{part}/?recurse", "DELETE")
    ask("one", "/v1/kv-purge/kept/secret", "PUT")


def fill(cluster: ReleaseCluster) -> None:
    """Writes every kind of state that the release can hold. TTLs must outlast the years until the data is opened."""
    ask = cluster.ask
    # The leader registers a node without its addresses, and its agent may take until the next full sync to add them.
    cluster.until("each agent to write its node", cluster.has_synced_nodes, 150)
    if cluster.has_cluster_id:
        cluster.until("one cluster ID", cluster.agreed_cluster_id)
    if not cluster.is_first_release:
        fill_later_kinds(ask, "snapshot")
    if cluster.has_login:
        fill_login(ask, "snapshot")
    if cluster.has_history:
        fill_history(ask, "snapshot")
    for n in range(600):  # 600 writes are above `raft_snapshot_threshold`, so that the servers take a snapshot.
        ask("one", f"/v1/kv/many/{n:04d}?flags={n}", "PUT", f"value {n}".encode())
    for n in range(0, 600, 7):
        ask("one", f"/v1/kv/many/{n:04d}", "DELETE")
    ask("one", "/v1/kv/odd/%E9%92%A5%20%2Fslash?flags=18446744073709551615", "PUT", bytes(range(256)))
    ask("one", "/v1/kv/empty", "PUT", b"")
    ask(
        "edge",
        "/v1/agent/service/register",
        "PUT",
        {
            "ID": "web-1",
            "Name": "web",
            "Tags": ["v1", "Öffentlich"],
            "Port": 8080,
            "Address": "127.0.31.4",
            "Meta": {"owner": "team a"},
            "Weights": {"Passing": 5, "Warning": 2},
            "TaggedAddresses": {"wan": {"Address": "192.0.2.7", "Port": 80}},
            "Checks": [
                {"CheckID": "beat", "Name": "beat", "TTL": "87600h", "Status": "passing"},
                {"CheckID": "slow", "Name": "slow", "TTL": "87600h"},
            ],
        },
    )
    ask("edge", "/v1/agent/check/pass/beat", "PUT")
    ask("edge", "/v1/agent/check/warn/slow?note=getting%20slower", "PUT")
    ask("edge", "/v1/agent/service/register", "PUT", {"Name": "batch", "EnableTagOverride": True})
    ask("edge", "/v1/agent/service/maintenance/batch?enable=true&reason=upgrade", "PUT")
    ask("edge", "/v1/agent/check/register", "PUT", {"Name": "disk", "TTL": "87600h"})
    ask("edge", "/v1/agent/check/warn/disk", "PUT")
    ask(
        "one",
        "/v1/catalog/register",
        "PUT",
        {
            "Node": "outside",
            "Address": "192.0.2.1",
            "NodeMeta": {"external-node": "true"},
            "Service": {"Service": "printer", "Port": 631, "Tags": ["floor-2"]},
            "Check": {"Name": "paper", "Status": "critical", "ServiceID": "printer"},
        },
    )
    ask(
        "one",
        "/v1/operator/autopilot/configuration",
        "PUT",
        {
            "CleanupDeadServers": True,
            "LastContactThreshold": "333ms",
            "MaxTrailingLogs": 444,
            "ServerStabilizationTime": "5s",
        },
    )
    cluster.until("the catalog to have the services", lambda: json.loads(ask("one", "/v1/catalog/service/web")))
    time.sleep(3)  # The servers take a snapshot in this time, so that the writes below are only in the log.
    for n in range(40):
        ask("two", f"/v1/kv/late/{n}", "PUT", b"late")
    if not cluster.is_first_release:
        fill_later_kinds(ask, "log")
    if cluster.has_login:
        fill_login(ask, "log")
    if cluster.has_history:
        fill_history(ask, "log")
