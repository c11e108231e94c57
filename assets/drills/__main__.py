"""Tries the console, the manual and a bad WAN link on real agents of both programs. See README.md."""

import argparse
import signal
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any

from lab import programs
from lab.cluster import until

from . import (
    actions,
    bulkheads,
    by_hand,
    caching,
    dependents,
    healthy,
    loopback_client,
    manual,
    migration,
    migration_faults,
    migration_locks,
    rehearsal,
    ssh_config,
    statements,
    strangers,
    trials,
    wan,
)
from .doctor import doctor
from .faults import FAULTS, Fault
from .hiccups import run as hiccups
from .limits import run as limits
from .reader import ProcedureError
from .recovery import run as recovery
from .reported_faults import REPORTED_FAULTS
from .soak import run as soak
from .stand_ins import StandIns
from .supervisor import Supervisor
from .testbed import ROUTES, Maker, Testbed

DRILLS = (
    "bulkheads",
    "cache",
    "console",
    "faults",
    "healthy",
    "hiccups",
    "limits",
    "manual",
    "migrate",
    "recovery",
    "rehearsal",
    "restart",
    "soak",
    "strangers",
    "up",
    "wan",
)


def try_fault(make: Maker, fault: Fault, is_verbose: bool) -> str:
    with make(f"{fault.name}-{fault.rule}"[:36], fault.is_open) as cluster:
        findings: list[dict[str, Any]] = []

        def finding_at(at: str) -> str | None:
            time.sleep(1)
            findings[:], seconds = doctor(cluster, at)
            severity = fault.severity(findings)
            return severity and f"{severity}, {seconds:.1f} s"

        def is_quiet(at: str) -> bool:
            time.sleep(3)
            return all(it["severity"] == "advice" for it in doctor(cluster, at)[0])

        try:
            at = fault.plant(cluster)
            result = until("the finding", lambda: finding_at(at), 75)
            if fault.mend:
                fault.mend(cluster)
                mended = time.monotonic()
                until("no warning after the repair", lambda: is_quiet(at), 120)
                result += f"; quiet {time.monotonic() - mended:.0f} s after the repair"
        except TimeoutError as error:
            result = f"MISSED ({error})"
        if is_verbose or result.startswith("MISSED"):
            lines = [f"  {it['severity']} {it['id']} {it['subject']}: {it['evidence']}" for it in findings]
            print(f"{fault.name} with {cluster.agent}:", *lines, sep="\n", file=sys.stderr)
        return result


def faults(makers: dict[str, Maker], args: argparse.Namespace) -> bool:
    chosen = [it for it in FAULTS + REPORTED_FAULTS if not args.names or {it.name, it.rule} & set(args.names)]
    if unknown := set(args.names) - {name for it in chosen for name in (it.name, it.rule)}:
        sys.exit(f"no such fault or rule: {', '.join(sorted(unknown))}")

    def cell(fault: Fault, kind: str) -> str:
        return (fault.only_ours if kind == "Consul" else fault.only_theirs) or try_fault(
            makers[kind], fault, args.verbose
        )

    print(f"| rule | fault | {' | '.join(makers)} |\n|---|---|{'---|' * len(makers)}")
    is_whole = True
    with ThreadPoolExecutor(args.jobs) as pool:
        for fault, futures in [(it, [pool.submit(cell, it, kind) for kind in makers]) for it in chosen]:
            cells = [future.result() for future in futures]
            is_whole &= not any(it.startswith("MISSED") for it in cells)
            print(f"| `{fault.rule}` | {fault.name} | {' | '.join(cells)} |", flush=True)
    return is_whole


def restart(kind: str, make: Maker) -> bool:
    with make("restart", False) as cluster:
        cluster.form()
        cluster.write(pause=0.02)
        began = time.monotonic()
        with Supervisor(cluster) as supervisor:
            flags = ["--exec", f"{supervisor.command} restart {{node}}", "--ssh-servers"]
            done = cluster.use("restart", *flags, at="ssh", token="operator", seconds=900)
        seconds = time.monotonic() - began
        writes = cluster.writes()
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
        with make("wan", True) as cluster:
            results.append(wan.measure(kind, cluster))
    return all(results)


