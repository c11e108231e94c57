"""Parallel uploads on one HTTP/2 connection. The streams take turns frame by frame, as those of Node.js do."""

import asyncio
import contextlib
import struct
from collections.abc import Sequence
from dataclasses import dataclass, field
from ssl import SSLContext
from typing import Self

from conformance import http2

from ..clients import WrongAnswerError
from ..plan import LOOPBACK

HTTPS_PORT = 8501
# The length and the type, the flags, and the stream.
FRAME_HEAD = struct.Struct("!IBI")


@dataclass
class Upload:
    unsent: memoryview
    # The updates of its window, less the bytes that it has sent.
    credit_bytes: int = 0
    answer: bytearray = field(default_factory=bytearray)
    has_ended: bool = False


class Multiplexer:
    """Decodes no headers, since the body of an answer tells whether a key was written."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer
        self.received = bytearray()
        self.uploads: dict[int, Upload] = {}
        self.window_bytes = self.stream_window_bytes = http2.FIRST_WINDOW_BYTES
        writer.write(http2.PREFACE)
        self.write(http2.SETTINGS, 0, 0)

    @classmethod
    async def connect(cls, context: SSLContext) -> Self:
        context.set_alpn_protocols(["h2"])
        reader, writer = await asyncio.open_connection(LOOPBACK, HTTPS_PORT, ssl=context)
        if writer.get_extra_info("ssl_object").selected_alpn_protocol() != "h2":
            raise WrongAnswerError("the agent does not offer HTTP/2")
        return cls(reader, writer)

    def write(self, kind: int, flags: int, stream: int, payload: bytes | memoryview = b"") -> None:
        self.writer.write(FRAME_HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload)

    async def put_all(self, paths: Sequence[str], body: bytes, token: str) -> None:
        """Writes to paths below /v1, and closes the connection. `uploads` has the answers, also after an error."""
        for number, path in enumerate(paths):
            stream = 2 * number + 1
            pseudo = [(":method", "PUT"), (":scheme", "https"), (":authority", LOOPBACK), (":path", f"/v1/{path}")]
            headers = [*pseudo, ("x-consul-token", token), ("content-length", str(len(body)))]
            self.write(http2.HEADERS, http2.END_HEADERS, stream, http2.encode_headers(headers))
            self.uploads[stream] = Upload(memoryview(body))
        with contextlib.closing(self.writer):
            while not all(it.has_ended for it in self.uploads.values()):
                if not self.send_frame():
                    await self.receive_frames()

    def send_frame(self) -> bool:
        """Returns False if no stream may send."""
        for stream, upload in self.uploads.items():
            room = min(self.window_bytes, self.stream_window_bytes + upload.credit_bytes)
            size = min(room, len(upload.unsent), http2.FRAME_BYTES_MAX)
            if size <= 0 or upload.has_ended:
                continue
            piece, upload.unsent = upload.unsent[:size], upload.unsent[size:]
            self.write(http2.DATA, 0 if upload.unsent else http2.END_STREAM, stream, piece)
            self.window_bytes -= size
            upload.credit_bytes -= size
            # The stream goes to the end of the queue.
            self.uploads[stream] = self.uploads.pop(stream)
            return True
        return False

    async def receive_frames(self) -> None:
        """Handles all that have arrived, since sending after each small window update makes ever smaller frames."""
        if not (data := await self.reader.read(1 << 20)):
            raise ConnectionResetError("the agent has closed the connection")
        self.received += data
        while len(self.received) >= (end := FRAME_HEAD.size + int.from_bytes(self.received[:3])):
            length_and_kind, flags, stream = FRAME_HEAD.unpack_from(self.received)
            self.receive(length_and_kind & 0xFF, flags, stream, bytes(self.received[FRAME_HEAD.size : end]))
            del self.received[:end]

    def receive(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if stream:
            self.receive_for(self.uploads[stream], kind, flags, payload)
        elif kind == http2.WINDOW_UPDATE:
            self.window_bytes += int.from_bytes(payload)
        elif kind == http2.SETTINGS and not flags & http2.ACK:
            settings = dict(struct.iter_unpack("!HI", payload))
            self.stream_window_bytes = settings.get(http2.INITIAL_WINDOW_SIZE, self.stream_window_bytes)
            self.write(http2.SETTINGS, http2.ACK, 0)
        elif kind == http2.PING and not flags & http2.ACK:
            self.write(http2.PING, http2.ACK, 0, payload)
        elif kind == http2.GOAWAY:
            raise WrongAnswerError(f"GOAWAY with code {int.from_bytes(payload[4:8])}")

    def receive_for(self, upload: Upload, kind: int, flags: int, payload: bytes) -> None:
        if kind == http2.WINDOW_UPDATE:
            upload.credit_bytes += int.from_bytes(payload)
        elif kind == http2.DATA and payload:
            upload.answer += payload
            self.write(http2.WINDOW_UPDATE, 0, 0, len(payload).to_bytes(4))
        is_last = kind in (http2.DATA, http2.HEADERS) and bool(flags & http2.END_STREAM)
        upload.has_ended |= is_last or kind == http2.RST_STREAM
