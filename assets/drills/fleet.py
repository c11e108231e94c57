"""Fills the catalog with external nodes. They have no agents, and nothing runs their checks."""

import base64
import itertools
import random
from collections.abc import Iterator
from functools import partial
from ipaddress import IPv4Address

from lab.cluster import until
from lab.launcher import Settings

from .rehearsal import TRANSACTION_MAX
from .testbed import Testbed

TEAMS = """search checkout catalog payments accounts orders ads media inventory shipping billing pricing reviews fraud
mail chat geo analytics loyalty returns support tax identity recommend partners"""
ROLES = "api worker web cache gateway indexer queue db stream scheduler export admin"
SERVICES = [f"{team}-{role}" for role in ROLES.split() for team in TEAMS.split()]
EVERYWHERE = "node-exporter"
FIRST_ADDRESS = IPv4Address("10.16.0.1")
SETTINGS = {"log-level": b"info", "timeout": b"5s", "pool-size": b"20", "features": b'{"canary": false}'}


def placement(nodes: int) -> list[str]:
    """Returns the service of each node. A few services have hundreds of instances, and most about a dozen."""
    weights = [1 / (rank + 5) for rank in range(len(SERVICES))]
    return random.Random(0).choices(SERVICES, weights, k=nodes)


def node_operations(number: int, service: str) -> Iterator[Settings]:
    zone = f"fra-{'abc'[number % 3]}"
    name = f"{service}-{zone}-{number:05}"
    address = str(FIRST_ADDRESS + number)
    meta = {"external-node": "true", "zone": zone, "rack": f"r{number // 40}"}
    # The node gets no ID, because Consul would then compare its name with that of every other node.
    yield {"Node": {"Verb": "set", "Node": {"Node": name, "Address": address, "Meta": meta}}}
    passing = {"Node": name, "Status": "passing"}
    yield {"Check": {"Verb": "set", "Check": passing | {"CheckID": "ping", "Name": "Ping", "Output": "Node alive"}}}
    for it, port in ((service, 8080), (EVERYWHERE, 9100)):
        instance = {"ID": it, "Service": it, "Port": port, "Tags": ["production", zone], "Meta": {"version": "1.8.2"}}
        yield {"Service": {"Verb": "set", "Node": name, "Service": instance}}
        check = {"CheckID": f"service:{it}", "Name": f"Service '{it}' check", "ServiceID": it}
        check["Output"] = f"HTTP GET http://{address}:{port}/health: 200 OK Output: ok"
        yield {"Check": {"Verb": "set", "Check": passing | check}}


def operations(nodes: int) -> Iterator[Settings]:
    for number, service in enumerate(placement(nodes)):
        yield from node_operations(number, service)
    for service, (key, value) in itertools.product(SERVICES, SETTINGS.items()):
        yield {"KV": {"Verb": "set", "Key": f"config/{service}/{key}", "Value": base64.b64encode(value).decode()}}


def register(cluster: Testbed, nodes: int) -> None:
    leader = cluster.leader()
    pending = operations(nodes)
    while batch := list(itertools.islice(pending, TRANSACTION_MAX)):
        until("the catalog takes the nodes", partial(cluster.ask, "txn", leader, batch))
