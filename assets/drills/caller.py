"""An application on a host of the lab: writes new keys, and contends for the lock. Prints each success with its time.

Its arguments are a file with its token, and the seconds between two writes.
"""

import contextlib
import itertools
import socket
import sys
import threading
import time
from pathlib import Path
from typing import Any

from lab.http_client import HTTP_ERRORS, fetch

HOST = socket.gethostname()
PAUSE_S = float(sys.argv[2])


def put(path: str, body: str = "") -> Any:
    """Sends a PUT to the host's agent. Returns the decoded response, or None after an error."""
    with contextlib.suppress(*HTTP_ERRORS):
        token = Path(sys.argv[1]).read_text()
        answer = fetch("PUT", f"http://127.0.0.1:8500/v1/{path}", body, token=token, timeout_s=10)
        return answer.json() if answer.status == 200 else None
    return None


def report(key: str) -> None:
    sys.stdout.write(f"{time.monotonic()} {key}\n")
    sys.stdout.flush()


def write() -> None:
    for number in itertools.count():
        key = f"written/{HOST}-{number}"
        if put(f"kv/{key}"):
            report(key)
        time.sleep(PAUSE_S)


def contend() -> None:
    session = None
    while True:
        session = session or put("session/create", '{"Checks": [], "NodeChecks": []}')
        is_acquired = session and put(f"kv/lock?acquire={session['ID']}")
        if is_acquired is None:
            session = None
        else:
            report("acquired" if is_acquired else "refused")
        time.sleep(2.5 * PAUSE_S)


if __name__ == "__main__":
    threading.Thread(target=contend, daemon=True).start()
    write()
