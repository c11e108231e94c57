"""Judges the record of a run on Quorate by the demands of README.md, beside the record of the same run on Consul."""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile

from .model import Agent, Step, Steps, after, hosts_of

# Both programs wait for random timers of gossip, elections and retries, and share a busy machine.
TOLERANCE_S = 10
# How long a client waits before it follows a restored cluster with fewer servers.
PATIENCE_S = 60


@dataclass(frozen=True)
class Checkpoint:
    """The result of an `await`."""

    # The seconds to each goal, or None if the limit came first.
    seconds: dict[str, float | None]
    # The number of steps up to and including the `await`.
    position: int
    # If a goal was not reached: the voters in the Raft configuration of each server that answers.
    configurations: Sequence[Sequence[str]] = ()


@dataclass(frozen=True)
class Exit:
    host: str
    code: int
    last_lines: str
    is_panic: bool = False


@dataclass
class Record:
    # The steps that were begun.
    steps: Steps = ()
    checkpoints: list[Checkpoint] = field(default_factory=list)
    # Acknowledged keys that a consistent read did not return.
    missing: set[str] = field(default_factory=set)
    # Keys that no remaining server held, or that are newer than a state that the operator chose.
    given_up: set[str] = field(default_factory=set)
    exits: list[Exit] = field(default_factory=list)
    hangs: list[str] = field(default_factory=list)
    # Pairs of a client and a server of another cluster that has answered it.
    takeovers: set[tuple[str, str]] = field(default_factory=set)
    # A step that could not be done, such as a snapshot that no server gave.
    obstacle: str = ""
    # The logs of all agents, and the errors of refused joins.
    said: str = ""


@dataclass(frozen=True)
class Finding:
    kind: str
    # The host or the goal that the finding is about.
    subject: str
    text: str
    # The number of steps of the sequence that it takes to show the finding.
    position: int
    # The name of the `Reason` that excuses the finding, if one does.
    reason: str = ""
    configurations: Sequence[Sequence[str]] = ()
    # By how much a goal was reached later than on Consul, if both have reached it.
    later_s: float | None = None


@dataclass(frozen=True)
class Reason:
    """A case in which Quorate refuses to recover, for safety.

    It excuses a finding only if the agents have told the operator what to do.
    """

    name: str
    kind: str
    applies: Callable[[Steps, Finding], bool]
    # A text from the entry of compat.md or failures.md that documents the refusal.
    compat: str
    advice: str


def last_procedure(steps: Steps) -> list[Step]:
    """Returns the steps since the cluster was last whole."""
    return list(takewhile(lambda step: str(step) != "await", reversed(steps[:-1])))


def needs_wiped_server(voters: Sequence[Agent]) -> bool:
    with_state = sum(it.has_state and it.is_reachable for it in voters)
    return 2 * with_state <= len(voters) and not all(it.has_state for it in voters)


def has_too_few_voters_with_state(steps: Steps, finding: Finding) -> bool:
    """Returns whether a quorum would need a wiped server.

    Servers with state may not count: one that has left, or that autopilot has removed, returns without its vote.
    """
    needs_quorum = finding.subject != "stale"
    agents = after(steps[:-1]).agents
    groups = [[agents[it] for it in hosts] for hosts in finding.configurations if hosts]
    # Wiped servers that have formed a cluster of their own do vote.
    has_empty_cluster = any(not any(it.has_state for it in voters) for voters in groups)
    return needs_quorum and not has_empty_cluster and any(map(needs_wiped_server, groups))


def has_former_server_running(steps: Steps, _finding: Finding) -> bool:
    """Returns whether a server that a restore replaced is reachable, so that clients can stay with the old cluster."""
    has_new_servers = any(step.verb in ("restore", "rebuild") for step in last_procedure(steps))
    formers = [it for it in after(steps).agents.values() if not it.is_member and not it.is_stranger]
    return has_new_servers and any(it.is_reachable for it in formers)


def has_fewer_servers(steps: Steps, finding: Finding) -> bool:
    return finding.subject == "clients" and len(after(steps).servers()) < len(after(steps[:1]).servers())


def is_a_minute_late(finding: Finding) -> bool:
    return finding.later_s is not None and finding.later_s <= PATIENCE_S + TOLERANCE_S


def has_waited_for_more_servers(steps: Steps, finding: Finding) -> bool:
    return has_fewer_servers(steps, finding) and is_a_minute_late(finding)


def has_waited_for_former_hosts(steps: Steps, finding: Finding) -> bool:
    is_reinstalled = any(step.verb == "reinstall" for step in last_procedure(steps))
    former_hosts = set(hosts_of(after(steps[:1]).servers())) - set(hosts_of(after(steps).servers()))
    return finding.subject == "clients" and is_reinstalled and bool(former_hosts) and is_a_minute_late(finding)


def was_reinstalled_smaller(steps: Steps, finding: Finding) -> bool:
    verbs = {step.verb for step in last_procedure(steps)}
    return has_fewer_servers(steps, finding) and "reinstall" in verbs and not verbs & {"join", "join-as-advised"}


