"""A name server for UDP and TCP that has one of many behaviours, from sound to broken."""

import asyncio
import contextlib
import ipaddress
import socket
import struct
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from typing import Any

from conformance.resolution.message import HEADER, RECORD, TYPES, UDP_SIZE_MIN, read_name

PORT = 53
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED, BADVERS = 0, 1, 2, 3, 4, 5, 16
RESPONSE, AUTHORITATIVE, TRUNCATED, RECURSIVE = 0x8000, 0x0400, 0x0200, 0x0180
QUESTION_NAME = b"\xc0\x0c"
TYPE_NS = 2
# Go reports the error of the type that is answered last, so a failure of AAAA comes well after the answer for A.
LATE_S = 0.4

# The data of a name: its addresses, in which `{}` is the number of the server, and the words `alias`, `SERVFAIL`,
# `REFUSED` or `silence`.
type Zone = dict[str, list[str]]


@dataclass(frozen=True)
class Reply:
    id: int
    question: bytes
    has_edns: bool
    size_max: int
    flags: int = RESPONSE | RECURSIVE
    code: int = NOERROR
    answers: list[bytes] = field(default_factory=list)
    authorities: list[bytes] = field(default_factory=list)
    additionals: list[bytes] = field(default_factory=list)
    delay_s: float = 0

    def encode(self) -> bytes:
        edns = b"\0" + RECORD.pack(TYPES["OPT"], 1232, self.code >> 4 << 24, 0)
        sections = [self.answers, self.authorities, self.additionals + [edns] * self.has_edns]
        header = HEADER.pack(self.id, self.flags | self.code & 0xF, bool(self.question), *map(len, sections))
        packet = header + self.question + b"".join(record for section in sections for record in section)
        return packet if len(packet) <= self.size_max else self.truncated().encode()

    def emptied(self, code: int) -> Reply:
        return replace(self, code=code, answers=[], authorities=[], additionals=[])

    def truncated(self) -> Reply:
        return replace(self.emptied(self.code), flags=self.flags | TRUNCATED)

    def without_edns(self) -> Reply:
        return replace(self, has_edns=False, size_max=self.size_max if self.is_tcp() else UDP_SIZE_MIN)

    def without_question(self) -> Reply:
        return replace(self, question=b"", has_edns=False)

    def referral(self) -> Reply:
        return replace(self.emptied(NOERROR), flags=RESPONSE, authorities=[record(TYPE_NS, b"\2ns\0")])

    def is_tcp(self) -> bool:
        return self.size_max == 0xFFFF

    def is_aaaa(self) -> bool:
        return int.from_bytes(self.question[-4:-2]) == TYPES["AAAA"]


def record(kind: int, data: bytes, owner: bytes = QUESTION_NAME) -> bytes:
    return owner + RECORD.pack(kind, 1, 0, len(data)) + data


def forgeries(reply: Reply) -> list[Reply]:
    denial = reply.emptied(NXDOMAIN)
    other_question = replace(denial, question=b"\5other\0" + reply.question[-4:])
    return [replace(denial, id=reply.id ^ 1), other_question, replace(denial, flags=RECURSIVE)]


# A record whose data would end beyond the packet, and an address of three bytes.
CUT, SHORT = record(TYPES["A"], bytes(400))[:-399], record(TYPES["A"], bytes(3))

