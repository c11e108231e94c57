"""Two instances of examples/go, and its test, which starts an agent with sdk/testutil."""

import contextlib
import json
import signal
import socket
import time
from collections.abc import Iterator
from functools import partial
from typing import Any

from stack import production
from stack.agents import api, healthy_ports, read_key
from stack.steps import CLIENT, CLUSTER, command, expect, expect_in, http, start, step, wait

PORTS = [8081, 8082]
LOCK_KEY, REPORT_KEY = "state/web/lock", "state/web/report"
BURSTS, CALLS_IN_BURST = 20, 100
PAUSE_SECONDS = 0.5
# The session of a lock that was given up may last twice its TTL. The lock delay and a retry follow.
LOCK_SECONDS = 120
# The library's watch pauses for 5, 20 and 45 s after its first three errors in a row.
WATCH_SECONDS = 120


def get(port: int, path: str) -> Any:
    return http("GET", f"http://127.0.0.1:{port}/{path}")


def start_application(port: int, token: str) -> None:
    env = ["CONSUL_HTTP_ADDR=https://127.0.0.1:8501", f"CONSUL_HTTP_TOKEN={token}", "CONSUL_CACERT=ca.pem"]
    env += ["CONSUL_CLIENT_CERT=web.pem", "CONSUL_CLIENT_KEY=web-key.pem"]
    start(f"web-{port}", "env", *env, "web", "-port", str(port))


def wait_for_instances(watchers: list[int], instances: list[int]) -> None:
    expected = json.dumps([f"{CLIENT}:{port}" for port in instances], separators=(",", ":")) + "\n"
    for port in watchers:
        wait(partial(get, port, "instances"), expected, WATCH_SECONDS)


def check_watches() -> None:
    wait_for_instances(PORTS, PORTS)
    api("PUT", f"agent/service/maintenance/web-{PORTS[0]}?enable=true")
    wait_for_instances(PORTS, PORTS[1:])
    api("PUT", f"agent/service/maintenance/web-{PORTS[0]}?enable=false")
    wait_for_instances(PORTS, PORTS)


def wait_for_reports() -> tuple[str, str]:
    """Waits until the holder of the lock commits a transaction. Returns its name and its session."""
    wait(lambda: api("DELETE", f"kv/{REPORT_KEY}"), True)
    wait(lambda: read_key(REPORT_KEY).split()[0] == read_key(LOCK_KEY), True, LOCK_SECONDS)
    return read_key(LOCK_KEY), api("GET", f"kv/{LOCK_KEY}")[0]["Session"]


def connections() -> set[str]:
    """Returns the applications' ends of their connections to the agent."""
    lines = command("ss", "-Htn", "state", "established", "dport", "=", ":8501").splitlines()
    return {line.split()[2] for line in lines}


@contextlib.contextmanager
def waiting_calls(port: int, index: int) -> Iterator[None]:
    """Sends requests that wait for a change of the greeting. The application cancels its own when these end."""
    with contextlib.ExitStack() as callers:
        for _ in range(CALLS_IN_BURST):
            caller = callers.enter_context(socket.create_connection(("127.0.0.1", port)))
            caller.sendall(f"GET /greeting?after={index} HTTP/1.1\r\nHost: web\r\n\r\n".encode())
        yield


def cancel_calls(name: str) -> None:
    port = int(name.removeprefix("web-"))
    index = api("GET", f"kv/{production.GREETING_KEY}")[0]["ModifyIndex"]
    for _ in range(BURSTS - 1):
        with waiting_calls(port, index):
            # This request follows the others to the agent.
            get(port, "greeting")
    # A busy agent reads many requests together with their cancellations. The pause is too short for gossip to fail it.
    CLUSTER.processes["client"].send_signal(signal.SIGSTOP)
    try:
        with waiting_calls(port, index):
            time.sleep(PAUSE_SECONDS / 2)
        time.sleep(PAUSE_SECONDS / 2)
    finally:
        CLUSTER.processes["client"].send_signal(signal.SIGCONT)
    wait(lambda: CLUSTER.log(name).count("context canceled"), BURSTS * CALLS_IN_BURST)
    expect(get(port, "greeting"), "hello")


def run() -> None:
    with step("a test starts an agent with sdk/testutil"):
        expect_in(command("web.test", "-test.v"), "--- PASS: TestOnlyTheHolderOfTheLockReports")

    token = production.start_cluster(production.rules())

    with step("two instances register over HTTPS, and read the key", is_needed=True):
        for port in PORTS:
            start_application(port, token)
        wait(lambda: healthy_ports("web"), PORTS)
        expect([get(port, "greeting") for port in PORTS], ["hello"] * len(PORTS))

    with step("their watches follow the health of an instance"):
        check_watches()

    with step("one takes the lock, and writes in transactions", is_needed=True):
        holder, session = wait_for_reports()

    with step(f"it keeps the lock and its HTTP/2 connection while it cancels {BURSTS * CALLS_IN_BURST} calls"):
        before = connections()
        cancel_calls(holder)
        expect(before - connections(), set())
        expect(wait_for_reports(), (holder, session))

    for title, restart in production.RESTARTS.items():
        with step(f"watches, lock and transactions work again after {title}", is_needed=True):
            restart()
            check_watches()
            holder, session = wait_for_reports()

    with step("the same session has the lock after the leader's death, and the watches go on", is_needed=True):
        production.kill_leader()
        expect(wait_for_reports(), (holder, session))
        check_watches()

    with step("the holder deregisters when it stops, and the other takes the lock"):
        production.stop_application(holder)
        (other,) = [port for port in PORTS if f"web-{port}" != holder]
        wait(lambda: [entry["ServicePort"] for entry in api("GET", "catalog/service/web")], [other])
        wait_for_instances([other], [other])
        expect(wait_for_reports()[0], f"web-{other}")
