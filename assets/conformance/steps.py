"""The steps that scenarios are written in. Calling one adds it to the scenario that is being loaded."""

import inspect
import runpy
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from conformance.transport import TRANSPORTS


@dataclass
class Answer:
    """The result of a step on one side."""

    seen: dict[str, Any]  # The normalised observation, which is compared between the sides.
    text: str = ""
    json: Any = None
    status: int | None = None
    elapsed: float = 0
    trigger: Answer | None = None  # The answer of a `blocking` step's trigger, if that ran.


type Condition = Callable[[Answer], object]


@dataclass(eq=False)
class Step:
    """A step and its options, which every function below takes as keywords."""

    kind: str
    host: str = ""
    what: str = ""
    title: str = ""
    section: str = ""
    line: int = 0
    timeout: float = 20
    retry: float | None = None  # Seconds for a difference to go away; by default only reads are repeated.
    # Values to keep as placeholders, by name: each is a JSON path, `header:NAME`, or a regex of stdout.
    save: Mapping[str, str] = field(default_factory=dict)

    # Expectations, which must hold on both sides.
    status: int | None = None
    exit: int | None = None
    contains: str | None = None
    expect: Condition | None = None
    may_fail: bool = False  # Lets the step pass if both sides fail with the same error.

    # The part of a JSON body or output that is compared.
    see: Callable[[Any], Any] | None = None
    ignore: Sequence[str] = ()  # Keys or dotted paths that are not compared; for lines of output, regexes.
    unordered: bool = False
    keys: bool = False  # Compares only the keys and types of the body.
    text: bool = False  # Compares the body as lines of text.
    json: bool = False  # Parses a command's output as JSON values.
    body_ignored: bool = False
    header_names: Sequence[str] | None = None
    ignore_headers: Sequence[str] = ()

    # The lines that are compared.
    only: str = ""
    sub: Sequence[tuple[str, str]] = ()
    sort: bool = False

    # Requests and commands. File names are relative to the host's directory.
    body: Any = None
    body_from: str = ""
    into: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    token: str | None = None
    tls: Mapping[str, str] | None = None  # HTTPS, with the optional `ca`, `cert`, `key`, `name` and `newest` version.
    env: Mapping[str, str] = field(default_factory=dict)
    stdin: str | None = None
    dig: Sequence[str] = ()
    count_only: bool = False

    # Agents and files.
    config: Any = None  # JSON settings, or those of several files by name.
    client: str = "127.0.0.1"  # The address that the agent serves on.
    wait: bool = True
    data: str = ""  # A file of `data` to copy.

    # Steps around other steps.
    inner: Step | None = None
    trigger: Step | None = None
    until: str | Condition = ""
    every: float = 0.1
    slack: float = 1
    show_seconds: bool = False
    signal: str = ""
    patterns: Sequence[str] = ()
    other_than: str = ""
    was: str = ""
    servers: Sequence[str] = ()

    def name(self) -> str:
        if self.title:
            return self.title
        words = [self.kind, self.host, self.what, self.inner.name() if self.inner else ""]
        words += [f"as {self.token}" if self.token else "", "" if self.tls is None else "over TLS"]
        return " ".join(" ".join(words).split())[:150]


@dataclass
class Scenario:
    name: str
    about: str
    hosts: int
    steps: list[Step]
    transports: Sequence[str] = TRANSPORTS  # A scenario that sets up listeners of its own names fewer.


_loading: list[Step] = []


def load(path: Path) -> Scenario:
    _loading.clear()
    names = runpy.run_path(str(path), run_name="scenario")
    heading = ""
    for step in _loading:
        heading = step.section = step.what if step.kind == "section" else heading
    steps = [step for step in _loading if step.kind != "section"]
    return Scenario(
        path.stem, names["__doc__"].splitlines()[0], names["hosts"], steps, names.get("transports", TRANSPORTS)
    )


def _add(kind: str, host: str = "", what: str = "", **options: Any) -> Step:
    step = Step(kind, host, what, **options)
    frame = inspect.currentframe()
    while frame and frame.f_globals["__name__"] != "scenario":
        frame = frame.f_back
    step.line = frame.f_lineno if frame else 0
    _loading[:] = [*(other for other in _loading if other not in (step.inner, step.trigger)), step]
    return step


def section(text: str) -> None:
    _add("section", what=text)