# The packets that a server sends in place of the correct reply. `serve` and `NameServer` know the behaviours that
# close a port or lose packets.
BEHAVIOURS: dict[str, Callable[[Reply], list[Reply]]] = {
    "is sound": lambda it: [it],
    "is closed": lambda it: [],
    "is silent": lambda it: [],
    "closes TCP": lambda it: [it],
    "is silent on TCP": lambda it: [] if it.is_tcp() else [it],
    "loses each first query": lambda it: [it],
    "fails": lambda it: [it.emptied(SERVFAIL)],
    "refuses": lambda it: [it.emptied(REFUSED)],
    "refuses without the question": lambda it: [it.emptied(REFUSED).without_question()],
    "denies": lambda it: [it.emptied(NXDOMAIN)],
    "denies without the question": lambda it: [it.emptied(NXDOMAIN).without_question()],
    "refers": lambda it: [it.referral().without_edns()],
    "refers with EDNS": lambda it: [it.referral()],
    "is only authoritative": lambda it: [replace(it, flags=RESPONSE | AUTHORITATIVE)],
    "ignores EDNS": lambda it: [it.without_edns()],
    "rejects EDNS with FORMERR": lambda it: [it.emptied(FORMERR).without_question() if it.has_edns else it],
    "rejects EDNS with NOTIMP": lambda it: [it.emptied(NOTIMP).without_edns() if it.has_edns else it],
    "has an extended error": lambda it: [it.emptied(BADVERS if it.has_edns else SERVFAIL)],
    "trims without EDNS": lambda it: [it if it.has_edns or it.is_tcp() else replace(it, answers=it.answers[:3])],
    "trims over UDP": lambda it: [it if it.is_tcp() else replace(it, answers=it.answers[:3])],
    "exceeds the size": lambda it: [replace(it, size_max=max(it.size_max, 4096))],
    "truncates": lambda it: [it if it.is_tcp() else it.truncated()],
    "truncates without the question": lambda it: [it if it.is_tcp() else it.truncated().without_question()],
    "truncates within a record": lambda it: [it if it.is_tcp() else replace(it.truncated(), answers=[CUT])],
    "sets TC on TCP": lambda it: [replace(it, flags=it.flags | TRUNCATED)],
    "changes the case": lambda it: [replace(it, question=it.question[:-4].swapcase() + it.question[-4:])],
    "follows forgeries": lambda it: [it] if it.is_tcp() else [*forgeries(it), it],
    "cuts its only answer": lambda it: [replace(it.emptied(NOERROR), answers=[CUT], has_edns=False)],
    "cuts its last answer": lambda it: [replace(it, answers=[*it.answers, record(99, bytes(400))[:-399]])],
    "cuts an authority": lambda it: [replace(it, authorities=[CUT])],
    "has a flawed additional": lambda it: [replace(it, additionals=[SHORT])],
    "has a flawed record of another type": lambda it: [replace(it, answers=[record(15, b"\0"), *it.answers])],
    "drops AAAA": lambda it: [] if it.is_aaaa() else [it],
    "fails for AAAA": lambda it: [replace(it.emptied(SERVFAIL), delay_s=LATE_S) if it.is_aaaa() else it],
}


@dataclass
class NameServer:
    behaviour: str
    zone: Zone
    number: int = 0
    questions: set[bytes] = field(default_factory=set)

    def respond(self, query: bytes, is_tcp: bool) -> list[Reply]:
        name, name_end = read_name(query, HEADER.size)
        question, edns = query[HEADER.size : name_end + 4], query[name_end + 4 :]
        udp_size = RECORD.unpack_from(edns, 1)[1] if edns else UDP_SIZE_MIN
        reply = Reply(HEADER.unpack_from(query)[0], question, bool(edns), 0xFFFF if is_tcp else udp_size)
        data = self.zone.get(name.decode())
        is_lost = self.behaviour == "loses each first query" and question not in self.questions
        self.questions.add(question)
        if is_lost or data == ["silence"]:
            return []
        return BEHAVIOURS[self.behaviour](self.fill(reply, data))

    def fill(self, reply: Reply, data: list[str] | None) -> Reply:
        match data:
            case None:
                return reply.emptied(NXDOMAIN)
            case ["SERVFAIL"]:
                return reply.emptied(SERVFAIL)
            case ["REFUSED"]:
                return reply.emptied(REFUSED)
            case ["alias", *addresses]:
                target = b"\6target\0"
                return replace(reply, answers=[record(TYPES["CNAME"], target), *self.records(reply, addresses, target)])
            case _:
                return replace(reply, answers=self.records(reply, data, QUESTION_NAME))

    def records(self, reply: Reply, addresses: list[str], owner: bytes) -> list[bytes]:
        asked = int.from_bytes(reply.question[-4:-2])
        ips = [ipaddress.ip_address(it.format(self.number)) for it in addresses]
        typed = [(TYPES["A" if ip.version == 4 else "AAAA"], ip.packed) for ip in ips]
        return [record(kind, packed, owner) for kind, packed in typed if asked in (kind, TYPES["ANY"])]


@contextlib.asynccontextmanager
async def serve(server: NameServer, address: str) -> AsyncIterator[None]:
    loop = asyncio.get_running_loop()

    class Udp(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, addr: Any) -> None:
            for reply in server.respond(data, is_tcp=False):
                if reply.delay_s:
                    loop.call_later(reply.delay_s, udp.sendto, reply.encode(), addr)
                else:
                    udp.sendto(reply.encode(), addr)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            while True:
                query = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
                for reply in server.respond(query, is_tcp=True):
                    await asyncio.sleep(reply.delay_s)
                    packet = reply.encode()
                    writer.write(struct.pack("!H", len(packet)) + packet)

    def bound(kind: socket.SocketKind) -> socket.socket:
        family, *_, local = socket.getaddrinfo(address, PORT, type=kind, flags=socket.AI_NUMERICHOST)[0]
        opened = socket.socket(family, kind)
        opened.bind(local)
        return opened

    with contextlib.ExitStack() as ports:
        if server.behaviour != "is closed":
            udp, _ = await loop.create_datagram_endpoint(Udp, sock=bound(socket.SOCK_DGRAM))
            ports.callback(udp.close)
        if server.behaviour not in ("is closed", "closes TCP"):
            ports.callback((await asyncio.start_server(answer, sock=bound(socket.SOCK_STREAM))).close)
        yield