def is_the_copy(steps: Steps, finding: Finding) -> bool:
    host = finding.subject
    verbs = {step.verb for step in steps if host in step.hosts}
    return host.startswith("x") and "copy" in verbs and "peers" not in verbs


def has_new_node_id(steps: Steps, finding: Finding) -> bool:
    return any(step.verb == "new-id" for step in last_procedure(steps)) and finding.subject[0] in "st"


def has_rolled_back_server(steps: Steps, _finding: Finding) -> bool:
    rolled_back = [host for step in last_procedure(steps) if step.verb == "roll-back" for host in step.hosts]
    return any(host[0] in "st" for host in rolled_back)


REASONS = [
    Reason(
        "wiped voters do not vote",
        "slow",
        has_too_few_voters_with_state,
        "a voter returns without its data",
        r"peers\.json",
    ),
    Reason(
        "a client stays with a cluster that answers",
        "slow",
        has_former_server_running,
        "While one of its servers answers, a join by other servers fails",
        r"stop all servers of the old one",
    ),
    Reason(
        "a client waits a minute",
        "slow",
        has_waited_for_more_servers,
        "restored a snapshot on fewer servers",
        r"waits a minute for its own servers",
    ),
    Reason(
        "a client waits for its former hosts",
        "slow",
        has_waited_for_former_hosts,
        "started as many empty servers at other join addresses",
        r"waits a minute for its own servers",
    ),
    Reason(
        "a client needs a join",
        "slow",
        was_reinstalled_smaller,
        "started fewer empty servers",
        r"does not follow a smaller cluster that began empty",
    ),
    Reason(
        "a copy stops",
        "exit",
        is_the_copy,
        "a copy of a server starts with the same node ID",
        r"copy",
    ),
    Reason(
        "data stays with its node ID",
        "exit",
        has_new_node_id,
        "a server with Raft data starts with another node ID",
        r"give it -node-id",
    ),
    Reason(
        "an older image has outvoted the newer log",
        "exit",
        has_rolled_back_server,
        "a server returns with an older image of its data",
        r"diverged.*move the contents of its data directory aside",
    ),
]


def harms(ours: Record) -> Iterator[Finding]:
    end = len(ours.steps)
    if lost := sorted(ours.missing - ours.given_up):
        yield Finding("lost", "", f"{len(lost)} acknowledged writes are lost, such as {lost[0]}", end)
    for exited in ours.exits:
        kind = "exit" if exited.code in (0, 1) and not exited.is_panic else "crash"
        yield Finding(kind, exited.host, f"{exited.host} exited with {exited.code}: {exited.last_lines}", end)
    for hang in ours.hangs:
        yield Finding("hang", "", hang, end)
    for client, server in sorted(ours.takeovers):
        yield Finding("takeover", client, f"{client} was served by {server}", end)


def delays(ours: Record, theirs: Record | None, must_recover: bool) -> Iterator[Finding]:
    references = {it.position: it.seconds for it in theirs.checkpoints} if theirs else {}
    members = hosts_of(after(ours.steps).members())
    has_lost_member = any(it.host in members for it in ours.exits)
    # The exit of a member ends the run and explains the unreached goals of the last checkpoint, which is skipped.
    for checkpoint in ours.checkpoints[:-1] if has_lost_member else ours.checkpoints:
        for goal, seconds in checkpoint.seconds.items():
            reference = references.get(checkpoint.position, {}).get(goal)
            if seconds is None:
                is_late = must_recover or reference is not None
            else:
                is_late = reference is not None and seconds > reference + TOLERANCE_S
            if is_late:
                text = f"{goal}: {duration(seconds)}" + f", Consul {duration(reference)}" * bool(references)
                later_s = None if seconds is None or reference is None else seconds - reference
                yield Finding("slow", goal, text, checkpoint.position, "", checkpoint.configurations, later_s)
    is_consul_further = theirs is not None and len(theirs.steps) > len(ours.steps)
    if ours.obstacle and (must_recover or is_consul_further):
        yield Finding("obstacle", "", ours.obstacle, len(ours.steps))


def duration(seconds: float | None) -> str:
    return "no" if seconds is None else f"{seconds:.1f} s"


def with_reason(finding: Finding, ours: Record) -> Finding:
    steps = ours.steps[: finding.position]
    said = finding.text if finding.kind == "exit" else ours.said
    reasons = [it for it in REASONS if it.kind == finding.kind and it.applies(steps, finding)]
    if advised := [it for it in reasons if re.search(it.advice, said)]:
        return replace(finding, reason=advised[0].name)
    if reasons:
        return replace(finding, kind="no advice", text=f"{finding.text}; {reasons[0].name}, but no log says what to do")
    return finding


def judge(ours: Record, theirs: Record | None, must_recover: bool) -> list[Finding]:
    """Returns the findings, the gravest first. `must_recover` demands each goal even where Consul does not reach it."""
    return [with_reason(it, ours) for it in (*harms(ours), *delays(ours, theirs, must_recover))]


def failures(findings: Sequence[Finding]) -> list[Finding]:
    return [it for it in findings if not it.reason]
