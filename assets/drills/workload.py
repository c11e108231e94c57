"""The writers and the lock under which a procedure runs, and the count of what it did to them."""

import contextlib
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from lab.cluster import until
from lab.http_client import embedded_in
from lab.launcher import Settings

from .installation import as_user
from .testbed import CLIENT, Testbed


@dataclass(frozen=True)
class Outcome:
    acknowledged: int
    lost: int
    # Writes whose loss the page announces, such as those after a backup.
    discarded: int
    has_two_holders: bool
    is_lock_kept: bool
    pause_seconds: float


class Workload:
    """The client holds a lock that it never releases.

    Applications at the client and at a server write keys, and contend for that lock.
    """

    def __init__(self, cluster: Testbed, pause_s: float = 0.1) -> None:
        self.cluster = cluster
        # The time between two writes of an application.
        self.pause_s = pause_s
        self.token_file = cluster.directory / "token"
        self.hosts: list[str] = []
        self.holder = ""
        # Without a delay, a contender gets a released lock at once.
        self.session: Settings = {"LockDelay": "1ms"}
        self.announced_losses: list[tuple[float, float]] = []

    def start(self, client: str = CLIENT, server: str = "n1") -> None:
        cluster = self.cluster
        self.hosts = [client, server]
        self.holder = until("a session", lambda: cluster.ask("session/create", client, self.session))["ID"]
        until("the lock is held", lambda: cluster.ask(f"kv/lock?acquire={self.holder}", client, ""))
        script = embedded_in(Path(__file__).with_name("caller.py").read_text())
        for host in self.hosts:
            python = ["/usr/bin/python3", "-Ic", script, str(self.token_file), str(self.pause_s)]
            cluster.spawn(f"caller-{host}", host, [*as_user("application"), *python])
        self.await_progress()

    def reports(self, host: str) -> list[tuple[float, str]]:
        lines = self.cluster.log(f"caller-{host}").split("\n")[:-1]
        return [(float(at), key) for at, key in map(str.split, lines)]

    def await_progress(self) -> None:
        since = time.monotonic() + 1

        def is_served(host: str) -> bool:
            kinds = {key.split("/")[0] for at, key in self.reports(host) if at > since}
            return "written" in kinds and bool(kinds & {"acquired", "refused"})

        until("the callers are served", lambda: all(map(is_served, filter(self.cluster.is_running, self.hosts))))

    @contextlib.contextmanager
    def announced_loss(self) -> Iterator[None]:
        began = time.monotonic()
        yield
        # An application notes the time a little after the acknowledgement, so the period is extended.
        self.announced_losses.append((began, time.monotonic() + 0.2))

    def outcome(self) -> Outcome:
        self.await_progress()
        client = self.hosts[0]
        reports = [it for host in self.hosts for it in self.reports(host)]
        writes = {key: at for at, key in reports if key.startswith("written/")}
        stored = until("the keys", lambda: self.cluster.ask("kv/written/?keys&consistent", client))
        missing = [writes[key] for key in writes.keys() - set(stored)]
        discarded = sum(any(began <= at <= ended for began, ended in self.announced_losses) for at in missing)
        lock = until("the lock", lambda: self.cluster.ask("kv/lock?consistent", client))
        times = [at for at, key in self.reports(client) if key in writes]
        return Outcome(
            acknowledged=len(writes),
            lost=len(missing) - discarded,
            discarded=discarded,
            has_two_holders=any(key == "acquired" for _, key in reports),
            is_lock_kept=lock[0].get("Session") == self.holder,
            pause_seconds=max(later - earlier for earlier, later in pairwise(times)),
        )
