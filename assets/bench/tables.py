"""The tables of performance.md: the sample for each cell, and its format."""

import json
import statistics
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from bench import bulk, cost, production
from bench.probes import LONGEST
from bench.replication import CONSISTENT, FOLLOWER, LEADER

# The median of each figure, by program, benchmark, case and metric.
type Medians = Mapping[tuple[str, str, str, str], float]
# Benchmark, case and metric, by the label of the row.
type Rows = dict[str, tuple[str, str, str]]

BULK_COLUMNS = {
    f"Quorate, {bulk.KEYS:,} keys": ("Quorate", "bulk"),
    f"Consul, {bulk.KEYS:,} keys": ("Consul", "bulk"),
    f"Quorate, {bulk.KEYS_LARGE:,} keys": ("Quorate", "bulk_large"),
    f"Quorate, {bulk.KEYS:,} keys, busy cores": ("Quorate", "bulk_busy"),
}
PROGRAMS = ("Quorate", "Consul")
RATE = "requests/s"
REPLICATION = {
    "writes/s at the leader, 1 connection": f"{LEADER}, 1 conn.",
    "writes/s at the leader, 64 connections": f"{LEADER}, 64 conn.",
    "writes/s at a follower, 64 connections": f"{FOLLOWER}, 64 conn.",
    "consistent reads/s, 1 connection": f"{CONSISTENT}, 1 conn.",
}
LOOPBACK: Rows = {
    **{label: ("replicated", case, RATE) for label, case in REPLICATION.items()},
    "one writer's median, ms": ("replicated", f"{LEADER}, 1 conn.", "p50, ms"),
    "one writer's p99, ms": ("replicated", f"{LEADER}, 1 conn.", "p99, ms"),
    "first write after the leader is killed, s": ("failover", "SIGKILL", "first write, s"),
    "first write after the leader falls silent, s": ("failover", "SIGSTOP", "first write, s"),
}
ZONES: Rows = {
    **{label: ("zones", case, RATE) for label, case in REPLICATION.items()},
    "one writer's latency / (round trip + sync)": ("zones", f"{LEADER}, 1 conn.", "p50 / (round trip + sync)"),
}
SINGLE: Rows = {
    "reads/s of a key": ("ceiling", "reads, 64 conn.", RATE),
    "the same as a share of a C server that does nothing": ("ceiling", "reads, 64 conn.", "share of the ceiling"),
    "reads/s of the health of 100 instances": ("single", "health of 100 instances, 64 conn.", RATE),
    "DNS queries/s for SRV records": ("single", "DNS SRV of 10 instances", RATE),
}
HISTORY: Rows = {
    "neither history nor audit log": ("history", "off", "writes/s"),
    "history of keys": ("history", "history", "writes/s"),
    "audit log": ("history", "audit log", "writes/s"),
}
MEMORY: Rows = {metric: ("cost", case, metric) for case, metric in cost.IDLE_MEMORY}
SIZING = (
    "all register, s",
    "all servers restart: all clients watch again, s",
    "at rest: the busiest server, % of a core",
    "peak of the largest server, MiB",
)


def read_medians(results: Path) -> Medians:
    values = defaultdict(list)
    for file in results.glob("*.jsonl"):
        for sample in map(json.loads, file.read_text().splitlines()):
            values[sample["program"], sample["bench"], sample["case"], sample["metric"]].append(sample["value"])
    # New terms are summed, because a median would hide an election in a single round.
    return {key: sum(it) if key[3] == bulk.NEW_TERMS else statistics.median(it) for key, it in values.items()}


def render(medians: Medians, clients: int) -> dict[str, str]:
    """Returns Markdown by the name of its marker."""

    def ours(bench: str, case: str, metric: str) -> str:
        return figure(medians.get(("Quorate", bench, case, metric)))

    round_trip = ours("zones", "machine", "round trip, ms")
    sync = ours("zones", "machine", "sync, ms")
    watchers = {
        "100 blocking queries, ms": ("watchers", "100 blocking queries", "a change reaches all, ms"),
        f"{clients:,} streaming clients, ms": ("watchers", f"{clients} streams", "a change reaches all, ms"),
    }
    sizing = {metric: ("record", f"{clients} nodes", metric) for metric in SIZING}
    return {
        "production": production_tables(medians),
        "bulk_production": bulk_table(medians, {name: (name, "bulk_production") for name in PROGRAMS}),
        "loopback": compare(medians, "on loopback", LOOPBACK),
        "zones": compare(medians, f"across zones: round trip {round_trip} ms, sync {sync} ms", ZONES),
        "bulk": bulk_table(medians, BULK_COLUMNS),
        "watchers": compare(medians, "a change of a service with 1,000 instances reaches", watchers),
        "history": compare(medians, "writes/s with ACLs, 64 connections", HISTORY),
        "single": compare(medians, "", SINGLE),
        "memory": compare(medians, f"an idle server, {cost.IDLE_S} s after its start", MEMORY),
        "sizing": compare(medians, f"{clients:,} nodes", sizing),
    }


