"""HTTP and DNS for thousands of open requests on one thread. Each failure is one of `FAILURES`."""

import asyncio
import contextlib
import http.client
import itertools
import re
from collections.abc import AsyncIterator, Awaitable
from typing import Self

from lab.http_client import StatusError

from ..resolver import A_RECORD, query
from .plan import LOOPBACK
from .upstreams import roomy_udp_socket

# The limit of the C library.
QUERY_LIMIT_S = 5
NO_ANSWER = "no answer in time"


class WrongAnswerError(Exception):
    """An answer reports success, or a DNS error, and lacks what was asked for."""


FAILURES = (OSError, EOFError, WrongAnswerError)


def reason(error: Exception) -> str:
    """Returns the text of an error without the addresses and ports that make equal errors differ."""
    text = NO_ANSWER if isinstance(error, TimeoutError) else str(error)
    return re.sub(r"\d+\.[\d.:]+", "…", text)[:160]


async def failure_of(request: Awaitable[None], deadline: float | None) -> str:
    """Returns why a request has failed, or an empty text."""
    try:
        async with asyncio.timeout_at(deadline):
            await request
    except FAILURES as error:
        return reason(error)
    return ""


def head(method: str, path: str, token: str, length: int = 0) -> bytes:
    """Returns the head of a request for a path below /v1."""
    headers = f"Host: {LOOPBACK}\r\nX-Consul-Token: {token}\r\nContent-Length: {length}\r\n"
    return f"{method} /v1/{path} HTTP/1.1\r\n{headers}\r\n".encode()


def rcode(answer: bytes) -> int:
    return answer[3] & 15


async def read_message(reader: asyncio.StreamReader) -> tuple[str, dict[str, str], bytes]:
    """Returns the first line, the headers in lower case, and the body of a request or a response."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    headers = {name: value.strip() for name, _, value in (it.lower().partition(":") for it in lines)}
    if headers.get("transfer-encoding") != "chunked":
        return first, headers, await reader.readexactly(int(headers.get("content-length", 0)))
    chunks = []
    while length := int(await reader.readuntil(b"\r\n"), 16):
        chunks.append((await reader.readexactly(length + 2))[:-2])
    await reader.readexactly(2)
    return first, headers, b"".join(chunks)


class Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, token: str) -> None:
        self.reader = reader
        self.writer = writer
        self.token = token
        # The X-Consul-Index of the last response.
        self.index = 0

    @classmethod
    async def connect(cls, token: str) -> Self:
        return cls(*await asyncio.open_connection(LOOPBACK, 8500), token)

    @classmethod
    @contextlib.asynccontextmanager
    async def open(cls, token: str) -> AsyncIterator[Self]:
        with contextlib.closing(await cls.connect(token)) as connection:
            yield connection

    def close(self) -> None:
        self.writer.close()

    async def request(self, method: str, path: str, body: bytes = b"") -> bytes:
        self.writer.write(head(method, path, self.token, len(body)) + body)
        return await self.receive(method)

    async def receive(self, method: str) -> bytes:
        """Returns the body of a response with status 200."""
        first, headers, answer = await read_message(self.reader)
        status = int(first.split()[1])
        if status != http.client.OK:
            raise StatusError(method, status, answer)
        self.index = int(headers.get("x-consul-index", 0))
        return answer


class Resolver(asyncio.DatagramProtocol):
    transport: asyncio.DatagramTransport

    def __init__(self) -> None:
        self.ids = itertools.cycle(range(1 << 16))
        self.waiting: dict[bytes, asyncio.Future[bytes]] = {}

    async def connect(self) -> None:
        loop = asyncio.get_running_loop()
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, sock=roomy_udp_socket())

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        waiting = self.waiting.get(data[:2])
        if waiting and not waiting.done():
            waiting.set_result(data)

    async def ask(self, name: str) -> bytes:
        """Sends one query, and returns its answer."""
        query_id = next(self.ids).to_bytes(2)
        self.waiting[query_id] = asyncio.get_running_loop().create_future()
        self.transport.sendto(query_id + query(name)[2:], (LOOPBACK, 8600))
        try:
            async with asyncio.timeout(QUERY_LIMIT_S):
                return await self.waiting[query_id]
        finally:
            del self.waiting[query_id]

    async def resolve(self, name: str) -> None:
        """Raises unless the answer has an address."""
        answer = await self.ask(name)
        if not A_RECORD.search(answer):
            raise WrongAnswerError(f"RCODE {rcode(answer)} without an address")
