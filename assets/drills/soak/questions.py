"""The fixed questions. Each must have the same answer in every round."""

import re
from collections.abc import Callable, Iterable

from ..screen import Screen
from ..testbed import SERVERS
from .application import Application
from .churn import Round, round_of

# A killed member takes a jump to fail, one to be reaped, and one more if an election has delayed either.
GRACE_ROUNDS = 3

type Question = Callable[[Round], object]


def lasting(names: Iterable[str], current: Round) -> list[str]:
    """Leaves out the names that may still be waiting for their expiry."""

    def is_recent(name: str) -> bool:
        made = round_of(name)
        return made is not None and made >= current.number - GRACE_ROUNDS

    return sorted(name for name in names if not is_recent(name))


def of_agents(application: Application) -> dict[str, Question]:
    def names(path: str, field: str | None = None) -> Question:
        """Without a field, the names are the items of a list or the keys of a map."""
        return lambda current: lasting((it[field] if field else it for it in application.get(path)), current)

    def checks(current: Round) -> list[str]:
        return lasting((f"{it['Node']}/{it['CheckID']}" for it in application.get("health/state/any")), current)

    def servers(current: Round) -> list[str]:
        return lasting((it["Node"] for it in application.get("operator/raft/configuration")["Servers"]), current)

    def quiet_index(_: Round) -> int:
        application.get("kv/quiet/?recurse")
        return application.index

    def has_coordinate(current: Round) -> bool:
        return bool(application.get(f"coordinate/node/{current.nodes()[-1]}"))

    def is_cache_current(current: Round) -> bool:
        return bool(application.get(f"health/service/{current.nodes()[-1]}?cached"))

    return {
        "members": names("agent/members", "Name"),
        "nodes": names("catalog/nodes", "Node"),
        "services": names("catalog/services"),
        "checks": checks,
        "the client's services": names("agent/services"),
        "keys": names("kv/?keys"),
        "sessions": names("session/list", "Name"),
        "tokens": names("acl/tokens", "Description"),
        "Raft's servers": servers,
        "the holder of a lock": lambda _: application.get("kv/locks/held")[0].get("Session"),
        "the index of an untouched folder": quiet_index,
        "cached healthy instances": lambda _: len(application.get("health/service/web?passing&cached")),
        "A records of a service": lambda _: application.resolve("web.service.consul"),
        "a new node has a coordinate": has_coordinate,
        "a new service is in the cache": is_cache_current,
        "a new service is in DNS": lambda current: application.resolve(f"{current.nodes()[-1]}.service.consul"),
    }


def of_console(screen: Screen) -> dict[str, Question]:
    def shown(key: str, title: str) -> str:
        """Returns the screen from the title of a pane on."""
        screen.press(key)
        return screen.text().partition(title)[2]

    def timeline(current: Round) -> list[str]:
        rows = shown("3", "Leadership").partition("Elections")[0]
        return lasting(re.findall(r"^\W*(n\d|r\d{4,}-\w+) ", rows, re.M), current)

    def members(current: Round) -> list[str]:
        return lasting(set(re.findall(r"^\W*(n\d|r\d{4,}-\w+) .*172\.20\.20", shown("2", "STATUS"), re.M)), current)

    return {"the console's timeline": timeline, "the console's members": members}


# The answers that are known beforehand. The others are those of the first round.
KNOWN: dict[str, object] = {
    "cached healthy instances": 3,
    "A records of a service": 3,
    "a new node has a coordinate": True,
    "a new service is in the cache": True,
    "a new service is in DNS": 1,
    "the console's timeline": list(SERVERS),
    "the console's members": [*SERVERS, "n4"],
}
