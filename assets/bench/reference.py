"""A reference for a read through a client: HAProxy passes requests by HTTP/2 and TLS to one that answers at once."""

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from bench.agents import Http, Run
from lab.credentials import certify
from lab.launcher import wait_for

DEFAULTS = "defaults\n mode http\n timeout connect 5s\n timeout client 30s\n timeout server 30s\n"


@contextlib.contextmanager
def proxies(run: Run, body: bytes) -> Iterator[str]:
    """Starts both proxies, and returns the URL of the first."""
    server, client = run.address(1), run.address(4)
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        certify(directory, "ca")
        certify(directory, "server", [f"IP:{server}"])
        answers = f"bind {server}:8300 ssl crt server.pem alpn h2\n http-request return content-type application/json"
        passes = f"bind {client}:8500\n http-reuse always\n server next {server}:8300 ssl ca-file ca.pem alpn h2"
        for name, rules in ("server", f"{answers} string '\"{body.decode()}\"'"), ("client", passes):
            (directory / f"{name}.cfg").write_text(f"{DEFAULTS}listen {name}\n {rules}\n")
            process = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", f"{name}.cfg"], cwd=directory))
            stack.callback(process.terminate)
        wait_for("an answer through both proxies", lambda: Http(client).probe("/"), every_s=0.05)
        yield f"http://{client}:8500"
