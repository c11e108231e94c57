"""Faults of a host's process, network and disk. Each raises `WrongError` unless it has taken effect."""

import contextlib
import re
import signal
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from lab.hosts import address
from lab.launcher import wait_for

from ..testbed import Testbed
from ..trials import expect
from .site import SERVICE_PORT, Site

EFFECT_LIMIT_S = 10
# The kernel ends each rejection by the timeout of an element, so a busy machine does not prolong it.
FIREWALL = """table inet hiccup {{
    set closed {{ type ifname; flags timeout; }}
    chain filter {{ type filter hook {hook} priority 0; {interface} @closed counter reject; }}
}}"""
INTERFACES = {"input": "iifname", "output": "oifname"}
# The pause is no multiple of the interval of the probes, so that each rejection meets them in another phase.
REJECTIONS, REJECTION_MS, REJECTIONS_APART_S = 10, 500, 1.7


@contextlib.contextmanager
def lasting(seconds: float) -> Iterator[None]:
    end = time.monotonic() + seconds
    yield
    time.sleep(max(0, end - time.monotonic()))


def process_status(site: Testbed, host: str, field: str) -> str:
    lines = Path(f"/proc/{site.processes[host].pid}/status").read_text().splitlines()
    return next(it.split()[1] for it in lines if it.startswith(f"{field}:"))


def run_checked(site: Testbed, host: str, *argv: str) -> str:
    done = site.run(host, *argv)
    expect(done.returncode == 0, f"{argv[0]} has failed", done)
    return done.stdout


def pause(site: Site, host: str, seconds: float) -> None:
    with lasting(seconds):
        site.processes[host].send_signal(signal.SIGSTOP)
    state = process_status(site, host, "State")
    site.processes[host].send_signal(signal.SIGCONT)
    expect(state == "T", f"the paused {host} is in state {state}")


def is_reachable(site: Site, host: str) -> bool:
    try:
        site.lab.connect(site.resolving_client, SERVICE_PORT, 0.5, address(host)).close()
    except TimeoutError:
        return False
    return True


def disconnect(site: Site, host: str, seconds: float) -> None:
    """Loses all packets from and to the host in silence."""
    site.lab.partition([[host]])
    with lasting(seconds):
        expect(not is_reachable(site, host), f"the disconnected {host} takes connections")
    site.lab.partition([])


def reject(site: Site, host: str, hook: str) -> None:
    """Lets the host's firewall reject all packets of a hook, several times, since few rejections meet a probe."""

    def nft(command: str) -> str:
        return run_checked(site, host, "nft", command)

    nft(FIREWALL.format(hook=hook, interface=INTERFACES[hook]))
    for _ in range(REJECTIONS):
        with lasting(REJECTIONS_APART_S):
            nft(f'add element inet hiccup closed {{ "eth0" timeout {REJECTION_MS}ms }}')
    expect(re.search("counter packets [1-9]", nft("list table inet hiccup")), f"{host} has rejected no packet")
    nft("delete table inet hiccup")


@contextlib.contextmanager
def delayed_syncs(site: Testbed, hosts: Sequence[str], delay_s: float) -> Iterator[None]:
    """Delays each sync of these agents. The end releases the syncs that still wait."""
    trace = site.directory / "syncs"
    inject = f"inject=fsync,fdatasync:delay_enter={round(delay_s * 1000)}ms"
    targets = [f"--attach={site.processes[host].pid}" for host in hosts]
    site.launch("strace", ["strace", "-f", "-o", str(trace), "-e", "trace=fsync,fdatasync", "-e", inject, *targets])

    def is_attached() -> bool:
        site.check_running("strace")
        return all(process_status(site, host, "TracerPid") != "0" for host in hosts)

    wait_for("strace has attached", is_attached, EFFECT_LIMIT_S, every_s=0.02)
    yield
    site.stop("strace", signal.SIGTERM)
    expect("sync(" in trace.read_text(), "no sync was delayed")
