"""Draws a host's files, its name servers and the names to look up from a seed."""

import random
import re
from dataclasses import dataclass

from conformance.lookup.name_server import BEHAVIOURS, Zone

INTERFACE = "br-lan"
LINK_LOCAL = f"fe80::53%{INTERFACE}"
# The first two are also the servers of a file that names none.
SERVER_ADDRESSES = ("127.0.0.1", "::1", "127.0.0.53", "10.53.0.1", LINK_LOCAL)
SERVERS_MAX = 3
DOMAINS = ("a.example", "b.example", "own.example")
NETWORKS = (
    "10.{}.0.",
    "10.{}.0.",
    "127.{}.0.",
    "169.254.{}.",
    "2001:db8::{}:",
    "2001:db8:f::{}:",
    "2002::{}:",
    "fd00::{}:",
)
NAME_FORMS = (
    *("n{}", "n{}", "N{}", "n{}.", "n{}.corp", "n{}.corp", "n{}.Corp.example", "n{}.corp.example."),
    *("_n{}.x_y", "n{}..corp", "n{}." + "x" * 64, "n{}" + ".x" * 122, "n{}" + ".x" * 16),
)
SPECIAL_NAMES = (
    "short",
    "short.",
    "odd..name",
    "stale.corp",
    "dash-.corp",
    "hidden.onion",
    "10.257",
    "10.0.0.9",
    LINK_LOCAL,
)
SWITCHES = (
    *["hosts: files dns"] * 5,
    *("", "passwd: files", "hosts:\tdns files # first", "hosts: dns", "hosts: files"),
    "hosts: files mdns4_minimal [NOTFOUND=return] dns myhostname",
)
OPTIONS = (
    *("ndots:0", "ndots:2", "ndots:5", "ndots:99", "ndots:x", "rotate", "rotate", "use-vc", "edns0", "trust-ad"),
    *("single-request", "single-request-reopen"),
)
IGNORED_LINES = (
    "",
    "# nameserver 10.53.0.1",
    ";search b.example",
    "nameserver 127.0.0.1:8600",
    "nameserver",
    "options",
)
# After these the agent may ask a server last although it still answers some queries.
PARTLY_SILENT = {"is silent on TCP", "loses each first query", "drops AAAA"}


@dataclass(frozen=True)
class Case:
    own_name: str
    # Without any, the host has no route for IPv6 either.
    own_ipv6: list[str]
    files: dict[str, str]
    # The behaviour of the name server at each address, and the number that it puts into its answers.
    behaviours: dict[str, str]
    numbers: dict[str, int]
    used_servers: list[str]
    zone: Zone
    names: list[str]


def draw_case(seed: int, name_count: int) -> Case:
    rng = random.Random(seed)
    listed = rng.sample(SERVER_ADDRESSES, rng.choice([0, 1, 1, 1, 2, 2, 3, 4, 5]))
    used = listed[:SERVERS_MAX] or list(SERVER_ADDRESSES[:2])
    options = rng.sample(OPTIONS, rng.choice([0, 0, 1, 2, 3]))
    names = [rng.choice(NAME_FORMS).format(at) for at in range(name_count)]
    has_dead_zone = rng.random() < 0.1
    zone = draw_zone(rng, names, has_dead_zone)

    behaviours = {it: rng.choice(["is sound", rng.choice(list(BEHAVIOURS))]) for it in SERVER_ADDRESSES}
    # The seeds give the first server each behaviour in turn.
    behaviours[used[0]] = list(BEHAVIOURS)[seed % len(BEHAVIOURS)]
    numbers = {address: number for number, address in enumerate(SERVER_ADDRESSES, 1)}
    is_order_open = "rotate" in options or has_dead_zone or any(behaviours[it] in PARTLY_SILENT for it in used)
    if is_order_open and len(used) > 1:
        # Servers that may be asked in any order must agree on the data. Those beyond the third still differ.
        numbers |= dict.fromkeys(used, 0)
        behaviours |= {it: "is sound" for it in used if behaviours[it] in ("denies", "trims over UDP")}

    files = {
        "nsswitch.conf": rng.choice(SWITCHES) + "\n",
        "resolv.conf": draw_resolv_conf(rng, listed, options),
        "hosts": draw_hosts(rng, names),
    }
    names += rng.sample(SPECIAL_NAMES, 2)
    known = ("dash-.corp.", "dash.corp.", "stale.corp.", "hidden.onion.", "hidden.onion.a.example.")
    zone |= {it: ["10.{}.0.1"] for it in known}
    own_ipv6 = rng.sample(["2001:db8::2", "fd00::2", "2002::2"], rng.choice([0, 1, 1, 2]))
    return Case(rng.choice(["host", "host.own.example"]), own_ipv6, files, behaviours, numbers, used, zone, names)


def draw_zone(rng: random.Random, names: list[str], has_dead_zone: bool) -> Zone:
    def draw_data() -> list[str]:
        few = [f"{rng.choice(NETWORKS)}{at}" for at in range(1, rng.choice([2, 2, 3, 7]))]
        # 40 addresses of either family fit only with EDNS, and 100 only over TCP.
        many = [f"{it}{at}" for it in ("10.{}.1.", "2001:db8::{}:") for at in range(rng.choice([40, 40, 100]))]
        silence = [["silence"]] * 3 * has_dead_zone
        return rng.choice(
            [few, few, few, few, ["alias", *few], ["alias"], many, [], ["SERVFAIL"], ["REFUSED"], *silence]
        )

    candidates = [
        f"{name.lower().rstrip('.')}.{suffix}" for name in names for suffix in ("", *(f"{it}." for it in DOMAINS))
    ]
    return {it: draw_data() for it in candidates if rng.random() < 0.5}


def draw_resolv_conf(rng: random.Random, servers: list[str], options: list[str]) -> str:
    lines = [f"nameserver{rng.choice([' ', '\t', '  '])}{it}{rng.choice(['', '', ' # old'])}" for it in servers]
    searches = ["search a.example", "search b.example. a.example", "domain b.example", "search .", "search"]
    # A short time-out keeps the silent servers affordable.
    limits = [rng.choice(["timeout:1", "timeout:1s", "timeout:0"]), rng.choice(["", "attempts:1", "attempts:0"])]
    others = [*rng.sample(searches, rng.choice([0, 1, 1, 2])), *rng.sample(IGNORED_LINES, 2)]
    for line in *others, f"options {' '.join(limits)}", f"options {' '.join(options)}":
        lines.insert(rng.randint(0, len(lines)), line)
    return rng.choice(["\n", "\n", "\r\n"]).join([*lines, ""])


def draw_hosts(rng: random.Random, names: list[str]) -> str:
    special = [LINK_LOCAL, "::ffff:10.9.1.1", "10.9.0.256", "10.9.0.01", "# 10.9.0.1"]
    lines = ["10.9.9.9 short", "10.9.9.8 odd..name", "fe80::1%gone0 stale.corp"]
    for name in rng.sample(names, len(names) // 3):
        # `short.` and `odd..name` stand for these kinds of names, since known.toml has to name them.
        if re.search(r"^\w+\.$|\.\.|x{64}", name):
            continue
        for at in range(1, rng.choice([2, 2, 3, 5])):
            address = rng.choice([f"{rng.choice(NETWORKS).format(9)}{at}", rng.choice(special)])
            spelling = rng.choice([name, name.upper(), f"other {name}", f"other # {name}"])
            lines.append(f"{rng.choice(['', ' '])}{address}{rng.choice([' ', '\t'])}{spelling}")
    return "\n".join(lines) + rng.choice(["", "\n"])
