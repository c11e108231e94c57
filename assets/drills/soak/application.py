"""An application on an agent's host. It repeats what fails, since each jump of the clocks ends the open requests."""

import contextlib
import http.client
import json
import socket
from typing import Any

from lab.launcher import wait_for

from ..cluster import TOKEN, Cluster
from ..resolver import query

# The limit of each wait, in real seconds. It is far above what a busy machine needs.
PATIENCE_S = 300


class RefusedError(Exception):
    """The agent has answered with an error."""


class Application:
    def __init__(self, cluster: Cluster, host: str) -> None:
        self.cluster = cluster
        self.host = host
        self.connection = http.client.HTTPConnection("127.0.0.1", 8500)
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
            try:
                return self.exchange(method, path, body, token)
            except (OSError, http.client.HTTPException):
                self.connection.close()
                raise

        errors = (OSError, http.client.HTTPException, RefusedError)
        return wait_for(f"{method} {path}", attempt, PATIENCE_S, 0.1, errors)

    def exchange(self, method: str, path: str, body: str | None, token: str) -> bytes:
        self.requests += 1
        if not self.connection.sock:
            self.connection.sock = self.cluster.lab.connect(self.host, 8500, 30)
            self.connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.connection.request(method, f"/v1/{path}", body, {"X-Consul-Token": token})
        response = self.connection.getresponse()
        text = response.read()
        if response.status not in (200, 404):
            raise RefusedError(f"{response.status} {text[:300]!r}")
        self.index = int(response.getheader("X-Consul-Index", "0"))
        return text if text and response.status == 200 else b"null"

    def watch(self, path: str) -> socket.socket:
        """Sends a request, and leaves its connection to the caller."""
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
