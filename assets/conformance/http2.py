"""An HTTP/2 client that sends one request at a time, and leaves the frames to its caller.

It is as strict as Go's client about a response's length. Headers are decoded by libnghttp2, which comes with curl.
"""

import contextlib
import ctypes
import functools
import http.client
import socket
import struct
from collections.abc import Sequence
from dataclasses import dataclass, field

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE, CANCEL = 4, 8
FRAME_BYTES_MAX, FIRST_WINDOW_BYTES = 16 << 10, 65_535

type Headers = list[tuple[str, str]]


class ProtocolError(http.client.HTTPException):
    pass


class Field(ctypes.Structure):
    """`nghttp2_nv`."""

    _fields_ = (
        ("name", ctypes.c_void_p),
        ("value", ctypes.c_void_p),
        ("name_bytes", ctypes.c_size_t),
        ("value_bytes", ctypes.c_size_t),
        ("flags", ctypes.c_uint8),
    )


@functools.cache
def nghttp2() -> ctypes.CDLL:
    return ctypes.CDLL("libnghttp2.so.14")


class HeaderDecoder:
    FINAL, EMIT = 1, 2

    def __init__(self) -> None:
        self.inflater = ctypes.c_void_p()
        nghttp2().nghttp2_hd_inflate_new(ctypes.byref(self.inflater))

    def close(self) -> None:
        nghttp2().nghttp2_hd_inflate_del(self.inflater)

    def decode(self, block: bytes) -> Headers:
        headers, found, flags = [], Field(), ctypes.c_int()
        while not flags.value & self.FINAL:
            results = ctypes.byref(found), ctypes.byref(flags)
            used = nghttp2().nghttp2_hd_inflate_hd2(self.inflater, *results, block, ctypes.c_size_t(len(block)), 1)
            if used < 0:
                raise ProtocolError(f"cannot decode headers: nghttp2 error {used}")
            if flags.value & self.EMIT:
                name = ctypes.string_at(found.name, found.name_bytes)
                headers.append((name.decode(), ctypes.string_at(found.value, found.value_bytes).decode("latin-1")))
            block = block[used:]
        nghttp2().nghttp2_hd_inflate_end_headers(self.inflater)
        return headers


def encode_string(text: str) -> bytes:
    """RFC 7541, sections 5.1 and 5.2, without Huffman coding."""
    data = text.encode("latin-1")
    length, rest = [min(len(data), 0x7F)], len(data) - 0x7F
    while rest >= 0x80:
        length.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes(length + [rest] * (rest >= 0)) + data


def encode_headers(headers: Sequence[tuple[str, str]]) -> bytes:
    """Adds nothing to the dynamic table. `:path` is named by its index in the static table, as curl does it."""
    names = [b"\x04" if name == ":path" else b"\x00" + encode_string(name.lower()) for name, _ in headers]
    return b"".join(name + encode_string(value) for name, (_, value) in zip(names, headers, strict=True))


@dataclass
class Stream:
    number: int
    method: str
    sent_bytes: int = 0
    granted_bytes: int = 0
    is_continued: bool = False
    status: int = 0
    headers: Headers = field(default_factory=list)
    body: bytearray = field(default_factory=bytearray)
    has_ended: bool = False
    is_sending: bool = False


class Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock, self.reader, self.decoder = sock, sock.makefile("rb"), HeaderDecoder()
        self.stream = Stream(-1, "", has_ended=True)
        self.window_bytes = self.stream_window_bytes = FIRST_WINDOW_BYTES
        self.header_block = b""
        sock.sendall(PREFACE)
        self.write(SETTINGS, 0, 0)

    def close(self) -> None:
        self.decoder.close()
        self.reader.close()
        self.sock.close()

    def set_timeout(self, timeout_s: float) -> None:
        self.sock.settimeout(timeout_s)

    def write(self, kind: int, flags: int, stream: int, payload: bytes = b"") -> None:
        self.sock.sendall(struct.pack("!IBI", len(payload) << 8 | kind, flags, stream) + payload)

    def begin(self, method: str, target: str, headers: Headers, has_body: bool) -> None:
        self.stream = Stream(self.stream.number + 2, method, is_sending=has_body)
        pseudo = [(":method", method), (":scheme", "https"), (":authority", "localhost"), (":path", target)]
        flags = END_HEADERS if has_body else END_HEADERS | END_STREAM
        self.write(HEADERS, flags, self.stream.number, encode_headers(pseudo + headers))

    def wait_for_continue(self) -> bool:
        """Returns False if the final response comes instead."""
        while not self.stream.is_continued and not self.stream.status:
            self.receive()
        return self.stream.is_continued

    def send(self, data: bytes, is_last: bool) -> None:
        """Sends a piece of the body, unless the response has ended."""
        stream = self.stream
        while data and not stream.has_ended:
            stream_room = self.stream_window_bytes + stream.granted_bytes - stream.sent_bytes
            size = min(len(data), FRAME_BYTES_MAX, self.window_bytes, stream_room)
            if size <= 0:
                self.receive()
                continue
            stream.is_sending = not is_last or size < len(data)
            self.write(DATA, 0 if stream.is_sending else END_STREAM, stream.number, data[:size])
            data = data[size:]
            stream.sent_bytes += size
            self.window_bytes -= size

    def cancel(self) -> None:
        self.write(RST_STREAM, 0, self.stream.number, struct.pack("!I", CANCEL))

    def response(self) -> tuple[int, Headers, bytes]:
        stream = self.stream
        while not stream.has_ended:
            self.receive()
        if stream.is_sending:
            self.cancel()
        length = 0 if stream.method == "HEAD" else int(dict(stream.headers).get("content-length", len(stream.body)))
        if len(stream.body) != length:
            raise ProtocolError(f"the response to {stream.method} has {len(stream.body)} bytes instead of {length}")
        return stream.status, stream.headers, bytes(stream.body)

    def read(self, size: int) -> bytes:
        data = self.reader.read(size)
        if len(data) < size:
            raise ConnectionResetError("the server has closed the connection")
        return data

    def receive(self) -> None:
        """Handles one frame. Those of earlier streams count only for flow control and HPACK."""
        length_and_kind, flags, number = struct.unpack("!IBI", self.read(9))
        kind, payload = length_and_kind & 0xFF, self.read(length_and_kind >> 8)
        stream = self.stream if number == self.stream.number else Stream(number, "", has_ended=True)
        stream.has_ended |= kind in (DATA, HEADERS) and bool(flags & END_STREAM)
        if kind == DATA and payload:
            stream.body += payload
            for window in [0] if stream.has_ended else [0, number]:
                # A server that stops may close the connection right after its response.
                with contextlib.suppress(OSError):
                    self.write(WINDOW_UPDATE, 0, window, struct.pack("!I", len(payload)))
        elif kind in (HEADERS, CONTINUATION):
            self.receive_headers(stream, payload, bool(flags & END_HEADERS))
        elif kind == RST_STREAM and not stream.has_ended:
            raise ProtocolError(f"the server has reset the stream with code {int.from_bytes(payload)}")
        elif kind == GOAWAY and any(payload[4:8]):
            raise ProtocolError(f"the server has ended the connection with code {int.from_bytes(payload[4:8])}")
        elif kind == WINDOW_UPDATE:
            stream.granted_bytes += int.from_bytes(payload)
            self.window_bytes += 0 if number else int.from_bytes(payload)
        elif kind == SETTINGS and not flags & ACK:
            settings = dict(struct.iter_unpack("!HI", payload))
            self.stream_window_bytes = settings.get(INITIAL_WINDOW_SIZE, self.stream_window_bytes)
            self.write(SETTINGS, ACK, 0)
        elif kind == PING and not flags & ACK:
            self.write(PING, ACK, 0, payload)

    def receive_headers(self, stream: Stream, fragment: bytes, is_last: bool) -> None:
        self.header_block += fragment
        if not is_last:
            return
        (_, status), *headers = self.decoder.decode(self.header_block)
        self.header_block = b""
        if status == "100":
            stream.is_continued = True
        else:
            stream.status, stream.headers = int(status), headers
