"""Steps with their verdicts, and the commands, requests and waits that they consist of."""

import contextlib
import json
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Literal

from lab.cluster import Cluster
from lab.http_client import fetch
from lab.launcher import ExitedError, wait_for

WAIT_SECONDS = 60
COMMAND_SECONDS = 180
COUNTS: Counter[str] = Counter()
SERVER, CLIENT = "172.20.20.10", "172.20.20.11"
# The sandbox has set the directory and the environment. Requests go to the client agent, as those of the programs do.
CLUSTER = Cluster("consul", {"client": CLIENT, "server": SERVER}, [SERVER], Path.cwd())


class StepError(Exception):
    pass


class CannotContinueError(Exception):
    pass


def record(verdict: Literal["ok", "listed", "FAILED"], title: str, cause: str = "") -> None:
    COUNTS[verdict] += 1
    print(f"{verdict:<6} {title}" + f": {cause}".replace("\n", "\n       ") * bool(cause))


@contextlib.contextmanager
def step(title: str, *, is_needed: bool = False) -> Iterator[None]:
    """Prints the verdict of the block. If a step with `is_needed` fails, the program's other steps are not run."""
    try:
        yield
    except Exception as error:
        record("FAILED", title, describe(error))
        if is_needed:
            raise CannotContinueError from error
    else:
        record("ok", title)


def describe(error: Exception) -> str:
    return str(error) if isinstance(error, StepError | ExitedError) else f"{type(error).__name__}: {error}"


def tail(text: str, lines: int = 8) -> str:
    return "\n".join([line[:400] for line in text.splitlines() if line.strip()][-lines:])


def expect(actual: object, expected: object) -> None:
    if actual != expected:
        raise StepError(f"expected {expected!r}, got {actual!r:.600}")


def expect_in(text: str, part: str) -> None:
    if part not in text:
        raise StepError(f"expected {part!r} in {text!r:.600}")


def wait(read: Callable[[], object], expected: object, seconds: float = WAIT_SECONDS) -> None:
    """Repeats `read`, which may fail meanwhile, until it returns `expected`."""
    transient = (StepError, OSError, LookupError, ValueError)

    def is_expected() -> bool:
        try:
            expect(read(), expected)
        except transient:
            CLUSTER.check_running()
            raise
        return True

    wait_for("the expected answer", is_expected, seconds, every_s=0.25, retry_on=transient)


def command(*words: str, code: int = 0) -> str:
    """Returns the output of a command that must exit with `code`; its error output too, if that is not 0."""
    done = subprocess.run(words, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False)
    if done.returncode != code:
        output = tail(done.stdout + done.stderr)
        raise StepError(f"{' '.join(words[:3])} exited with {done.returncode}, not {code}:\n{output}")
    return done.stdout + done.stderr * bool(code)


def start(name: str, *words: str) -> None:
    """Starts a process that runs until `kill` or the end of the namespace. Its input stays open and empty."""
    CLUSTER.launch(name, words, stdin=subprocess.PIPE)


def kill(name: str) -> None:
    CLUSTER.stop(name)
    del CLUSTER.processes[name]


def write(name: str, content: object) -> str:
    """Writes a text as it is and anything else as JSON, and returns the absolute path."""
    path = Path(name).resolve()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content, indent=2))
    return str(path)


def http(method: str, url: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
    """Returns the body of a successful response, decoded if it is JSON."""
    response = fetch(method, url, body, headers=headers, timeout_s=WAIT_SECONDS)
    if not response.is_success:
        raise StepError(f"{method} {url}: {response.status} {response.text.strip():.300}")
    is_json = response.headers.get_content_type() == "application/json"
    return response.json(if_empty="") if is_json else response.text


def certificate(name: str, subject: str, *, ca: str | None = None) -> None:
    """Writes `name`.crt and `name`.key: a CA, or a certificate for the DNS name `subject` that `ca` signs."""
    words = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", f"/CN={subject}"]
    if ca:
        words += ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", f"subjectAltName=DNS:{subject}"]
        words += ["-addext", "basicConstraints=CA:FALSE"]
    command(*words, "-out", f"{name}.crt", "-keyout", f"{name}.key")
