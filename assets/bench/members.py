"""Fills a server's gossip pool with members that do not run. Most stay alive: it probes only one a second."""

import socket
import struct
import time
from collections.abc import Mapping

from bench.agents import Agent

PUSH_PULL = b"\x06"
# The event stream of 0.1.0 loses members if more than 4,096 arrive at once.
BATCH = 2000
TAGS = {"role": "node", "dc": "dc1", "segment": "", "build": "1.8.7:", "acls": "0"}
TAGS |= {"vsn": "2", "vsn_min": "2", "vsn_max": "3"}


def pack(value: object) -> bytes:
    """MessagePack in the old specification, which memberlist reads."""
    match value:
        case bool():
            return b"\xc3" if value else b"\xc2"
        case int():
            return struct.pack("!BI", 0xCE, value)
        case str():
            return pack(value.encode())
        case bytes():
            return struct.pack("!BH", 0xDA, len(value)) + value
        case dict():
            return struct.pack("!BH", 0xDE, len(value)) + b"".join(pack(it) for pair in value.items() for it in pair)
    raise TypeError(value)


def announce(server: Agent, addresses: Mapping[str, str], port: int = 8301, tags: Mapping[str, str] = {}) -> None:
    """Announces clients to the server by push/pull. `addresses` is by node name, and `tags` are added to each."""
    members = []
    for number, (name, address) in enumerate(addresses.items()):
        meta = b"\xff" + pack({**TAGS, **tags, "id": f"{number:08x}-0000-4000-8000-000000000000"})
        member = {"Name": name, "Addr": socket.inet_aton(address), "Port": port, "Meta": meta}
        members.append(pack({**member, "Incarnation": 1, "State": 0, "Vsn": bytes([1, 5, 2, 2, 5, 4])}))
    for first in range(0, len(members), BATCH):
        batch = members[first : first + BATCH]
        with socket.create_connection((server.address, 8301), 30) as sock:
            sock.sendall(PUSH_PULL + pack({"Nodes": len(batch), "UserStateLen": 0, "Join": False}) + b"".join(batch))
            while sock.recv(1 << 16):
                pass
        time.sleep(0.3)