def console_drills(makers: dict[str, Maker], args: argparse.Namespace) -> bool:
    drills = actions.DRILLS + loopback_client.DRILLS + ssh_config.DRILLS + statements.DRILLS
    if unknown := set(args.names) - {it.name for it in drills}:
        sys.exit(f"no such drill: {', '.join(unknown)}; there are: {', '.join(it.name for it in drills)}")
    if args.names:
        drills = [it for it in drills if it.name in args.names]
    if args.quick:
        drills = [it for it in drills if it.is_quick]
    if args.at:
        drills = [replace(it, routes=[args.at]) for it in drills if args.at in it.routes]
    if not drills:
        sys.exit("no drill fits these flags")
    return trials.run_all(makers, drills, args.times, args.jobs)


def procedures(agents: dict[str, str], console: str, args: argparse.Namespace) -> bool:
    def make(name: str) -> StandIns:
        return StandIns(name, agents["Quorate"], console, agents["Consul"], args.earlier or agents["Quorate"])

    if args.kind:
        sys.exit("manual takes no --kind: each procedure chooses its programs")
    programs.require("jq", "setpriv", "/usr/bin/python3")
    cases = [manual.Case(it, it.kinds[0]) for it in manual.choose(args.names, args.quick)]
    return all(manual.run_all(make, cases, args.pause, args.jobs, args.verbose).values())


def migrations(agents: dict[str, str], console: str, args: argparse.Namespace) -> bool:
    counts = {"three": 3, "five": 5}
    cases = {f"{name}-to-{to}": (case, to) for name, case in migration_faults.CASES.items() for to in migration.OTHER}

    def run(name: str) -> bool:
        site = migration.Site(name, agents["Quorate"], console, agents["Consul"], counts.get(name, 3))
        try:
            if name == "dependents":
                return dependents.round_trip(site, args.verbose)
            if name in counts:
                migration.round_trips(site, args.times, args.verbose)
            elif name == "locks":
                migration_locks.round_trips(site, args.times)
            else:
                migration_faults.run(site, *cases[name])
        except (ProcedureError, TimeoutError) as error:
            # The console's output ends with the cause.
            *before, cause = str(error).strip().split("\n")
            lines = [*before, f"FAILED {name}: {cause}", *getattr(error, "__notes__", [])]
            print("\n".join(lines), file=sys.stderr, flush=True)
            return False
        return True

    if args.kind:
        sys.exit("migrate takes no --kind: it uses both programs")
    known = [*counts, "locks", *cases]
    if unknown := set(args.names) - {*known, "dependents"}:
        sys.exit(f"no such drill: {', '.join(unknown)}; there are: {', '.join(known)}, dependents")
    with ThreadPoolExecutor(args.jobs) as pool:
        return all(list(pool.map(run, args.names or known)))


