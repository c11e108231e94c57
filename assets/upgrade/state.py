"""The state that the cluster of a release is filled with, and the answers that show it."""

import itertools
import json
import subprocess
import time
from typing import Any

from lab.cluster import CALL_LIMIT_S, Cluster
from lab.credentials import GOSSIP_KEY, acl
from lab.launcher import Settings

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
ACL = acl(master=ROOT, agent=ROOT) | {"enable_token_persistence": True}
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
# The releases before 0.8.0, which have no trash. It belongs to the servers, so a backup lacks these answers.
BEFORE_TRASH = BEFORE_CLUSTER_ID | {"90d5b23", "9ea024a", "6e1a9ed", "e909cf1"}
TRASH_REQUESTS = [
    ("edge", "/v1/kv-history/trashed/?recurse"),
    ("edge", "/v1/kv-history/trashed/snapshot/a"),
    ("edge", "/v1/kv-history/trashed/log/a"),
    ("edge", "/v1/kv-restore/trashed/?recurse&to-index=1"),
]
# Fields that are not compared, because a start of the agents changes them, or they depend on the server's own trash.
VOLATILE = {"ModifyIndex", "Output", "NumNodes", "RaftIndex", "PreviewIndex", "Trash", "InTrash"}


class ReleaseCluster(Cluster):
    """Three servers and a client on loopback addresses; each may run another program."""

    def __init__(self, program: str, release: str | None = None) -> None:
        """`release` limits the requests to the kinds that this release has."""
        super().__init__(program, HOSTS, [HOSTS[server] for server in SERVERS])
        self.programs = dict.fromkeys(HOSTS, program)
        self.is_first_release = release == FIRST_RELEASE
        self.token = None if self.is_first_release else ROOT
        self.has_login = release not in BEFORE_LOGIN
        self.has_history = release not in BEFORE_HISTORY
        self.has_trash = release not in BEFORE_TRASH
        self.has_cluster_id = release not in BEFORE_CLUSTER_ID

    def form(self) -> None:
        for name in HOSTS:
            self.start(name)
        self.ready()

    def start(self, host: str) -> None:
        settings: Settings = {"raft_snapshot_threshold": 200, "raft_snapshot_interval": "1s", "raft_trailing_logs": 50}
        settings["retry_join"] = [address for other, address in HOSTS.items() if other != host]
        self.configure(host, settings | {"encrypt": GOSSIP_KEY, "acl": None if self.is_first_release else ACL})
        self.start_agent(host, self.programs[host])

    def ready(self) -> None:
        def all_pass() -> bool:
            checks = self.get("health/state/passing")
            return {c["Node"] for c in checks if c["CheckID"] == "serfHealth"} >= set(HOSTS)

        self.eventually("a leader and four healthy nodes", all_pass)

    def has_synced_nodes(self) -> bool:
        nodes = self.get("catalog/nodes")
        return {node["Node"] for node in nodes if node["TaggedAddresses"]} >= set(HOSTS)

    def answers(self) -> dict[str, Any]:
        requests = REQUESTS if self.is_first_release else REQUESTS + LATER_REQUESTS
        if self.has_login:
            requests = requests + LOGIN_REQUESTS
        if self.has_history:
            requests = requests + HISTORY_REQUESTS
        if self.has_trash:
            requests = requests + TRASH_REQUESTS
        answers = {f"{name} {path}": strip(self.answer(name, path)) for name, path in requests}
        if self.has_cluster_id:
            answers |= {f"{name} cluster-id": self.cluster_ids(name) for name in HOSTS}
        return answers

    def answer(self, name: str, path: str) -> Any:
        return self.call("GET", path.removeprefix("/v1/"), host=name, token="" if "token=" in path else None).json()

    def lan_members(self, name: str) -> list[Any]:
        """Reads the snapshot of the event stream, because `/v1/agent/members` omits the tags that Quorate adds."""
        with self.client(name, CALL_LIMIT_S).stream("GET", "/v1/agent/events?kind=member", token=ROOT) as lines:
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


def fill_later_kinds(cluster: Cluster, part: str) -> None:
    """Writes ACLs, a proxy, a session with a lock, a prepared query and a transaction."""
    first = part == "snapshot"
    policy = {
        "Name": "read-many" if first else "read-late",
        "Description": "für Leser",
        "Datacenters": ["dc1"],
        "Rules": 'key_prefix "many/00" { policy = "read" }\nkey "many/0001" { policy = "deny" }',
    }
    policy_id = cluster.put("acl/policy", policy)["ID"]
    role = {
        "Name": f"role-{part}",
        "Policies": [{"ID": policy_id}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "edge", "Datacenter": "dc1"}],
    }
    role_id = cluster.put("acl/role", role)["ID"]
    token = {
        "Description": part,
        "Roles": [{"ID": role_id}],
        "Local": not first,
        **({"SecretID": READER} if first else {}),
    }
    cluster.put("acl/token", token)
    proxy = {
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
    }
    cluster.put("catalog/register", proxy)
    lock_holder = {
        "Name": part,
        "Node": "outside",
        "NodeChecks": [f"probe-{part}"],
        "LockDelay": "7s",
        "Behavior": "release" if first else "delete",
    }
    session = cluster.put("session/create", lock_holder)["ID"]
    key = "locks/held" if first else "locks/late"
    for step in ("acquire", "release", "acquire"):
        cluster.put(f"kv/{key}?{step}={session}&flags=7", b"holder")
    query = {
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
    }
    cluster.call("POST", "query", query)
    cluster.put("txn", [{"KV": {"Verb": "set", "Key": f"txn/{part}/{n}", "Value": "eA=="}} for n in range(3)])


