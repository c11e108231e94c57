"""Lists the interfaces of a build: commands, flags, HTTP paths, and the fields of events and JSON output."""

import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import Any

from lab.cluster import Cluster
from lab.http_client import Client, StatusError
from lab.launcher import wait_for

ADDR = "127.0.31.9"
PATHS = """
acl/tokens agent/checks agent/events agent/health/service/id/web agent/health/service/name/web agent/host
agent/members agent/metrics agent/monitor agent/self agent/service/web agent/services catalog/connect/web
catalog/datacenters catalog/node-services/one catalog/node/one catalog/nodes catalog/service/web catalog/services
coordinate/datacenters coordinate/node/one coordinate/nodes event/list health/checks/web health/node/one
health/service/web health/state/any kv/key operator/autopilot/configuration operator/autopilot/health
operator/keyring operator/raft/configuration session/list status/leader status/peers query session/node/one
health/connect/web health/ingress/web catalog/gateway-services/web acl/replication internal/ui/nodes
internal/ui/services internal/ui/node/one config/service-defaults internal/ui/catalog-overview operator/top changes
agent/self-test agent/self-test/dns?service=web changes/checks operator/conditions
"""
STREAMS = {"agent/events", "agent/monitor"}


def run(*command: str) -> tuple[int, str, str]:
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=30, env={**os.environ, "CONSUL_HTTP_ADDR": f"{ADDR}:8500"}
    )
    return done.returncode, done.stdout, done.stderr


def verbs(agent: str, words: tuple[str, ...] = ()) -> Iterator[tuple[str, list[str]]]:
    """Yields every command with its flags."""
    _, out, err = run(agent, *words, "-h")
    text = out + err
    if words:
        yield " ".join(words), sorted(set(re.findall(r"^  (-[a-z0-9][a-z0-9-]*)(?=[=,_]|  |$)", text, re.M)))
    below = re.split(r"^(?:Subcommands|Available commands are):$", text, flags=re.M)
    for word in re.findall(r"^    ([a-z][a-z-]*)  ", below[1], re.M) if len(below) > 1 else []:
        yield from verbs(agent, (*words, word))


def console_verbs(console: str) -> Iterator[tuple[str, str]]:
    """Yields every verb that the console accepts, with its help. The kinds of `get` are unlisted verbs too."""
    listed = run(console, "--help")[1] + run(console, "get", "--help")[1]
    for verb in re.findall(r"^  ([a-z][a-z-]*) ", listed, re.M):
        code, text, _ = run(console, verb, "--help")
        if code == 0:
            yield verb, text


def shape(value: Any, at: str = "") -> Iterator[str]:
    """Yields the paths of all fields, with [] for a list. The keys of a map count as fields."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{at}.{key}"
            yield from shape(inner, f"{at}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from shape(inner, at + "[]")


def ask(path: str) -> tuple[int, str | None, list[str]]:
    try:
        with Client(ADDR, timeout_s=5).stream("GET", f"/v1/{path}") as answer:
            if path in STREAMS:
                return answer.status, answer.headers["Content-Type"], []
            body = answer.read()
            kind = answer.headers["Content-Type"]
            return answer.status, kind, sorted(set(shape(json.loads(body)))) if "json" in kind else []
    except StatusError as error:
        return error.status, None, []


def events() -> dict[str, list[str]]:
    """Returns the fields of the events of a start and a few changes."""
    seen: dict[str, set[str]] = {}
    kinds = ("member", "raft", "election", "replication", "service", "check", "user", "agent", "log")
    query = "&".join(f"kind={kind}" for kind in kinds)
    with Client(ADDR, timeout_s=5).stream("GET", f"/v1/agent/events?{query}") as answer:
        end = time.monotonic() + 4
        try:
            for line in answer:
                if line.startswith(b"data: {") and len(line) > 10:
                    event = json.loads(line[6:])
                    if "Kind" in event:
                        seen.setdefault(f"{event['Kind']} {event['Type']}", set()).update(shape(event))
                if time.monotonic() > end:
                    break
        except TimeoutError:
            pass
    return {k: sorted(v) for k, v in seen.items()}


def interfaces(agent: str, console: str) -> dict[str, Any]:
    def has_leader() -> bool:
        cluster.check_running()
        return run(console, "status", "--addr", f"{ADDR}:8500")[0] in (0, 2)

    with Cluster(agent, {"one": ADDR}) as cluster:
        cluster.configure("one", {})
        cluster.start_agent("one", agent, "-server", "-bootstrap")
        wait_for("a leader", has_leader, every_s=0.1, retry_on=(subprocess.TimeoutExpired,))
        cluster.put("agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
        cluster.put("kv/key", json.dumps("value"))
        # A metrics report has the last complete interval, and only a request samples the queues of gossip. This request
        # makes the queues appear in the next report.
        ask("agent/metrics")
        time.sleep(1)
        later = threading.Timer(1, lambda: run(agent, "event", "-name=deploy", "x"))
        later.start()
        fields = events()
        later.join()
        paths = {path: ask(path) for path in PATHS.split()}
        export = cluster.directory / "export"
        run(console, "export", str(export), "--kind", "keys", "--addr", f"{ADDR}:8500")
        (export / "keys/key").write_text("edited")
        helps = dict(console_verbs(console))
        return {
            "flags": dict(verbs(agent)),
            "paths": paths,
            "events": fields,
            "console flags": sorted(set(re.findall(r"^  (--[a-z][a-z-]*)", "".join(helps.values()), re.M))),
            "console status": sorted(
                set(shape(json.loads(run(console, "status", "--json", "--addr", f"{ADDR}:8500")[1])))
            ),
            **{
                f"console {verb}": sorted(
                    set(shape(json.loads(run(console, verb, "--json", "--addr", f"{ADDR}:8500")[1] or "null")))
                )
                for verb in ("members", "raft", "services", "elections")
            },
            "console plan": sorted(
                set(shape(json.loads(run(console, "plan", str(export), "--json", "--addr", f"{ADDR}:8500")[1])))
            ),
            "console verbs": sorted(helps),
            "console impact": sorted(
                set(shape(json.loads(run(console, "impact", "one", "--json", "--addr", f"{ADDR}:8500")[1])))
            ),
        }


def lost(was: Any, now: Any, at: str) -> Iterator[str]:
    """Yields the parts of `was` that `now` lacks."""
    if isinstance(was, dict):
        for key, inner in was.items():
            if key not in now:
                yield f"{at}: {key}"
            else:
                yield from lost(inner, now[key], f"{at}: {key}")
    elif isinstance(was, list) and was and isinstance(was[0], int):
        # Only a request that succeeded must keep its status, since a refused one may start to work.
        if was[0] == 200 and list(was[:2]) != list(now[:2]):
            yield f"{at}: was {was[:2]}, is {list(now[:2])}"
        yield from lost(was[2], now[2], at)
    elif isinstance(was, list):
        yield from (f"{at}: {one}" for one in was if one not in now)
