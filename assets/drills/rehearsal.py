"""`console migrate --check` on Consul's servers: go under writers, no go for planted faults, and its time at scale."""

import base64
import contextlib
import itertools
import json
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from lab.cluster import until
from lab.credentials import GOSSIP_KEY, RULES, TOKEN, secret
from lab.launcher import Settings

from .testbed import CLIENT, ROUTES, SERVERS, Maker, Testbed

SETTINGS: Settings = {"connect": {"enabled": True}, "dns_config": {"service_ttl": {"*": "5s"}, "node_ttl": "10s"}}
SECRETS = [TOKEN, GOSSIP_KEY, *map(secret, [*RULES, *SERVERS, CLIENT])]
TRANSACTION_MAX = 64
NODES_AT_SCALE = 10_000


def write(cluster: Testbed, path: str, body: object = None, method: str = "PUT", host: str = "n1") -> Any:
    with cluster.client(host, seconds=60) as client:
        answer = client.request(method, f"/v1/{path}", json.dumps(body), token=TOKEN)
    if answer.status != 200:
        raise RuntimeError(f"{method} {path}: {answer.status} {answer.body!r}")
    return answer.json()


def register(cluster: Testbed, node: str, service: Settings, status: str = "passing") -> None:
    check = {"CheckID": "up", "Name": "up", "Status": status, "Definition": {"TCP": "127.0.0.1:1", "Interval": "10s"}}
    write(cluster, "catalog/register", {"Node": node, "Address": "10.9.9.9", "Service": service, "Check": check})


def operations(number: int, services: int) -> Iterator[Settings]:
    """Yields the operations of a transaction that writes a node with two checked instances, and a key."""
    name = f"host-{number}"
    node = {"Node": name, "ID": str(uuid.uuid4()), "Address": f"10.8.{number // 250}.{number % 250 + 1}"}
    yield {"Node": {"Verb": "set", "Node": node | {"Meta": {"rack": f"r{number % 7}"}}}}
    for service in (f"app-{number % services}", "exporter"):
        instance = {"ID": service, "Service": service, "Port": 8000, "Tags": [f"v{number % 3}"], "Meta": {"a": "b"}}
        yield {"Service": {"Verb": "set", "Node": name, "Service": instance}}
        status = {0: "critical", 1: "warning"}.get(number % 11, "passing")
        check = {"Node": name, "CheckID": service, "Name": service, "ServiceID": service, "Status": status}
        yield {"Check": {"Verb": "set", "Check": check}}
    value = base64.b64encode(bytes(range(256)) * 2).decode()
    yield {"KV": {"Verb": "set", "Key": f"config/{name}/größe 1", "Value": value, "Flags": number}}


