"""A program on the busy host: the ordinary application whose latency is measured.

Its command `["measure", SECONDS, RATE]` sends that many requests a second of each kind, and returns their `Sample`s.
"""

import asyncio
import gc
import itertools
import time

from ..clients import Connection, Resolver, WrongAnswerError, failure_of
from ..commands import serve
from ..judge import tally
from .judge import Sample
from .plan import DNS, KINDS, ORDINARY_TOKEN, READS, SERVICES, WRITES

REQUEST_LIMIT_S = 10
VALUE = b"x" * 20_000


def sample(requests: list[tuple[float, str]]) -> Sample:
    return Sample([latency_ms for latency_ms, _ in requests], tally(len(requests), (reason for _, reason in requests)))


class Ordinary:
    def __init__(self) -> None:
        self.resolver = Resolver()
        self.idle: list[Connection] = []
        self.numbers = itertools.count()

    async def call(self, method: str, path: str, body: bytes = b"") -> bytes:
        """Reuses connections as an HTTP library does, and opens another if all are busy."""
        connection = self.idle.pop() if self.idle else await Connection.connect(ORDINARY_TOKEN)
        try:
            answer = await connection.request(method, path, body)
        except BaseException:
            connection.close()
            raise
        self.idle.append(connection)
        return answer

    async def read(self, number: int) -> None:
        service = SERVICES[number % len(SERVICES)]
        if service.encode() not in await self.call("GET", f"health/service/{service}"):
            raise WrongAnswerError("no instance")

    async def resolve(self, number: int) -> None:
        await self.resolver.resolve(f"{SERVICES[number % len(SERVICES)]}.service.consul")

    async def write(self, number: int) -> None:
        # The flags make each write a change.
        if (await self.call("PUT", f"kv/ordinary/{number % 100}?flags={number}", VALUE)).strip() != b"true":
            raise WrongAnswerError("not written")

    async def timed(self, kind: str, number: int) -> tuple[float, str]:
        """Returns the milliseconds of a request, and why it has failed."""
        request = {READS: self.read, DNS: self.resolve, WRITES: self.write}[kind]
        began = time.monotonic()
        failure = await failure_of(request(number), began + REQUEST_LIMIT_S)
        return (time.monotonic() - began) * 1000, failure

    async def measure(self, seconds: float, rate: int) -> dict[str, Sample]:
        """Sends the kinds in turn at a fixed rate. No request waits for another, so a stall delays all that are due."""
        sent: dict[str, list[asyncio.Task[tuple[float, str]]]] = {it: [] for it in KINDS}
        due = time.monotonic()
        for number in itertools.islice(self.numbers, round(seconds * rate)):
            for kind in KINDS:
                due += 1 / rate / len(KINDS)
                await asyncio.sleep(due - time.monotonic())
                sent[kind].append(asyncio.create_task(self.timed(kind, number)))
        return {kind: sample(await asyncio.gather(*tasks)) for kind, tasks in sent.items()}


async def main() -> None:
    # A collection would count as the agent's latency. The program lives for one round.
    gc.disable()
    ordinary = Ordinary()
    await ordinary.resolver.connect()
    await serve({"measure": ordinary.measure})


if __name__ == "__main__":
    asyncio.run(main())
