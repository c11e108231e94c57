"""The console under measurement, in a pseudo terminal."""

import contextlib
import fcntl
import os
import select
import struct
import subprocess
import termios
from collections.abc import Iterator, Mapping
from functools import partial

from bench.agents import Agent, BenchError, Samples, now, proc_number
from lab.launcher import Process, wait_for

ROWS, COLUMNS = 36, 120
DOWN, REDRAW = b"\x1b[B", b"\x0c"
STROKES = 40


def read_for(terminal: int, seconds: float) -> bytes:
    output, end = b"", now() + seconds
    while select.select([terminal], [], [], max(0, end - now()))[0]:
        chunk = os.read(terminal, 1 << 16)
        if b"\x1b[6n" in chunk:
            # The console asks for the cursor's position, to learn the width of a symbol.
            os.write(terminal, b"\x1b[1;2R")
        output += chunk
    return output


def shows(terminal: int, text: bytes) -> bool:
    # A redraw is requested because ordinary frames have only the changed cells, which may omit the text.
    os.write(terminal, REDRAW)
    return text in read_for(terminal, 0.5)


def key_to_frame_ms(terminal: int) -> float:
    """Returns the time from a key to the first byte of output, since the console writes only finished frames.

    In rare cases that byte belongs to a frame which the console's clock has caused, and the time is too short.
    """
    began = now()
    os.write(terminal, DOWN)
    if not select.select([terminal], [], [], 10)[0]:
        raise BenchError("the console drew nothing within 10 s of a key")
    return (now() - began) * 1e3


@contextlib.contextmanager
def opened(console: str, environment: Mapping[str, str]) -> Iterator[tuple[int, Process]]:
    """Returns the terminal and the process of a console, whose environment names the agent."""
    terminal, side = os.openpty()
    fcntl.ioctl(side, termios.TIOCSWINSZ, struct.pack("4H", ROWS, COLUMNS, 0, 0))
    environment = {"PATH": os.environ["PATH"], "TERM": "xterm", "LANG": "C.UTF-8", **environment}
    process = subprocess.Popen(["setsid", "--ctty", console], stdin=side, stdout=side, stderr=side, env=environment)
    os.close(side)
    try:
        yield terminal, process
    finally:
        process.kill()
        process.wait()
        os.close(terminal)


def measure(case: str, console: str, server: Agent, screens: dict[str, bytes]) -> Samples:
    """Visits screens by their key, each of which must show a text, and moves down the list of the last one."""
    environment = {"HOME": str(server.launcher.directory), "CONSUL_HTTP_ADDR": f"{server.address}:8500"}
    with opened(console, environment) as (terminal, process):
        read_for(terminal, 3)
        for key, text in screens.items():
            os.write(terminal, key.encode())
            wait_for(f"{text!r} on the console's screen {key}", partial(shows, terminal, text), 30)
            read_for(terminal, 8 / len(screens))
        for _ in range(STROKES):
            yield case, "console: key to frame, ms", key_to_frame_ms(terminal)
            read_for(terminal, 0.11)
        yield case, "console: peak RSS, MiB", proc_number(f"{process.pid}/status", "VmHWM") / 1024
