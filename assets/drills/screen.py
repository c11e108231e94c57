"""The console's screen in a terminal, which tmux provides."""

import re
import time
from collections.abc import Sequence

from lab.cluster import until
from lab.tmux import Tmux

from .testbed import Testbed


class Screen(Tmux):
    def __init__(self, cluster: Testbed, host: str, argv: Sequence[str]) -> None:
        super().__init__(cluster.directory, cluster.env)
        console = ["env", "LANG=C.UTF-8", f"TMPDIR={cluster.directory}", *argv]
        self.start(console, columns=160, rows=45, remain_on_exit=True, wrapper=cluster.lab.command(host, []))

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error:
            error.add_note(self.text())
        super().__exit__(kind, error, trace)

    def type(self, text: str) -> None:
        """Types a text, and returns when a field shows it. An earlier Enter would be taken for a part of a paste."""
        self.send_text(text)
        self.shows(re.escape(f"{text}▏"))

    def shows(self, pattern: str, seconds: float = 30) -> re.Match[str]:
        return until(f"the screen shows {pattern}", lambda: re.search(pattern, self.text()), seconds)

    def watch(self, seconds: float) -> str:
        """Captures the screen again and again for this long, and returns all captures as one text."""
        end = time.monotonic() + seconds
        seen = self.text()
        while time.monotonic() < end:
            time.sleep(0.3)
            seen += self.text()
        return seen
