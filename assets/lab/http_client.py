"""The HTTP client of all Python under assets. It uses no proxy, follows no redirect, and repeats no request.

This file imports only the standard library, so that `embedded_in` can put it into a script for `python3 -c`.
That may be Debian's Python 3.11.
"""

import contextlib
import http.client
import io
import json
import re
import socket
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

# The errors of a request that got no complete response. `StatusError` is an `OSError`, so these include it.
HTTP_ERRORS = (OSError, http.client.HTTPException)
# A file is sent as a body in blocks of this size. The default of 8 KiB would slow down a large upload.
UPLOAD_BLOCK_BYTES = 256 << 10

# Opens a connected socket within the given seconds, for example inside another network namespace.
Connect = Callable[[float], socket.socket]


class StatusError(OSError):
    """The server has answered with a status other than 2xx."""

    def __init__(self, request: str, status: int, body: bytes) -> None:
        super().__init__(f"{request}: {status} {body.decode(errors='replace').strip():.300}")
        self.status = status


class Response(NamedTuple):
    # The method and the path of the request, for messages.
    request: str
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    def json(self, if_empty: Any = None) -> Any:
        return json.loads(self.body) if self.body else if_empty

    def checked(self) -> "Response":
        """Returns this response, or raises `StatusError` unless its status is 2xx."""
        if not self.is_success:
            raise StatusError(self.request, self.status, self.body)
        return self


class Client:
    """A keep-alive connection for one thread. After an error or `close`, the next request connects again."""

    def __init__(self, host: str, port: int = 8500, *, timeout_s: float, connect: Connect | None = None) -> None:
        """`timeout_s` limits each wait on the socket, not a whole request. It may be changed between requests."""
        self.timeout_s = timeout_s
        self._connect = connect
        self._connection = http.client.HTTPConnection(host, port, blocksize=UPLOAD_BLOCK_BYTES)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._connection.close()

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Returns the response, whatever its status. Bytes, a text or a file are sent as they are, the rest as JSON."""
        try:
            response = self._send(method, path, body, token, headers)
            return Response(f"{method} {path}", response.status, response.headers, response.read())
        except HTTP_ERRORS:
            self.close()
            raise

    @contextlib.contextmanager
    def stream(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Iterator[http.client.HTTPResponse]:
        """Yields a 2xx response with its body unread, or raises `StatusError`. Closes the connection afterwards."""
        with self, self._send(method, path, body, token, headers) as response:
            if not 200 <= response.status < 300:
                raise StatusError(f"{method} {path}", response.status, response.read())
            yield response

    def _send(
        self, method: str, path: str, body: object, token: str | None, headers: Mapping[str, str] | None
    ) -> http.client.HTTPResponse:
        connection = self._connection
        connection.timeout = self.timeout_s
        if self._connect and not connection.sock:
            connection.sock = self._connect(self.timeout_s)
        if connection.sock:
            connection.sock.settimeout(self.timeout_s)
        token_header = {} if token is None else {"X-Consul-Token": token}
        connection.request(method, path, _encoded(body), {**(headers or {}), **token_header})
        return connection.getresponse()


def fetch(
    method: str,
    url: str,
    body: object = None,
    *,
    timeout_s: float,
    token: str | None = None,
    headers: Mapping[str, str] | None = None,
    connect: Connect | None = None,
) -> Response:
    """Sends one request to `http://HOST:PORT/PATH`, as `Client.request` does, on a connection of its own."""
    parts = urllib.parse.urlsplit(url)
    if parts.scheme != "http" or not parts.hostname or not parts.port:
        raise ValueError(f"cannot request {url}: write it as http://HOST:PORT/PATH")
    path = url.removeprefix(f"http://{parts.netloc}")
    with Client(parts.hostname, parts.port, timeout_s=timeout_s, connect=connect) as client:
        return client.request(method, path, body, token=token, headers=headers)


def embedded_in(script: str) -> str:
    """Returns a program for `python3 -c`, in which this file's text replaces the script's one-line import of it.

    The program needs no access to the repository, which the unprivileged users of a drill may be unable to read.
    """
    return Path(__file__).read_text() + re.sub(r"(?m)^from lab\.http_client import .*$", "", script)


def _encoded(body: object) -> bytes | io.IOBase | None:
    if body is None or isinstance(body, bytes | io.IOBase):
        return body
    return (body if isinstance(body, str) else json.dumps(body)).encode()
