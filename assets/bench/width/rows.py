"""The kinds of rows in `width`. A row has Python's templates, whose placeholders `Draw` fills for each call."""

import os
import shlex
import subprocess
import tempfile
import threading
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import NamedTuple

from bench.agents import BenchError
from bench.width.draw import Draw
from bench.width.site import Site
from lab.http_client import Client

CALL_LIMIT_S = 120
AT_SERVER = " at the server"


class Result(NamedTuple):
    answer_bytes: int
    # The CPU time of a program that the call has run.
    program_s: float = 0


type Call = Callable[[], Result]


@dataclass(frozen=True)
class Row:
    text: str
    _: KW_ONLY
    # Consul 1.8.7 lacks it.
    is_own: bool = False
    # The number of timed calls, if each is slow to prepare.
    calls_max: int = 100

    @property
    def name(self) -> str:
        return self.text

    def prepare(self, draw: Draw) -> Call:
        raise NotImplementedError


@dataclass(frozen=True)
class Request(Row):
    """`text` is a method and a path from the root."""

    body: str | None = None
    _: KW_ONLY
    at_server: bool = False
    # Sends `Site.partial_token` in place of the management token.
    is_partial: bool = False
    # The response is a stream, which is read up to this text.
    until: bytes | None = None

    @property
    def name(self) -> str:
        return self.text + (" with a partial token" if self.is_partial else "") + (AT_SERVER if self.at_server else "")

    @property
    def method(self) -> str:
        return self.text.split()[0]

    @property
    def path(self) -> str:
        return self.text.split()[1]

    def prepare(self, draw: Draw) -> Call:
        agent = draw.site.server if self.at_server else draw.site.client
        path = draw.fill(self.path)
        body = self.body and draw.fill(self.body)
        if path.startswith("/v1/snapshot") and self.method == "PUT":
            with open(draw.snapshot_file, "rb") as file:
                archive = file.read()
            return lambda: Result(len(agent.http.send("PUT", path, archive, CALL_LIMIT_S)) + len(archive))
        if (until := self.until) is not None:
            return lambda: read_stream(agent.address, path, until)
        token = draw.site.partial_token if self.is_partial else None
        return lambda: Result(len(agent.http.send(self.method, path, body, CALL_LIMIT_S, token)))


def read_stream(address: str, path: str, until: bytes) -> Result:
    received = b""
    with Client(address, timeout_s=CALL_LIMIT_S).stream("GET", path) as response:
        while until not in received:
            if not (part := response.read1()):
                raise BenchError(f"GET {path} ended without {until!r}")
            received += part
    return Result(len(received))


@dataclass(frozen=True)
class Command(Row):
    """`text` has the arguments of the agent's program."""

    _: KW_ONLY
    calls_max: int = 3
    exit_codes: tuple[int, ...] = (0,)

    @property
    def name(self) -> str:
        return f"agent {self.text}"

    def program(self, site: Site) -> str:
        return site.run.program

    def prepare(self, draw: Draw) -> Call:
        argv = [self.program(draw.site), *map(draw.fill, shlex.split(self.text))]
        return lambda: run_program(draw.site, argv, self.exit_codes)


@dataclass(frozen=True)
class Verb(Command):
    """`text` has the arguments of the console."""

    _: KW_ONLY
    is_own: bool = True
    calls_max: int = 1
    # With 2, a verb reports a finding, such as the critical checks of the data.
    exit_codes: tuple[int, ...] = (0, 2)

    @property
    def name(self) -> str:
        return f"console {self.text}"

    def program(self, site: Site) -> str:
        return site.console


def run_program(site: Site, argv: list[str], exit_codes: tuple[int, ...]) -> Result:
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(
            argv, cwd=site.directory, env=site.environment(), stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
        deadline = threading.Timer(CALL_LIMIT_S, process.kill)
        deadline.start()
        # `Popen.wait` would discard the CPU time.
        _, status, usage = os.wait4(process.pid, 0)
        deadline.cancel()
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode not in exit_codes:
            output.seek(0)
            raise BenchError(f"{shlex.join(argv[1:])} exited with {process.returncode}: {output.read(400)!r}")
        return Result(output.seek(0, os.SEEK_END), usage.ru_utime + usage.ru_stime)
