"""The state that stays, and the work of a round: it uses new names, and removes them or leaves them to expire."""

import base64
import re
import socket
from collections.abc import Iterable

from lab.launcher import Settings

from .application import Application

# The operations in one transaction, at most.
TRANSACTION_SIZE = 64
# Records are heavy, so that one that is never freed shows in the resident memory.
BALLAST = {f"ballast{number}": "x" * 500 for number in range(4)}
VALUE = base64.b64encode(b"x" * 2_000).decode()
COORDINATE = {"Vec": [0.001] * 8, "Error": 0.5, "Adjustment": 0, "Height": 0.0001}


def name(round_number: int, suffix: object) -> str:
    return f"r{round_number:04}-{suffix}"


def round_of(text: str) -> int | None:
    """Returns the round that has made up the name in a text."""
    found = re.search(r"\br(\d{4,})-", text)
    return int(found[1]) if found else None


def settle(application: Application) -> None:
    """Writes the state that stays."""
    for number in range(3):
        instance = {"ID": f"web-{number}", "Name": "web", "Address": f"192.0.2.{number + 1}", "Port": 80}
        application.put("agent/service/register", instance)
    application.put("kv/quiet/a", "constant")
    # A session without checks outlives the suspicions that follow a jump.
    session = application.put("session/create", {"Name": "holder", "Checks": [], "NodeChecks": []})["ID"]
    application.put(f"kv/locks/held?acquire={session}", "constant")


class Round:
    def __init__(self, application: Application, number: int, factor: int) -> None:
        self.application = application
        self.number = number
        self.factor = factor
        # Blocking queries that nobody reads. They stay open across the next jump.
        self.watches: list[socket.socket] = []

    def names(self, kind: str, count: int) -> list[str]:
        return [name(self.number, f"{kind}{index}") for index in range(count * self.factor)]

    def nodes(self) -> list[str]:
        return self.names("node", 60)

    def transact(self, operations: Iterable[Settings]) -> None:
        listed = list(operations)
        for start in range(0, len(listed), TRANSACTION_SIZE):
            self.application.put("txn", listed[start : start + TRANSACTION_SIZE])

    def add_nodes(self) -> None:
        def operations(node: str) -> list[Settings]:
            service = {"ID": node, "Service": node, "Port": 80, "Meta": BALLAST}
            check = {"Node": node, "CheckID": node, "Name": node, "ServiceID": node, "Status": "passing"}
            return [
                {"Node": {"Verb": "set", "Node": {"Node": node, "Address": "192.0.2.100"}}},
                {"Service": {"Verb": "set", "Node": node, "Service": service}},
                {"Check": {"Verb": "set", "Check": check}},
            ]

        self.transact(operation for node in self.nodes() for operation in operations(node))
        for node in self.nodes():
            self.application.put("coordinate/update", {"Node": node, "Coord": COORDINATE})

    def remove_nodes(self) -> None:
        self.transact({"Node": {"Verb": "delete", "Node": {"Node": node}}} for node in self.nodes())

    def use_services(self) -> None:
        application = self.application
        for service in self.names("service", 3):
            check = {"TTL": "1h", "Status": "passing"}
            application.put("agent/service/register", {"Name": service, "Meta": BALLAST, "Check": check})
            application.get(f"health/service/{service}?cached")
            application.get(f"catalog/service/{service}?cached")
            application.get(f"health/service/{service}")
            self.watches.append(application.watch(f"health/service/{service}?index={application.index + 10**9}"))
            application.resolve(f"{service}.service.consul")
            application.put(f"agent/check/warn/service:{service}?note={service}")
            application.put(f"agent/service/deregister/{service}")
        for service in self.names("abandoned", 1):
            check = {"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"}
            application.put("agent/service/register", {"Name": service, "Meta": BALLAST, "Check": check})
        for node in self.nodes()[::10]:
            application.get(f"catalog/service/{node}")
            application.resolve(f"{node}.node.consul")
            application.resolve(f"{node}-unknown.service.consul")

    def use_keys(self) -> None:
        keys = [f"busy/{it}/key" for it in self.names("folder", 32)]
        self.transact({"KV": {"Verb": "set", "Key": key, "Value": VALUE}} for key in keys)
        for key in keys[::8]:
            self.application.get(f"kv/{key.removesuffix('key')}?recurse")
            self.watches.append(self.application.watch(f"kv/{key}-unknown?index={self.application.index + 10**9}"))
        self.transact({"KV": {"Verb": "delete", "Key": key}} for key in keys)

    def use_sessions(self) -> None:
        """Each session has a TTL and each token a lifetime, so that a repeated request leaves nothing behind."""
        for index, lock in enumerate(self.names("lock", 2)):
            session = self.application.put("session/create", {"Name": lock, "TTL": "30s", "Behavior": "delete"})["ID"]
            self.application.put(f"kv/locks/{lock}?acquire={session}", lock)
            if index % 2:
                self.application.put(f"session/destroy/{session}")

    def use_tokens(self) -> None:
        for index, owner in enumerate(self.names("token", 2)):
            body = {"Description": owner, "ExpirationTTL": "1h", "ServiceIdentities": [{"ServiceName": owner}]}
            token = self.application.put("acl/token", body)
            self.application.get("catalog/service/web", token["SecretID"])
            if index % 2:
                self.application.delete(f"acl/token/{token['AccessorID']}")

    def work(self) -> None:
        self.add_nodes()
        self.use_services()
        self.use_keys()
        self.use_sessions()
        self.use_tokens()
        self.application.put(f"event/fire/{name(self.number, 'event')}", "payload")

    def close(self) -> None:
        for watch in self.watches:
            watch.close()
