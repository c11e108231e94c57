"""A program in a tmux server of its own: presses keys, waits for texts, and converts the screen."""

import os
import re
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from lab.launcher import wait_for
from lab.tmux import Tmux

from . import svg

COLUMNS = 120
POLL_S, LIMIT_S = 0.1, 60
# The pause before each key. The console takes quicker keys for a paste, and a dialog ignores a confirmation in its
# first 0.3 seconds.
KEY_PAUSE_S = 0.4


class Terminal(Tmux):
    def __init__(self, directory: Path, env: Mapping[str, str], argv: Sequence[str], rows: int) -> None:
        super().__init__(directory, env)
        self.frames: list[tuple[float, str]] = []
        self.seconds = 0.0
        # Texts that would reveal the machine that draws the pictures. A screen with one of them is an error.
        self.private = [str(directory), str(Path.home()) + "/", os.uname().nodename]
        self.start(argv, COLUMNS, rows, cwd=directory)

    def press(self, *keys: str) -> None:
        for key in keys:
            time.sleep(KEY_PAUSE_S)
            super().press(key)

    def enter(self, text: str) -> None:
        """Types into the open text field, and presses Enter."""
        time.sleep(KEY_PAUSE_S)
        self.send_text(text)
        self.shows(re.escape(text))
        self.press("Enter")

    def run(self, command: str) -> None:
        """Runs a command of the palette."""
        self.press(":")
        self.enter(command)

    def capture(self) -> str:
        screen = self.styled_text()
        for text in self.private:
            if re.search(rf"(?<![\w-]){re.escape(text)}", plain(screen)):
                raise ValueError(f"the screen shows {text}:\n{plain(screen)}")
        return screen

    def shows(self, *patterns: str) -> str:
        """Returns the first screen, with its styles, that matches all regular expressions."""

        def matching() -> str:
            screen = self.capture()
            if missing := [pattern for pattern in patterns if not re.search(pattern, plain(screen))]:
                raise LookupError(f"{missing} is not in\n{plain(screen)}")
            return screen

        return wait_for("the expected screen", matching, LIMIT_S, POLL_S, retry_on=(LookupError,))

    def picture(self, *patterns: str) -> str:
        """Returns the SVG of the first screen that matches all regular expressions, without empty rows at its end."""
        lines = self.shows(*patterns).splitlines()
        while not plain(lines[-1]).strip():
            lines.pop()
        return svg.still("\n".join(lines), COLUMNS)

    def record(self, seconds: float, until: str) -> None:
        """Adds frames to the animation for this long, and further until the screen matches."""
        start = time.monotonic()
        while True:
            screen = self.capture()
            elapsed = time.monotonic() - start
            if not self.frames or screen != self.frames[-1][1]:
                self.frames.append((self.seconds + elapsed, screen))
            if elapsed >= seconds and re.search(until, plain(screen)):
                break
            if elapsed > LIMIT_S:
                raise TimeoutError(f"{until!r} is not in\n{plain(screen)}")
            time.sleep(POLL_S)
        self.seconds += elapsed + POLL_S

    def animation(self) -> str:
        return svg.animation(self.frames, self.seconds, COLUMNS)


def plain(screen: str) -> str:
    return re.sub(r"\x1b\[[0-9;:]*m", "", screen)
