"""The programs that use the cluster during an event: a writer, a resolver, and the holder of a lock at each agent."""

import contextlib
import itertools
import socket
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from typing import Self

from lab.cluster import until
from lab.credentials import secret
from lab.hosts import address

from ..resolver import A_RECORD, query
from ..trials import expect
from .judge import Outcome
from .site import SERVICE, Site

WRITES_PER_S, QUERIES_PER_S = 8, 5
# A write's limit keeps the waiting writes below an agent's 200 connections. A query's is that of the C library.
WRITE_LIMIT_S, QUERY_LIMIT_S = 20, 5
# Longer than the shortest suspicion, so that one which began during the fault ends within the observation.
CALM_S = 5
# An OPT record for 4,096 bytes. Without it an answer has only three instances.
EDNS = bytes.fromhex("00 0029 1000 00000000 0000")


@dataclass(frozen=True)
class Write:
    key: str
    seconds: float
    # Empty if the write was acknowledged.
    error: str


class Series[T]:
    """Makes requests at a fixed rate. None waits for another, so a request that hangs hides no later one."""

    def __init__(self, request: Callable[[], T], per_second: int, limit_s: float) -> None:
        self.request = request
        self.interval_s = 1 / per_second
        self.threads_max = int(per_second * (limit_s + 1))
        self.sent: list[tuple[float, Future[T]]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Waits for the open requests at its end."""
        ended = threading.Event()

        def send() -> None:
            due = time.monotonic()
            while not ended.wait(due - time.monotonic()):
                self.sent.append((time.monotonic(), pool.submit(self.request)))
                due += self.interval_s

        with ThreadPoolExecutor(1 + self.threads_max) as pool:
            sender = pool.submit(send)
            try:
                yield
            finally:
                ended.set()
                sender.result()

    def results(self, since: float = 0) -> list[tuple[float, T]]:
        """Returns the start and the result of each finished request."""
        return [(at, it.result()) for at, it in self.sent if at >= since and it.done()]

    def is_calm(self, is_good: Callable[[T], object], since: float) -> bool:
        """Returns whether the requests since then were good. Those of the last second may still be open."""
        due = [it for at, it in self.sent if since <= at < time.monotonic() - 1]
        return bool(due) and all(it.done() and is_good(it.result()) for it in due)


class Observation:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.folder = f"runs/{uuid.uuid4()}"
        self.numbers = itertools.count()
        self.writes = Series(self.write, WRITES_PER_S, WRITE_LIMIT_S)
        self.answers = Series(self.resolve, QUERIES_PER_S, QUERY_LIMIT_S)
        # The session at each host whose lock must last.
        self.sessions = {host: site.acquire_lock(host, f"{self.folder}/locks/{host}") for host in site.agents}
        # The addresses that each answer must have.
        self.instances = set(map(address, site.agents))
        self.programs = contextlib.ExitStack()
        self.began = 0.0

    def __enter__(self) -> Self:
        self.resume()
        return self

    def __exit__(self, *_: object) -> None:
        self.suspend()

    def resume(self) -> None:
        self.programs.enter_context(self.writes.running())
        self.programs.enter_context(self.answers.running())

    def suspend(self) -> None:
        self.programs.close()

    def write(self) -> Write:
        """Creates a key with `cas=0`, so that a write which is applied twice is answered with false."""
        key = f"{self.folder}/written/{next(self.numbers)}"
        began = time.monotonic()
        client = self.site.writing_client
        status, body = self.site.request(f"kv/{key}?cas=0", client, "x", secret("application"), WRITE_LIMIT_S)
        ended = time.monotonic()
        if status == 200 and body.strip() == b"true":
            return Write(key, ended - began, "")
        return Write(key, ended - began, f"{status} {body.decode(errors='replace').strip():.160}")

    def resolve(self) -> set[str]:
        """Returns the addresses of the service. An error, or no answer in time, has none."""
        question = bytearray(query(f"{SERVICE}.service.consul") + EDNS)
        # The count of additional records.
        question[11] = 1
        with self.site.lab.open_socket(self.site.resolving_client, lambda: socket.socket(type=socket.SOCK_DGRAM)) as it:
            it.settimeout(QUERY_LIMIT_S)
            try:
                it.connect(("127.0.0.1", 8600))
                it.send(question)
                return set(map(socket.inet_ntoa, A_RECORD.findall(it.recv(4096))))
            except OSError:
                return set()

    def give_up(self, *hosts: str) -> None:
        """Stops counting the locks and instances of hosts that are really gone, and should be failed."""
        for host in hosts:
            del self.sessions[host]
            self.instances.remove(address(host))

    def begin_anew(self, *hosts: str) -> None:
        """Resumes the programs, counts only from now on, and expects the instances of these hosts."""
        self.instances = set(map(address, hosts))
        self.began = time.monotonic()
        self.resume()

    def await_calm(self, seconds: float) -> None:
        """Waits until, for so long from now or later, each write has succeeded and each answer was complete."""
        earliest = time.monotonic()

        def is_calm() -> bool:
            since = time.monotonic() - seconds
            are_written = self.writes.is_calm(lambda it: not it.error, since)
            return since >= earliest and are_written and self.answers.is_calm(self.instances.issubset, since)

        until("writes succeed, and DNS has all healthy instances", is_calm)

    def seconds_to_last(self, is_wrong: Callable[[set[str]], object], since: float) -> float:
        """Returns the seconds from `since` to the last query with a wrong answer, or 0 if there was none."""
        return max((at - since for at, it in self.answers.results(since) if is_wrong(it)), default=0)

    def begin(self) -> None:
        """Counts from now on, once the programs are served."""
        self.await_calm(1.5)
        self.began = time.monotonic()

    def outcome(self, figure_s: float | None) -> Outcome:
        """Raises `WrongError` if an acknowledged write is missing."""
        stored = {it["Key"]: it.get("Session") for it in self.site.read(self.folder)}
        missing = [it.key for _, it in self.writes.results() if not it.error and it.key not in stored]
        expect(not missing, f"{len(missing)} acknowledged writes are missing")
        writes = [it for _, it in self.writes.results(self.began)]
        answers = [it for _, it in self.answers.results(self.began)]
        absences = [sum(instance not in it for it in answers) / QUERIES_PER_S for instance in self.instances]
        lost = [host for host, holder in self.sessions.items() if stored.get(f"{self.folder}/locks/{host}") != holder]
        return Outcome(
            locks=len(self.sessions),
            locks_lost=len(lost),
            writes=len(writes),
            errors=Counter(it.error for it in writes if it.error),
            longest_write_s=max(it.seconds for it in writes),
            out_of_dns_s=max(absences),
            figure_s=figure_s,
        )
