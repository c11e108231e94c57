"""Draws sequences of everyday steps. Names are few, so that most steps touch a record that an earlier one made."""

import base64
import json
import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from conformance.transport import PLAIN, TRANSPORTS

HOSTS = ("server", "client")
# Nodes without an agent. Anti-entropy would undo a catalog write to an agent's node at a random time.
EXTERNAL_NODES = ("ext1", "ext2")
SERVICE_NAMES = ("web", "db")
SERVICE_IDS = ("web", "db", "web2")
CHECK_IDS = ("c1", "c2", "service:web")
SESSIONS = ("s1", "s2")
KEYS = ("a", "a/b", "c")
POLICIES = ("p1", "p2")
TAGS = ("blue", "green")
STATUSES = ("passing", "passing", "warning", "critical")
APP_ACCESSOR = "aaaaaaaa-0000-4000-8000-000000000001"
SECRETS = {
    "root": "bbbbbbbb-0000-4000-8000-000000000001",
    "app": "bbbbbbbb-0000-4000-8000-000000000002",
    "anonymous": "anonymous",
}
RESOURCES = ('service "web"', 'service "db"', 'node_prefix ""', 'key_prefix "a"', 'session_prefix ""')

type Body = dict[str, Any]


@dataclass(frozen=True)
class Step:
    """A request; RELOAD with the new content of the file of definitions; or RESTART by the signal in `target`.

    `{s1}` and `{p1}` stand for the ID of that session or policy, and `{index}` for the index of the request's key.
    """

    host: str
    verb: str
    target: str = ""
    body: Any = None
    token: str = "root"

    def __str__(self) -> str:
        body = "" if self.body is None else json.dumps(self.body)
        token = "" if self.token == "root" else f"as {self.token}"
        return " ".join(filter(None, [f"{self.host}:", self.verb, self.target, body, token]))


@dataclass(frozen=True)
class Case:
    has_acls: bool
    steps: tuple[Step, ...]
    transport: str = PLAIN


