"""Checks that a build keeps the data of earlier releases, and records the data of a release."""

import json
import os
import select
import signal
import subprocess
import tarfile
import termios
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from upgrade import export
from upgrade.counters import FOLDER, Counter
from upgrade.replicas import mismatches
from upgrade.state import FIRST_RELEASE, HOSTS, ROOT, SERVERS, TRASH_REQUESTS, ReleaseCluster, fill

# The limit of each wait for a started program: checks and anti-entropy need a moment after a start.
SETTLE_S = 20
REPLICATED = ("/v1/kv", "/v1/acl", "/v1/session", "/v1/query", "/v1/connect")


def record(agent: str, console: str, out: Path) -> None:
    with ReleaseCluster(agent) as cluster:
        cluster.form()
        flags = ["--addr", f"{HOSTS['one']}:8500", "--token", ROOT, "--recording", str(out / "recording")]
        with subprocess.Popen([console, "record", *flags]) as recorder:
            try:
                fill(cluster)
                answers = cluster.answers()
                (out / "backup.snap").write_bytes(cluster.call("GET", "snapshot").body)
                export.record(console, cluster, out)
                time.sleep(1)
            finally:
                recorder.terminate()
        for name in HOSTS:
            cluster.stop(name)
        (out / "recording/lock").unlink()
        (out / "answers.json").write_text(json.dumps(answers, indent=1, sort_keys=True, ensure_ascii=False) + "\n")
        with tarfile.open(out / "data.tar.xz", "w:xz") as tar:
            for name in HOSTS:
                tar.add(cluster.directory / name, name)


def is_kept(was: Any, now: Any) -> bool:
    """Returns whether `now` equals `was`, except that objects may have gained fields and lists changed their order."""
    if isinstance(was, dict) and isinstance(now, dict):
        return all(key in now and is_kept(value, now[key]) for key, value in was.items())
    if isinstance(was, list) and isinstance(now, list) and was != now:
        return len(was) == len(now) and has_matching(was, now)
    return bool(was == now)


def has_matching(was: list[Any], now: list[Any]) -> bool:
    """Returns whether each old item is kept in a new item of its own.

    Uses bipartite matching, since a new item may fit several old ones.
    """
    owners: dict[int, Any] = {}

    def place(item: Any, tried: set[int]) -> bool:
        for index, other in enumerate(now):
            if index not in tried and is_kept(item, other):
                tried.add(index)
                if index not in owners or place(owners[index], tried):
                    owners[index] = item
                    return True
        return False

    return all(place(item, set()) for item in was)


def stored(request: str, answer: Any) -> Any:
    """Returns an answer without what a running cluster adds to its data."""
    if answer and request.endswith("/v1/acl/policies"):
        return [policy for policy in answer if policy["Name"] != "builtin/global-read-only"]
    if answer and request.endswith("/v1/operator/keyring"):
        # Only the keys of the WAN pool are compared: their values count members, and the servers of earlier releases
        # did not join each other's WAN pools.
        return [
            pool | {name: sorted(pool[name]) for name in ("Keys", "PrimaryKeys")} if pool["WAN"] else pool
            for pool in answer
        ]
    return answer


def differences(before: dict[str, Any], after: dict[str, Any]) -> Iterator[str | None]:
    """Yields a difference or None for each request."""
    for request, was in before.items():
        old, new = (json.dumps(value, ensure_ascii=False)[:600] for value in (was, after.get(request)))
        yield (
            None
            if is_kept(stored(request, was), stored(request, after.get(request)))
            else f"{request}\n    was {old}\n    now {new}"
        )


def check(agent: str, console: str, release: Path) -> Iterator[str | None]:
    """Compares the answers from the data directories of a release and from its backup, and checks its export."""
    before = json.loads((release / "answers.json").read_text())
    with ReleaseCluster(agent, release.name) as cluster:
        subprocess.run(["tar", "--no-same-owner", "-xf", release / "data.tar.xz", "-C", cluster.directory], check=True)
        cluster.form()
        deadline = time.monotonic() + SETTLE_S
        while any(found := list(differences(before, cluster.eventually("answers", cluster.answers)))):
            if time.monotonic() > deadline:
                break
            time.sleep(0.5)
        yield mismatches(cluster)
    yield from found
    if release.name != FIRST_RELEASE:
        replicated = {request: was for request, was in before.items() if request.split()[1].startswith(REPLICATED)}
        for name, path in TRASH_REQUESTS:
            replicated.pop(f"{name} {path}", None)
        with ReleaseCluster(agent, release.name) as cluster:
            cluster.has_trash = False
            cluster.form()
            cluster.put("snapshot", (release / "backup.snap").read_bytes())
            after = cluster.eventually("answers", cluster.answers)
            yield mismatches(cluster)
            if (release / export.ARCHIVE).exists():
                yield from (text and f"{export.ARCHIVE}: {text}" for text in export.check(console, cluster, release))
        yield from (text and f"backup.snap: {text}" for text in differences(replicated, after))


