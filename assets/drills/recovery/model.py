"""The operations of an operator, and the agents as the operator knows them. Nothing here touches a process.

A sequence is text, such as `form s1 s2 s3 c1; kill s1; wipe s1; start s1; await`. README.md explains each verb.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

PRIMARY, SECONDARY = "fra", "sin"
# The first letter of a host's name gives its datacenter. An x is a server that does not belong to the cluster.
DATACENTERS = {"s": PRIMARY, "c": PRIMARY, "x": PRIMARY, "t": SECONDARY, "d": SECONDARY}
HOST = re.compile(r"[scxtd]\d+")
OPTIONS = ("fixed-ids", "bootstrap", "consul", "firewall", "no-join", "dead-join", "join-all", "no-recovery-token")
GOALS = ("clients", "servers", "federation", "stale", "lock", "service", "merged", "late-write")


class InvalidStepError(Exception):
    pass


@dataclass(frozen=True)
class Step:
    verb: str
    words: tuple[str, ...] = ()

    def __str__(self) -> str:
        return " ".join([self.verb, *self.words])

    @property
    def hosts(self) -> list[str]:
        return [word for word in self.words if HOST.fullmatch(word)]


type Steps = tuple[Step, ...]


def parse(text: str) -> Steps:
    return tuple(Step(words[0], tuple(words[1:])) for words in map(str.split, text.split(";")) if words)


def to_text(steps: Iterable[Step]) -> str:
    return "; ".join(map(str, steps))


@dataclass
class Agent:
    host: str
    node_name: str
    # Decides the node ID if the IDs are fixed. The first host has the lowest.
    id_number: int
    joins: Sequence[str]
    expects: int = 0
    bootstraps: bool = False
    runs_consul: bool = False
    gives_up_joining: bool = False
    # A stranger is no member, and neither is a server that a restore or a recovery has replaced.
    is_member: bool = True
    is_running: bool = False
    is_silent: bool = False
    is_frozen: bool = False
    has_state: bool = True
    has_image: bool = False

    @property
    def is_server(self) -> bool:
        return self.host[0] not in "cd"

    @property
    def is_stranger(self) -> bool:
        return self.host[0] == "x"

    @property
    def datacenter(self) -> str:
        return DATACENTERS[self.host[0]]

    @property
    def is_reachable(self) -> bool:
        return self.is_running and not self.is_silent and not self.is_frozen


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise InvalidStepError(otherwise)


@dataclass
class World:
    agents: dict[str, Agent] = field(default_factory=dict)
    options: set[str] = field(default_factory=set)
    has_snapshot: bool = False
    ids_used: int = 0

    def members(self, datacenter: str | None = None) -> list[Agent]:
        return [it for it in self.agents.values() if it.is_member and datacenter in (None, it.datacenter)]

    def servers(self, datacenter: str | None = None) -> list[Agent]:
        return [it for it in self.members(datacenter) if it.is_server]

    def clients(self, datacenter: str | None = None) -> list[Agent]:
        return [it for it in self.members(datacenter) if not it.is_server]

    def datacenters(self) -> list[str]:
        return sorted({it.datacenter for it in self.members()})

    def next_id(self) -> int:
        self.ids_used += 1
        return self.ids_used

    def known(self, hosts: Sequence[str]) -> list[Agent]:
        require(hosts and set(hosts) <= self.agents.keys(), "it needs hosts that have an agent")
        return [self.agents[it] for it in hosts]

    def stopped(self, hosts: Sequence[str]) -> list[Agent]:
        agents = self.known(hosts)
        require(not any(it.is_running for it in agents), "an agent still runs")
        return agents

    def install(self, host: str, joins: Sequence[str], expects: int) -> Agent:
        require(host not in self.agents, f"{host} is in use")
        agent = self.agents[host] = Agent(host, host, self.next_id(), joins, expects, is_running=True)
        agent.is_member = not agent.is_stranger
        return agent

    def apply(self, step: Step) -> None:
        try:
            require(step.verb in OPERATIONS, f"the verbs are {', '.join(OPERATIONS)}")
            OPERATIONS[step.verb](self, step)
        except InvalidStepError as error:
            raise InvalidStepError(f"cannot {step}: {error}") from None


type Operation = Callable[[World, Step], None]


def after(steps: Iterable[Step]) -> World:
    world = World()
    for step in steps:
        world.apply(step)
    return world


def is_valid(steps: Iterable[Step]) -> bool:
    try:
        after(steps)
    except InvalidStepError:
        return False
    return True


def hosts_of(agents: Iterable[Agent]) -> list[str]:
    return [it.host for it in agents]


def form(world: World, step: Step) -> None:
    require(not world.agents, "it must be the first step")
    require("s1" in step.hosts, "it needs s1")
    world.options = set(step.words) - set(step.hosts)
    require(world.options <= set(OPTIONS), f"the options are {', '.join(OPTIONS)}")
    for host in step.hosts:
        world.install(host, [], 0)
    for agent in world.members():
        agent.joins = hosts_of(world.servers(agent.datacenter))
        require(agent.joins, f"{agent.host} has no server")
    for server in world.servers():
        server.expects = len(server.joins)
    for server in world.servers(PRIMARY):
        server.runs_consul = "consul" in world.options
        if "bootstrap" in world.options:
            server.expects = 0
            server.bootstraps = server.host == "s1"


def switch(flag: str, value: bool) -> Operation:
    def operation(world: World, step: Step) -> None:
        for agent in world.known(step.hosts):
            require(getattr(agent, flag) != value, f"that changes nothing on {agent.host}")
            require(flag == "is_frozen" or not agent.is_frozen, f"{agent.host} is frozen")
            require(flag != "is_frozen" or agent.is_running, f"{agent.host} does not run")
            setattr(agent, flag, value)

    return operation


def start(world: World, step: Step) -> None:
    """Marks agents as running, and gives each member the current servers as `retry_join`, as an operator would."""
    switch("is_running", True)(world, step)
    for agent in world.known(step.hosts):
        if agent.is_member:
            agent.joins = hosts_of(world.servers(agent.datacenter))


def wipe(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        agent.has_state = False
        servers = world.servers(agent.datacenter)
        require(servers == [agent] or any(it.has_state for it in servers), "no server would have the state")


def image(world: World, step: Step) -> None:
    for agent in world.known(step.hosts):
        require(agent.has_state, f"{agent.host} has no state")
        agent.has_image = True


def roll_back(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        require(agent.has_image, f"{agent.host} has no image")
        agent.has_state = True


def copy(world: World, step: Step) -> None:
    require(len(step.hosts) == 2, "it needs two hosts")
    source, target = step.hosts
    [original] = world.known([source])
    require(original.has_image and target[0] == "x", "it needs an image and an x")
    twin = world.install(target, original.joins, original.expects)
    twin.id_number = original.id_number
    twin.is_running = False


def clone(world: World, step: Step) -> None:
    require(len(step.hosts) == 2 and step.words[-1] in ("same-name", "same-id"), "it needs two clients and a kind")
    [original] = world.known(step.hosts[:1])
    second = world.install(step.hosts[1], original.joins, 0)
    second.is_member = False
    if step.words[-1] == "same-name":
        second.node_name = original.node_name
    else:
        require("fixed-ids" in world.options, "it needs fixed IDs")
        second.id_number = original.id_number


def retire(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        agent.is_member = False


def catch_up(world: World, step: Step) -> None:
    for server in world.known(step.hosts):
        require(server.is_reachable, f"{server.host} does not run")
        server.has_state = True


def rename(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        agent.node_name += "r"


def move(world: World, step: Step) -> None:
    require(len(step.hosts) == 2, "it needs two hosts")
    source, target = step.hosts
    [agent] = world.stopped([source])
    is_same_kind = target[0] == source[0] or {target[0], source[0]} == {"c", "d"}
    require(target not in world.agents and is_same_kind, "it needs a new host of the same kind")
    world.agents[target] = replace(agent, host=target, is_silent=False, has_image=False)
    agent.is_member = False
    agent.has_state = False


def new_id(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        agent.id_number = world.next_id()


def retry_max(world: World, step: Step) -> None:
    for agent in world.stopped(step.hosts):
        agent.gives_up_joining = True


def save(world: World, step: Step) -> None:
    server, *others = world.known(step.hosts)
    require(not others and server in world.servers(PRIMARY), "it needs one server of the primary")
    require(server.is_running and server.has_state, f"{server.host} has no state to give")
    world.has_snapshot = True


def replace_servers(world: World, hosts: Sequence[str], letter: str) -> None:
    require(hosts and all(it[0] == letter for it in hosts), f"it needs hosts that begin with {letter}")
    for former in world.servers(DATACENTERS[letter]):
        former.is_member = False
    for host in hosts:
        if host in world.agents:
            [former] = world.stopped([host])
            require(not former.is_silent, f"{host} is silent")
            del world.agents[host]
        world.install(host, hosts, len(hosts))


def restore(world: World, step: Step) -> None:
    require(world.has_snapshot, "there is no snapshot")
    replace_servers(world, step.hosts, "s")


def rebuild(world: World, step: Step) -> None:
    require(SECONDARY in world.datacenters(), "there is no secondary")
    replace_servers(world, step.hosts, "t")


def reinstall(world: World, step: Step) -> None:
    replace_servers(world, step.hosts, "s")
    if "expect-three" in step.words:
        for server in world.servers(PRIMARY):
            server.expects = 3


def peers(world: World, step: Step) -> None:
    survivors = world.stopped(step.hosts)
    require(all(it.is_server and it.has_state for it in survivors), "it needs servers with state")
    require(len({(it.datacenter, it.is_member) for it in survivors}) == 1, "it needs servers of one cluster")
    for survivor in survivors:
        survivor.joins = step.hosts
    if survivors[0].is_member and "mistaken" not in step.words:
        for server in world.servers(survivors[0].datacenter):
            require(not server.is_reachable, f"{server.host} is not lost")
            server.is_member = server in survivors


def add(world: World, step: Step) -> None:
    require(step.hosts and all(it[0] in "st" for it in step.hosts), "it needs servers")
    for host in step.hosts:
        servers = world.servers(DATACENTERS[host[0]])
        require(servers, "there is no cluster")
        world.install(host, hosts_of(servers), int(servers[0].expects == 1))


def dev(world: World, step: Step) -> None:
    require(step.hosts and step.hosts[0][0] == "x", "it needs an x")
    world.install(step.hosts[0], [], 0)
    world.known(step.hosts)


def join(world: World, step: Step) -> None:
    source, *targets = world.known(step.hosts)
    require(targets and source.is_reachable, "it needs an agent that runs, and a target")


def lock(world: World, step: Step) -> None:
    require(all(it.is_reachable for it in world.known(step.hosts)), "it needs agents that run")


def wait(_world: World, step: Step) -> None:
    require(len(step.words) == 1 and re.fullmatch(r"\d+(\.\d+)?", step.words[0]), "it needs seconds")


def late_write(world: World, step: Step) -> None:
    lock(world, step)
    wait(world, Step("wait", step.words[1:]))


def await_goals(world: World, step: Step) -> None:
    require(set(step.words) <= set(GOALS), f"the goals are {', '.join(GOALS)}")
    if "servers" in goals_of(world, step):
        # A sequence goes on past this goal only if the reachable servers have the state and a vote.
        for server in filter(lambda it: it.is_reachable, world.servers()):
            server.has_state = True


def goals_of(world: World, step: Step) -> Sequence[str]:
    is_federated = len(world.datacenters()) > 1
    return step.words or ["clients", "servers", *["federation"] * is_federated]


# Each operation refuses a step that makes no sense, or notes its effect. `Performance.do_VERB` carries it out.
OPERATIONS: dict[str, Operation] = {
    "form": form,
    "start": start,
    "stop": switch("is_running", False),
    "interrupt": switch("is_running", False),
    "kill": switch("is_running", False),
    "silence": switch("is_silent", True),
    "connect": switch("is_silent", False),
    "freeze": switch("is_frozen", True),
    "thaw": switch("is_frozen", False),
    "wipe": wipe,
    "image": image,
    "roll-back": roll_back,
    "copy": copy,
    "clone": clone,
    "retire": retire,
    "catch-up": catch_up,
    "rename": rename,
    "move": move,
    "new-id": new_id,
    "retry-max": retry_max,
    "save": save,
    "restore": restore,
    "rebuild": rebuild,
    "reinstall": reinstall,
    "peers": peers,
    "add": add,
    "dev": dev,
    "dev-image": dev,
    "join": join,
    "join-once": join,
    "join-wan": join,
    "join-as-advised": lock,
    "late-write": late_write,
    "lock": lock,
    "register": lock,
    "create-tokens": lock,
    "wait": wait,
    "await": await_goals,
}
