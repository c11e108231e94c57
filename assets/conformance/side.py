"""One side of a comparison: runs steps with one program, in a lab of its own."""

import contextlib
import dataclasses
import json
import os
import re
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from concurrent.futures import wait as wait_for_futures
from functools import partial
from pathlib import Path
from typing import Any

from conformance import normalise
from conformance.steps import Answer, Step
from conformance.transport import PLAIN, Caller, draw_manner, listener_settings
from lab.hosts import Lab, address
from lab.http_client import Client
from lab.launcher import Launcher, Process, wait_for

DATA = Path(__file__).parent / "data"
ENVIRONMENT = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8"}
# Once set, the next step of every scenario raises KeyboardInterrupt.
INTERRUPTED = threading.Event()


@dataclasses.dataclass
class Agent:
    process: Process
    flags: list[str]
    client: str
    # The agent's name in the launcher. Each start gets a new name, and so a log of its own.
    name: str


class Side:
    def __init__(
        self, program: str, reference: str, lab: Lab, hosts: int, directory: Path, transport: str = PLAIN
    ) -> None:
        self.program, self.lab, self.directory, self.transport = program, lab, directory, transport
        self.hosts = [f"n{number}" for number in range(1, hosts + 1)]
        self.agents: dict[str, Agent] = {}
        self.idle_callers: dict[str, list[Caller]] = {host: [] for host in self.hosts}
        self.begun: dict[str, tuple[Process, Step]] = {}
        self.saved: dict[str, Any] = {"reference": reference, **{host: address(host) for host in self.hosts}}
        self.launcher = Launcher(directory, dict(ENVIRONMENT))
        for host in self.hosts:
            (directory / host).mkdir(parents=True)

    def close(self) -> None:
        for host in self.hosts:
            self.close_callers(host)

    def do(self, step: Step) -> Answer:
        end_if_interrupted()
        began = time.monotonic()
        try:
            answer: Answer = getattr(self, "do_" + step.kind)(dataclasses.replace(step, host=self.fill(step.host)))
        except Exception as error:  # A step that fails is an observation too.
            answer = Answer({"error": f"{type(error).__name__}: {self.plain(str(error))}"})
        end_if_interrupted()
        answer.elapsed = time.monotonic() - began
        return answer

    def has_exited(self, host: str) -> bool:
        agent = self.agents.get(self.fill(host))
        return agent is not None and agent.process.poll() is not None

    def faults(self) -> list[str]:
        """Names each agent that has failed, and each that runs and accepts a request without answering it."""
        lines = [f"{name} exited with {code}" for name, code in self.launcher.crashes()]
        for host, agent in self.agents.items():
            is_meant_to_run = not self.has_exited(host) and agent.process not in self.launcher.expected_exits
            if is_meant_to_run and has_timed_out(self.do(Step("http", host, "GET /v1/agent/version"))):
                lines.append(f"{agent.name} hangs")
        return lines

    def fill(self, value: Any, host: str = "") -> Any:
        """Replaces the placeholders in all strings of a value."""
        if isinstance(value, dict):
            return {self.fill(key, host): self.fill_inner(inner, host) for key, inner in value.items()}
        if isinstance(value, list | tuple):
            return [self.fill_inner(inner, host) for inner in value]
        if not isinstance(value, str):
            return value
        known = dict(self.saved)
        if host := host and self.fill(host):
            known.update(ip=address(host), dir=self.directory / host, data=self.directory / host / "data")
        return re.sub(r"\{([a-z_][a-z0-9_]*)\}", lambda match: str(known.get(match[1], match[0])), value)

    def fill_inner(self, value: Any, host: str) -> Any:
        """Like `fill`, but a saved number stays a number, as in `{"Index": "{index}"}`."""
        if isinstance(value, str) and value[:1] == "{" and isinstance(self.saved.get(value[1:-1]), int):
            return self.saved[value[1:-1]]
        return self.fill(value, host)

    def plain(self, text: str) -> str:
        """Replaces this side's directory and program in a text by placeholders, so that both sides can be compared."""
        return text.replace(str(self.directory), "<dir>").replace(self.program, "<program>")

    # Processes

    def process_options(self, step: Step) -> dict[str, Any]:
        env = {**self.launcher.env, **({"CONSUL_HTTP_TOKEN": step.token} if step.token else {}), **step.env}
        return {
            "stdin": subprocess.DEVNULL if step.stdin is None else subprocess.PIPE,
            "start_new_session": True,
            "cwd": self.directory / step.host,
            "env": {name: self.fill(value, step.host) for name, value in env.items()},
        }

    def spawn(self, step: Step, argv: Sequence[str]) -> Process:
        """Starts a command whose output is compared."""
        command = self.lab.command(step.host, argv)
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **self.process_options(step))

    def command(self, step: Step) -> list[str]:
        line = self.fill(step.what, step.host)
        return ["sh", "-c", line] if step.kind == "shell" else [self.program, *shlex.split(line)]

    def do_cli(self, step: Step) -> Answer:
        return self.output(step, step.kind, *collect(self.spawn(step, self.command(step)), step))

    do_shell = do_cli

    def do_begin(self, step: Step) -> Answer:
        assert step.inner
        self.begun[step.what] = self.spawn(step.inner, self.command(step.inner)), step.inner
        return Answer({})

    def do_finish(self, step: Step) -> Answer:
        process, begun = self.begun.pop(step.what)
        if step.signal:
            process.send_signal(signal.Signals["SIG" + step.signal])
        return self.output(step, begun.kind, *collect(process, step))

    def output(self, step: Step, kind: str, code: int | str, out: str, err: str) -> Answer:
        seen: dict[str, Any] = {"exit": code}
        for name, text in {"stdout": out, **({} if kind == "shell" else {"stderr": err})}.items():
            lines = [normalise.VERSION.sub("<version>", line) for line in normalise.lines(self.plain(text))]
            seen[name] = self.choose(step, lines)
        value = None
        if step.json:
            with contextlib.suppress(ValueError):
                value = json_values(out)
                seen["stdout"] = normalise.body(step.see(value) if step.see else value, step.ignore, step.unordered)
        for name, pattern in step.save.items():
            match = re.search(pattern, out)
            self.save(name, match and match[1], seen)
        return Answer(seen, out, value)

    def save(self, name: str, value: Any, seen: Mapping[str, Any]) -> None:
        if value in (None, ""):
            raise LookupError(f"nothing to save as {name} in {normalise.brief(seen)}")
        self.saved[name] = value

    def choose(self, step: Step, lines: list[str]) -> list[str]:
        """Filters, rewrites and sorts lines of output by the step's options `only`, `ignore`, `sub` and `sort`."""
        lines = [line for line in lines if re.search(step.only, line)]
        lines = [line for line in lines if not any(re.search(pattern, line) for pattern in step.ignore)]
        for pattern, replacement in step.sub:
            lines = [re.sub(self.fill(pattern, step.host), replacement, line) for line in lines]
        return sorted(lines) if step.sort else lines

    def do_file(self, step: Step) -> Answer:
        if step.data:
            shutil.copyfile(DATA / step.data, self.directory / step.host / step.what)
        else:
            self.write(step.host, step.what, step.body)
        return Answer({})

    def write(self, host: str, name: str, content: object) -> Path:
        path = self.directory / host / name
        path.parent.mkdir(parents=True, exist_ok=True)
        filled = self.fill(content, host)
        path.write_text(filled if isinstance(filled, str) else json.dumps(filled, indent=2))
        return path

    # Agents

    def flags(self, step: Step) -> list[str]:
        files = step.config or {}
        if not all(name.endswith(".json") for name in files):
            files = {"config.json": files}
        paths = [self.write(step.host, name, content) for name, content in files.items()]
        return [*shlex.split(self.fill(step.what, step.host)), *(f"-config-file={path}" for path in paths)]

    def do_start(self, step: Step) -> Answer:
        flags, client = self.flags(step), self.fill(step.client, step.host)
        if settings := listener_settings(self.transport, self.listener_directory(step.host), client):
            flags.append(f"-config-file={self.write(step.host, 'transport/listener.json', settings)}")
        return self.start(step, flags, client)

    def listener_directory(self, host: str) -> Path:
        return self.directory / host / "transport"

    def do_restart(self, step: Step) -> Answer:
        return self.start(step, self.agents[step.host].flags, self.agents[step.host].client)

    def start(self, step: Step, flags: list[str], client: str) -> Answer:
        if step.host in self.agents and not self.has_exited(step.host):
            raise RuntimeError(f"an agent already runs on {step.host}")
        self.close_callers(step.host)
        name = f"{step.host}/agent-{len(self.launcher.processes) + 1}"
        # The launcher adds no settings to the scenario's, since the programs' defaults are compared too.
        command = self.lab.command(step.host, [self.program, "agent", *flags])
        process = self.launcher.launch(name, command, **self.process_options(step))
        self.agents[step.host] = Agent(process, flags, client, name)

        def answers() -> bool:
            self.launcher.check_running(name)
            return self.do(Step("http", step.host, "GET /v1/agent/self", timeout=2)).status in (200, 403, 500)

        if step.wait:
            try:
                wait_for("the HTTP port", answers, step.timeout, every_s=0.05)
            except TimeoutError as error:
                log = self.launcher.log_tail(name)
                raise TimeoutError(f"the agent does not answer on its HTTP port: {log}") from error
        self.launcher.check_running(name)
        return Answer({})

    def do_refuses(self, step: Step) -> Answer:
        code, out, err = collect(self.spawn(step, [self.program, "agent", *self.flags(step)]), step)
        if code == "timeout":
            raise RuntimeError("the agent keeps running")
        text = re.sub(r"(?s)==> Starting .*?==> Log data will now stream in as it occurs:", "", self.plain(out + err))
        lines = [line.strip().removeprefix("<time> ") for line in normalise.lines(text) if line]
        lines = [line for line in lines if not line.startswith("[") or re.match(r"\[ERROR].*Error starting", line)]
        return Answer({"exit": code, "output": sorted(self.choose(step, lines))}, text)

    def do_signal(self, step: Step) -> Answer:
        if self.has_exited(step.host):
            raise RuntimeError(f"no agent runs on {step.host}")
        process = self.agents[step.host].process
        if step.what != "HUP":
            self.launcher.expected_exits.add(process)
        os.killpg(process.pid, signal.Signals["SIG" + step.what])
        return Answer({})

    def do_gone(self, step: Step) -> Answer:
        process = self.agents[step.host].process
        self.launcher.expected_exits.add(process)
        try:
            return Answer({"exit": process.wait(step.timeout)})
        except subprocess.TimeoutExpired:
            kill_group(process)
            raise RuntimeError("the agent keeps running") from None

    def do_stop(self, step: Step) -> Answer:
        self.do_signal(step)
        return self.do_gone(step)

    def log(self, host: str) -> str:
        return self.launcher.log(self.agents[host].name)

    def do_log(self, step: Step) -> Answer:
        deadline = time.monotonic() + step.timeout
        while True:
            is_final = time.monotonic() > deadline or self.has_exited(step.host)
            lines = iter(self.log(step.host).split("\n"))
            patterns = (self.fill(pattern, step.host) for pattern in step.patterns)
            missing = next((one for one in patterns if not any(re.search(one, line) for line in lines)), None)
            if missing is None:
                return Answer({})
            if is_final:
                raise TimeoutError(f"not in the log, or out of order: {missing}")
            time.sleep(0.1)

    def do_nolog(self, step: Step) -> Answer:
        for line in self.log(step.host).split("\n"):
            if re.search(step.what, line):
                raise RuntimeError(f"unexpected line in the log: {line}")
        return Answer({})

    def do_banner(self, step: Step) -> Answer:
        text = re.split(r"(?m)^[ \t]*\d{4}-\d\d-\d\dT", self.log(step.host))[0]
        text = re.sub(r"(?m)^==> Starting \w+ agent", "==> Starting <product> agent", normalise.text(self.plain(text)))
        lines = [normalise.VERSION.sub("<version>", line) if "Version" in line else line for line in text.split("\n")]
        return Answer({"lines": self.choose(step, [line.rstrip() for line in lines])})

    # Requests

    def client_address(self, host: str) -> str:
        return self.agents[host].client if host in self.agents else "127.0.0.1"

    def connect(self, step: Step, port: int) -> socket.socket:
        sock = self.lab.connect(step.host, port, step.timeout, self.client_address(step.host))
        try:
            return sock if step.tls is None else with_tls(sock, step.tls, self.directory / step.host)
        except OSError:
            sock.close()
            raise

    @contextlib.contextmanager
    def caller(self, step: Step) -> Iterator[Caller]:
        """Lends a connection. They are kept, as by real clients, so that a handshake delays no step that is timed."""
        if self.has_exited(step.host):
            self.close_callers(step.host)
        idle = self.idle_callers[step.host]
        try:
            caller = idle.pop()
        except IndexError:
            caller = Caller(self.transport, self.listener_directory(step.host), partial(self.connect, step), 0)
        caller.timeout_s = step.timeout
        try:
            yield caller
        finally:
            idle.append(caller)

    def close_callers(self, host: str) -> None:
        while self.idle_callers[host]:
            self.idle_callers[host].pop().close()

    def request(self, step: Step) -> tuple[int, list[tuple[str, str]], bytes]:
        method, _, target = self.fill(step.what, step.host).partition(" ")
        body = self.fill(step.body, step.host)
        if step.body_from:
            body = (self.directory / step.host / step.body_from).read_bytes()
        headers = self.fill({**step.headers, **({"X-Consul-Token": step.token} if step.token else {})}, step.host)
        if self.transport != PLAIN:
            with self.caller(step) as caller:
                return caller.request(method, target, body, headers, draw_manner(f"{step.line} {step.what}"))
        with self.connect(step, 8500 if step.tls is None else 8501) as sock:
            host, port = sock.getpeername()[:2]
            client = Client(host, port, timeout_s=step.timeout, connect=lambda _: sock)
            response = client.request(method, target, body, headers=headers)
        return response.status, response.headers.items(), response.body

    def do_http(self, step: Step) -> Answer:
        try:
            status, headers, data = self.request(step)
        except ssl.SSLCertVerificationError as error:
            return Answer({"tls": f"the server is not trusted: {error.verify_message}"})
        except ssl.SSLError, ConnectionResetError, BrokenPipeError:
            if step.tls is None:
                raise
            # The TLS alert depends on the server's TLS library, so only the closed connection is compared.
            return Answer({"tls": "the server closed the connection"})
        if step.into:
            (self.directory / step.host / step.into).write_bytes(data)
        text, value = data.decode(errors="replace"), None
        with contextlib.suppress(ValueError):
            value = json.loads(text)
        shown = normalise.headers(headers)
        names = set(shown if step.header_names is None else step.header_names) - set(step.ignore_headers)
        seen: dict[str, Any] = {"status": status, "headers": {name: shown[name] for name in shown if name in names}}
        if not step.body_ignored:
            seen["body"] = self.body(step, text, value)
        found = {f"header:{name}".lower(): header for name, header in headers}
        for name, path in step.save.items():
            self.save(name, found.get(path.lower()) if path.startswith("header:") else at_path(value, path), seen)
        return Answer(seen, text, value, status)

    def body(self, step: Step, text: str, value: Any) -> Any:
        if step.see:
            try:
                return step.see(value)
            except Exception as error:
                raise ValueError(f"unexpected body ({error!r}): {normalise.text(text)[:300]}") from error
        if step.text or not isinstance(value, dict | list | str):
            plain = normalise.text(self.plain(text), durations=False)
            return self.choose(step, plain.split("\n")) if step.text else plain
        return normalise.body(normalise.shape(value) if step.keys else value, step.ignore, step.unordered)

    def do_dns(self, step: Step) -> Answer:
        name, kind = self.fill(step.what, step.host).split()
        flags = ["+tries=1", f"+time={step.timeout - 1:.0f}", "+nocookie", "+notcp", "+ignore", "+bufsize=1232"]
        server = ["@" + self.client_address(step.host), "-p", "8600"]
        _, out, _ = collect(self.spawn(step, ["dig", *server, "-t", kind, "-q", name, *flags, *step.dig]), step)
        return Answer(normalise.dig(out, step.count_only), out)

    # Time

    def do_sleep(self, step: Step) -> Answer:
        time.sleep(float(step.what))
        return Answer({})

    def do_wait(self, step: Step) -> Answer:
        assert step.inner
        deadline, until = time.monotonic() + step.timeout, self.fill(step.until, step.inner.host)
        while True:
            last = self.do(step.inner)
            with contextlib.suppress(LookupError, TypeError):
                if until in last.text if isinstance(until, str) else until(last):
                    return Answer({})
            if time.monotonic() > deadline or (step.inner.kind == "http" and self.has_exited(step.inner.host)):
                raise TimeoutError(f"not reached; the last answer: {normalise.brief(last.seen)}")
            time.sleep(step.every)

    def do_blocking(self, step: Step) -> Answer:
        assert step.inner
        with ThreadPoolExecutor(1) as pool:
            query = pool.submit(self.do, step.inner)
            trigger = None
            if wait_for_futures([query], 0.5).done:
                when = "at once"
            elif step.trigger and (trigger := self.do(step.trigger)) and wait_for_futures([query], step.slack).done:
                when = "on the change"
            else:
                when = "when the wait was over"
            answer = query.result()
        seconds = {"seconds": int(answer.elapsed)} if step.show_seconds else {}
        answer.seen = {"answered": when, **seconds, **answer.seen}
        if trigger:
            answer.trigger, answer.seen["trigger"] = trigger, trigger.seen
        return answer

    def do_leader(self, step: Step) -> Answer:
        servers = step.servers or self.hosts
        wanted = {f"{address(host)}:8300": host for host in servers if host != self.fill(step.other_than)}
        deadline = time.monotonic() + step.timeout
        while (named := self.do(Step("http", step.host, "GET /v1/status/leader", timeout=2)).json) not in wanted:
            if time.monotonic() > deadline or self.has_exited(step.host):
                raise TimeoutError(f"no leader; the last answer: {named}")
            time.sleep(0.1)
        roles = {"leader": wanted[named], **({step.was: self.saved["leader"]} if step.was else {})}
        roles |= {f"f{n}": host for n, host in enumerate((host for host in servers if host != wanted[named]), 1)}
        self.saved |= roles | {f"{role}_ip": address(host) for role, host in roles.items()}
        return Answer({})


