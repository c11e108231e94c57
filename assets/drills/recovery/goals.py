"""The states that `await` waits for. Each is about the members that run and are not silent."""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from lab.credentials import secret

from .model import Agent, hosts_of
from .site import Site

type Probe = Callable[[], bool]


@dataclass(frozen=True)
class Goal:
    prepare: Callable[[Site], Probe]
    # The goal counts from the start of the first period of this length in which it always holds.
    steady_s: float


def reachable(agents: Iterable[Agent]) -> list[Agent]:
    return [it for it in agents if it.is_reachable]


def clients(site: Site) -> Probe:
    def is_served(client: Agent) -> bool:
        is_written = site.value(client.host, "kv/served", "1", secret("application"))
        return bool(is_written) and site.leader_of(client.host) in hosts_of(site.world.servers(client.datacenter))

    return lambda: all(map(is_served, reachable(site.world.clients())))


def replicate(site: Site, hosts: list[str], mark: int) -> bool:
    """A write at the first server reaches all, and all vote."""
    if not hosts or not site.value(hosts[0], "kv/mark", str(mark)):
        return False
    voters = set(site.voters(hosts[0]))
    return voters.issuperset(hosts) and all(site.value(it, "kv/mark?stale&raw") == mark for it in hosts)


def servers(site: Site) -> Probe:
    mark = time.monotonic_ns()
    groups = [hosts_of(reachable(site.world.servers(it))) for it in site.world.datacenters()]
    return lambda: all(replicate(site, it, mark) for it in groups)


def merged(site: Site) -> Probe:
    mark = time.monotonic_ns()
    return lambda: replicate(site, hosts_of(reachable(site.world.agents.values())), mark)


def federation(site: Site) -> Probe:
    def reaches_others(server: Agent) -> bool:
        others = [it for it in site.world.datacenters() if it != server.datacenter]
        return all(site.value(server.host, f"kv/forwarded?dc={it}", "1") for it in others)

    return lambda: all(map(reaches_others, reachable(site.world.servers())))


def stale(site: Site) -> Probe:
    """Without a quorum, DNS and stale reads at each client have the state of the newest survivor."""

    def has_newest(client: Agent) -> bool:
        states = [
            site.keys(it.host, "stale") for it in reachable(site.world.servers(client.datacenter)) if it.has_state
        ]
        newest = set[str]().union(*filter(None, states))
        keys = site.keys(client.host, "stale")
        return bool(keys and keys >= newest) and site.resolves(client.host, f"{client.node_name}.node.consul")

    return lambda: all(map(has_newest, reachable(site.world.clients())))


def lock(site: Site) -> Probe:
    def is_held() -> bool:
        entries = site.value(reachable(site.world.servers())[0].host, "kv/lock?consistent")
        return bool(entries and entries[0].get("Session"))

    return is_held


def service(site: Site) -> Probe:
    def is_listed() -> bool:
        instances = site.value(reachable(site.world.servers())[0].host, "health/service/web?passing&consistent") or []
        return any(it["Node"]["Address"] == site.address("c1") for it in instances)

    return is_listed


def late_write(site: Site) -> Probe:
    """The server has the late key if it has acknowledged that, and otherwise the data of the cluster that was first."""

    def has_data() -> bool:
        if not site.late_write:
            return False
        host, is_acknowledged = site.late_write
        return bool(site.value(host, "kv/late?consistent" if is_acknowledged else "kv/mark?consistent"))

    return has_data


GOALS = {
    "clients": Goal(clients, 2),
    "servers": Goal(servers, 1),
    "merged": Goal(merged, 2),
    "federation": Goal(federation, 2),
    "stale": Goal(stale, 20),
    "lock": Goal(lock, 5),
    "service": Goal(service, 5),
    "late-write": Goal(late_write, 10),
}
