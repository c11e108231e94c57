"""Tries `console doctor`, `console restart` and a bad WAN link on real agents of both programs. See README.md."""

import argparse
import json
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from typing import Any

from lab import programs
from lab.hosts import address

from . import wan
from .cluster import CLIENT, OPERATOR, SERVERS, Cluster, until
from .faults import FAULTS, Fault

# Writes one key after the other, and prints the time, the status and the text of each answer.
WRITER = """
import http.client, sys, time
while True:
    try:
        connection = http.client.HTTPConnection(sys.argv[1], 8500, timeout=30)
        connection.request("PUT", "/v1/kv/clock", str(time.time()))
        answer = connection.getresponse()
        status, text = answer.status, answer.read()
    except OSError as error:
        status, text = 0, error
    print(time.monotonic(), status, repr(text), flush=True)
    time.sleep(0.02)
"""

# Makes a cluster of one of the programs.
Maker = Callable[[str], Cluster]


def doctor(cluster: Cluster, at: str) -> tuple[list[dict[str, Any]], float]:
    began = time.monotonic()
    done = cluster.use("doctor", "--json", at=at)
    error = [{"id": "error", "severity": "error", "subject": "", "evidence": done.stderr.strip()}]
    return json.loads(done.stdout) if done.stdout else error, time.monotonic() - began


def try_fault(make: Maker, fault: Fault, is_verbose: bool) -> str:
    with make(f"{fault.name}-{fault.rule}"[:36]) as cluster:
        findings: list[dict[str, Any]] = []

        def look(at: str) -> str | None:
            time.sleep(1)
            findings[:], seconds = doctor(cluster, at)
            found = (it for it in findings if it["id"] == fault.rule and fault.words in it["subject"] + it["evidence"])
            return next((f"{it['severity']}, {seconds:.1f} s" for it in found), None)

        try:
            at = fault.plant(cluster)
            result = until("the finding", lambda: look(at), 75)
        except TimeoutError as error:
            result = f"MISSED ({error})"
        if is_verbose or result.startswith("MISSED"):
            lines = [f"  {it['severity']} {it['id']} {it['subject']}: {it['evidence']}" for it in findings]
            print(f"{fault.name} with {cluster.agent}:", *lines, sep="\n", file=sys.stderr)
        return result


def faults(makers: dict[str, Maker], args: argparse.Namespace) -> bool:
    chosen = [it for it in FAULTS if not args.names or {it.name, it.rule} & set(args.names)]
    if not chosen:
        sys.exit(f"no such fault or rule: {', '.join(args.names)}")

    def cell(fault: Fault, kind: str) -> str:
        return (kind == "Consul" and fault.only_ours) or try_fault(makers[kind], fault, args.verbose)

    print(f"| rule | fault | {' | '.join(makers)} |\n|---|---|{'---|' * len(makers)}")
    is_whole = True
    with ThreadPoolExecutor(args.jobs) as pool:
        for fault, futures in [(it, [pool.submit(cell, it, kind) for kind in makers]) for it in chosen]:
            cells = [future.result() for future in futures]
            is_whole &= not any(it.startswith("MISSED") for it in cells)
            print(f"| `{fault.rule}` | {fault.name} | {' | '.join(cells)} |", flush=True)
    return is_whole


def write(cluster: Cluster) -> Callable[[], list[tuple[float, int, str]]]:
    """Writes through the client. Returns a reader of the answers so far."""
    cluster.spawn("writer", OPERATOR, ["python3", "-c", WRITER, address(CLIENT)])

    def answers() -> list[tuple[float, int, str]]:
        lines = (cluster.directory / "writer.log").read_text().splitlines()
        return [(float(at), int(status), text) for at, status, text in (line.split(" ", 2) for line in lines)]

    return answers


