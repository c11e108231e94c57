"""Increments a counter with `?cas` at one agent, and checks that each increment took effect as it was answered."""

import base64
import itertools
import json
import threading
from collections.abc import Iterator, Sequence

from lab.http_client import HTTP_ERRORS
from upgrade.state import ReleaseCluster

FOLDER = "counters/"
PAUSE_S, REQUEST_LIMIT_S = 0.02, 15


def faults(stored: Sequence[int], answers: dict[int, bool]) -> Iterator[str]:
    """Compares the attempts in a counter with their answers. An attempt without an answer may be there or not."""
    if lost := [it for it, is_acknowledged in answers.items() if is_acknowledged and it not in stored]:
        yield f"the acknowledged increments {lost} are missing"
    # The second application of a `?cas` write fails on the index that the first has changed.
    if repeated := [it for it in stored if answers.get(it) is False]:
        yield f"the increments {repeated} were applied twice: they are stored, but were answered with false"


class Counter(threading.Thread):
    """The key lists the numbers of the attempts that took effect, so the count is the length of that list."""

    def __init__(self, cluster: ReleaseCluster, host: str) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.host = host
        self.path = f"kv/{FOLDER}{host}"
        self.stop = threading.Event()
        self.answers: dict[int, bool] = {}
        self.acknowledged = 0
        self.failed = 0
        cluster.put(self.path, [])

    def run(self) -> None:
        attempts = itertools.count()
        while not self.stop.wait(PAUSE_S):
            try:
                self.increment(next(attempts))
            except HTTP_ERRORS:
                self.failed += 1

    def read(self) -> tuple[list[int], int]:
        """Returns the stored attempts and their `ModifyIndex`."""
        entry = self.cluster.call("GET", f"{self.path}?consistent", host=self.host, seconds=REQUEST_LIMIT_S).json()[0]
        return json.loads(base64.b64decode(entry["Value"])), entry["ModifyIndex"]

    def increment(self, attempt: int) -> None:
        stored, index = self.read()
        path = f"{self.path}?cas={index}"
        answer = self.cluster.call("PUT", path, [*stored, attempt], host=self.host, seconds=REQUEST_LIMIT_S).json()
        self.answers[attempt] = answer
        self.acknowledged += answer

    def wait_for_more(self) -> None:
        count = self.acknowledged
        self.cluster.eventually(f"more increments at {self.host}", lambda: self.acknowledged > count + 10)

    def finish(self) -> str | None:
        """Stops counting, and returns a message unless the counter agrees with the answers."""
        self.stop.set()
        self.join(2 * REQUEST_LIMIT_S)
        stored, _ = self.read()
        print(f"{self.host} has counted to {len(stored)}; {self.acknowledged} acknowledged, {self.failed} failed")
        return "\n".join(f"at {self.host}, {it}" for it in faults(stored, self.answers)) or None
