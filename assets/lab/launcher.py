"""Starts, watches and stops agents and the programs around them.

The network is the caller's: see hosts and isolation.
"""

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, MutableMapping, Sequence
from pathlib import Path
from typing import Any, Self

# The limits are far above what a busy machine needs.
WAIT_LIMIT_S, STOP_LIMIT_S = 90, 60
LOG_TAIL_LINES = 12
# An agent exits with 0 after a leave and with 1 without one, unless the signal ends it first.
CODES_AFTER_SIGNAL = (0, 1, -signal.SIGINT, -signal.SIGTERM, -signal.SIGKILL)

Process = subprocess.Popen[bytes]
type Settings = dict[str, Any]


class ExitedError(Exception):
    """A process that should be running has exited."""


class Launcher:
    """Runs processes by name. The directory has NAME.log for each, and for an agent NAME.json and the data in NAME."""

    def __init__(self, directory: Path | None = None, env: MutableMapping[str, str] = os.environ) -> None:
        """The default directory lasts until the exit. A process gets `env` as it is when the process starts."""
        self._cleanup = contextlib.ExitStack()
        self.directory = directory or Path(self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="lab-")))
        self.env = env
        # HashiCorp's programs must not check for updates.
        self.env["CHECKPOINT_DISABLE"] = "1"
        self.processes: dict[str, Process] = {}
        # Every process ever started. A restart replaces an entry of `processes`, which would hide how the earlier
        # process ended.
        self.launched: list[tuple[str, Process]] = []
        self.expected_exits: set[Process] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._cleanup:
            for name in self.processes:
                self.stop(name)

    def write_config(self, name: str, settings: Settings) -> None:
        self.config_file(name).write_text(json.dumps(settings))

    def launch(self, name: str, argv: Sequence[str], **options: Any) -> Process:
        """Starts any program, and appends its output to its log. `options` are those of `Popen`."""
        options.setdefault("stdin", subprocess.DEVNULL)
        options.setdefault("env", self.env)
        with self.log_file(name).open("ab") as log:
            self.processes[name] = subprocess.Popen(argv, stdout=log, stderr=log, **options)
        self.launched.append((name, self.processes[name]))
        return self.processes[name]

    def stop(self, name: str, how: int = signal.SIGKILL) -> None:
        if self.is_running(name):
            self.expected_exits.add(self.processes[name])
        self.processes[name].send_signal(how)
        self.processes[name].wait(STOP_LIMIT_S)

    def crashes(self, *names: str) -> list[tuple[str, int]]:
        """Returns the name and exit code of each process that has failed, even if it was started again."""

        def has_failed(name: str, process: Process) -> bool:
            if process.poll() == 1 and self.has_panicked(name):
                return True
            harmless = CODES_AFTER_SIGNAL if process in self.expected_exits else (0,)
            return process.poll() not in (None, *harmless)

        chosen = [(name, process) for name, process in self.launched if name in names or not names]
        return [(name, process.returncode) for name, process in chosen if has_failed(name, process)]

    def has_panicked(self, name: str) -> bool:
        """Searches the log for a panic, since a panic ends Quorate with the same exit code as SIGTERM does."""
        return " panicked at " in self.log(name)

    def check_crashes(self, *names: str) -> None:
        """Raises `ExitedError` for the first of `crashes`."""
        for name, code in self.crashes(*names):
            raise ExitedError(f"{name} exited with {code}:\n{self.log_tail(name)}")

    def is_running(self, name: str) -> bool:
        return name in self.processes and self.processes[name].poll() is None

    def check_running(self, *names: str) -> None:
        """Raises `ExitedError` if one of these processes has exited. Without names it checks all."""
        for name in names or self.processes:
            if not self.is_running(name):
                raise ExitedError(f"{name} exited with {self.processes[name].returncode}:\n{self.log_tail(name)}")

    def config_file(self, name: str) -> Path:
        return self.directory / f"{name}.json"

    def log_file(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def log(self, name: str) -> str:
        return self.log_file(name).read_text(errors="replace")

    def log_tail(self, name: str, lines: int = LOG_TAIL_LINES) -> str:
        return "\n".join(line[:400] for line in self.log(name).splitlines()[-lines:])


def wait_for[T](
    what: str,
    probe: Callable[[], T | None],
    limit_s: float = WAIT_LIMIT_S,
    every_s: float = 0.005,
    retry_on: tuple[type[Exception], ...] = (),
) -> T:
    """Returns the first true result of `probe`. The `TimeoutError` includes the error of the last attempt."""
    deadline = time.monotonic() + limit_s
    while True:
        cause = ""
        try:
            if found := probe():
                return found
        except retry_on as error:
            cause = f"; {type(error).__name__}: {error}"
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {limit_s} s: {what}{cause}")
        time.sleep(every_s)


def merged(base: Settings, changes: Settings) -> Settings:
    """Returns `base` with `changes` merged in at every depth. A value of None removes its key."""
    both = base | changes
    for key, value in changes.items():
        if isinstance(value, dict):
            both[key] = merged(base.get(key, {}), value)
    return {key: value for key, value in both.items() if value is not None}
