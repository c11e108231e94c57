"""Benchmarks that mostly wait: starts, elections, gossip and idle agents."""

import contextlib
import itertools
import json
import os
import re
import signal
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from bench.agents import Agent, BenchError, Http, Run, Samples, cpu_s, now, settled
from lab.launcher import wait_for

TIMINGS = {"default timing": {}, "raft_multiplier 1": {"performance": {"raft_multiplier": 1}}}
ALIVE, LEFT, FAILED = 1, 3, 4


def is_listening(agent: Agent) -> bool:
    agent.check_alive()
    with socket.socket() as sock:
        return sock.connect_ex((agent.address, 8500)) == 0


def startup(run: Run) -> Samples:
    """From the start of a single server to its HTTP port, a leader and the first write."""
    for case, flags in ("server", ["-server", "-bootstrap-expect=1"]), ("-dev", ["-dev"]):
        with run.agent(1, *flags) as agent:
            tests: dict[str, Callable[[], object]] = {
                "HTTP port": partial(is_listening, agent),
                "leader": agent.http.leader,
                "first write": partial(agent.http.writes, "key"),
            }
            for metric, test in tests.items():
                wait_for(metric, test, every_s=0.002)
                yield case, f"{metric}, ms", (now() - agent.started) * 1e3


def bootstrap(run: Run) -> Samples:
    """From the start of two and of three servers to a leader and the first write."""
    for count in 2, 3:
        for timing, config in TIMINGS.items():
            with run.starting(count, config) as servers:
                for server in servers:
                    wait_for("a leader", server.http.leader)
                yield f"{count} servers, {timing}", "leader known at all, s", now() - servers[0].started
                wait_for("a write", partial(servers[-1].http.writes, "key"))
                yield f"{count} servers, {timing}", "first write, s", now() - servers[0].started


def lose_leader(case: str, servers: Sequence[Agent], how: signal.Signals) -> Samples:
    old, *others = settled(servers, hold_s=3)
    written: list[float] = []
    has_written = threading.Event()

    def new_leader_at(server: Agent) -> float:
        wait_for("a new leader", lambda: server.http.leader() not in ("", old.address))
        return now()

    def write(attempt: int) -> None:
        if Http(others[attempt % 2].address).writes(f"failover/{attempt}"):
            written.append(now())
            has_written.set()

    with ThreadPoolExecutor(2) as pool:
        known = pool.map(new_leader_at, others)
        began = now()
        old.process.send_signal(how)
        # A server may hold a write until there is a leader, so each attempt has a connection of its own.
        for attempt in itertools.count():
            threading.Thread(target=write, args=(attempt,), daemon=True).start()
            if has_written.wait(max(0.005, (now() - began) / 50)):
                break
            if now() - began > 60:
                raise BenchError("no write within 60 s")
        yield case, "new leader at both, s", max(known) - began
        yield case, "first write, s", min(written) - began
    if how == signal.SIGKILL:
        old.kill()
        old.start()
    else:
        old.process.send_signal(signal.SIGCONT)


def elections(run: Run, how: signal.Signals) -> Samples:
    for timing, config in TIMINGS.items():
        with run.starting(3, config) as servers:
            for _ in range(run.options.trials):
                yield from lose_leader(f"{how.name} to the leader of 3, {timing}", servers, how)


def elect_kill(run: Run) -> Samples:
    """From SIGKILL of the leader to a new one and the first write."""
    return elections(run, signal.SIGKILL)


def elect_stop(run: Run) -> Samples:
    """From SIGSTOP of the leader, which looks like a silent host, to a new one and the first write."""
    return elections(run, signal.SIGSTOP)


def failover(run: Run) -> Samples:
    """A short form of `elect_kill` and `elect_stop`, only with raft_multiplier 1."""
    for how in signal.SIGKILL, signal.SIGSTOP:
        with run.starting(3, TIMINGS["raft_multiplier 1"]) as servers:
            for _ in range(run.options.trials):
                yield from lose_leader(how.name, servers, how)


def traffic_per_s(seconds: float) -> Counter[str]:
    """Counts the IPv4 bytes on loopback for some time, as `gossip` or `other`."""
    sizes, end = Counter[str](), now() + seconds
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800)) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 23)
        sock.settimeout(0.05)
        while now() < end:
            with contextlib.suppress(TimeoutError):
                packet = sock.recv(96)
                ports = struct.unpack_from("!2H", packet, (packet[0] & 15) * 4)
                sizes["gossip" if {8301, 8302} & set(ports) else "other"] += int.from_bytes(packet[2:4])
    return Counter({kind: round(size / seconds) for kind, size in sizes.items()})


def idle(run: Run) -> Samples:
    """CPU, memory, wake-ups and traffic of a server and a client in their second minute."""
    seconds = 5 if run.options.quick else 60
    yield "program", "size, MiB", os.stat(run.program).st_size / 2**20
    with run.servers(1) as (server,), run.agent(2, f"-retry-join={server.address}") as client:
        time.sleep(seconds)
        before = [(case, one, one.cpu_s(), one.wakeups()) for case, one in (("server", server), ("client", client))]
        traffic = traffic_per_s(seconds)
        for case, agent, used_s, wakeups in before:
            yield case, "RSS, MiB", agent.memory_mib()
            yield case, "anonymous memory, MiB", agent.memory_mib("Anonymous")
            yield case, "CPU, ms/s", (agent.cpu_s() - used_s) * 1e3 / seconds
            yield case, "wake-ups/s", (agent.wakeups() - wakeups) / seconds
            yield case, "threads", len(agent.threads())
        yield "both", "traffic, B/s", traffic.total()


