"""Fixed cases for the behaviour that one lookup in Go cannot show: repeated checks, and joins."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from conformance.lookup.generate import Case
from conformance.lookup.host import await_outputs, observe, start_agent
from lab.cluster import Cluster

FIRST, SECOND = "127.0.0.1", "127.0.0.2"
ADDRESSES = [f"10.0.0.{it}" for it in range(1, 6)]
# A lookup that waits for a name server lasts much longer than the time in which a check must recover.
OPTIONS = "options timeout:30 attempts:5\n"
RECOVERY_S = 25
HOST = Case(
    own_name="host",
    own_ipv6=[],
    files={"nsswitch.conf": "", "hosts": "", "resolv.conf": f"nameserver {FIRST}\n{OPTIONS}"},
    behaviours={},
    numbers={FIRST: 0, SECOND: 0},
    used_servers=[FIRST],
    zone={"db.example.": ADDRESSES},
    names=["db.example"],
)


def check_twice(path: str, lab: Cluster, wrapper: list[str], targets: list[str], repair: str = "") -> list[str]:
    """Lets a check with a short time-out fail, writes any `repair` to resolv.conf, and waits for another result."""
    start_agent(lab, path, wrapper, [{"name": "db", "tcp": targets[0], "interval": "1s", "timeout": "1s"}])
    failure = await_outputs(lab, ["db"])
    if repair:
        (lab.directory / "resolv.conf").write_text(repair)
    try:
        lab.eventually("the check recovers", lambda: "refused" in await_outputs(lab, ["db"])[0], RECOVERY_S)
    except TimeoutError:
        return failure
    return await_outputs(lab, ["db"])


def join(path: str, lab: Cluster, wrapper: list[str], targets: list[str]) -> list[str]:
    start_agent(lab, path, wrapper, [])
    lab.eventually("the agent leads", lambda: lab.get("catalog/nodes"))
    return [lab.request(f"agent/join/{targets[0]}", "agent", "", None)[1].decode()]


# The behaviour of the first name server, and the steps that must lead the agent to all addresses.
SCENARIOS: dict[str, tuple[str, Callable[..., list[str]]]] = {
    "a check after a lost packet": ("loses each first query", check_twice),
    "a check after a repair": ("is silent", partial(check_twice, repair=f"nameserver {SECOND}\n{OPTIONS}")),
    # The new first server takes longer to time out than the check waits.
    "a check after half a repair": (
        "is silent",
        partial(check_twice, repair=f"nameserver {FIRST}\nnameserver {SECOND}\noptions timeout:3\n"),
    ),
    "a join by a trimmed answer": ("trims over UDP", join),
    "a join without TCP": ("is silent on TCP", join),
}


def misses(agent: str) -> list[str]:
    lines = []
    for name, (behaviour, steps) in SCENARIOS.items():
        [outcome] = observe(replace(HOST, behaviours={FIRST: behaviour, SECOND: "is sound"}), partial(steps, agent))
        if sorted(outcome.split()) != ADDRESSES:
            lines.append(f"{name}: the agent has tried {outcome}, instead of all {len(ADDRESSES)} addresses")
    return lines
