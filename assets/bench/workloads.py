"""One server under the load of locks, sessions, transactions, snapshots, tokens and TLS."""

import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.agents import Agent, BenchError, Http, Run, Samples, now, proc_number
from bench.identity import ROOT
from bench.throughput import run_wrk
from bench.timing import TIMINGS
from lab.credentials import acl
from lab.launcher import wait_for

CONFIG = TIMINGS["raft_multiplier 1"]
ACL = {"primary_datacenter": "dc1", "acl": acl(master=ROOT)}
# Consul 1.8.7 accepts at most this many operations in a transaction.
OPERATIONS = 64
# The CPU time of the first requests over HTTPS does not count: it includes the handshakes.
HANDSHAKE_REQUESTS = 500
HANDSHAKE_S = 2


def cycle(
    run: Run, server: Agent, requests: Sequence[str], header: str = "", is_https: bool = False
) -> tuple[float, float]:
    """Sends lines of "METHOD PATH BODY" in a cycle on 64 connections. Returns requests/s, and CPU µs per request."""
    file = server.launcher.directory / "requests"
    file.write_text("\n".join(requests))
    url = f"https://{server.address}:8501" if is_https else f"http://{server.address}:8500"
    flags = ["--header", header] if header else []
    warm_up = HANDSHAKE_REQUESTS if is_https else 1
    seconds = run.options.secs + (HANDSHAKE_S if is_https else 0)
    load = run_wrk(64, seconds, *flags, url, "--", "cycle", str(file), str(server.process.pid), str(warm_up))
    if load.failed or load.succeeded <= warm_up:
        raise BenchError(f"{requests[0]:.60}: {load.failed} errors beside {load.succeeded} successes")
    used_s = stat_cpu_s(Path(f"/proc/{server.process.pid}/stat")) - stat_cpu_s(file.with_suffix(".stat"))
    return load.per_s, used_s * 1e6 / (load.succeeded - warm_up)


def stat_cpu_s(stat: Path) -> float:
    user_ticks, system_ticks = stat.read_text().rpartition(")")[2].split()[11:13]
    return (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK")


def transaction(batch: int, base64_value: str) -> str:
    keys = [f"batch/{batch}/{number}" for number in range(OPERATIONS)]
    return json.dumps([{"KV": {"Verb": "set", "Key": key, "Value": base64_value}} for key in keys])


def transact(server: Agent, count: int, operations_of: Callable[[int], Sequence[object]]) -> None:
    """Sends the operations of each number below `count`, in full transactions on four connections."""
    step = OPERATIONS // len(operations_of(0))

    def send(firsts: range) -> None:
        client = Http(server.address)
        for first in firsts:
            numbers = range(first, min(first + step, count))
            client.send("PUT", "/v1/txn", json.dumps([it for number in numbers for it in operations_of(number)]))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(send, (range(lane * step, count, 4 * step) for lane in range(4))))


def locks(run: Run) -> Samples:
    """Writes, locks, renewals of 10,000 sessions, and transactions."""
    count = 1000 if run.options.quick else 10_000
    with run.servers(1, CONFIG) as (server,):
        wait_for("the server's health check", lambda: b"serfHealth" in server.http.probe("/v1/health/state/passing"))
        created = [server.http.send("PUT", "/v1/session/create", {"TTL": "1h"}) for _ in range(count)]
        sessions = [json.loads(body)["ID"] for body in created]
        # Each cycle has two halves with different values, because a write that changes nothing is cheaper.
        writes = [f"PUT /v1/kv/plain/{n} {value * 256}" for value in "ab" for n in range(1000)]
        verbs = ["acquire", "release"]
        locking = [f"PUT /v1/kv/lock/{n}?{verb}={sessions[n]} {verb}" for verb in verbs for n in range(1000)]
        batches = [f"PUT /v1/txn {transaction(n, value)}" for value in ("YWFh", "YmJi") for n in range(100)]
        renewals = [f"PUT /v1/session/renew/{session}" for session in sessions]
        for case, requests, header in (
            ("writes", writes, ""),
            ("locks", locking, ""),
            ("locks, with gzip", locking, "Accept-Encoding: gzip"),
            ("renewals", renewals, ""),
            ("renewals, with gzip", renewals, "Accept-Encoding: gzip"),
            ("transactions", batches, ""),
        ):
            per_s, cpu_us = cycle(run, server, requests, header)
            yield case, "requests/s", per_s
            yield case, "server CPU per request, µs", cpu_us