def replay(console: str, recording: Path) -> str | None:
    """Returns a message unless the console shows the healthy cluster of a recording."""
    screen, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (36, 120))
    env, shown = {**os.environ, "TERM": "xterm"}, b""
    argv = [console, "replay", str(recording), "--language", "en", "--config", os.devnull]
    with subprocess.Popen(
        argv, stdin=terminal, stdout=terminal, stderr=terminal, env=env, start_new_session=True
    ) as process:
        deadline = time.monotonic() + SETTLE_S
        try:
            while b"QUORUM OK" not in shown and time.monotonic() < deadline:
                if select.select([screen], [], [], 0.1)[0]:
                    shown += os.read(screen, 1 << 16)
        finally:
            process.kill()
    os.close(screen)
    os.close(terminal)
    return None if b"QUORUM OK" in shown else f"{recording}: the console shows {shown[-300:]!r}"


class Writer(threading.Thread):
    """Writes numbered keys at the first server that takes them."""

    def __init__(self, cluster: ReleaseCluster) -> None:
        super().__init__(daemon=True)
        self.cluster, self.stop, self.refused = cluster, threading.Event(), 0
        self.acknowledged: list[int] = []

    def run(self) -> None:
        number = 0
        while not self.stop.wait(0.005):
            for name in SERVERS:
                try:
                    if self.cluster.call("PUT", f"kv/roll/{number}", number, host=name, seconds=5).json() is True:
                        self.acknowledged.append(number)
                    break
                except OSError:
                    self.refused += 1
            number += 1

    def wait_for_more(self) -> None:
        count = len(self.acknowledged)
        self.cluster.eventually("more writes", lambda: len(self.acknowledged) > count + 50)


def depose_leader(cluster: ReleaseCluster) -> None:
    """Pauses the leader until there is another, which leaves the outcome of the writes in flight unknown."""
    cluster.settle()
    leader = cluster.leader()
    cluster.processes[leader].send_signal(signal.SIGSTOP)
    cluster.leader([name for name in SERVERS if name != leader])
    cluster.processes[leader].send_signal(signal.SIGCONT)


def rolling(old: str, new: str) -> Iterator[str | None]:
    """Moves a cluster from the old program to the new one, an agent at a time, under writes."""
    with ReleaseCluster(old) as cluster:
        cluster.form()
        fill(cluster)
        cluster.put("kv-history/roll/")
        before, writer = cluster.answers(), Writer(cluster)
        old_id = cluster.eventually("one cluster ID", cluster.agreed_cluster_id)
        counters = [Counter(cluster, name) for name in HOSTS]
        writers: list[Writer | Counter] = [writer, *counters]

        def wait_for_writes() -> None:
            for it in writers:
                it.wait_for_more()

        for it in writers:
            it.start()
        wait_for_writes()
        for name in HOSTS:
            cluster.stop(name, signal.SIGTERM if name in SERVERS else signal.SIGKILL)
            cluster.programs[name] = new
            cluster.start(name)
            cluster.ready()
            wait_for_writes()
            print(f"{name} is upgraded; {len(writer.acknowledged)} writes acknowledged, {writer.refused} refused")
            new_id = cluster.eventually("one cluster ID", cluster.agreed_cluster_id)
            yield None if new_id == old_id else f"the cluster ID {old_id} became {new_id} with {name}"
        # Only now are the formats of the new program in use.
        depose_leader(cluster)
        wait_for_writes()
        yield mismatches(cluster)
        yield from (it.finish() for it in counters)
        cluster.call("DELETE", f"kv/{FOLDER}?recurse")
        writer.stop.set()
        writer.join(30)
        kept = {int(key.rsplit("/", 1)[1]) for key in cluster.get("kv/roll/?keys")}
        after = cluster.answers()
    missing = set(writer.acknowledged) - kept
    yield f"{len(missing)} acknowledged writes are missing" if missing else None
    every_key = "one /v1/kv/?recurse"
    after[every_key] = [entry for entry in after[every_key] if not entry["Key"].startswith("roll/")]
    yield from differences(before, after)