def healthy(kind: str, make: Maker, minutes: float) -> bool:
    with make("healthy") as cluster:
        cluster.form(n4={"services": [{"name": "web", "check": {"tcp": "127.0.0.1:8500", "interval": "1s"}}]})
        answers, end, runs, alarms, slowest = write(cluster), time.monotonic() + minutes * 60, 0, 0, 0.0
        while time.monotonic() < end:
            time.sleep(15)
            cluster.ask(
                "agent/service/register", CLIENT, {"Name": "batch", "ID": f"batch-{runs % 20}", "Port": runs + 1}
            )
            findings, seconds = doctor(cluster, (*SERVERS, CLIENT)[runs % 4])
            serious = [it for it in findings if it["severity"] != "advice"]
            if serious:
                print(f"{kind}: {json.dumps(serious)}", file=sys.stderr, flush=True)
            runs, alarms, slowest = runs + 1, alarms + bool(serious), max(slowest, seconds)
        print(
            f"{kind}: {len(answers())} writes, {runs} runs, {alarms} with more than advice, the slowest {slowest:.1f} s"
        )
        return alarms == 0


def restart(kind: str, make: Maker) -> bool:
    with make("restart") as cluster:
        cluster.form()
        answers, orders = write(cluster), cluster.directory / "orders"
        orders.mkdir()
        # The command asks this program for the restart, as it would ask systemd.
        command = f"touch {orders}/{{node}}; while [ -e {orders}/{{node}} ]; do sleep 0.1; done"
        with ThreadPoolExecutor(1) as pool:
            began = time.monotonic()
            rollout = pool.submit(cluster.use, "restart", "--exec", command, seconds=900)
            while not rollout.done():
                for order in orders.iterdir():
                    cluster.stop(order.name, signal.SIGTERM)
                    cluster.start(order.name)
                    order.unlink()
                time.sleep(0.1)
        done, seconds, writes = rollout.result(), time.monotonic() - began, answers()
        times = [at for at, status, _ in writes if status == 200]
        errors = "".join(
            f"{count} times {text}\n" for text, count in Counter(it[2] for it in writes if it[1] != 200).items()
        )
        pause = max(later - earlier for earlier, later in pairwise(times))
        print(f"{done.stdout}{done.stderr}{errors}{kind}: exit code {done.returncode} after {seconds:.0f} s", end=", ")
        print(f"{len(writes) - len(times)} of {len(writes)} writes failed, the longest pause {pause:.2f} s")
        return done.returncode == 0


def links(makers: dict[str, Maker]) -> bool:
    print(f"Median and p99 in ms.\n\n| program | link | {' | '.join(wan.PROBES)} | elections |\n{'|---' * 6}|")
    results = []
    for kind, make in makers.items():
        with make("wan") as cluster:
            results.append(wan.measure(kind, cluster))
    return all(results)


def main() -> bool:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument("drill", choices=["faults", "healthy", "restart", "wan"])
    parser.add_argument("names", nargs="*", help="faults: only these faults or rules")
    parser.add_argument("--agent", type=programs.executable, help="default: the release build")
    parser.add_argument("--console", type=programs.executable, help="default: the release build")
    parser.add_argument("--minutes", type=float, default=60, help="healthy: the duration")
    parser.add_argument("--jobs", type=int, default=6, help="faults: labs at a time")
    parser.add_argument("--verbose", action="store_true", help="faults: print all findings")
    args = parser.parse_args()
    programs.require("ip", "curl", *(["strace", "openssl", "prlimit"] if args.drill == "faults" else []))
    agents = {"Quorate": args.agent or programs.built("agent"), "Consul": programs.real_consul()}
    console = args.console or programs.built("console")

    def maker(kind: str) -> Maker:
        def make(name: str) -> Cluster:
            cluster = Cluster(f"{name}-{kind}", agents[kind], console)
            cluster.env["OTHER_AGENT"] = next(path for other, path in agents.items() if other != kind)
            return cluster

        return make

    makers = {kind: maker(kind) for kind in agents}
    if args.drill == "faults":
        return faults(makers, args)
    if args.drill == "wan":
        return links(makers)
    with ThreadPoolExecutor(len(makers)) as pool:
        if args.drill == "healthy":
            return all(list(pool.map(lambda kind: healthy(kind, makers[kind], args.minutes), makers)))
        return all(list(pool.map(lambda kind: restart(kind, makers[kind]), makers)))


sys.exit(0 if main() else 1)
