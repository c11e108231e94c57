"""Draws sequences from a seed, and simplifies them for the shrinker.

A run takes minutes, so single steps alone would rarely reach a recovery. Most draws are whole procedures.
"""

import itertools
import random
from collections.abc import Callable, Iterator, Sequence

from lab.shrinking import without_spans

from .model import PRIMARY, SECONDARY, Step, Steps, World, after, hosts_of, is_valid, parse

# The weight of each pause between two steps, in seconds.
PAUSES = {0: 70, 1: 10, 4: 9, 15: 7, 45: 3, 150: 1}
HALTS = ("stop", "interrupt", "kill")
LOSSES = ("silence", "silence", "kill", "stop")
CHANGES = ("wipe", "wipe", "wipe", "wipe", "roll-back", "rename", "move", "new-id")
SINGLE_STEPS = (*HALTS, *HALTS, *CHANGES, "start", "start", "silence", "connect", "image")


class Operator:
    """Builds a sequence, and takes only the steps that the model accepts."""

    def __init__(self, seed: int, pause_max_s: float) -> None:
        self.random = random.Random(seed)
        self.pause_max_s = pause_max_s
        self.world = World()
        self.steps: list[Step] = []

    def take(self, verb: str, *words: str) -> None:
        step = Step(verb, words)
        if is_valid([*self.steps, step]):
            self.world.apply(step)
            self.steps.append(step)

    def do(self, verb: str, *words: str) -> None:
        """Takes a step after a random pause, which is zero most of the time."""
        [pause] = self.random.choices(list(PAUSES), list(PAUSES.values()))
        if is_valid([*self.steps, Step(verb, words)]):
            self.wait(pause)
            self.take(verb, *words)

    def wait(self, seconds: float) -> None:
        if seconds := min(seconds, self.pause_max_s):
            self.take("wait", f"{seconds:g}")

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def one_of(self, choices: Sequence[str]) -> str:
        return self.random.choice(choices)

    def shuffled(self, hosts: Sequence[str]) -> list[str]:
        return self.random.sample(hosts, len(hosts))

    def servers(self, datacenter: str = PRIMARY) -> list[str]:
        return hosts_of(self.world.servers(datacenter))

    def clients(self, datacenter: str = PRIMARY) -> list[str]:
        return hosts_of(self.world.clients(datacenter))

    def new_hosts(self, letter: str, count: int) -> list[str]:
        names = (f"{letter}{number}" for number in itertools.count(1))
        return list(itertools.islice((it for it in names if it not in self.world.agents), count))

    def change(self, verb: str, host: str) -> None:
        self.do(verb, host, *self.new_hosts(host[0], verb == "move"))

    def bring_all_back(self, first: Sequence[str] = ()) -> None:
        self.do("connect", *(it.host for it in self.world.members() if it.is_silent))
        stopped = self.shuffled([it.host for it in self.world.members() if not it.is_running])
        # The order decides which server asks for votes first.
        stopped.sort(key=lambda it: it not in first)
        for group in [[it] for it in stopped] if self.chance(0.7) else [stopped]:
            self.do("start", *group)

    def restart_in_turn(self, hosts: Sequence[str]) -> None:
        for host in self.shuffled(hosts):
            self.do(self.one_of(HALTS), host)
            self.do("start", host)
            self.take("await")

    def join_new_servers(self, datacenter: str) -> None:
        # A secondary knows no token before it has joined the primary.
        self.do("join-wan", self.servers(PRIMARY)[0], *self.servers(SECONDARY)[:1])
        self.do("join", self.one_of(self.servers(datacenter)), *self.clients(datacenter))


def single_steps(operator: Operator) -> None:
    for _ in range(operator.random.randint(5, 14)):
        operator.change(operator.one_of(SINGLE_STEPS), operator.one_of(hosts_of(operator.world.members())))
    operator.bring_all_back()


def change_one_agent(operator: Operator) -> None:
    host = operator.one_of(hosts_of(operator.world.members()))
    change = operator.one_of(CHANGES)
    if change == "roll-back":
        operator.do("image", host)
    operator.do(operator.one_of(HALTS), host)
    operator.change(change, host)
    operator.bring_all_back()


def outage(operator: Operator) -> None:
    """One server goes down early and falls behind. The others follow, and one of them returns changed."""
    first, *others = operator.servers()
    # The first server proposes the cluster if the IDs are fixed, and is the one that may have `bootstrap`.
    changed, *rest = [first, *operator.shuffled(others)] if operator.chance(0.7) else [*others, first]
    change = operator.one_of(CHANGES)
    if change == "roll-back":
        operator.do("image", changed)
    operator.do(operator.one_of(HALTS), *rest[:1])
    operator.wait(2)
    operator.do(operator.one_of(HALTS), changed, *rest[1:])
    operator.change(change, changed)
    # The servers that know least are the most dangerous ones to return first.
    operator.bring_all_back(first=[changed, *rest[:1]] if operator.chance(0.7) else [])


def shut_down_in_turn(operator: Operator) -> None:
    halt = operator.one_of(HALTS)
    for host in operator.shuffled(operator.servers(operator.one_of(operator.world.datacenters()))):
        operator.do(halt, host)
    operator.bring_all_back()


def restore_on_new_servers(operator: Operator) -> None:
    lost = operator.servers()
    loss = operator.one_of(LOSSES)
    operator.do("save", operator.one_of(lost))
    operator.do(loss, *lost)
    keeps_hosts = loss != "silence" and operator.chance(0.4)
    operator.do("restore", *(lost if keeps_hosts else operator.new_hosts("s", len(lost))))
    operator.join_new_servers(PRIMARY)
    if not keeps_hosts and operator.chance(0.3):
        operator.take("await")
        operator.do("connect" if loss == "silence" else "start", *lost)
        operator.wait(15)


