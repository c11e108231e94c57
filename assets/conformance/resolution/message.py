"""Sends one DNS query, and counts the instances in the response. dig would take a process for each query."""

import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

PORT = 8600
LIMIT_S = 40
TYPES = {"A": 1, "CNAME": 5, "AAAA": 28, "SRV": 33, "OPT": 41, "ANY": 255}
ADDRESS_TYPES = TYPES["A"], TYPES["AAAA"]
HEADER = struct.Struct("!6H")
RECORD = struct.Struct("!HHIH")
RECURSION_DESIRED, TRUNCATED = 0x0100, 0x0200
POINTER = 0xC0
SRV_NUMBERS_SIZE = 6
UDP_SIZE_MIN, TCP_SIZE_MAX = 512, 65535


class Question(NamedTuple):
    name: str
    kind: str
    # The size that EDNS announces, or 0 for a query without it.
    buffer: int
    is_tcp: bool = False

    def __str__(self) -> str:
        options = f"+bufsize={self.buffer}" if self.buffer else "+noedns"
        return f"{self.name} {self.kind} {options}{' +tcp' if self.is_tcp else ''}"

    def size_limit(self) -> int:
        return TCP_SIZE_MAX if self.is_tcp else max(self.buffer, UDP_SIZE_MIN)


class Reply(NamedTuple):
    # The distinct SRV or address records among the answers.
    instances: int
    # The instances whose address is in the message.
    addressed: int
    is_truncated: bool
    size: int


class Record(NamedTuple):
    owner: bytes
    kind: int
    data: bytes
    # The name in an SRV record.
    target: bytes


def ask(address: str, question: Question) -> Reply:
    query = encode(question)
    with socket.socket(type=socket.SOCK_STREAM if question.is_tcp else socket.SOCK_DGRAM) as connection:
        connection.settimeout(LIMIT_S)
        connection.connect((address, PORT))
        if not question.is_tcp:
            connection.send(query)
            return decode(connection.recv(TCP_SIZE_MAX))
        connection.sendall(len(query).to_bytes(2) + query)
        with connection.makefile("rb") as stream:
            return decode(stream.read(int.from_bytes(stream.read(2))))


def encode(question: Question) -> bytes:
    header = HEADER.pack(1, RECURSION_DESIRED, 1, 0, 0, 1 if question.buffer else 0)
    name = b"".join(bytes([len(label)]) + label for label in [*question.name.encode().split(b"."), b""])
    edns = b"\0" + RECORD.pack(TYPES["OPT"], question.buffer, 0, 0) if question.buffer else b""
    return header + name + struct.pack("!HH", TYPES[question.kind], 1) + edns


def decode(message: bytes) -> Reply:
    _, flags, _, answer_count, *_ = HEADER.unpack_from(message)
    records = list(read_records(message))
    answers = {it for it in records[:answer_count] if it.kind != TYPES["CNAME"]}
    resolved = {it.owner for it in records if it.kind in ADDRESS_TYPES}
    addressed = [it for it in answers if it.kind in ADDRESS_TYPES or it.target in resolved]
    return Reply(len(answers), len(addressed), bool(flags & TRUNCATED), len(message))


def read_records(message: bytes) -> Iterator[Record]:
    _, at = read_name(message, HEADER.size)
    at += 4
    for _ in range(sum(HEADER.unpack_from(message)[3:])):
        owner, at = read_name(message, at)
        kind, _, _, length = RECORD.unpack_from(message, at)
        at += RECORD.size
        target = read_name(message, at + SRV_NUMBERS_SIZE)[0] if kind == TYPES["SRV"] else b""
        yield Record(owner, kind, message[at : at + length], target)
        at += length


def read_name(message: bytes, at: int) -> tuple[bytes, int]:
    """Returns the name in lower case, and the position after it."""
    name = b""
    while length := message[at]:
        if length >= POINTER:
            return name + read_name(message, (length - POINTER) << 8 | message[at + 1])[0], at + 2
        name += message[at + 1 : at + 1 + length].lower() + b"."
        at += 1 + length
    return name, at + 1
