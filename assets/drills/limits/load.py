"""A program on the busy host: all its applications. Its argument is the number of services.

Its command `["catch-up", VERSION]` waits until all watchers and watches have that version of their subject, and
`["phase", VERSION, SECONDS, WAIT_S]` makes the requests of a phase, and returns a `Tally` for each kind.
"""

import asyncio
import contextlib
import itertools
import json
import re
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from lab.credentials import TOKEN, secret

from . import plan
from .clients import FAILURES, Connection, Resolver, WrongAnswerError, failure_of, read_message, reason
from .commands import serve
from .judge import Tally, tally

HANDLER_S = 3
RETRY_S = 5
POLL_S = 0.1
CHECKS_POLL_S = 1

type Request = Callable[[int], Awaitable[None]]


def version_of(entry: dict[str, Any]) -> int:
    """A key has its version in its flags, and an external service in its port."""
    return int(entry["Service"]["Port"] if "Service" in entry else entry["Flags"])


class Followers:
    """The version that each watcher or watch has, and its first error in this phase."""

    def __init__(self, count: int) -> None:
        self.versions = [0] * count
        self.errors: dict[int, str] = {}

    def have(self, version: int) -> bool:
        return min(self.versions) >= version

    def fail(self, number: int, error: Exception) -> None:
        self.versions[number] = 0
        self.errors.setdefault(number, reason(error))

    def awaiting(self, version: int) -> list[int]:
        return [number for number, it in enumerate(self.versions) if it < version and number not in self.errors]

    async def outcome(self, version: int, end: float, deadline: float) -> Tally:
        await asyncio.sleep(end - time.monotonic())
        while self.awaiting(version) and time.monotonic() < deadline:
            await asyncio.sleep(POLL_S)
        missed = ["the change has not arrived"] * len(self.awaiting(version))
        return tally(len(self.versions), [*self.errors.values(), *missed])


class Load:
    def __init__(self, size: plan.Size) -> None:
        self.size = size
        self.tokens = itertools.cycle([secret(plan.token_name(it)) for it in range(size.tokens)])
        services = [*map(plan.service, range(size.services)), *map(plan.external_service, range(size.subjects))]
        # In the order of their hashes, so that even a short phase asks for both sorts.
        self.services = itertools.cycle(sorted(services, key=secret))
        self.resolver = Resolver()
        self.watchers = Followers(size.watchers)
        self.watches = Followers(size.watches)
        self.watching: list[asyncio.Task[None]] = []

    async def watch(self, number: int) -> None:
        subject = number // 2 % self.size.subjects
        path = f"kv/{plan.watched_key(subject)}" if number % 2 else f"health/service/{plan.external_service(subject)}"
        token = next(self.tokens)
        while True:
            try:
                async with Connection.open(token) as connection:
                    while entries := json.loads(await connection.request("GET", f"{path}?index={connection.index}")):
                        self.watchers.versions[number] = version_of(entries[0])
                raise WrongAnswerError("an empty list")
            except FAILURES as error:
                self.watchers.fail(number, error)
            await asyncio.sleep(RETRY_S)

    async def handle_watch(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(*FAILURES):
            first, _, body = await read_message(reader)
            number = int(first.split()[1].removeprefix("/"))
            entry = json.loads(body)
            if entry:
                self.watches.versions[number] = version_of(entry)
            else:
                self.watches.fail(number, WrongAnswerError("no key"))
            await asyncio.sleep(HANDLER_S)
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")

    async def call(self, method: str, path: str, body: bytes = b"") -> None:
        async with Connection.open(next(self.tokens)) as connection:
            answer = await connection.request(method, path, body)
        if answer.strip() in (b"", b"[]", b"null", b"false"):
            raise WrongAnswerError(f"the answer {answer!r}")

    def requests(self) -> dict[str, Request]:
        return {
            plan.DOMAIN_DNS: lambda _: self.resolver.resolve(f"{next(self.services)}.service.consul"),
            plan.RECURSOR_DNS: lambda number: self.resolver.resolve(f"host-{number}.example"),
            plan.READS: lambda _: self.call("GET", f"health/service/{next(self.services)}"),
            plan.WRITES: lambda number: self.call("PUT", f"kv/written/{number}", b"x"),
        }

    async def series(self, kind: str, seconds: int, deadline: float, at_once: Sequence[Awaitable[None]]) -> Tally:
        """Makes requests at a fixed rate. None waits for another."""
        began = time.monotonic()
        rate = self.size.rates[kind]
        request = self.requests()[kind]
        sent = [asyncio.create_task(failure_of(it, deadline)) for it in at_once]
        for number in range(seconds * rate):
            await asyncio.sleep(began + number / rate - time.monotonic())
            sent.append(asyncio.create_task(failure_of(request(number), deadline)))
        return tally(len(sent), await asyncio.gather(*sent))

    async def critical_checks(self, end: float, deadline: float) -> Tally:
        """Polls the agent until `end`. If it never answers, all checks count as failed."""
        outputs: dict[str, str] = {}

        async def poll() -> None:
            async with Connection.open(TOKEN) as connection:
                critical = json.loads(await connection.request("GET", "agent/checks?filter=Status%3D%3Dcritical"))
            for check, it in critical.items():
                outputs[check] = "critical: " + re.sub(r"\d+", "…", it["Output"])[:160]

        failures = []
        while time.monotonic() < end:
            await asyncio.sleep(CHECKS_POLL_S)
            failures.append(await failure_of(poll(), deadline))
        unknown = [f"the agent has not listed them: {failures[0]}"] * self.size.services
        return tally(self.size.services, unknown if all(failures) else outputs.values())

    async def catch_up(self, version: int) -> None:
        self.watching = self.watching or [asyncio.create_task(self.watch(it)) for it in range(self.size.watchers)]
        while not (self.watchers.have(version) and self.watches.have(version)):
            await asyncio.sleep(POLL_S)
        self.watchers.errors.clear()
        self.watches.errors.clear()

    async def phase(self, version: int, seconds: int, wait_s: int) -> dict[str, Tally]:
        end = time.monotonic() + seconds
        deadline = end + wait_s
        large_reads = [self.call("GET", f"kv/{plan.large_key(it)}?raw") for it in range(self.size.subjects)]
        work = {
            it: self.series(it, seconds, deadline, large_reads if it == plan.READS else []) for it in self.size.rates
        }
        work[plan.WATCHERS] = self.watchers.outcome(version, end, deadline)
        work[plan.WATCHES] = self.watches.outcome(version, end, deadline)
        work[plan.CHECKS] = self.critical_checks(end, deadline)
        return dict(zip(work, await asyncio.gather(*work.values()), strict=True))


async def main(size: plan.Size) -> None:
    load = Load(size)
    await load.resolver.connect()
    await asyncio.start_server(load.handle_watch, plan.LOOPBACK, plan.HANDLER_PORT, backlog=size.watches)
    await serve({"catch-up": load.catch_up, "phase": load.phase})


if __name__ == "__main__":
    asyncio.run(main(plan.Size(int(sys.argv[1]))))
