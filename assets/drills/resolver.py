"""An application on a host of the lab: looks up the names of its arguments, and prints each name with its RCODE."""

import contextlib
import itertools
import re
import socket
import sys
import time

A_RECORD = re.compile(rb"\x00\x01\x00\x01.{4}\x00\x04(.{4})", re.S)


def query(name: str) -> bytes:
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return bytes.fromhex("0001 0100 0001 0000 0000 0000") + labels + bytes.fromhex("00 0001 0001")


def main(names: list[str]) -> None:
    # Queries do not wait for each other, so that an answer that was held for seconds is seen too.
    with socket.socket(type=socket.SOCK_DGRAM) as agent:
        agent.connect(("127.0.0.1", 8600))
        agent.setblocking(False)
        for name in itertools.cycle(names):
            time.sleep(0.05)
            with contextlib.suppress(OSError):
                agent.send(query(name))
                while answer := agent.recv(4096):
                    print(answer[13 : 13 + answer[12]].decode(), answer[3] & 15, flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
