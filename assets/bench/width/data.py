"""The data of `width`, drawn from a seed. A larger size has more of each thing, and most answers keep their length."""

import base64
import itertools
import random
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from bench.agents import Http
from lab.launcher import wait_for

INSTANCES_PER_NODE = 10
NODES_PER_RACK = 10
KEYS_PER_FOLDER = 100
# The service that runs on every node, with a tag for each.
EXPORTER = "exporter"
# The number of critical checks, at any size.
CRITICAL_COUNT = 10
# Consul 1.8.7 takes no more operations in a transaction.
OPERATIONS_MAX = 64
# Consul writes coordinates every 5 s, and drops those beyond 640.
COORDINATES_MAX = 500
WORDS = ("api", "auth", "billing", "cache", "checkout", "ledger", "mail", "orders", "search", "web")


@dataclass(frozen=True)
class Size:
    name: str
    nodes: int


SIZES = (Size("usual", 200), Size("large", 2000))
QUICK_SIZES = (Size("usual", 20),)


class Data:
    def __init__(self, size: Size, seed: int) -> None:
        self.size = size
        self.random = random.Random(seed)
        self.nodes = self.names("node", size.nodes)
        self.services = self.names("service", size.nodes // 2)
        self.local_services = self.names("local", size.nodes // 2)
        self.folders = [f"config/{name}/" for name in self.names("app", size.nodes // 2)]
        self.policies = self.names("policy", size.nodes // 4)
        self.roles = self.names("role", size.nodes // 20)
        self.queries = self.names("query", size.nodes // 20)
        self.tokens = [self.uuid() for _ in range(size.nodes)]
        self.critical_nodes = set(self.random.sample(self.nodes, CRITICAL_COUNT))
        # The servers choose these IDs.
        self.ids: dict[str, list[str]] = {"policy": [], "role": [], "query": [], "session": []}

    def names(self, kind: str, count: int) -> list[str]:
        return [f"{kind}-{self.random.choice(WORDS)}-{number}" for number in range(count)]

    def uuid(self) -> str:
        return str(uuid.UUID(int=self.random.getrandbits(128), version=4))

    def value(self) -> str:
        return self.random.randbytes(self.random.randint(8, 128)).hex()

    def local_definitions(self) -> list[dict[str, Any]]:
        check = {"ttl": "1h", "status": "passing"}
        return [{"name": name, "port": 8000, "tags": ["prod"], "check": check} for name in self.local_services]

    def service_at(self, node: int, slot: int) -> str:
        """Returns the service of one of a node's instances. Each service but the exporter has 18 instances."""
        return self.services[(node * (INSTANCES_PER_NODE - 1) + slot) % len(self.services)] if slot else EXPORTER

    def node_operations(self, number: int) -> Iterator[dict[str, Any]]:
        node = self.nodes[number]
        meta = {"rack": f"r{number // NODES_PER_RACK}", "zone": f"z{number % 3}", "external-node": "true"}
        fields = {"Node": node, "Address": f"10.1.{number >> 8}.{number & 255}", "Meta": meta}
        yield {"Node": {"Verb": "set", "Node": fields}}
        for slot in range(INSTANCES_PER_NODE):
            name = self.service_at(number, slot)
            tags = ["prod", f"host={node}" if name == EXPORTER else f"v{self.random.randint(1, 3)}"]
            service = {"ID": name, "Service": name, "Port": 8000 + slot, "Tags": tags, "Meta": {"version": "2.4.1"}}
            yield {"Service": {"Verb": "set", "Node": node, "Service": service}}
            status = "critical" if slot == 1 and node in self.critical_nodes else "passing"
            check = {"Node": node, "CheckID": f"service:{name}", "Name": "http", "ServiceID": name, "Status": status}
            yield {"Check": {"Verb": "set", "Check": check | {"Output": f"HTTP GET /health: {self.value()}"}}}

    def operations(self) -> Iterator[dict[str, Any]]:
        for number in range(len(self.nodes)):
            yield from self.node_operations(number)
        for folder, number in itertools.product(self.folders, range(KEYS_PER_FOLDER)):
            value = base64.b64encode(self.value().encode()).decode()
            yield {"KV": {"Verb": "set", "Key": f"{folder}key{number}", "Value": value}}

    def load(self, http: Http) -> None:
        for batch in itertools.batched(self.operations(), OPERATIONS_MAX, strict=False):
            http.send("PUT", "/v1/txn", batch)
        self.load_coordinates(http)
        for name in self.policies:
            rules = f'service "{name}" {{ policy = "write" }}\nkey_prefix "config/{name}/" {{ policy = "read" }}'
            self.create(http, "policy", "PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
        for name in self.roles:
            self.create(http, "role", "PUT", "/v1/acl/role", {"Name": name, "Policies": [self.policy_link()]})
        for accessor in self.tokens:
            http.send("PUT", "/v1/acl/token", {"AccessorID": accessor, "Policies": [self.policy_link()]})
        for name in self.queries:
            service = {"Service": self.random.choice(self.services)}
            self.create(http, "query", "POST", "/v1/query", {"Name": name, "Service": service})
        for node in self.nodes[::4]:
            self.create(http, "session", "PUT", "/v1/session/create", {"Node": node, "Checks": []})
            http.send("PUT", f"/v1/kv/locks/{node}?acquire={self.ids['session'][-1]}")

    def load_coordinates(self, http: Http) -> None:
        for batch in itertools.batched(self.nodes, COORDINATES_MAX, strict=False):
            for node in batch:
                vector = [self.random.uniform(-0.01, 0.01) for _ in range(8)]
                http.send("PUT", "/v1/coordinate/update", {"Node": node, "Coord": coordinate(vector)})
            wait_for("the coordinates", partial(http.probe, f"/v1/coordinate/node/{batch[-1]}"), every_s=0.1)

    def policy_link(self) -> dict[str, str]:
        return {"Name": self.random.choice(self.policies)}

    def create(self, http: Http, kind: str, method: str, path: str, body: object) -> None:
        self.ids[kind].append(http.json(method, path, body)["ID"])


def coordinate(vector: list[float]) -> dict[str, object]:
    return {"Vec": vector, "Error": 1.5, "Adjustment": 0, "Height": 1e-5}
