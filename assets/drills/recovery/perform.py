"""Performs a sequence on real agents of one program, under a writer at each client, and records what happens."""

import itertools
import json
import re
import shutil
import signal
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.credentials import RULES, TOKEN, secret
from lab.launcher import STOP_LIMIT_S, Settings

from .goals import GOALS, reachable
from .judge import Checkpoint, Exit, Record, duration
from .model import PRIMARY, SECONDARY, Agent, Step, Steps, goals_of, hosts_of
from .site import RECOVERY_TOKEN, Site

POLL_S = 0.25
WRITE_PAUSE_S = 0.5
FORM_LIMIT_S = 120
# An agent that gives no answer about itself for this long hangs.
HANG_S = 30
INTERRUPTED = threading.Event()
JOIN_ADVICE = re.compile(r"run `agent join \S+` on (\S+ at \S+)")
# What Quorate and Consul log when a server meets s1.
MET_S1 = re.compile(r"shut out a server of another cluster|EventMemberJoin: s1 ")


class ObstacleError(Exception):
    """A step cannot be done, so the sequence ends."""


def pause(seconds: float) -> None:
    if INTERRUPTED.wait(seconds):
        raise KeyboardInterrupt


def insist[T](what: str, attempt: Callable[[], T | None], limit_s: float) -> T:
    deadline = time.monotonic() + limit_s
    while not (result := attempt()):
        if time.monotonic() > deadline:
            raise ObstacleError(f"not within {limit_s:g} s: {what}")
        pause(POLL_S)
    return result


def at_once(action: Callable[[Agent], object], agents: Sequence[Agent]) -> None:
    with ThreadPoolExecutor(max(1, len(agents))) as pool:
        list(pool.map(action, agents))


