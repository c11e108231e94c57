"""A program on the busy host: the bad neighbour.

Its arguments are the number of services, the folder of the certificates, and the names of what it does.
`["arrive"]` returns once it holds its connections, or has asked for its names.
`["act", SECONDS]` does what it does beside the ordinary program, and returns once it is at rest.
`["report"]` returns a `Tally` of its requests.
"""

import asyncio
import itertools
import socket
import ssl
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from .. import clients
from ..clients import Connection, Resolver, WrongAnswerError, failure_of
from ..commands import serve
from ..judge import Tally, tally
from ..plan import LOOPBACK, Size
from . import plan
from .http2 import Multiplexer

UPLOAD = b"x" * 500_000
# Together they announce more than Quorate's budget for bodies, at each size.
SLOW_UPLOADS = 140
TRICKLE_BYTES, TRICKLE_PAUSE_S = 100, 1
# An agent may leave the start of a body uncounted, so both kinds begin with a large part.
SLOW_AFTER_BYTES, STALLED_AFTER_BYTES = 100_000, 490_000
NAMES_PER_S = 500
# Connections or queries at a time while it arrives, so that the kernel's queues drop none.
ARRIVING_MAX = 32
REQUEST_LIMIT_S = 40
NXDOMAIN = 3


class Neighbour:
    def __init__(self, size: Size, certificates: Path, habits: list[str]) -> None:
        self.size = size
        self.certificates = certificates
        self.habits = habits
        self.resolver = Resolver()
        self.names = (f"made-up-{it}.service.consul" for it in itertools.count())
        # One for each request that has ended: why it has failed, or an empty text.
        self.failures: list[str] = []
        # The requests that must stay open.
        self.held: list[asyncio.Task[str]] = []

    async def attempt(self, request: Awaitable[None]) -> None:
        self.failures.append(await failure_of(request, time.monotonic() + REQUEST_LIMIT_S))

    async def each(self, count: int, request: Callable[[int], Awaitable[None]], at_once: int = ARRIVING_MAX) -> None:
        numbers = iter(range(count))

        async def work() -> None:
            for number in numbers:
                await self.attempt(request(number))

        await asyncio.gather(*(work() for _ in range(at_once)))

    def hold(self, request: Awaitable[None]) -> None:
        self.held.append(asyncio.create_task(failure_of(request, deadline=None)))

    async def upload_slowly(self, first_bytes: int, number: int) -> None:
        connection = await Connection.connect(plan.NEIGHBOUR_TOKEN)
        head = clients.head("PUT", f"kv/slow/{number}", connection.token, len(UPLOAD))
        connection.writer.write(head + UPLOAD[:first_bytes])

        async def trickle() -> None:
            # Each upload has its own moment in the second.
            pause_s = TRICKLE_PAUSE_S * number / SLOW_UPLOADS
            answer = asyncio.create_task(connection.receive("PUT"))
            while not (await asyncio.wait([answer], timeout=pause_s))[0]:
                connection.writer.write(UPLOAD[:TRICKLE_BYTES])
                pause_s = TRICKLE_PAUSE_S
            await answer
            raise WrongAnswerError("an answer before the end of the body")

        self.hold(trickle())

    async def begin_slow_uploads(self) -> None:
        await self.each(SLOW_UPLOADS, partial(self.upload_slowly, SLOW_AFTER_BYTES))
        await self.each(self.size.stalled_uploads, partial(self.upload_slowly, STALLED_AFTER_BYTES))

    async def upload(self, number: int) -> None:
        async with Connection.open(plan.NEIGHBOUR_TOKEN) as connection:
            answer = await connection.request("PUT", upload_path(number), UPLOAD)
        if answer.strip() != b"true":
            raise WrongAnswerError("not written")

    async def upload_by_http2(self) -> None:
        context = ssl.create_default_context(cafile=self.certificates / "ca.pem")
        context.load_cert_chain(self.certificates / "operator.pem", self.certificates / "operator.pem.key")
        connection = await Multiplexer.connect(context)
        uploads = connection.put_all([*map(upload_path, range(self.size.uploads))], UPLOAD, plan.NEIGHBOUR_TOKEN)
        failure = await failure_of(uploads, time.monotonic() + REQUEST_LIMIT_S)
        answers = [it.answer.decode().strip() or failure or "a reset" for it in connection.uploads.values()]
        self.failures += ["" if it == "true" else it for it in answers]

    async def read_only_the_status(self, _: int) -> None:
        loop = asyncio.get_running_loop()
        connection = socket.socket()
        connection.setblocking(False)
        await loop.sock_connect(connection, (LOOPBACK, 8500))
        head = clients.head("GET", f"kv/{plan.LARGE_PREFIX}?recurse", plan.NEIGHBOUR_TOKEN)
        await loop.sock_sendall(connection, head)
        if (status := await loop.sock_recv(connection, len("HTTP/1.1 200"))) != b"HTTP/1.1 200":
            raise WrongAnswerError(f"the answer {status!r}")
        # The descriptor stays open until the program ends.
        connection.detach()

    async def ask_for_made_up_name(self, _: int) -> None:
        code = clients.rcode(await self.resolver.ask(next(self.names)))
        if code != NXDOMAIN:
            raise WrongAnswerError(f"RCODE {code} for a made-up name")

    async def ask_for_more_names(self, seconds: float) -> None:
        began = time.monotonic()
        async with asyncio.TaskGroup() as queries:
            for number in range(round(seconds * NAMES_PER_S)):
                await asyncio.sleep(began + number / NAMES_PER_S - time.monotonic())
                queries.create_task(self.attempt(self.ask_for_made_up_name(number)))

    async def watch(self, number: int) -> None:
        path = f"health/service/{plan.watched_service(number)}"
        connection = await Connection.connect(plan.NEIGHBOUR_TOKEN)
        if b"Service" not in await connection.request("GET", path):
            raise WrongAnswerError("no instance")

        async def block() -> None:
            while True:
                await connection.request("GET", f"{path}?index={connection.index}")

        self.hold(block())

    async def perform(self, steps: dict[str, Callable[[], Awaitable[None]]]) -> None:
        await asyncio.gather(*(step() for habit, step in steps.items() if habit in self.habits))

    async def arrive(self) -> None:
        size = self.size
        await self.perform(
            {
                plan.SLOW_UPLOADS: self.begin_slow_uploads,
                plan.NEVER_READS: lambda: self.each(size.unread_lists, self.read_only_the_status),
                plan.MADE_UP_NAMES: lambda: self.each(size.made_up_names, self.ask_for_made_up_name),
                plan.IDLE_WATCHERS: lambda: self.each(size.watchers, self.watch),
            }
        )

    async def act(self, seconds: float) -> None:
        await self.perform(
            {
                plan.PARALLEL_UPLOADS: lambda: self.each(self.size.uploads, self.upload, at_once=self.size.uploads),
                plan.HTTP2_UPLOADS: self.upload_by_http2,
                plan.MADE_UP_NAMES: lambda: self.ask_for_more_names(seconds),
            }
        )

    async def report(self) -> Tally:
        return tally(len(self.failures), [*self.failures, *(it.result() for it in self.held if it.done())])


def upload_path(number: int) -> str:
    # The flags make each write a change.
    return f"kv/uploads/{number}?flags={time.time_ns()}"


async def main(size: Size, certificates: Path, habits: list[str]) -> None:
    neighbour = Neighbour(size, certificates, habits)
    await neighbour.resolver.connect()
    await serve({"arrive": neighbour.arrive, "act": neighbour.act, "report": neighbour.report})


if __name__ == "__main__":
    asyncio.run(main(Size(int(sys.argv[1])), Path(sys.argv[2]), sys.argv[3:]))
