"""The applications on a client of the busy cluster. Prints a line for each piece of work: "done" or "failed", and what.

Its argument is a JSON file with the host's address, the names of services to look up, and the tokens.
"""

import contextlib
import http.server
import itertools
import json
import random
import socket
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from lab.credentials import grant
from lab.http_client import HTTP_ERRORS, Client

from .resolver import query

# The services that are deployed, with the kinds of their checks.
DEPLOYED = {"storefront": "HTTP", "basket": "TCP"}
INSTANCES_PER_HOST = 2
CHECK_INTERVAL_S = 5
# An instance starts and drains for this long, which is enough for its check to fail once.
TRANSITION_S = CHECK_INTERVAL_S + 1
WATCHED_SERVICES = 10
KEYS_PER_HOST = 100
LOCKS = ("invoicing", "reindex")
RULES = {
    "deployer": "".join(f'service_prefix "{it}" {{ policy = "write" }}\n' for it in DEPLOYED) + grant("read", "node"),
    "balancer": 'key_prefix "config/" { policy = "read" }\n' + grant("read", "node", "service"),
    "cron": 'key_prefix "locks/" { policy = "write" }\n' + grant("write", "session"),
    "job-runner": 'key_prefix "jobs/" { policy = "write" }',
}
WORK = ("replaced instances", "new services", "blocking reads", "DNS answers", "held locks", "key writes")
REPLACEMENT, PREVIEW, READ, LOOKUP, LOCK, WRITE = WORK


def report(work: str, is_done: bool = True) -> None:
    sys.stdout.write(f"{'done' if is_done else 'failed'} {work}\n")
    sys.stdout.flush()


