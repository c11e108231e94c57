"""The clock of the programs in the soak, which jumps when it is told to."""

import ctypes
import mmap
import subprocess
from pathlib import Path


class Clock:
    def __init__(self, directory: Path) -> None:
        library = directory / "clock.so"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c")], check=True)
        file = directory / "clock"
        file.write_bytes(bytes(ctypes.sizeof(ctypes.c_int64)))
        with file.open("r+b") as opened:
            self.ahead_s = ctypes.c_int64.from_buffer(mmap.mmap(opened.fileno(), 0))
        # Precedes the command of a program that is to have this clock.
        self.wrapper = ["env", f"LD_PRELOAD={library}", f"SOAK_CLOCK={file}"]

    def jump(self, seconds: int) -> None:
        self.ahead_s.value += seconds
