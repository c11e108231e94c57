"""The console's screen in a terminal, which tmux provides."""

import re
import subprocess
import time
import uuid
from collections.abc import Sequence

from .cluster import Cluster, until


class Screen:
    def __init__(self, cluster: Cluster, host: str, argv: Sequence[str]) -> None:
        self.tmux = ["tmux", "-u", "-f", "/dev/null", "-S", f"{cluster.directory}/tmux-{uuid.uuid4().hex[:8]}"]
        console = ["env", "LANG=C.UTF-8", f"TMPDIR={cluster.directory}", *argv]
        session = ["set", "-g", "remain-on-exit", "on", ";", "new", "-d", "-x", "160", "-y", "45", *console]
        cluster.run(host, *self.tmux, *session).check_returncode()

    def __enter__(self) -> "Screen":
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error:
            error.add_note(self.text())
        self.control("kill-server")

    def control(self, *words: str) -> str:
        return subprocess.run([*self.tmux, *words], capture_output=True, text=True, timeout=30, check=True).stdout

    def text(self) -> str:
        return self.control("capture-pane", "-p")

    def press(self, key: str) -> None:
        self.control("send-keys", key)

    def type(self, text: str) -> None:
        """Returns when a field shows the text. An earlier Enter would be taken for a part of a paste."""
        self.control("send-keys", "-l", text)
        self.shows(re.escape(f"{text}▏"))

    def shows(self, pattern: str, seconds: float = 30) -> re.Match[str]:
        return until(f"the screen shows {pattern}", lambda: re.search(pattern, self.text()), seconds)

    def watch(self, seconds: float) -> str:
        """Returns all that is shown during this time."""
        end = time.monotonic() + seconds
        seen = self.text()
        while time.monotonic() < end:
            time.sleep(0.3)
            seen += self.text()
        return seen