class Draw:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.usual_host = self.pick(HOSTS)
        self.has_restarts = False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, **fields: Any) -> Body:
        return {name: value for name, value in fields.items() if self.chance(0.4)}

    def few(self, names: tuple[str, ...]) -> list[str]:
        return self.random.sample(names, self.random.randint(0, 2))

    def step(self, verb: str, target: str, body: Any = None) -> Step:
        return Step(self.usual_host if self.chance(0.8) else self.pick(HOSTS), verb, target, body)

    # An agent's services and checks

    def probe(self) -> Body:
        # No probe runs and no TTL expires during a sequence, so the steps alone decide each status.
        # Quorate would run a probe after a restart.
        is_ttl = self.chance(0.8) or self.has_restarts
        kind = {"TTL": "1h"} if is_ttl else {"TCP": "127.0.0.1:1", "Interval": "100000h"}
        return kind | self.some(Status=self.pick(STATUSES), Notes=self.pick("xy"))

    def service_fields(self) -> Body:
        return {"ID": self.pick(SERVICE_IDS)} | self.some(
            Tags=self.few(TAGS),
            Port=self.pick([80, 81]),
            Address=self.pick(["10.0.0.1", "10.0.0.2"]),
            Meta={"version": self.pick("12")},
            Weights={"Passing": self.pick([2, 3]), "Warning": 1},
        )

    def service(self) -> Body:
        return {"Name": self.pick(SERVICE_NAMES)} | self.service_fields()

    def register_service(self) -> Step:
        checks = [self.probe() | self.some(CheckID=name) for name in self.few(CHECK_IDS)]
        service = self.service()
        forms: list[Body] = [{"Check": self.probe()}, {"Checks": checks}]
        body = service | self.pick(forms)
        query = "?replace-existing-checks" if self.chance(0.25) else ""
        return self.step("PUT", f"agent/service/register{query}", body)

    def register_check(self) -> Step:
        body = {"Name": self.pick(CHECK_IDS)} | self.probe() | self.some(ServiceID=self.pick(SERVICE_IDS))
        return self.step("PUT", "agent/check/register", body)

    def deregister(self) -> Step:
        kind, names = self.pick([("service", SERVICE_IDS), ("check", CHECK_IDS)])
        return self.step("PUT", f"agent/{kind}/deregister/{self.pick(names)}")

    def status(self) -> Step:
        check = self.pick(CHECK_IDS)
        if self.chance(0.5):
            return self.step("PUT", f"agent/check/{self.pick(['pass', 'pass', 'warn', 'fail'])}/{check}")
        body = {"Status": self.pick(STATUSES), "Output": self.pick("xy")}
        return self.step("PUT", f"agent/check/update/{check}", body)

    def maintenance(self) -> Step:
        what = "maintenance" if self.chance(0.3) else f"service/maintenance/{self.pick(SERVICE_IDS)}"
        return self.step("PUT", f"agent/{what}?enable={self.pick(['true', 'true&reason=x', 'false', 'false'])}")

    def reload(self) -> Step:
        ids = self.few(SERVICE_IDS)
        services = [self.service() | {"ID": it} | self.some(Check=self.probe()) for it in ids]
        checks = [{"Name": it, "service_id": self.pick(["", *ids])} | self.probe() for it in self.few(CHECK_IDS[:2])]
        return self.step("RELOAD", "", json.loads(json.dumps({"services": services, "checks": checks}).lower()))

    def restart(self) -> Step:
        return self.step("RESTART", self.pick(["SIGINT", "SIGTERM", "SIGKILL"]))

    # The replicated state

    def session_id(self) -> str:
        return f"{{{self.pick(SESSIONS)}}}"

    def session(self) -> Step:
        if self.chance(0.3):
            return self.step("PUT", f"session/{self.pick(['destroy', 'renew'])}/{self.session_id()}")
        body = {"Name": self.pick(SESSIONS), "LockDelay": "0s"} | self.some(Behavior="delete", TTL="1h")
        tie: Body = self.pick(
            [
                {},
                {"Checks": self.few(CHECK_IDS)},
                {"NodeChecks": [], "ServiceChecks": [{"ID": self.pick(CHECK_IDS)}]},
                {"Node": self.pick(EXTERNAL_NODES), "NodeChecks": self.few(CHECK_IDS)},
            ]
        )
        return self.step("PUT", "session/create", body | tie)

    def key(self) -> Step:
        path = f"kv/{self.pick(KEYS)}"
        if self.chance(0.2):
            return self.step("DELETE", path + self.pick(["", "?recurse", "?cas={index}"]))
        lock = f"?{self.pick(['acquire', 'acquire', 'release'])}={self.session_id()}"
        query = lock if self.chance(0.6) else self.pick(["", "?flags=7", "?cas=0", "?cas={index}"])
        return self.step("PUT", path + query, self.pick([1, 2]))

    def node(self) -> Body:
        return {"Node": self.pick(EXTERNAL_NODES), "Address": self.pick(["10.1.0.1", "10.1.0.2"])}

    def catalog_service(self) -> Body:
        return {"Service": self.pick(SERVICE_NAMES)} | self.service_fields()

    def catalog_check(self) -> Body:
        check = {"CheckID": self.pick(CHECK_IDS), "Name": "check", "Status": self.pick(STATUSES)}
        return check | self.some(ServiceID=self.pick(SERVICE_IDS), Output=self.pick("xy"))

    def catalog(self) -> Step:
        if self.chance(0.25):
            what = self.some(ServiceID=self.pick(SERVICE_IDS), CheckID=self.pick(CHECK_IDS))
            return self.step("PUT", "catalog/deregister", {"Node": self.pick(EXTERNAL_NODES)} | what)
        parts = self.some(Service=self.catalog_service(), Check=self.catalog_check())
        options = self.some(NodeMeta={"rack": self.pick("12")}, SkipNodeUpdate=True)
        return self.step("PUT", "catalog/register", self.node() | parts | options)

    def operation(self) -> Body:
        if self.chance(0.5):
            verbs = "set set get get-tree delete delete-tree lock unlock check-session check-not-exists"
            verb = self.pick(verbs.split())
            value = base64.b64encode(self.pick([b"1", b"2"])).decode()
            session = {"Session": self.session_id()} if verb in ("lock", "unlock", "check-session") else {}
            return {"KV": {"Verb": verb, "Key": self.pick(KEYS), "Value": value} | session}
        verb = self.pick(["set", "set", "get", "delete"])
        node = self.pick(EXTERNAL_NODES)
        operations: list[Body] = [
            {"Node": {"Verb": verb, "Node": self.node()}},
            {"Service": {"Verb": verb, "Node": node, "Service": self.catalog_service()}},
            {"Check": {"Verb": verb, "Check": {"Node": node} | self.catalog_check()}},
        ]
        return self.pick(operations)

    def transaction(self) -> Step:
        return self.step("PUT", "txn", [self.operation() for _ in range(self.random.randint(1, 3))])

    # Access control

    def rules(self) -> str:
        return " ".join(f'{it} {{ policy = "{self.pick(["write", "write", "read", "deny"])}" }}' for it in RESOURCES)

    def new_policy(self, name: str) -> Step:
        return self.step("PUT", "acl/policy", {"Name": name, "Rules": self.rules()})

    def new_token(self, policies: list[str]) -> Step:
        body = {"AccessorID": APP_ACCESSOR, "SecretID": SECRETS["app"], "Policies": [{"Name": it} for it in policies]}
        return self.step("PUT", "acl/token", body | self.some(ServiceIdentities=[{"ServiceName": "web"}]))

    def access(self) -> Step:
        name = self.pick(POLICIES)
        path, new = self.pick(
            [
                (f"acl/policy/{{{name}}}", self.new_policy(name)),
                (f"acl/token/{APP_ACCESSOR}", self.new_token(self.few(POLICIES))),
            ]
        )
        changed = replace(new, target=path)
        return self.pick([new, new, changed, changed, self.step("DELETE", path)])