class Performance:
    """Has a method `do_VERB` for each verb of the model, which is called when the model has taken the step."""

    def __init__(self, site: Site, limit_s: float) -> None:
        self.site = site
        self.world = site.world
        self.limit_s = limit_s
        self.record = Record()
        self.began = time.monotonic()
        self.transcript = [", ".join(f"{it} is {site.address(it)}" for it in site.places)]
        self.ended = threading.Event()
        self.threads: list[threading.Thread] = []
        # The keys that the writers have tried to write, and those that were acknowledged, by datacenter.
        self.attempted = defaultdict[str, list[str]](list)
        self.acknowledged = defaultdict[str, list[str]](list)
        # The keys that each disk, each image and the snapshot hold at least.
        self.held = defaultdict[str, set[str]](set)
        self.held_by_image: dict[str, set[str]] = {}
        self.held_by_snapshot: set[str] = set()
        self.snapshot = b""
        # The hosts that must not serve a client. A former server counts once the clients have left it.
        self.outsiders = {it for it in site.places if it.startswith("x")}
        # The time that commands have spent on retries since the last `await`. It is part of the recovery.
        self.retried_s = 0.0

    def note(self, text: str) -> None:
        self.transcript.append(f"{time.strftime('%T')} {time.monotonic() - self.began:6.1f} s  {text}")

    def run(self, steps: Steps) -> None:
        try:
            for step in steps:
                self.note(str(step))
                self.record.steps += (step,)
                self.world.apply(step)
                agents = [self.world.agents[it] for it in step.hosts]
                getattr(self, "do_" + step.verb.replace("-", "_"))(step, agents)
                if step.verb == "await" and self.is_over():
                    break
        except ObstacleError as error:
            self.record.obstacle = str(error)
            self.note(str(error))
        finally:
            self.ended.set()
            for thread in self.threads:
                thread.join()
        at_once(self.await_answer, [it for it in self.world.agents.values() if not it.is_frozen])
        self.record.exits = self.exits()
        self.record.said += "".join(map(self.site.log, self.site.processes))

    def exits(self) -> list[Exit]:
        def last_lines(host: str) -> str:
            lines = self.site.log(host).splitlines()
            errors = [it for it in lines if "[ERROR]" in it or "==> " in it or "panic" in it]
            return " | ".join(it.strip() for it in (errors or lines)[-2:])

        # An agent that leaves by itself exits with 0.
        left = [(host, 0) for host, it in self.site.launched if it.poll() == 0 and it not in self.site.expected_exits]
        return [
            Exit(host, code, last_lines(host), self.site.has_panicked(host))
            for host, code in self.site.crashes() + left
        ]

    def has_lost_member(self) -> bool:
        return any(it.is_running and not self.site.is_running(it.host) for it in self.world.members())

    def is_over(self) -> bool:
        has_missed_goal = None in self.record.checkpoints[-1].seconds.values()
        has_lost_write = bool(self.record.missing - self.record.given_up)
        return has_missed_goal or has_lost_write or bool(self.record.takeovers) or self.has_lost_member()

    # Writes

    def in_background(self, action: Callable[[Agent, int], None], datacenter: str) -> None:
        def repeat() -> None:
            for number in itertools.count():
                if self.ended.wait(WRITE_PAUSE_S):
                    return
                agents = list(self.world.agents.values())
                for client in (it for it in agents if not it.is_server and it.is_running):
                    if client.datacenter == datacenter:
                        action(client, number)

        self.threads.append(threading.Thread(target=repeat))
        self.threads[-1].start()

    def write(self, client: Agent, number: int) -> None:
        key = f"written/{client.host}-{number:05}"
        self.attempted[client.datacenter].append(key)
        if self.site.value(client.host, f"kv/{key}", "", secret("application")):
            self.acknowledged[client.datacenter].append(key)

    def watch_leader(self, client: Agent, _number: int) -> None:
        outsiders = set(self.outsiders)
        leader = self.site.leader_of(client.host)
        if leader and leader in outsiders and (client.host, leader) not in self.record.takeovers:
            self.record.takeovers.add((client.host, leader))
            self.note(f"{client.host} names {leader} as its leader")

    def read_held(self, agent: Agent) -> None:
        if agent.is_server and self.site.is_running(agent.host):
            self.held[agent.host] |= self.site.keys(agent.host, "stale") or set()

    def give_up_all_but(self, datacenter: str, kept: Iterable[str]) -> None:
        self.record.given_up |= set(self.attempted[datacenter]).difference(kept)

    def give_up_unheld(self, datacenter: str) -> None:
        servers = self.world.servers(datacenter)
        at_once(self.read_held, servers)
        self.give_up_all_but(datacenter, itertools.chain(*(self.held[it.host] for it in servers)))

    def give_up_writes_of_formers(self, agents: Sequence[Agent]) -> None:
        """Stops expecting the writes since the snapshot when a replaced server goes: it may have acknowledged them."""
        for agent in agents:
            if not agent.is_member and agent.host not in self.outsiders:
                self.give_up_all_but(agent.datacenter, self.held_by_snapshot)

    def find_missing(self, datacenter: str) -> None:
        acknowledged = set(self.acknowledged[datacenter])
        for agent in reachable(self.world.members(datacenter)):
            stored = self.site.keys(agent.host, "consistent")
            if stored is not None:
                self.record.missing |= acknowledged - stored

    # Processes

    def await_answer(self, agent: Agent) -> None:
        def answers() -> bool:
            has_exited = not self.site.is_running(agent.host)
            return has_exited or self.site.send(agent.host, "agent/self", token=RECOVERY_TOKEN)[0] != 0

        try:
            insist(f"{agent.host} answers", answers, HANG_S)
        except ObstacleError as error:
            self.record.hangs.append(str(error))

    def start(self, agents: Sequence[Agent], changes: Settings, *flags: str) -> None:
        at_once(lambda it: self.site.launch_agent(it, changes, *flags), agents)
        at_once(self.await_answer, agents)

    def halt(self, agents: Sequence[Agent], how: signal.Signals) -> None:
        def halt_one(agent: Agent) -> None:
            try:
                self.site.stop(agent.host, how)
            except subprocess.TimeoutExpired:
                self.record.hangs.append(f"{agent.host} runs {STOP_LIMIT_S} s after {how.name}")
                self.site.stop(agent.host)

        at_once(self.read_held, agents)
        at_once(halt_one, agents)
        self.give_up_writes_of_formers(agents)

    def do_create_tokens(self, _step: Step, agents: Sequence[Agent]) -> None:
        host = agents[0].host

        def create(path: str, body: Settings) -> None:
            def is_created() -> bool:
                # A request that times out may take effect, and its repetition is then refused.
                return self.site.send(host, path, json.dumps(body), seconds=FORM_LIMIT_S)[0] == 200

            insist(f"{host} takes {path}", is_created, FORM_LIMIT_S)

        for name, rules in RULES.items():
            create("acl/policy", {"Name": name, "Rules": rules})
            create("acl/token", {"SecretID": secret(name), "Policies": [{"Name": name}]})

    def do_form(self, step: Step, agents: Sequence[Agent]) -> None:
        if "firewall" in self.world.options:
            for client in self.world.clients():
                self.site.reject_gossip_over_tcp(client.host)
        primary = self.world.servers(PRIMARY)
        self.start(primary, {})
        self.do_create_tokens(step, primary)
        self.start(self.world.servers(SECONDARY), {"retry_join_wan": [self.site.address("s1")]})
        self.start(self.world.clients(), {})
        for goal in goals_of(self.world, Step("await")):
            insist(f"{goal} at the start", GOALS[goal].prepare(self.site), FORM_LIMIT_S)
        for datacenter in self.world.datacenters():
            self.in_background(self.write, datacenter)
            self.in_background(self.watch_leader, datacenter)
        # Gossip and the agents' member lists on disk need a moment, and the writers must have keys to lose.
        pause(3)

    def do_start(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.start(agents, {})

    do_add = do_start

    def do_clone(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.outsiders.add(agents[1].host)
        self.start(agents[1:], {})

    def do_catch_up(self, _step: Step, agents: Sequence[Agent]) -> None:
        host = agents[0].host
        insist(f"{host} catches up", lambda: self.site.leader_of(host) and self.site.keys(host, "stale"), self.limit_s)

    def do_stop(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.halt(agents, signal.SIGTERM)

    def do_interrupt(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.halt(agents, signal.SIGINT)

    def do_kill(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.halt(agents, signal.SIGKILL)

    def do_freeze(self, _step: Step, agents: Sequence[Agent]) -> None:
        for agent in agents:
            self.site.processes[agent.host].send_signal(signal.SIGSTOP)

    def do_thaw(self, _step: Step, agents: Sequence[Agent]) -> None:
        for agent in agents:
            self.site.processes[agent.host].send_signal(signal.SIGCONT)

    def do_silence(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.site.cut_silent_hosts()
        self.give_up_writes_of_formers(agents)

    def do_connect(self, _step: Step, _agents: Sequence[Agent]) -> None:
        self.site.cut_silent_hosts()

    def do_dev(self, _step: Step, agents: Sequence[Agent]) -> None:
        joins = [self.site.address(it.host) for it in agents[1:]]
        self.start(agents[:1], {"data_dir": None, "retry_join": joins or None}, "-dev")

    def do_dev_image(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.start(agents[:1], {}, "-dev", *(f"-join={self.site.address(it.host)}" for it in agents[1:]))

    # Disks

    def do_wipe(self, _step: Step, agents: Sequence[Agent]) -> None:
        for agent in agents:
            self.site.fill_disk(agent.host, None)
            self.held[agent.host] = set()
            self.give_up_unheld(agent.datacenter)

    def do_image(self, step: Step, agents: Sequence[Agent]) -> None:
        """Takes the disks at one moment, as the snapshot of a volume does."""
        at_once(self.read_held, agents)
        self.do_freeze(step, agents)
        for agent in agents:
            shutil.rmtree(self.site.disk_image(agent.host), ignore_errors=True)
            shutil.copytree(self.site.disk(agent.host), self.site.disk_image(agent.host))
            self.held_by_image[agent.host] = set(self.held[agent.host])
        self.do_thaw(step, [it for it in agents if not it.is_frozen])

    def do_roll_back(self, _step: Step, agents: Sequence[Agent]) -> None:
        for agent in agents:
            self.site.fill_disk(agent.host, self.site.disk_image(agent.host))
            self.held[agent.host] = set(self.held_by_image[agent.host])
            if agent.is_server:
                self.give_up_all_but(agent.datacenter, self.held[agent.host])

    def do_copy(self, _step: Step, agents: Sequence[Agent]) -> None:
        original, copy = agents
        self.site.fill_disk(copy.host, self.site.disk_image(original.host))

    def do_move(self, _step: Step, agents: Sequence[Agent]) -> None:
        old, new = agents
        if self.site.disk(old.host).exists():
            self.site.disk(old.host).rename(self.site.disk(new.host))
        self.held[new.host] = self.held.pop(old.host, set())

    def do_new_id(self, _step: Step, agents: Sequence[Agent]) -> None:
        for agent in agents:
            (self.site.disk(agent.host) / "node-id").unlink(missing_ok=True)

    def do_rename(self, _step: Step, _agents: Sequence[Agent]) -> None:
        """Does nothing, since the next start writes the changed settings from the model."""

    do_retry_max = do_retire = do_rename

    # Recoveries

    def retry(self, what: str, attempt: Callable[[], object]) -> None:
        """Repeats a command until it succeeds or the limit is used up. The next `await` shows the result."""
        began = time.monotonic()
        try:
            insist(what, attempt, self.limit_s - self.retried_s)
        except ObstacleError as error:
            self.note(str(error))
        self.retried_s += time.monotonic() - began

    def do_save(self, _step: Step, agents: Sequence[Agent]) -> None:
        def save() -> bool:
            self.read_held(server)
            status, self.snapshot = self.site.send(server.host, "snapshot?stale", seconds=10)
            return status == 200

        [server] = agents
        insist(f"{server.host} gives a snapshot", save, self.limit_s)
        self.held_by_snapshot = set(self.held[server.host])

    def clear(self, agents: Sequence[Agent], kept: set[str]) -> None:
        self.give_up_all_but(agents[0].datacenter, kept)
        for agent in agents:
            self.site.fill_disk(agent.host, None)
            self.held[agent.host] = set(kept)
            self.outsiders.discard(agent.host)

    def do_restore(self, _step: Step, agents: Sequence[Agent]) -> None:
        def restore() -> bool:
            return self.site.send(agents[0].host, "snapshot", self.snapshot, seconds=20)[0] == 200

        self.clear(agents, self.held_by_snapshot)
        if self.site.agent == self.site.consul:
            # Consul cannot start from a snapshot, so its servers start empty.
            self.start(agents, {})
            self.retry("the restore", restore)
        else:
            file = self.site.directory / "backup.snap"
            file.write_bytes(self.snapshot)
            self.start(agents, {"bootstrap_snapshot": str(file)})

    def do_rebuild(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.clear(agents, set())
        self.start(agents, {})

    def do_reinstall(self, step: Step, agents: Sequence[Agent]) -> None:
        self.do_rebuild(step, agents)
        if "without-tokens" not in step.words:
            self.retry("a first write", lambda: self.site.value(agents[0].host, "kv/mark", "0"))
            if self.retried_s < self.limit_s:
                self.do_create_tokens(step, agents)

    def do_peers(self, _step: Step, agents: Sequence[Agent]) -> None:
        try:
            peers = [{"id": self.site.node_id(it), "address": f"{self.site.address(it.host)}:8300"} for it in agents]
            for agent in agents:
                (self.site.disk(agent.host) / "raft/peers.json").write_text(json.dumps(peers))
        except FileNotFoundError as error:
            raise ObstacleError(f"no peers.json can be written: {error}") from None
        self.give_up_unheld(agents[0].datacenter)

    def join(self, agents: Sequence[Agent], query: str = "") -> bool:
        def join_one(target: Agent) -> bool:
            path = f"agent/join/{self.site.address(target.host)}{query}"
            status, answer = self.site.send(source.host, path, "", RECOVERY_TOKEN, seconds=HANG_S)
            text = f"{source.host} joins {target.host}: {status} {' '.join(answer.decode(errors='replace').split())}"
            if status != 200 and text not in self.record.said:
                self.record.said += text + "\n"
                self.note(text)
            return status == 200

        source, *targets = agents
        return all([join_one(it) for it in targets])

    def insist_on_join(self, step: Step, agents: Sequence[Agent], query: str) -> None:
        """Joins as the manual does: once the servers have a leader, and until it succeeds."""
        servers = [it.host for it in agents if it.is_server]
        self.retry(str(step), lambda: all(map(self.site.leader_of, servers)) and self.join(agents, query))

    def do_join_once(self, _step: Step, agents: Sequence[Agent]) -> None:
        self.join(agents)

    def do_join(self, step: Step, agents: Sequence[Agent]) -> None:
        self.insist_on_join(step, agents, "")

    def do_join_wan(self, step: Step, agents: Sequence[Agent]) -> None:
        self.insist_on_join(step, agents, "?wan=1")

    def do_join_as_advised(self, step: Step, agents: Sequence[Agent]) -> None:
        """Runs the command that the client's log advises, once. A client that finds a leader first needs none."""
        [client] = agents

        def advice() -> re.Match[str] | None:
            return JOIN_ADVICE.search(self.site.log(client.host))

        self.retry(str(step), lambda: advice() or self.site.leader_of(client.host))
        if not (advised := advice()):
            return
        named = set(re.findall(r"[\w.]+", advised[1]))
        server = next((it for it in self.world.servers() if named & {it.node_name, self.site.address(it.host)}), None)
        if not server:
            raise ObstacleError(f"the advice names no server: {advised[0]}")
        argv = [self.site.program(server), "join", f"-token={secret('operator')}", self.site.address(client.host)]
        done = self.site.run(self.site.places[server.host], *argv)
        self.note(f"{advised[0]}: {done.stdout}{done.stderr}".strip())
        if done.returncode:
            raise ObstacleError(f"the advised join fails: {' '.join(done.stderr.split())}")

    def do_late_write(self, step: Step, agents: Sequence[Agent]) -> None:
        """Sends the head of a PUT now, and its body the given seconds after the server has met s1, and s1 leads."""
        host = agents[0].host
        insist(f"{host} leads", lambda: self.site.value(host, "acl/token/self"), self.limit_s)
        connection = self.site.lab.connect(self.site.places[host], 8500, HANG_S)
        head = f"PUT /v1/kv/late HTTP/1.1\r\nHost: {host}\r\nX-Consul-Token: {TOKEN}\r\nContent-Length: 1\r\n\r\n"
        connection.sendall(head.encode())

        def elections() -> int:
            return self.site.log("s1").count("New leader elected")

        elections_before = elections()

        def send_body() -> None:
            with connection:
                while elections() == elections_before or not MET_S1.search(self.site.log(host)):
                    if self.ended.wait(0.002):
                        return
                time.sleep(float(step.words[1]))
                try:
                    connection.sendall(b"1")
                    answer = connection.makefile("rb").readline().decode().strip()
                except OSError as error:
                    answer = str(error)
            self.note(f"the late write gets: {answer or 'no response'}")
            self.site.late_write = (host, answer.startswith("HTTP/1.1 200"))

        self.threads.append(threading.Thread(target=send_body))
        self.threads[-1].start()

    def do_lock(self, _step: Step, agents: Sequence[Agent]) -> None:
        host = agents[0].host
        session = insist("a session", lambda: self.site.value(host, "session/create", "{}"), self.limit_s)
        insist("the lock", lambda: self.site.value(host, f"kv/lock?acquire={session['ID']}", ""), self.limit_s)

    def do_register(self, _step: Step, agents: Sequence[Agent]) -> None:
        body = json.dumps({"Name": "web"})
        insist("a service", lambda: self.site.value(agents[0].host, "agent/service/register", body), self.limit_s)

    # Time

    def do_wait(self, step: Step, _agents: Sequence[Agent]) -> None:
        pause(float(step.words[0]))

    def seconds_to(self, name: str) -> float | None:
        goal = GOALS[name]
        holds = goal.prepare(self.site)
        began = time.monotonic() - self.retried_s
        since = None
        while True:
            since = (since or time.monotonic()) if holds() else None
            now = time.monotonic()
            if since and now - since >= goal.steady_s:
                return since - began
            # A member that has exited fails the run, so the others get only the time to show lost writes.
            limit_s = min(self.limit_s, 15) if self.has_lost_member() else self.limit_s
            if not since and now - began > limit_s:
                return None
            pause(POLL_S)

    def configurations(self) -> list[list[str]]:
        voters = {it.host: self.site.voters(it.host, "stale") for it in reachable(self.world.servers())}
        self.note(f"the voters at each server: {voters}")
        return list(voters.values())

    def do_await(self, step: Step, _agents: Sequence[Agent]) -> None:
        goals = goals_of(self.world, step)
        with ThreadPoolExecutor(len(goals)) as pool:
            seconds = dict(zip(goals, pool.map(self.seconds_to, goals), strict=True))
        self.note(", ".join(f"{goal}: {duration(it)}" for goal, it in seconds.items()))
        configurations = self.configurations() if None in seconds.values() else []
        self.record.checkpoints.append(Checkpoint(seconds, len(self.record.steps), configurations))
        self.retried_s = 0
        if seconds.get("clients") is not None:
            self.outsiders |= self.world.agents.keys() - hosts_of(self.world.members())
            for datacenter in self.world.datacenters():
                self.find_missing(datacenter)

    def keep(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "steps.log").write_text("\n".join(self.transcript) + "\n")
        for host in self.site.processes:
            shutil.copyfile(self.site.log_file(host), folder / f"{host}.log")


def perform(steps: Steps, agent: str, consul: str, limit_s: float, logs: Path | None) -> Record:
    pause(0)
    with Site(steps, agent, consul) as site:
        performance = Performance(site, limit_s)
        try:
            performance.run(steps)
        finally:
            if logs:
                performance.keep(logs)
    return performance.record