def fill_login(cluster: Cluster, part: str) -> None:
    """Writes an auth method, a binding rule, a templated token, the CA and a service with several ports."""
    private_key = subprocess.check_output(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"])
    public_key = subprocess.check_output(["openssl", "pkey", "-pubout"], input=private_key).decode()
    config = {
        "JWTValidationPubKeys": [public_key],
        "JWTSupportedAlgs": ["ES256"],
        "BoundAudiences": ["consul.io"],
        "ClaimMappings": {"job": "job"},
    }
    method = f"jobs-{part}"
    cluster.put("acl/auth-method", {"Name": method, "Type": "jwt", "MaxTokenTTL": "1h", "Config": config})
    rule = {"AuthMethod": method, "BindType": "service", "BindName": "${value.job}", "Selector": 'value.job != "x"'}
    cluster.put("acl/binding-rule", rule)
    token = {"Description": f"templated {part}", "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}
    cluster.put("acl/token", token)
    cluster.call("GET", f"agent/connect/ca/leaf/web-{part}")
    ports = [{"Name": "http", "Port": 80, "Default": True}, {"Name": "admin", "Port": 81}]
    service = {"ID": part, "Service": "ported", "Locality": {"Region": "r", "Zone": "z"}, "Ports": ports}
    cluster.put("catalog/register", {"Node": "ports", "Address": "192.0.2.2", "Service": service})


def fill_history(cluster: Cluster, part: str) -> None:
    """Changes, deletes and purges keys that have a history."""
    if part == "snapshot":
        cluster.put("kv/kept/earlier", b"before the history")
        cluster.put("kv-history/kept/?max-age=876000h")
    for key in ("earlier", f"{part}/a", f"{part}/b", "secret"):
        for value in (b"one", "zwölf".encode(), bytes(range(256))):
            cluster.put(f"kv/kept/{key}?flags=3", value, host="two")
    cluster.call("DELETE", f"kv/kept/{part}/?recurse", host="edge")
    cluster.put("kv-purge/kept/secret")


def fill_trash(cluster: Cluster, part: str) -> None:
    """Deletes a folder without a history, and purges one of its keys."""
    for key in ("a", "b/c", "secret"):
        cluster.put(f"kv/trashed/{part}/{key}?flags=5", bytes(range(256)))
    cluster.call("DELETE", f"kv/trashed/{part}/?recurse", host="edge")
    cluster.put(f"kv-purge/trashed/{part}/secret")


def fill_part(cluster: Cluster, part: str) -> None:
    """Runs before and after the Raft snapshot, so that each kind of record is in the snapshot and in the log."""
    fill_later_kinds(cluster, part)
    fill_login(cluster, part)
    fill_history(cluster, part)
    fill_trash(cluster, part)


def fill(cluster: ReleaseCluster) -> None:
    """Writes every kind of state. TTLs must outlast the years until the data is opened."""
    # The leader registers a node without its addresses, and its agent may take until the next full sync to add them.
    cluster.eventually("each agent to write its node", cluster.has_synced_nodes, 150)
    cluster.eventually("one cluster ID", cluster.agreed_cluster_id)
    fill_part(cluster, "snapshot")
    for n in range(600):  # 600 writes are above `raft_snapshot_threshold`, so that the servers take a snapshot.
        cluster.put(f"kv/many/{n:04d}?flags={n}", f"value {n}".encode())
    for n in range(0, 600, 7):
        cluster.call("DELETE", f"kv/many/{n:04d}")
    cluster.put("kv/odd/%E9%92%A5%20%2Fslash?flags=18446744073709551615", bytes(range(256)))
    cluster.put("kv/empty", b"")
    web = {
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
    }
    cluster.put("agent/service/register", web, host="edge")
    cluster.put("agent/check/pass/beat", host="edge")
    cluster.put("agent/check/warn/slow?note=getting%20slower", host="edge")
    cluster.put("agent/service/register", {"Name": "batch", "EnableTagOverride": True}, host="edge")
    cluster.put("agent/service/maintenance/batch?enable=true&reason=upgrade", host="edge")
    cluster.put("agent/check/register", {"Name": "disk", "TTL": "87600h"}, host="edge")
    cluster.put("agent/check/warn/disk", host="edge")
    printer = {
        "Node": "outside",
        "Address": "192.0.2.1",
        "NodeMeta": {"external-node": "true"},
        "Service": {"Service": "printer", "Port": 631, "Tags": ["floor-2"]},
        "Check": {"Name": "paper", "Status": "critical", "ServiceID": "printer"},
    }
    cluster.put("catalog/register", printer)
    autopilot = {
        "CleanupDeadServers": True,
        "LastContactThreshold": "333ms",
        "MaxTrailingLogs": 444,
        "ServerStabilizationTime": "5s",
    }
    cluster.put("operator/autopilot/configuration", autopilot)
    cluster.eventually("the catalog to have the services", lambda: cluster.get("catalog/service/web"))
    time.sleep(3)  # The servers take a snapshot in this time, so that the writes below are only in the log.
    for n in range(40):
        cluster.put(f"kv/late/{n}", b"late", host="two")
    fill_part(cluster, "log")
