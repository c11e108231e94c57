"""Runs a program in a tmux server of its own, presses keys in it and reads its screen."""

import os
import subprocess
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

COMMAND_LIMIT_S = 30


class Tmux:
    def __init__(self, directory: Path, env: Mapping[str, str]) -> None:
        """The server's socket is made in `directory`. The server and its program get the environment `env`."""
        self._command = ["tmux", "-u", "-f", os.devnull, "-S", str(directory / f"tmux-{uuid.uuid4().hex[:8]}")]
        self._env = env

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, _error: BaseException | None, _trace: object) -> None:
        # The exit code is not checked, since the server may have ended with its program.
        subprocess.run([*self._command, "kill-server"], capture_output=True, timeout=COMMAND_LIMIT_S, check=False)

    def start(
        self,
        argv: Sequence[str],
        columns: int,
        rows: int,
        *,
        cwd: Path | None = None,
        remain_on_exit: bool = False,
        wrapper: Sequence[str] = (),
    ) -> None:
        """Starts the server with the program. `wrapper` precedes the server's command, as `Lab.command` does."""
        options = ["set", "-g", "remain-on-exit", "on", ";"] if remain_on_exit else []
        session = ["new-session", "-d", "-x", str(columns), "-y", str(rows), *(["-c", str(cwd)] if cwd else [])]
        self.control(*options, *session, *argv, wrapper=wrapper)

    def control(self, *words: str, wrapper: Sequence[str] = ()) -> str:
        """Runs a command of tmux, and returns its output."""
        argv = [*wrapper, *self._command, *words]
        return subprocess.check_output(argv, env=self._env, encoding="utf-8", timeout=COMMAND_LIMIT_S)

    def press(self, *keys: str) -> None:
        """Presses keys by their names in tmux, such as `q`, `Enter` or `C-c`."""
        for key in keys:
            self.control("send-keys", key)

    def send_text(self, text: str) -> None:
        self.control("send-keys", "-l", text)

    def text(self) -> str:
        return self.control("capture-pane", "-p")

    def styled_text(self) -> str:
        """Returns the screen with the escape sequences of its styles, and with the spaces at the ends of lines."""
        return self.control("capture-pane", "-p", "-e", "-N")