def file(host: str, name: str, content: object = None, **options: Any) -> None:
    """Writes a file into the host's directory. A dict or list becomes JSON."""
    _add("file", host, name, body=content, **options)


def start(host: str, flags: str = "", **options: Any) -> None:
    _add("start", host, flags, **options)


def restart(host: str) -> None:
    """Starts the agent as it was last started on the host."""
    _add("restart", host)


def one_server(
    host: str = "n1",
    node: str = "one",
    flags: str = "",
    config: Mapping[str, Any] | None = None,
    token: str | None = None,
) -> None:
    """Starts a single server, and waits until it leads and is in its catalog."""
    settings = {"performance": {"raft_multiplier": 1}, **(config or {})}
    start(host, f"-server -bootstrap-expect 1 -data-dir {{data}} -node={node} -bind={{ip}} {flags}", config=settings)
    wait(http(host, "GET /v1/status/leader"), until='"{ip}:8300"')
    wait(http(host, f"GET /v1/catalog/node/{node}", token=token), until="lan_ipv4")


def client(
    host: str,
    node: str,
    flags: str = "",
    config: Mapping[str, Any] | None = None,
    server: str = "n1",
    token: str | None = None,
) -> None:
    """Starts a client, and waits until it is in the catalog."""
    start(host, f"-data-dir {{data}} -node={node} -bind={{ip}} -retry-join={{{server}}} {flags}", config=config)
    wait(http(host, f"GET /v1/catalog/node/{node}", token=token), until="lan_ipv4")


def refuses(host: str, flags: str, **options: Any) -> None:
    """Runs the agent with settings that it must refuse, and compares exit code and output."""
    _add("refuses", host, flags, **options)


def signal(host: str, name: str) -> None:
    _add("signal", host, name)


def gone(host: str, **options: Any) -> None:
    """Waits for the agent to exit, and compares the exit code."""
    _add("gone", host, **options)


def stop(host: str, name: str, **options: Any) -> None:
    """Sends the agent a signal, waits for its exit, and compares the exit code."""
    _add("stop", host, name, **options)


def kill(host: str) -> None:
    stop(host, "KILL")


def sleep(seconds: float) -> None:
    _add("sleep", what=str(seconds))


def cli(host: str, words: str, **options: Any) -> Step:
    """Runs a command of the program, and compares exit code, stdout and stderr."""
    return _add("cli", host, words, **options)


def shell(host: str, command: str, **options: Any) -> Step:
    """Runs a shell command, and compares exit code and stdout."""
    return _add("shell", host, command, **options)


def http(host: str, request: str, body: object = None, **options: Any) -> Step:
    """Sends a request such as `GET /v1/status/leader`, and compares status, headers and body."""
    return _add("http", host, request, body=body, **options)


def dns(host: str, name: str, kind: str = "A", timeout: float = 5, **options: Any) -> Step:
    """Sends a query, and compares code, flags, EDNS size and the three sections as sets."""
    return _add("dns", host, f"{name} {kind}", timeout=timeout, **options)


def wait(step: Step, until: str | Condition, **options: Any) -> None:
    """Repeats the step until its answer contains the text or meets the condition."""
    _add("wait", inner=step, until=until, **options)


def leader(via: str, **options: Any) -> None:
    """Waits for a leader. Then `{leader}`, `{f1}` and `{f2}` are hosts, and `{leader_ip}` etc. their addresses."""
    _add("leader", via, **options)


def blocking(step: Step, **options: Any) -> None:
    """Sends a blocking query, then runs `trigger`, which must succeed. Compares both answers and the timing."""
    _add("blocking", inner=step, **options)


def begin(tag: str, step: Step) -> None:
    """Starts a `cli` or `shell` step and leaves it running."""
    _add("begin", what=tag, inner=step)


def finish(tag: str, **options: Any) -> None:
    """Waits for the command of `begin`, after an optional `signal`, and compares its output."""
    _add("finish", what=tag, **options)


def log(host: str, patterns: Sequence[str], **options: Any) -> None:
    """Waits for log lines that match the regexes, in this order."""
    _add("log", host, " .. ".join(patterns), patterns=patterns, **options)


def nolog(host: str, pattern: str) -> None:
    """Requires that no log line matches the regex."""
    _add("nolog", host, pattern)


def banner(host: str, **options: Any) -> None:
    """Compares the output before the log."""
    _add("banner", host, **options)
