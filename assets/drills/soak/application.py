"""An application on an agent's host. It repeats what fails, since each jump of the clocks ends the open requests."""

import contextlib
import json
import socket
from typing import Any

from lab.credentials import TOKEN
from lab.http_client import HTTP_ERRORS, Client
from lab.launcher import wait_for

from ..resolver import query
from ..testbed import Testbed

# The limit of each wait, in real seconds. It is far above what a busy machine needs.
PATIENCE_S = 300


class RefusedError(Exception):
    """The agent has answered with an error."""


class Application:
    def __init__(self, cluster: Testbed, host: str) -> None:
        self.cluster = cluster
        self.host = host
        self.client = Client("127.0.0.1", timeout_s=30, connect=self.connect)
        self.resolver = cluster.lab.open_socket(host, lambda: socket.socket(type=socket.SOCK_DGRAM))
        self.resolver.connect(("127.0.0.1", 8600))
        self.resolver.settimeout(5)
        self.requests = 0
        # The X-Consul-Index of the last response.
        self.index = 0

    def get(self, path: str, token: str = TOKEN) -> Any:
        """Returns None for a 404."""
        return json.loads(self.call("GET", path, None, token))

    def read(self, path: str) -> bytes:
        """Returns the body undecoded, or `null` if it is empty."""
        return self.call("GET", path, None, TOKEN)

    def put(self, path: str, body: object = None) -> Any:
        return json.loads(self.call("PUT", path, json.dumps(body), TOKEN))

    def delete(self, path: str) -> None:
        self.call("DELETE", path, None, TOKEN)

    def call(self, method: str, path: str, body: str | None, token: str) -> bytes:
        def attempt() -> bytes:
            self.cluster.check_crashes()
            return self.exchange(method, path, body, token)

        errors = (*HTTP_ERRORS, RefusedError)
        return wait_for(f"{method} {path}", attempt, PATIENCE_S, 0.1, errors)

    def connect(self, seconds: float) -> socket.socket:
        connection = self.cluster.lab.connect(self.host, 8500, seconds)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def exchange(self, method: str, path: str, body: str | None, token: str) -> bytes:
        self.requests += 1
        response = self.client.request(method, f"/v1/{path}", body, token=token)
        text = response.body
        if response.status not in (200, 404):
            raise RefusedError(f"{response.status} {text[:300]!r}")
        self.index = int(response.headers.get("X-Consul-Index", "0"))
        return text if text and response.status == 200 else b"null"

    def watch(self, path: str) -> socket.socket:
        """Sends a request and returns its open socket. It writes raw bytes, since `Client` would await the response."""
        self.requests += 1
        connection = self.cluster.lab.connect(self.host, 8500, PATIENCE_S)
        connection.sendall(f"GET /v1/{path} HTTP/1.1\r\nHost: agent\r\nX-Consul-Token: {TOKEN}\r\n\r\n".encode())
        return connection

    def resolve(self, name: str) -> int | None:
        """Returns the number of A records, or None without an answer."""
        self.requests += 1
        question = query(name)
        self.resolver.send(question)
        with contextlib.suppress(TimeoutError):
            # The answer to an earlier question can be late.
            while (answer := self.resolver.recv(4096))[12 : len(question)] != question[12:]:
                pass
            return int.from_bytes(answer[6:8])
        return None