def datacenters(run: Run) -> Samples:
    """CPU, memory and traffic of each server in 50 idle datacenters of three servers."""
    count, seconds = (3, 5) if run.options.quick else (50, 30)
    with contextlib.ExitStack() as stack:
        servers = []
        for number in range(count * 3):
            first = number - number % 3 + 1
            flags = ["-server", "-bootstrap-expect=3", f"-datacenter=dc{number // 3}"]
            flags += [f"-retry-join=127.0.0.{first}", "-retry-join-wan=127.0.0.1", "-retry-interval-wan=1s"]
            servers.append(stack.enter_context(run.agent(number + 1, *flags)))
            wait_for("a start", partial(is_listening, servers[-1]))

        def knows_all(server: Agent) -> bool:
            members = json.loads(server.http.probe("/v1/agent/members?wan=1", 10) or "[]")
            return [it["Status"] for it in members].count(ALIVE) == len(servers) and bool(server.http.leader())

        for server in servers:
            wait_for("the whole WAN pool", partial(knows_all, server), every_s=0.5)
        time.sleep(seconds)
        before, traffic = cpu_s(servers), traffic_per_s(seconds)
        case = f"a server of {count} datacenters"
        yield case, "CPU, ms/s", (cpu_s(servers) - before) * 1e3 / seconds / len(servers)
        yield case, "RSS, MiB", sum(server.memory_mib() for server in servers) / len(servers)
        for kind in "gossip", "other":
            yield case, f"{kind} traffic, B/s", traffic[kind] / len(servers)


def converge(agents: Sequence[Agent], began: float, test: Callable[[dict[str, int]], bool]) -> list[float]:
    """Polls the status of the members, by address, and returns the time at which each agent met the test."""
    pending, times = list(agents), []

    def poll() -> bool:
        for agent in list(pending):
            # A regular expression finds the members, because decoding the JSON would take CPU time from the agents.
            text = agent.http.probe("/v1/agent/members", timeout=3).decode()
            members = re.findall(r'"Addr": *"([^"]+)".*?"Status": *(\d+)', text, re.S)
            if members and test({address: int(status) for address, status in members}):
                pending.remove(agent)
                times.append(now() - began)
        return not pending

    wait_for("the same members at all agents", poll, every_s=max(0.05, len(agents) / 250))
    return times


def gossip_pool(run: Run, agents: Sequence[Agent]) -> Samples:
    case, (server, *clients) = f"{len(agents)} agents", agents

    def join(agent: Agent) -> None:
        Http(agent.address).send("PUT", f"/v1/agent/join/{server.address}")

    def all_alive(members: dict[str, int]) -> bool:
        return list(members.values()).count(ALIVE) == len(agents)

    def lose(agent: Agent, how: str) -> Samples:
        began, gone = now(), {LEFT} if how == "leave" else {LEFT, FAILED}
        if how == "kill":
            agent.kill()
        else:
            pool.submit(Http(agent.address).send, "PUT", "/v1/agent/leave")
        others = [other for other in agents if other is not agent]
        times = converge(others, began, lambda members: members.get(agent.address, LEFT) in gone)
        yield case, f"{how}: seen by the first, s", min(times)
        yield case, f"{how}: seen by all, s", max(times)
        agent.process.wait(60)
        if how == "leave":
            yield case, "leave: process exits, s", now() - began
        agent.start()
        wait_for("a restart", partial(agent.http.probe, "/v1/agent/members"))
        began = now()
        join(agent)
        yield case, "rejoin: seen by all, s", max(converge(agents, began, all_alive))
        time.sleep(2)

    for agent in agents:
        wait_for("a start", partial(agent.http.probe, "/v1/agent/members"), every_s=0.05)
    time.sleep(2 + len(agents) / 10)
    with ThreadPoolExecutor(len(agents)) as pool:
        began = now()
        joins = pool.map(join, clients)
        yield case, "join: seen by all, s", max(converge(agents, began, all_alive))
        list(joins)
        seconds = 5 if run.options.quick else 30
        time.sleep(seconds / 3)
        before, traffic = cpu_s(clients), traffic_per_s(seconds)
        yield case, "CPU per client, ms/s", (cpu_s(clients) - before) * 1e3 / seconds / len(clients)
        yield case, "RSS per client, MiB", sum(client.memory_mib() for client in clients) / len(clients)
        for kind in "gossip", "other":
            yield case, f"{kind} traffic per agent, B/s", traffic[kind] / len(agents)
        for number, how in enumerate(["kill", "leave"] * run.options.trials):
            yield from lose(clients[number % len(clients)], how)


def gossip(run: Run) -> Samples:
    """Time until 5 to 50 agents see a join, a kill and a leave, and their cost at rest."""
    for size in [5] if run.options.quick else [5, 10, 25, 50]:
        with contextlib.ExitStack() as stack:
            servers = stack.enter_context(run.starting(1))
            clients = [stack.enter_context(run.agent(number)) for number in range(2, size + 1)]
            yield from gossip_pool(run, [*servers, *clients])