def production_tables(medians: Medians) -> str:
    def row(label: str, case: str) -> list[str]:
        metrics = production.RATE, production.P99, production.CPU
        ours, theirs, *others = (medians.get((name, "production", case, it)) for it in metrics for name in PROGRAMS)
        return [label, *map(figure, (ours, theirs, ours / theirs if ours and theirs else None, *others))]

    head = ["Quorate, requests/s", "Consul, requests/s", "ratio"]
    head += [f"{name}, {metric}" for metric in ("p99 in ms", "CPU in µs") for name in PROGRAMS]
    one = [row(read, production.one(read)) for read in production.READS]
    one += [row(case, case) for case in (production.WRITES, production.AUDITED_WRITES)]
    many = [row(read, production.many(read)) for read in production.READS]
    many += [row(f"{read}, while the client fills", production.filling(read)) for read in production.FILLED_READS]
    parts = [markdown(["one name, one token", *head], one), markdown(["500 names, 20 tokens", *head], many)]
    skewed = [row(read, production.skewed(read)) for read in production.SKEWED_READS]
    parts.append(markdown(["the same, with a few hot names", *head], skewed))
    of_leader = "production", production.many(production.KEY), production.LEADER_CPU
    ours, theirs = (figure(medians.get((name, *of_leader))) for name in PROGRAMS)
    proxied = medians.get((PROGRAMS[0], "production", production.REFERENCE, production.RATE))
    parts.append(
        f"A default read of a key takes {ours} µs of the leader's CPU time, and {theirs} µs in Consul.\n"
        f"HAProxy passes {figure(proxied)} requests a second by HTTP/2 and TLS to a second one that answers at once."
    )
    for name in PROGRAMS:
        key = (name, "production", production.filling(production.CACHED_HEALTH), production.CACHE_FILL)
        if (percent := medians.get(key, 100)) < 100:
            filled = f"had cached only {int(percent)} % of the pairs of name and token"
            parts.append(f"{name} {filled} after {production.CACHE_FILL_LIMIT_S} s, so its `?cached` load has misses.")
        for case in production.one(production.CHANGING_HEALTH), production.many(production.CHANGING_HEALTH):
            rate = medians.get((name, "production", case, production.CHANGE_RATE), production.CHANGES_PER_S)
            if round(rate) < production.CHANGES_PER_S:
                parts.append(f"In `{case}`, {name} took only {figure(rate)} changes a second.")
    return "\n\n".join(parts)


def bulk_table(medians: Medians, columns: Mapping[str, tuple[str, str]]) -> str:
    """`columns` has the program and the benchmark under each heading."""
    rows = [[case, *(figure(medians.get((*it, case, LONGEST))) for it in columns.values())] for case in bulk.CASES]
    terms = [
        [it for case in bulk.CASES if (it := medians.get((*run, case, bulk.NEW_TERMS))) is not None]
        for run in columns.values()
    ]
    rows.append(["elections in all rounds, a count", *(figure(sum(it) if it else None) for it in terms)])
    return markdown(["longest request in ms, while", *columns], rows)


def fill(page: str, blocks: Mapping[str, str]) -> str:
    """Replaces the text between `<!-- begin NAME -->` and `<!-- end -->` for each name in `blocks`."""
    for name, block in blocks.items():
        before, marker, rest = page.partition(f"<!-- begin {name} -->\n")
        page = f"{before}{marker}{block}\n{rest[rest.index('<!-- end -->') :]}"
    return page


def compare(medians: Medians, title: str, rows: Rows) -> str:
    """Returns a table with a column for each program that has figures, and the ratio of Quorate to Consul."""
    columns = {name: [medians.get((name, *key)) for key in rows.values()] for name in ("Quorate", "Consul", "etcd")}
    pairs = zip(columns["Quorate"], columns["Consul"], strict=True)
    columns["Quorate / Consul"] = [ours / theirs if ours and theirs else None for ours, theirs in pairs]
    cells = {name: list(map(figure, values)) for name, values in columns.items() if any(values)}
    return markdown([title, *cells], list(zip(rows, *cells.values(), strict=True)))


def figure(value: float | None) -> str:
    """Rounds to three significant digits."""
    return "" if value is None else f"{float(f'{value:.3g}'):,.12g}"


def markdown(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    title, *body = (f"| {' | '.join(row)} |" for row in (head, *rows))
    return "\n".join([title, "|---" * len(head) + "|", *body])
