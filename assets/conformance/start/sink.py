"""An HTTP server for the handlers of watches, which keeps the last request for each path."""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from conformance import normalise
from conformance.start.features import SINK_PORT

# Headers whose values are not compared, because they depend on the program or on its Raft log.
OWN_HEADERS = ("user-agent", "x-consul-index", "content-length")
# Headers that are left out, because each HTTP library has its own defaults for them.
TRANSPORT_HEADERS = ("accept", "accept-encoding", "connection")


def payload(text: str) -> Any:
    try:
        return normalise.body(json.loads(text))
    except ValueError:
        return text


class Sink(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", SINK_PORT), Handler)
        self.requests: dict[str, Any] = {}
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Ignores the errors of connections, since agents are killed in the middle of requests."""


class Handler(BaseHTTPRequestHandler):
    server: Sink

    def __getattr__(self, name: str) -> Callable[[], None]:
        """Accepts every method."""
        if name.startswith("do_"):
            return self.record
        raise AttributeError(name)

    def record(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(errors="replace")
        headers = [
            name if name.lower() in OWN_HEADERS else f"{name}: {value}"
            for name, value in self.headers.items()
            if name.lower() not in TRANSPORT_HEADERS
        ]
        # The requests of health checks are not kept, since a check runs at a random time within its interval.
        if not self.path.lower().startswith("/chec"):
            self.server.requests[self.path] = {
                "method": self.command,
                "headers": sorted(headers),
                "body": payload(body),
            }
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object, **__: object) -> None:
        """Logs nothing, so that requests do not appear in the report."""
