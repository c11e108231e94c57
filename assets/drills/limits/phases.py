"""The faults around the busy host. Each raises `WrongError` unless it has taken effect."""

import contextlib
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from lab.hosts import SWITCH, address

from ..hiccups.faults import EFFECT_LIMIT_S, run_checked
from ..testbed import CLIENT, SERVERS
from ..trials import expect
from .plan import NAME_SERVERS
from .site import Site

Fault = contextlib.AbstractContextManager[None]


@dataclass(frozen=True)
class Phase:
    fault: Callable[[Site], Fault]
    # The time in which requests are made, and in which the agent's figures are measured.
    seconds: int
    # How much longer the fault lasts while requests are open. Those that are still open then have failed.
    wait_s: int


@contextlib.contextmanager
def firewall(site: Site, **rules: str) -> Iterator[None]:
    """Gives each named hook of the busy host a rule. One of them must count a packet."""
    chains = [f"chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}\n" for hook, rule in rules.items()]
    run_checked(site, CLIENT, "nft", f"table ip fault {{\n{''.join(chains)}}}")
    yield
    counters = run_checked(site, CLIENT, "nft", "list table ip fault")
    expect(re.search("counter packets [1-9]", counters), "the firewall has met no packet")
    run_checked(site, CLIENT, "nft", "delete table ip fault")


def silent_name_server(site: Site) -> Fault:
    return firewall(site, input=f"ip daddr {NAME_SERVERS[0]} counter drop")


def is_refused(site: Site, server: str) -> bool:
    try:
        site.lab.connect(CLIENT, 8300, EFFECT_LIMIT_S, address(server)).close()
    except ConnectionRefusedError:
        return True
    return False


@contextlib.contextmanager
def refused_port(site: Site) -> Iterator[None]:
    """Also resets the open connections, whichever side sends next."""
    refuse = "counter reject with tcp reset"
    # The firewall's own resets come from port 8300 too, but not through eth0.
    with firewall(site, output=f"tcp dport 8300 {refuse}", input=f"iifname eth0 tcp sport 8300 {refuse}"):
        expect(all(is_refused(site, it) for it in SERVERS), "port 8300 takes connections")
        yield


@contextlib.contextmanager
def slow_link(site: Site) -> Iterator[None]:
    def tc(host: str, words: str) -> str:
        return run_checked(site, host, "tc", *words.split())

    ends = {SWITCH: f"p-{CLIENT}", CLIENT: "eth0"}
    for host, device in ends.items():
        tc(host, f"qdisc add dev {device} root tbf rate {site.size.slow_link_kbit}kbit burst 16k latency 200ms")
    yield
    counters = tc(SWITCH, f"-s qdisc show dev {ends[SWITCH]}")
    expect(re.search("overlimits [1-9]", counters), "the link has delayed no packet")
    for host, device in ends.items():
        tc(host, f"qdisc delete dev {device} root")


def servers_gone(site: Site) -> Fault:
    return firewall(site, input=f"ip saddr {{ {', '.join(map(address, SERVERS))} }} counter drop")


HEALTHY = "nothing is wrong"
# No wait helps where no server can answer, so those phases wait only as long as a DNS query does.
PHASES = {
    HEALTHY: Phase(lambda _: contextlib.nullcontext(), seconds=5, wait_s=20),
    "a name server is silent": Phase(silent_name_server, seconds=12, wait_s=20),
    "port 8300 is refused": Phase(refused_port, seconds=8, wait_s=5),
    "the link is slow": Phase(slow_link, seconds=10, wait_s=35),
    "the servers are gone": Phase(servers_gone, seconds=8, wait_s=5),
}
