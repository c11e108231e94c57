"""Measures what a link to a second datacenter costs the first one when it is direct, slow and lossy, or cut."""

import json
import time

from lab.hosts import address
from lab.http_client import embedded_in

from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS, Testbed

# The delay of each direction in ms, and the loss in percent.
LINKS = {"direct": (0, 0), "150 ms, 2 % loss": (75, 2), "cut": (0, 100)}
SECONDS = 20

# Keeps 90 blocking queries open to dc2, and sends it 20 more reads and writes a second, which pile up if it is silent.
FAR_LOAD = """
import contextlib, itertools, sys, threading, time
from lab.http_client import HTTP_ERRORS, fetch
def ask(number, method, path):
    with contextlib.suppress(*HTTP_ERRORS):
        fetch(method, f"http://{sys.argv[1 + number % 3]}:8500/v1/kv/far?dc=dc2{path}", timeout_s=10)
def watch(number):
    while True:
        ask(number, "GET", "&index=99999999&wait=5s")
        time.sleep(0.1)
for number in range(90):
    threading.Thread(target=watch, args=(number,)).start()
for number in itertools.count():
    threading.Thread(target=ask, args=(number, ("GET", "PUT")[number % 2], "")).start()
    time.sleep(0.05)
"""

# Sends one request after the other, and prints the milliseconds of each; null for a failure.
PROBE = """
import json, sys, time
from lab.http_client import Client
times, end = [], time.monotonic() + float(sys.argv[4])
client = Client(sys.argv[1], timeout_s=3)
while (began := time.monotonic()) < end:
    try:
        answer = client.request(sys.argv[2], sys.argv[3])
        times.append((time.monotonic() - began) * 1e3 if answer.status == 200 else None)
    except OSError:
        times.append(None)
    time.sleep(0.01)
print(json.dumps(times))
"""

PROBES = {
    "local write": ("PUT", "/v1/kv/near"),
    "local read": ("GET", "/v1/kv/near"),
    "read of dc2": ("GET", "/v1/kv/far?dc=dc2"),
}


def terms(cluster: Testbed) -> int:
    return sum(int(cluster.ask("agent/self", host)["Stats"]["raft"]["term"]) for host in ("n1", FAR_SERVERS[0]))


def cell(times: list[float | None]) -> str:
    good = sorted(it for it in times if it is not None)
    figures = f"{good[len(good) // 2]:.1f}; {good[len(good) * 99 // 100]:.1f}" if good else "none"
    return figures + (f", {len(times) - len(good)} failed" if len(good) < len(times) else "")


def measure(kind: str, cluster: Testbed) -> bool:
    """Prints a row for each link. Returns whether there was no election and no local request failed."""
    cluster.federate()
    cluster.ask("kv/near", body="1")
    cluster.ask("kv/far?dc=dc2", body="1")
    cluster.lab.partition([FAR_SERVERS])
    cluster.spawn("load", CLIENT, ["python3", "-c", embedded_in(FAR_LOAD), *map(address, SERVERS)])
    at, is_unharmed = address(cluster.leader()), True
    for link, (delay_ms, loss_percent) in LINKS.items():
        before = terms(cluster)
        cluster.lab.connect_partition(delay_ms, loss_percent)
        time.sleep(3)
        for name, request in PROBES.items():
            argv = ["python3", "-c", embedded_in(PROBE), at, *request, str(SECONDS)]
            cluster.spawn(f"{name} {link}", OPERATOR, argv)
        for name in PROBES:
            cluster.processes[f"{name} {link}"].wait()
        times = [json.loads(cluster.log(f"{name} {link}")) for name in PROBES]
        elections = terms(cluster) - before
        print(f"| {kind} | {link} | {' | '.join(map(cell, times))} | {elections} |", flush=True)
        is_unharmed &= elections == 0 and None not in times[0] + times[1]
    return is_unharmed
