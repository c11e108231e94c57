"""A program on the busy host: two name servers that give each name the loopback address, and the checks' target."""

import asyncio
import socket
from typing import cast

from .plan import LOOPBACK, NAME_SERVERS, SERVICE_PORT

LOOKUP_S = 0.05
HEADER_BYTES = 12
TYPE_A = b"\x00\x01"
# A pointer to the question's name, the type, the class, a TTL of 0, and the address.
LOOPBACK_RECORD = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(LOOPBACK)
RECEIVE_BUFFER_BYTES = 4 << 20


def answer(query: bytes) -> bytes:
    type_at = query.index(0, HEADER_BYTES) + 1
    records = [LOOPBACK_RECORD] if query.startswith(TYPE_A, type_at) else []
    header = query[:2] + bytes.fromhex(f"8180 0001 {len(records):04x} 0000 0000")
    return b"".join([header, query[HEADER_BYTES : type_at + 4], *records])


def roomy_udp_socket() -> socket.socket:
    """Returns a socket that loses no datagram while a busy machine keeps its program waiting."""
    opened = socket.socket(type=socket.SOCK_DGRAM)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
    return opened


class NameServer(asyncio.DatagramProtocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        asyncio.get_running_loop().call_later(LOOKUP_S, self.transport.sendto, answer(data), addr)


async def main() -> None:
    loop = asyncio.get_running_loop()
    for address in NAME_SERVERS:
        bound = roomy_udp_socket()
        bound.bind((address, 53))
        await loop.create_datagram_endpoint(NameServer, sock=bound)
    with socket.create_server((LOOPBACK, SERVICE_PORT), backlog=4096) as target:
        target.setblocking(False)
        while True:
            connection, _ = await loop.sock_accept(target)
            connection.close()


if __name__ == "__main__":
    asyncio.run(main())