def main() -> bool:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument(
        "drill",
        choices=DRILLS,
    )
    parser.add_argument("names", nargs="*", help="only the drills of these names; recovery also takes sequences")
    parser.add_argument("--agent", type=programs.executable, help="default: the release build")
    parser.add_argument("--console", type=programs.executable, help="default: the release build")
    parser.add_argument("--earlier", type=programs.executable, help="manual: the agent before an upgrade")
    parser.add_argument("--minutes", type=float, default=60, help="healthy, up: the duration")
    parser.add_argument("--days", type=float, default=365, help="soak: the simulated time")
    parser.add_argument("--churn", type=int, default=1, help="soak: a factor on the new names of each round")
    parser.add_argument("--every", type=float, default=15, help="healthy: seconds between the starts of the doctor")
    parser.add_argument("--nodes", type=int, default=10_000, help="healthy: external nodes in the catalog")
    parser.add_argument("--jobs", type=int, default=6, help="labs at a time; recovery: sequences at a time")
    parser.add_argument("--verbose", action="store_true", help="faults: print all findings; manual, migrate: all steps")
    parser.add_argument("--kind", choices=["Quorate", "Consul"], help="only the agents of this program")
    parser.add_argument("--federated", action="store_true", help="up: add a second datacenter")
    parser.add_argument(
        "--times",
        type=int,
        help="console, migrate, rehearsal, strangers: runs of each (4); hiccups (3); recovery (1); limits: rounds (3)",
    )
    parser.add_argument("--at", choices=list(ROUTES), help="console: only this route")
    parser.add_argument("--quick", action="store_true", help="console, hiccups, limits, manual: as in .ci/run")
    parser.add_argument("--pause", type=float, default=0, help="manual: seconds between the steps of a procedure")
    parser.add_argument("--limit", type=float, default=100, help="recovery: seconds to wait for a recovery")
    parser.add_argument("--out", type=Path, help="hiccups, limits, recovery, soak: keep the logs in this directory")
    args = parser.parse_intermixed_args()
    args.times = args.times or {"hiccups": 3, "limits": 3, "recovery": 1}.get(args.drill, 4)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    programs.require("ip", "ss", "openssl")
    if args.drill == "soak":
        return soak.run(args.agent or programs.built("agent"), args.console or programs.built("console"), args)
    if args.drill not in ("cache", "hiccups", "limits", "recovery", "strangers"):
        programs.require("haproxy", "ssh", "sshd")
    programs.require(
        *{"faults": ["curl", "strace", "prlimit"], "console": ["tmux", "curl"], "migrate": ["tmux", "setpriv"]}.get(
            args.drill, []
        )
    )
    agents = {"Quorate": args.agent or programs.built("agent"), "Consul": programs.real_consul()}
    if args.drill == "recovery":
        programs.require("nft")
        return recovery.run(agents, args)
    if args.drill == "hiccups":
        programs.require("nft", "strace", "setsid")
        return hiccups.run(agents, args)
    if args.drill == "limits":
        programs.require("nft", "tc", "chrt")
        return limits.run(agents, args)
    console = args.console or programs.built("console")

    def maker(kind: str) -> Maker:
        def make(name: str, is_open: bool) -> Testbed:
            cluster = Testbed(f"{name}-{kind}", agents[kind], console, is_open)
            cluster.env["OTHER_AGENT"] = next(path for other, path in agents.items() if other != kind)
            return cluster

        return make

    makers = {kind: maker(kind) for kind in agents if args.kind in (None, kind)}
    if args.drill == "up":
        return by_hand.keep_up(makers[args.kind or "Quorate"]("up", False), args.minutes, args.federated)
    if args.drill == "bulkheads":
        if unknown := set(args.names) - set(bulkheads.HANGS):
            sys.exit(f"no such hang: {', '.join(unknown)}; there are: {', '.join(bulkheads.HANGS)}")
        with maker(args.kind or "Quorate")("bulkheads", False) as cluster:
            return bulkheads.run(cluster, args.names or list(bulkheads.HANGS))
    if args.drill == "cache":
        programs.require("strace", "tc")
        return caching.run(makers, args.names)
    if args.drill == "console":
        return console_drills(makers, args)
    if args.drill == "manual":
        return procedures(agents, console, args)
    if args.drill == "migrate":
        return migrations(agents, console, args)
    if args.drill == "faults":
        return faults(makers, args)
    if args.drill == "rehearsal":
        if "Consul" not in makers:
            sys.exit("rehearsal runs on Consul's agents: remove --kind")
        return rehearsal.run(makers["Consul"], args.names, args.times)
    if args.drill == "strangers":
        return strangers.run_all(maker("Quorate"), agents, args.names, args.times, args.jobs)
    if args.drill == "healthy":
        return healthy.run_all(makers, args.nodes, args.minutes, args.every)
    if args.drill == "wan":
        return links(makers)
    with ThreadPoolExecutor(len(makers)) as pool:
        return all(list(pool.map(lambda kind: restart(kind, makers[kind]), makers)))


sys.exit(0 if main() else 1)
