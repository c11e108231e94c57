"""The events of the drill."""

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from lab.cluster import until
from lab.credentials import secret
from lab.hosts import address

from ..trials import expect
from . import faults
from .observation import Observation
from .site import SPARE_CLIENTS, SPARE_SERVERS, Site, node_name

DISK_FAULT_S, SLOW_SYNC_S = 8, 0.3
# Consul gives the name of a failed member to another address after 30 s, and learns of that at a later push/pull.
RETURN_LIMIT_S = 150


@dataclass(frozen=True)
class Event:
    # Returns the event's own figure in seconds, if it has one.
    happen: Callable[[Site, Observation], float | None]
    is_quick: bool = False
    # The cluster serves no further run.
    moves_agents: bool = False


def restart_client(site: Site, _: Observation, how: int, seconds: float) -> None:
    site.stop(site.idle_client, how)
    time.sleep(seconds)
    site.start(site.idle_client)
    until("the restarted check passes", lambda: site.check_passes(site.idle_client))


def reject(site: Site, _: Observation, hook: str) -> None:
    faults.reject(site, site.idle_client, hook)


def restart_servers(site: Site, _: Observation, how: int) -> None:
    for host in site.servers:
        site.stop(host, how)
        site.start(host)
        site.await_servers()
    for host in site.servers:
        until("the restarted check passes", partial(site.check_passes, host))


def pause_leader(site: Site, _: Observation) -> None:
    faults.pause(site, site.leader(), 1)


def pause_leader_for_long(site: Site, seen: Observation) -> None:
    leader = site.leader()
    seen.give_up(leader)
    faults.pause(site, leader, 15)


def disconnect_leader(site: Site, _: Observation, seconds: float) -> None:
    faults.disconnect(site, site.leader(), seconds)


def disconnect_client(site: Site, _: Observation) -> None:
    faults.disconnect(site, site.writing_client, 5)


def stall_disk(site: Site, seen: Observation) -> None:
    with faults.delayed_syncs(site, site.servers, 2 * DISK_FAULT_S):
        # A sync may have begun just before the stall.
        since = time.monotonic() + 1
        time.sleep(DISK_FAULT_S)
        expect(all(it.error for _, it in seen.writes.results(since)), "a write was acknowledged without a sync")


def slow_disk(site: Site, seen: Observation) -> None:
    with faults.delayed_syncs(site, site.servers, SLOW_SYNC_S):
        since = time.monotonic() + 1
        time.sleep(DISK_FAULT_S)
        times = [it.seconds for _, it in seen.writes.results(since) if not it.error]
        expect(all(it >= SLOW_SYNC_S for it in times), "a write was quicker than a sync")


def kill(site: Site, seen: Observation, host: str) -> None:
    seen.give_up(host)
    site.stop(host)
    until(f"{host} has failed", lambda: site.has_failed(host))


def kill_leader(site: Site, seen: Observation) -> None:
    kill(site, seen, site.leader())


def kill_follower(site: Site, seen: Observation) -> None:
    """Kills the follower that the writer's client is connected to, if there is one."""
    connections = site.run(site.writing_client, "ss", "-Htn", "state", "established").stdout
    kill(site, seen, max(site.followers(), key=lambda it: f"{address(it)}:8300" in connections))


def silence(site: Site, seen: Observation, host: str) -> None:
    site.lab.partition([[host]])
    kill(site, seen, host)


def silence_leader(site: Site, seen: Observation) -> None:
    silence(site, seen, site.leader())


def await_answer(seen: Observation, present: set[str], absent: set[str]) -> None:
    """Waits for a new answer that has all addresses of `present`, and none of `absent`."""
    since = time.monotonic()

    def is_answered() -> bool:
        return any(present <= it and not absent & it for _, it in seen.answers.results(since))

    until(f"DNS has {sorted(present)} in place of {sorted(absent)}", is_answered, RETURN_LIMIT_S)


def move_client(site: Site, seen: Observation, keeps_data: bool) -> float:
    """Returns the seconds from the start at the new address to the last answer without that address."""
    old = site.idle_client
    new = SPARE_CLIENTS[0]
    # Consul's agent leaves gossip for good if it returns while the old member is alive.
    silence(site, seen, old)
    site.clients = [new if it == old else it for it in site.clients]
    identity = {"node_name": node_name(old), "acl": {"tokens": {"agent": secret(old)}}}
    site.install(new, identity | {"data_dir": str(site.directory / (old if keeps_data else new))})
    started = time.monotonic()
    site.start(new)
    # The catalog may have the new address at once, and drop the instance when the member at the old one fails.
    until("gossip has the new address", lambda: all(map(site.sees_all_alive, site.agents)), RETURN_LIMIT_S)
    await_answer(seen, {address(new)}, {address(old)})
    return seen.seconds_to_last(lambda it: address(new) not in it, started)


def recreate_all(site: Site, seen: Observation) -> float:
    """Returns the seconds from the start of the new agents to the last answer with an instance of the old ones."""
    dead = set(map(address, site.agents))
    volumes = [site.directory / it for it in site.servers]
    seen.give_up(*site.agents)
    seen.suspend()
    for host in site.agents:
        site.stop(host)
    site.listeners.close()

    site.servers = SPARE_SERVERS
    site.clients = SPARE_CLIENTS
    site.server_addresses = [address(it) for it in SPARE_SERVERS]
    for host, volume in zip(site.servers, volumes, strict=True):
        site.install(host, {"data_dir": str(volume)})
    for host in site.clients:
        site.install(host)
    started = time.monotonic()
    for host in site.agents:
        site.start(host)
    for host in site.clients:
        until(f"{host} listens", partial(site.listens, host))
    seen.begin_anew(*site.agents)

    await_answer(seen, seen.instances, dead)
    return seen.seconds_to_last(dead.intersection, started)


EVENTS = {
    "client-killed": Event(partial(restart_client, how=signal.SIGKILL, seconds=2), is_quick=True),
    "client-stopped": Event(partial(restart_client, how=signal.SIGTERM, seconds=1)),
    "rejects-incoming": Event(partial(reject, hook="input"), is_quick=True),
    "rejects-outgoing": Event(partial(reject, hook="output")),
    "servers-sigint": Event(partial(restart_servers, how=signal.SIGINT)),
    "servers-sigterm": Event(partial(restart_servers, how=signal.SIGTERM)),
    "leader-paused-1s": Event(pause_leader, is_quick=True),
    "leader-away-2s": Event(partial(disconnect_leader, seconds=2)),
    "leader-away-5s": Event(partial(disconnect_leader, seconds=5)),
    "client-away-5s": Event(disconnect_client),
    "disk-stalled": Event(stall_disk, is_quick=True),
    "disk-slow": Event(slow_disk),
    "leader-paused-15s": Event(pause_leader_for_long),
    "leader-killed": Event(kill_leader, is_quick=True),
    "leader-silent": Event(silence_leader),
    "follower-killed": Event(kill_follower),
    "client-moved": Event(partial(move_client, keeps_data=True), moves_agents=True),
    "client-replaced": Event(partial(move_client, keeps_data=False), moves_agents=True),
    "all-recreated": Event(recreate_all, moves_agents=True),
}