def has_timed_out(answer: Answer) -> bool:
    """Returns whether a request or a command got no answer in time. A `wait` step that runs out does not count."""
    return answer.seen.get("exit") == "timeout" or answer.seen.get("error") == "TimeoutError: timed out"


def end_if_interrupted() -> None:
    if INTERRUPTED.is_set():
        raise KeyboardInterrupt


def kill_group(process: Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def collect(process: Process, step: Step) -> tuple[int | str, str, str]:
    """Returns exit code or "timeout", stdout and stderr."""
    code: int | str
    try:
        out, err = process.communicate(step.stdin.encode() if step.stdin else None, step.timeout)
        code = process.returncode
    except subprocess.TimeoutExpired as expired:
        kill_group(process)
        code, out, err = "timeout", expired.stdout or b"", expired.stderr or b""
    return code, out.decode(errors="replace"), err.decode(errors="replace")


def with_tls(sock: socket.socket, tls: Mapping[str, str], directory: Path) -> ssl.SSLSocket:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if "ca" in tls:
        context.load_verify_locations(directory / tls["ca"])
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if "cert" in tls:
        context.load_cert_chain(directory / tls["cert"], directory / tls["key"])
    if "newest" in tls:
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
        context.maximum_version = ssl.TLSVersion[tls["newest"]]
    return context.wrap_socket(sock, server_hostname=tls.get("name", "localhost"))


def json_values(text: str) -> list[Any]:
    found = []
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        found.append(value)
        text = text[end:]
    return found


def at_path(value: Any, path: str) -> Any:
    """Returns the value at a dotted path, or None."""
    try:
        for key in path.split("."):
            value = value[int(key) if isinstance(value, list) else key]
    except LookupError, TypeError, ValueError:
        return None
    return value
