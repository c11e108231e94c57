"""Draws an agent's DNS settings, its services and the questions about them from a seed."""

import ipaddress
import random
from dataclasses import dataclass
from typing import Any

from conformance.resolution.message import Question
from lab.launcher import Settings

INSTANCE_COUNTS = (1, 2, 3, 4, 5, 8, 9, 13, 24, 40, 75, 130, 300)
# More than fit into a message over TCP. The first service of every eighth seed has them.
INSTANCES_BEYOND_TCP = 1100
# Consul resolves the name of each instance for each query, which is slow.
NAMED_INSTANCES_MAX = 40
# 0 is a query without EDNS. Go's resolver and dig announce 1232 bytes, glibc 1200, and HAProxy often 8192.
# Consul cannot send a response that fills 65535 bytes.
USUAL_BUFFERS = (0, 512, 1200, 1232, 4096, 8192, 65000)
# The address of an instance: its node's, one of its own, one that all share, or the name of its node.
ADDRESS_KINDS = ("node", "node", "node", "own", "own IPv6", "shared", "name")


@dataclass(frozen=True)
class Service:
    name: str
    description: str
    # The operations of transactions that register the nodes, and then the instances.
    operations: list[dict[str, Any]]
    questions: list[Question]


@dataclass(frozen=True)
class Case:
    settings: Settings
    services: list[Service]


def draw_case(seed: int, service_count: int) -> Case:
    rng = random.Random(seed)
    datacenter, domain = rng.choice(["fra", "eu-central-1-production"]), rng.choice(["consul", "sd.corp.example"])
    dns_config = {
        "enable_truncate": seed % 2 == 1,
        "udp_answer_limit": rng.choice([3, 3, 1, 6, 100]),
        "a_record_limit": rng.choice([0, 0, 0, 5]),
        "disable_compression": rng.random() < 0.2,
        "enable_additional_node_meta_txt": rng.random() < 0.8,
    }
    counts = [rng.choice(INSTANCE_COUNTS) for _ in range(service_count)]
    if seed % 8 == 0:
        counts[0] = INSTANCES_BEYOND_TCP
    services = [draw_service(rng, number, count, datacenter, domain) for number, count in enumerate(counts)]
    return Case({"datacenter": datacenter, "domain": domain, "dns_config": dns_config}, services)


def draw_service(rng: random.Random, number: int, count: int, datacenter: str, domain: str) -> Service:
    name = f"s{number}".ljust(rng.choice([3, 12, 40, 63]), "x")
    node_count = min(count, rng.choice([1, 2, 3, 10, count, count]))
    lengths = rng.choice([[10], [10], [19], [40], [63], [10, 19, 63]])
    names = [f"n{number}-{at}-".ljust(rng.choice(lengths), "x") for at in range(node_count)]
    meta = {f"key{at}": "v" * rng.choice([1, 60]) for at in range(rng.choice([0, 1, 4]))}
    possible = [it for it in ADDRESS_KINDS if it != "name" or count <= NAMED_INSTANCES_MAX]
    kinds = sorted(set(rng.sample(possible, rng.choice([1, 1, 1, 2]))))

    def ip(network: str, at: int) -> str:
        return str(ipaddress.ip_address(network) + (number << 12) + at)

    def instance(at: int) -> dict[str, Any]:
        node = names[at % node_count]
        addresses = {
            "node": "",
            "own": ip("10.128.0.1", at),
            "own IPv6": ip("fd00::1", at),
            "shared": ip("10.128.0.1", 0),
            "name": f"{node}.node.{domain}",
        }
        fields = {"ID": f"i{at}", "Service": name, "Port": 1000 + at, "Tags": ["v1"]}
        return {"Verb": "set", "Node": node, "Service": fields | {"Address": addresses[rng.choice(kinds)]}}

    nodes = [{"Node": node, "Address": ip("10.0.0.1", at), "Meta": meta} for at, node in enumerate(names)]
    operations = [{"Node": {"Verb": "set", "Node": node}} for node in nodes]
    operations += [{"Service": instance(at)} for at in range(count)]

    def questions(kind: str) -> list[Question]:
        forms = [f"{name}.service", f"v1.{name}.service.{datacenter}", f"{name}.query", f"{name.upper()}.service"]
        buffers = [*USUAL_BUFFERS, *(rng.randint(400, 5000) for _ in range(3))]
        return [Question(f"{rng.choice(forms)}.{domain}", kind, it) for it in rng.sample(buffers, 5)]

    description = f"{count} instances on {node_count} nodes, addresses: {' and '.join(kinds)}"
    asked = [*questions("SRV"), *questions(rng.choice(["A", "A", "AAAA", "ANY"]))]
    return Service(name, description, operations, asked)