WEIGHTS: dict[Callable[[Draw], Step], int] = {
    Draw.register_service: 16,
    Draw.register_check: 12,
    Draw.deregister: 6,
    Draw.status: 14,
    Draw.maintenance: 6,
    Draw.reload: 6,
    Draw.restart: 3,
    Draw.session: 10,
    Draw.key: 10,
    Draw.catalog: 10,
    Draw.transaction: 7,
    Draw.access: 6,
}


def draw_case(seed: int, length: int, transport: str | None = None) -> Case:
    """Odd seeds have ACLs. Each case leaves some kinds of steps out, and so goes deeper into the others."""
    draw = Draw(seed)
    has_acls = seed % 2 == 1
    possible = [kind for kind in WEIGHTS if has_acls or kind != Draw.access]
    kinds = draw.random.sample(possible, draw.random.randint(len(possible) // 2, len(possible)))
    draw.has_restarts = Draw.restart in kinds
    steps = [draw.new_policy(POLICIES[0]), draw.new_token([POLICIES[0]])] if has_acls else []
    for kind in draw.random.choices(kinds, [WEIGHTS[it] for it in kinds], k=length - len(steps)):
        step = draw.pick(steps) if steps and draw.chance(0.1) else kind(draw)
        if has_acls and step.verb in ("PUT", "DELETE") and draw.chance(0.3):
            step = replace(step, token="app" if draw.chance(0.9) else "anonymous")
        steps.append(step)
    return Case(has_acls, tuple(steps), transport or TRANSPORTS[seed % len(TRANSPORTS)])