def migrate_by_hand(operator: Operator) -> None:
    last, *others = old = operator.shuffled(operator.servers())
    operator.do("stop", *others)
    operator.do("save", last)
    operator.do("stop", last)
    operator.do("restore", *(old if operator.chance(0.5) else operator.new_hosts("s", len(old))))
    operator.join_new_servers(PRIMARY)


def recover_quorum(operator: Operator) -> None:
    servers = operator.shuffled(operator.servers())
    count = max(1, len(servers) // 2)
    survivors, lost = servers[:count], servers[count:]
    operator.do(operator.one_of(LOSSES), *lost)
    operator.do("stop", *survivors)
    operator.do("peers", *survivors)
    operator.do("start", *survivors)
    operator.take("await")
    operator.do("add", *operator.new_hosts("s", len(lost)))


def rebuild_secondary(operator: Operator) -> None:
    lost = operator.servers(SECONDARY)
    operator.do(operator.one_of(LOSSES), *lost)
    operator.do("rebuild", *operator.new_hosts("t", len(lost)))
    operator.join_new_servers(SECONDARY)


def staging_from_images(operator: Operator) -> None:
    servers = operator.servers()
    copies = operator.new_hosts("x", len(servers))
    operator.do("image", *servers)
    for server, copy in zip(servers, copies, strict=True):
        operator.take("copy", server, copy)
    operator.take("peers", *copies)
    operator.do("start", *copies)
    operator.wait(15)
    operator.restart_in_turn(servers)
    operator.take("kill", *copies)


def clone_of_a_server(operator: Operator) -> None:
    server = operator.one_of(operator.servers())
    [clone] = operator.new_hosts("x", 1)
    operator.do("image", server)
    operator.do("copy", server, clone)
    operator.do("start", clone)
    operator.wait(15)
    operator.take("await")
    operator.take("kill", clone)


def laptop(operator: Operator) -> None:
    [host] = operator.new_hosts("x", 1)
    operator.do("dev", host)
    operator.do("join-once", host, operator.one_of(hosts_of(operator.world.members(PRIMARY))))
    operator.do(operator.one_of(HALTS), *operator.servers())
    operator.bring_all_back()
    operator.take("await")
    operator.take("kill", host)


PROCEDURES: dict[Callable[[Operator], None], int] = {
    single_steps: 4,
    change_one_agent: 2,
    outage: 8,
    shut_down_in_turn: 1,
    restore_on_new_servers: 3,
    migrate_by_hand: 1,
    recover_quorum: 2,
    rebuild_secondary: 6,
    staging_from_images: 1,
    clone_of_a_server: 1,
    laptop: 1,
}
# The probability of each option of `form`.
OPTION_CHANCES = {"fixed-ids": 0.6, "bootstrap": 0.15, "consul": 0.08}


def draw(seed: int, pause_max_s: float) -> Steps:
    operator = Operator(seed, pause_max_s)
    [count] = operator.random.choices([1, 3, 5], [1, 10, 1])
    [far] = operator.random.choices([[], ["t1", "d1"], ["t1", "t2", "t3", "d1"]], [16, 3, 1])
    options = [option for option, probability in OPTION_CHANCES.items() if operator.chance(probability)]
    operator.take("form", *operator.new_hosts("s", count), "c1", *far, *options)
    possible = {it: weight for it, weight in PROCEDURES.items() if far or it is not rebuild_secondary}
    procedures = operator.random.choices(list(possible), list(possible.values()), k=operator.random.randint(1, 3))
    if "consul" in options:
        procedures[0] = migrate_by_hand
    for procedure in procedures:
        procedure(operator)
        if operator.steps[-1].verb != "await":
            operator.take("await")
    return tuple(operator.steps)


def without_hosts(steps: Sequence[Step], gone: Sequence[str]) -> Iterator[Step]:
    for step in steps:
        words = tuple(it for it in step.words if it not in gone)
        if words or not step.words:
            yield Step(step.verb, words)


def candidates(steps: Steps) -> Iterator[Steps]:
    first, *middle, last = steps
    ends = [at for at, step in enumerate(middle, 1) if step.verb == "await"]
    for end in reversed(ends):
        yield (first, *middle[end:], last)
    yield (first, *(it for it in middle if it.verb != "wait"), last)
    agents = after(steps).agents.values()
    far = hosts_of(it for it in agents if it.datacenter == SECONDARY)
    yield tuple(it for it in without_hosts(steps, far) if it.verb != "join-wan")
    for option in sorted(set(first.words) - set(first.hosts)):
        yield (Step("form", tuple(it for it in first.words if it != option)), *middle, last)
    for at, step in enumerate(steps):
        if step.verb == "wait" and float(step.words[0]) > 2:
            yield (*steps[:at], *parse("wait 2"), *steps[at + 1 :])
    for agent in agents:
        yield (first, *without_hosts(middle, [agent.host]), last)
    for fewer in without_spans(middle):
        yield (first, *fewer, last)


def members_down(steps: Steps) -> int:
    return sum(not it.is_reachable for it in after(steps).members())


def simpler(steps: Steps) -> Iterator[Steps]:
    """Yields simpler sequences with the same first and last step.

    None leaves more members down than `steps` does, since that would fail for a reason of its own.
    """
    if len(steps) > 1:
        valid = (it for it in candidates(steps) if it != steps and is_valid(it))
        yield from dict.fromkeys(it for it in valid if members_down(it) <= members_down(steps))