class Agent:
    """One connection to the agent of this host."""

    def __init__(self, work: str, token: str) -> None:
        self.work = work
        self.token = token
        self.client = Client("127.0.0.1", timeout_s=90)
        self.index = "0"

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Returns the decoded response. After an error it reports the work as failed, pauses, and returns None."""
        with contextlib.suppress(*HTTP_ERRORS):
            answer = self.client.request(method, f"/v1/{path}", json.dumps(body) if body else None, token=self.token)
            if answer.status == 200:
                self.index = answer.headers.get("X-Consul-Index", self.index)
                return answer.json(if_empty=True)
        self.client.close()
        report(self.work, is_done=False)
        time.sleep(1)
        return None

    def put(self, path: str, body: object = None) -> Any:
        return self.request("PUT", path, body)

    def insist(self, path: str, body: object = None) -> None:
        for _ in range(30):
            if self.put(path, body):
                return

    def await_change(self, path: str, seconds: int = 60) -> Any:
        return self.request("GET", f"{path}{'&' if '?' in path else '?'}index={self.index}&wait={seconds}s")


class HealthHandler(http.server.BaseHTTPRequestHandler):
    timeout = CHECK_INTERVAL_S

    def do_GET(self) -> None:
        self.send_response_only(200)
        self.end_headers()


class Instance(http.server.HTTPServer):
    """An instance of a service. It holds its port from the beginning, and refuses connections until `start`."""

    def __init__(self, service: str, address: str, release: int) -> None:
        super().__init__((address, 0), HealthHandler, bind_and_activate=False)
        self.socket.bind((address, 0))
        port = self.socket.getsockname()[1]
        kind = DEPLOYED[service]
        target = f"http://{address}:{port}/health" if kind == "HTTP" else f"{address}:{port}"
        self.id = f"{service}-{random.randbytes(4).hex()}"
        self.definition = {
            "ID": self.id,
            "Name": service,
            "Address": address,
            "Port": port,
            "Meta": {"release": str(release)},
            "Check": {kind: target, "Interval": f"{CHECK_INTERVAL_S}s", "DeregisterCriticalServiceAfter": "10m"},
        }

    def start(self) -> None:
        self.server_activate()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


def deploy(token: str, service: str, address: str) -> None:
    """Retires the oldest instance once a new one passes, in turn by maintenance and by stopping it."""
    agent = Agent(REPLACEMENT, token)
    running: deque[Instance] = deque()
    pauses = random.Random(f"{service} {address}")

    def passing() -> list[str]:
        return [it["Service"]["ID"] for it in agent.await_change(f"health/service/{service}?passing", 5) or []]

    for number in itertools.count():
        new = Instance(service, address, number // INSTANCES_PER_HOST)
        agent.insist("agent/service/register", new.definition)
        time.sleep(TRANSITION_S)
        new.start()
        while new.id not in passing():
            time.sleep(0.5)
        running.append(new)
        if len(running) <= INSTANCES_PER_HOST:
            continue
        old = running.popleft()
        if number % 2:
            agent.insist(f"agent/service/maintenance/{old.id}?enable=true&reason=deployment")
        else:
            old.stop()
        time.sleep(TRANSITION_S)
        agent.insist(f"agent/service/deregister/{old.id}")
        old.stop()
        # Both the instance and its scheduler deregister it.
        with contextlib.suppress(*HTTP_ERRORS):
            agent.client.request("PUT", f"/v1/agent/service/deregister/{old.id}", token=token)
        report(REPLACEMENT)
        time.sleep(pauses.uniform(0, 30))


def preview(token: str, address: str) -> None:
    """Runs one new service after the other, each with one instance."""
    agent = Agent(PREVIEW, token)
    while True:
        instance = Instance("storefront", address, 0)
        agent.insist("agent/service/register", instance.definition | {"Name": instance.id})
        time.sleep(2 * TRANSITION_S)
        instance.start()
        time.sleep(30)
        agent.insist(f"agent/service/deregister/{instance.id}")
        instance.stop()
        report(PREVIEW)


def watch(token: str, path: str) -> None:
    agent = Agent(READ, token)
    while True:
        if agent.await_change(path) is not None:
            report(READ)
        time.sleep(2)


def resolve(services: list[str]) -> None:
    for service in itertools.cycle(services):
        has_records = False
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as agent:
            agent.settimeout(5)
            agent.sendto(query(f"{service}.service.consul"), ("127.0.0.1", 8600))
            has_records = any(agent.recv(4096)[6:8])
        report(LOOKUP, has_records)
        time.sleep(1)


def contend(token: str, name: str) -> None:
    """Competes with the other client for a lock, with a new session for each turn."""
    agent = Agent(LOCK, token)
    key = f"kv/locks/{name}"

    def take_turn(session: str) -> None:
        while agent.put(f"session/renew/{session}"):
            if agent.put(f"{key}?acquire={session}", socket.gethostname()):
                time.sleep(10)
                if agent.put(f"{key}?release={session}"):
                    report(LOCK)
                return
            agent.await_change(key, 10)

    while True:
        if session := agent.put("session/create", {"Name": name, "TTL": "30s"}):
            take_turn(session["ID"])
            agent.put(f"session/destroy/{session['ID']}")
        time.sleep(2)


def write(token: str) -> None:
    agent = Agent(WRITE, token)
    for number in itertools.count():
        if agent.put(f"kv/jobs/{socket.gethostname()}/{number % KEYS_PER_HOST}", {"run": number, "at": time.time()}):
            report(WRITE)
        time.sleep(1)


def main(address: str, services: list[str], tokens: dict[str, str]) -> None:
    watched = services[:WATCHED_SERVICES]
    paths = [f"health/service/{it}?passing&stale" for it in (*DEPLOYED, *watched)]
    tasks: list[Callable[[], None]] = [
        *(partial(deploy, tokens["deployer"], it, address) for it in DEPLOYED),
        *(partial(watch, tokens["balancer"], it) for it in (*paths, "kv/config/search-api/?recurse")),
        *(partial(contend, tokens["cron"], it) for it in LOCKS),
        partial(preview, tokens["deployer"], address),
        partial(write, tokens["job-runner"]),
        partial(resolve, services),
    ]
    for task in tasks:
        threading.Thread(target=task).start()


if __name__ == "__main__":
    main(**json.loads(Path(sys.argv[1]).read_text()))