def command(run: Run, directory: Path | str, *words: str) -> None:
    subprocess.run([run.program, *words], cwd=directory, stdout=subprocess.DEVNULL, timeout=120, check=True)


def snapshots(run: Run) -> Samples:
    """Time and memory of `snapshot save` and `snapshot restore` with 100,000 keys."""
    count = 10_000 if run.options.quick else 100_000
    with run.servers(1, CONFIG) as (server,):
        for batch in range(count // OPERATIONS + 1):
            server.http.send("PUT", "/v1/txn", transaction(batch, f"{batch:04}" * 85))
        for verb in "save", "restore":
            case = f"snapshot {verb}"
            # Resets the peak of the resident memory.
            Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")
            yield case, "RSS before, MiB", server.memory_mib()
            began = now()
            command(run, server.launcher.directory, "snapshot", verb, f"-http-addr={server.address}:8500", "state.snap")
            yield case, "time, s", now() - began
            yield case, "peak RSS, MiB", proc_number(f"{server.process.pid}/status", "VmHWM") / 1024


def create_token(server: Agent, number: int) -> str:
    """Returns the secret. Ten tokens in a row share a policy, and the first ten may read the keys below `0/`."""
    group = number // 10
    if number % 10 == 0:
        policy = {"Name": f"p{group}", "Rules": f'key_prefix "{group}/" {{ policy = "read" }}'}
        server.http.send("PUT", f"/v1/acl/policy?token={ROOT}", policy)
    token = server.http.send("PUT", f"/v1/acl/token?token={ROOT}", {"Policies": [{"Name": f"p{group}"}]})
    return str(json.loads(token)["SecretID"])


def security(run: Run) -> Samples:
    """CPU time of a read with a token and over HTTPS, as a multiple of that of a plain read."""
    count = 100 if run.options.quick else 10_000

    def compare(case: str, server: Agent, key: str, header: str = "", is_https: bool = False) -> Samples:
        requests = [f"GET /v1/kv/0/{key}"]
        _, plain_us = cycle(run, plain, requests)
        _, secured_us = cycle(run, server, requests, header, is_https)
        yield case, "server CPU, to a plain read", secured_us / plain_us

    with tempfile.TemporaryDirectory(prefix="bench-") as directory:
        command(run, directory, "tls", "ca", "create")
        command(run, directory, "tls", "cert", "create", "-server")
        stem = f"{directory}/dc1-server-consul-0"
        config = {**CONFIG, "ports": {"https": 8501}, "cert_file": f"{stem}.pem", "key_file": f"{stem}-key.pem"}
        with run.servers(1, config) as (plain,), run.agent(2, "-server", "-bootstrap", config=config | ACL) as secured:
            wait_for("the first token", lambda: secured.http.probe(f"/v1/acl/token/self?token={ROOT}"))
            for server in plain, secured:
                server.http.send("PUT", f"/v1/kv/0/small?token={ROOT}", "v" * 256)
            plain.http.send("PUT", "/v1/kv/0/large", "v" * 37_500)
            header = f"X-Consul-Token: {create_token(secured, 0)}"
            yield from compare("a token", secured, "small", header)
            for number in range(1, count):
                create_token(secured, number)
            yield from compare(f"one of {count} tokens", secured, "small", header)
            yield from compare("HTTPS", plain, "small", is_https=True)
            yield from compare("HTTPS, 50 KB", plain, "large", is_https=True)