def populate(cluster: Testbed, nodes: int) -> None:
    cluster.form(SETTINGS, n4={"services": [{"name": "web", "check": {"tcp": "127.0.0.1:8500", "interval": "1s"}}]})
    pending = (it for number in range(nodes) for it in operations(number, nodes // 10))
    while batch := list(itertools.islice(pending, TRANSACTION_MAX)):
        write(cluster, "txn", batch)
    register(cluster, "cloud", {"Service": "db", "Address": "db.example.test", "Port": 5432})
    register(cluster, "Mixed.Case", {"Service": "Cache", "Address": "fd00::7", "Weights": {"Passing": 9, "Warning": 1}})
    register(cluster, "odd", {"Service": "with blank", "Tags": ["a.b", ""], "EnableTagOverride": True})
    session = write(cluster, "session/create", {"Name": "holder", "TTL": "1h"}, host=CLIENT)["ID"]
    write(cluster, f"kv/locks/.lock?acquire={session}", "held")
    template = {"Name": "geo-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.suffix}"}}
    for query in (
        template,
        {"Name": "near", "Service": {"Service": "app-0", "OnlyPassing": True, "Near": "_agent"}, "DNS": {"TTL": "3s"}},
        {"Service": {"Service": "app-1", "Tags": ["!v0"]}, "Token": secret("application"), "Session": session},
        {"Name": "nowhere", "Service": {"Service": "absent", "Failover": {"NearestN": 2}}},
    ):
        write(cluster, "query", query, "POST")
    populate_acls(cluster)


def populate_acls(cluster: Testbed) -> None:
    rules = 'key_prefix "config/" { policy = "list" } key "clock" { policy = "deny" } service "db" { policy = "write" }'
    write(cluster, "acl/policy", {"Name": "team", "Rules": rules})
    write(cluster, "acl/policy", {"Name": "elsewhere", "Rules": RULES["application"], "Datacenters": ["sin"]})
    write(cluster, "acl/role", {"Name": "team", "Policies": [{"Name": "team"}, {"Name": "elsewhere"}]})
    write(cluster, "acl/token", {"Roles": [{"Name": "team"}], "ExpirationTTL": "2h"})
    write(cluster, "acl/token", {"ServiceIdentities": [{"ServiceName": "web"}], "Local": True})
    write(cluster, "acl/token", {"NodeIdentities": [{"NodeName": "host-1", "Datacenter": cluster.datacenter}]})
    key = cluster.run(CLIENT, "openssl", "pkey", "-pubout", "-in", f"{cluster.directory}/operator.pem.key").stdout
    config = {"JWTValidationPubKeys": [key], "JWTSupportedAlgs": ["ES256"], "ClaimMappings": {"sub": "name"}}
    write(cluster, "acl/auth-method", {"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config})
    write(cluster, "acl/binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "team"})


def churn(cluster: Testbed, turn: int) -> Iterator[None]:
    """Creates or changes a record of each kind, yields, and then removes the new records."""
    register(cluster, "flapping", {"Service": "app-0", "Tags": [f"t{turn}"]}, ("passing", "critical")[turn % 2])
    register(cluster, f"job-{turn}", {"Service": ("app-1", f"job-{turn}")[turn % 2], "Port": 9})
    write(cluster, "catalog/register", {"Node": "host-2", "Address": f"10.7.0.{turn % 250 + 1}"})
    session = write(cluster, "session/create", {"Node": f"job-{turn}", "NodeChecks": [], "Behavior": "delete"})["ID"]
    write(cluster, f"kv/jobs/{turn}?acquire={session}", turn)
    write(cluster, "query", {"Name": f"job-{turn}", "Session": session, "Service": {"Service": "web"}}, "POST")
    policy = write(cluster, "acl/policy", {"Name": f"job-{turn}", "Rules": RULES["dns"]})["ID"]
    token = write(cluster, "acl/token", {"Policies": [{"ID": policy}]})["AccessorID"]
    yield
    write(cluster, f"acl/policy/{policy}", method="DELETE")
    write(cluster, "catalog/deregister", {"Node": f"job-{turn}"})
    write(cluster, f"acl/token/{token}", method="DELETE")


@contextlib.contextmanager
def writers(cluster: Testbed) -> Iterator[None]:
    done = threading.Event()

    def keep_writing() -> None:
        earlier: Iterator[None] = iter(())
        for turn in itertools.takewhile(lambda _: not done.wait(0.1), itertools.count()):
            current = churn(cluster, turn)
            next(current)
            next(earlier, None)
            earlier = current

    cluster.write(pause=0.02)
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(keep_writing)
        try:
            yield
        finally:
            done.set()
        writing.result()


def check(cluster: Testbed, what: str, blockers: Sequence[str] = (), at: str = "client") -> bool:
    """Rehearses once, prints a row, and returns whether exactly these blockers were found."""
    flags = ["--check", "--read-only", "--json", "--server-config", str(cluster.config_file("n1"))]
    flags += {"ssh": ["--ssh-servers"], "https": ["--send-token"]}.get(at, [])
    cluster.open_gateway(at)
    began = time.monotonic()
    done = cluster.use("migrate", *flags, at=at, token="management", seconds=900)
    seconds = time.monotonic() - began
    if not done.stdout:
        print(f"| {what} | {at} | WRONG: {done.stderr.strip()} |", flush=True)
        return False
    report = json.loads(done.stdout)
    found = sorted({it["id"] for it in report["findings"] if it["level"] == "blocker"})
    has_dns = "dns" in report["compared"]
    names_dns_gap = any(it["subjects"] == ["DNS"] for it in report["findings"])
    is_right = found == list(blockers) and done.returncode == (2 if blockers else 0)
    is_right &= not any(it in done.stdout + done.stderr for it in SECRETS)
    is_right &= bool(blockers) or (has_dns if at in ("client", "ssh", "n6") else names_dns_gap)
    sums = [sum(it[name] for it in report["compared"].values()) for name in ("queries", "same", "changed", "different")]
    verdict = ("" if is_right else "WRONG: ") + ", ".join([report["verdict"], *found])
    pause = f"{report['expected_pause']['total_ms'] / 1000:.1f} s" if report["expected_pause"] else ""
    print(f"| {what} | {at} | {verdict} | {' | '.join(map(str, sums))} | {pause} | {seconds:.1f} s |", flush=True)
    if not is_right:
        print(*map(json.dumps, report["findings"]), sep="\n", file=sys.stderr)
    return is_right


def production(cluster: Testbed, times: int) -> Iterator[bool]:
    populate(cluster, 60)
    yield check(cluster, "one writer")
    with writers(cluster):
        for at in list(ROUTES) * times:
            yield check(cluster, "writers of every kind", at=at)
        # Consul stores any status and any port, and so does Quorate.
        register(cluster, "planted", {"Service": "app-0"}, status="unknown")
        yield check(cluster, "a check of status unknown")
        register(cluster, "planted", {"Service": "app-0", "Port": 70_000})
        yield check(cluster, "port 70000")
        write(cluster, "catalog/deregister", {"Node": "planted"})
        write(cluster, "config", {"Kind": "proxy-defaults", "Name": "global"})
        yield check(cluster, "proxy-defaults alone")
        write(cluster, "connect/intentions", {"SourceName": "web", "DestinationName": "db", "Action": "allow"}, "POST")
        yield check(cluster, "an intention", ["mesh"])
        meshed = {"Name": "api", "Port": 80, "Connect": {"SidecarService": {}}}
        write(cluster, "agent/service/register", meshed, host=CLIENT)
        yield check(cluster, "a sidecar", ["mesh"])


def federation(cluster: Testbed, _: int) -> Iterator[bool]:
    cluster.federate(SETTINGS)
    until("tokens are replicated", lambda: (cluster.ask("acl/replication", "n6") or {}).get("ReplicatedTokenIndex"))
    write(cluster, "query", {"Name": "far", "Service": {"Service": "absent", "Failover": {"NearestN": 1}}}, "POST")
    yield check(cluster, "primary datacenter")
    yield check(cluster, "secondary datacenter", at="n6")


def scale(cluster: Testbed, times: int) -> Iterator[bool]:
    populate(cluster, NODES_AT_SCALE)
    with writers(cluster):
        for _ in range(times):
            yield check(cluster, f"{NODES_AT_SCALE:,} nodes")


DRILLS: dict[str, Callable[[Testbed, int], Iterator[bool]]] = {
    "production": production,
    "federation": federation,
    "scale": scale,
}


def run(make: Maker, names: Sequence[str], times: int) -> bool:
    if unknown := set(names) - set(DRILLS):
        sys.exit(f"no such drill: {', '.join(unknown)}; there are: {', '.join(DRILLS)}")
    print(f"| cluster | at | verdict | queries | same | changed | different | expected pause | time |\n{'|---' * 9}|")
    results: list[bool] = []
    for name in names or DRILLS:
        with make(name, False) as cluster:
            results += DRILLS[name](cluster, times)
    return all(results)
