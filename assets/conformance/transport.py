"""The transports that requests take, and the manners in which clients send them."""

import contextlib
import http.client
import json
import random
import socket
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from conformance import http2
from conformance.http2 import Headers
from lab.credentials import certify
from lab.http_client import HTTP_ERRORS
from lab.launcher import Settings

# HTTP/1.1 over TCP, HTTPS with HTTP/2, and HTTP/1.1 over a Unix socket.
TRANSPORTS = PLAIN, HTTP2, UNIX = "http", "http2", "unix"
HTTPS_PORT = 8501
SOCKET = "http.sock"
# Lets a server see each piece of a body by itself.
PIECE_PAUSE_S = 0.002
# No program may store the part of this value that it gets. Sequences notice that, since they compare all keys.
CANCELLED_WRITE = "PUT", "/v1/kv/a/cancelled"
CANCELLED_QUERY = "GET", "/v1/kv/a/cancelled?index=1000000&wait=5s"


@dataclass(frozen=True)
class Manner:
    pieces: int = 1
    # Sends `Expect: 100-continue`, and waits for the answer without a time limit of its own, as OkHttp does.
    expects_continue: bool = False
    # First cancels a blocking query, and a write in the middle of its body. With HTTP/2 they share the connection.
    cancels_others: bool = False


AT_ONCE = Manner()


def draw_manner(seed: str) -> Manner:
    draw = random.Random(seed)
    return Manner(draw.choice([1, 2, 5]), draw.random() < 0.5, draw.random() < 0.25)


def listener_settings(transport: str, directory: Path, address: str) -> Settings:
    """Returns the settings that add a transport to an agent's HTTP port. Its files are in `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    if transport == UNIX:
        return {"addresses": {"http": f"{address} unix://{directory / SOCKET}"}}
    if transport == HTTP2:
        if not (directory / "ca.pem").exists():
            certify(directory, "ca")
        # Each host has its own CA. That is enough for RPC, whose TLS is unverified without `verify_outgoing`.
        return certify(directory, "localhost") | {"ports": {"https": HTTPS_PORT}}
    return {}


class UnixConnection:
    """Has the methods of `http2.Connection`. Each request gets a socket of its own."""

    def __init__(self, path: Path, timeout_s: float) -> None:
        self.path, self.timeout_s, self.method = path, timeout_s, ""
        self.sock = socket.socket(socket.AF_UNIX)

    def close(self) -> None:
        self.sock.close()

    cancel = close

    def set_timeout(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s

    def begin(self, method: str, target: str, headers: Headers, has_body: bool) -> None:
        self.close()
        self.method, self.sock = method, socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout_s)
        try:
            self.sock.connect(str(self.path))
        except FileNotFoundError as error:
            raise ConnectionRefusedError("the agent has no socket") from error
        lines = [f"{method} {target} HTTP/1.1", "Host: localhost", *(f"{name}: {value}" for name, value in headers)]
        self.sock.sendall("\r\n".join([*lines, "", ""]).encode("latin-1"))

    def wait_for_continue(self) -> bool:
        """Returns False if the final response comes instead."""
        return self.sock.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 100"

    def send(self, data: bytes, is_last: bool) -> None:
        # Consul closes the connection soon after it has refused a large body. Its response can still be read.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.sock.sendall(data)

    def response(self) -> tuple[int, Headers, bytes]:
        with self.sock, http.client.HTTPResponse(self.sock, method=self.method) as response:
            response.begin()
            return response.status, response.headers.items(), response.read()


class Caller:
    """A client over HTTP/2 or a Unix socket, for one thread. After an error or `close`, it connects again."""

    def __init__(
        self, transport: str, directory: Path, connect: Callable[[int], socket.socket], timeout_s: float
    ) -> None:
        """`directory` is that of `listener_settings`, and `connect` opens a port. `timeout_s` may be changed later."""
        self.transport, self.directory, self.connect, self.timeout_s = transport, directory, connect, timeout_s
        self.connection: http2.Connection | UnixConnection | None = None

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def open(self) -> http2.Connection | UnixConnection:
        if self.transport == UNIX:
            return UnixConnection(self.directory / SOCKET, self.timeout_s)
        context = ssl.create_default_context(cafile=self.directory / "ca.pem")
        context.set_alpn_protocols(["h2"])
        with self.connect(HTTPS_PORT) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock = context.wrap_socket(plain, server_hostname="localhost")
        if sock.selected_alpn_protocol() != "h2":
            sock.close()
            raise http2.ProtocolError("the agent does not offer HTTP/2")
        return http2.Connection(sock)

    def request(
        self, method: str, target: str, body: object, headers: Mapping[str, str], manner: Manner = AT_ONCE
    ) -> tuple[int, Headers, bytes]:
        """Bytes and a text are sent as they are, the rest as JSON."""
        if not isinstance(body, bytes):
            body = b"" if body is None else (body if isinstance(body, str) else json.dumps(body)).encode()
        try:
            connection = self.connection = self.connection or self.open()
            connection.set_timeout(self.timeout_s)
            if manner.cancels_others:
                cancel_others(connection, list(headers.items()))
            send(connection, method, target, body, list(headers.items()), manner)
            return connection.response()
        except HTTP_ERRORS:
            self.close()
            raise


def cancel_others(connection: http2.Connection | UnixConnection, headers: Headers) -> None:
    connection.begin(*CANCELLED_QUERY, headers, False)
    time.sleep(PIECE_PAUSE_S)
    connection.cancel()
    connection.begin(*CANCELLED_WRITE, [*headers, ("Content-Length", "8")], True)
    connection.send(b"half", False)
    time.sleep(PIECE_PAUSE_S)
    connection.cancel()


def send(
    connection: http2.Connection | UnixConnection, method: str, target: str, body: bytes, headers: Headers, how: Manner
) -> None:
    # The length is always declared, because several endpoints of Consul 1.8.7 ignore a body without one.
    framing = [("Content-Length", str(len(body)))] if body or method in ("PUT", "POST") else []
    expects_continue = how.expects_continue and bool(body)
    connection.begin(method, target, headers + framing + [("Expect", "100-continue")] * expects_continue, bool(body))
    if not body or (expects_continue and not connection.wait_for_continue()):
        return
    size = -(-len(body) // how.pieces)
    for start in range(0, len(body), size):
        time.sleep(PIECE_PAUSE_S if how.pieces > 1 else 0)
        connection.send(body[start : start + size], start + size >= len(body))
