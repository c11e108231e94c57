"""Draws a host and its history from a seed, and proposes smaller ones."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from conformance.start.features import FEATURES
from conformance.start.mutations import AS_HCL, FILES, KEYS, LATE, TEXTS, VALUES, Edit
from lab.shrinking import without_spans

# Consul runs on both sides until a `takeover`, which is a restart with the program under test.
HISTORIES = (
    ("start",),
    ("start",),
    ("start", "reload"),
    ("start", "restart"),
    ("start", "restart"),
    ("start", "takeover"),
    ("start", "takeover"),
    ("start", "takeover", "reload"),
    ("start", "takeover", "restart"),
    ("start", "reload", "restart"),
)


@dataclass(frozen=True)
class Step:
    verb: str
    # Edits of the host's files, made before the verb. In a restart they are made while the agent is stopped.
    edits: tuple[Edit, ...] = ()


@dataclass(frozen=True)
class Case:
    features: tuple[str, ...]
    steps: tuple[Step, ...]
    is_killed: bool = True

    def late_files(self) -> list[str]:
        return sorted({edit.target for step in self.steps for edit in step.edits if edit.mutation == LATE})

    def has_takeover(self) -> bool:
        return any(step.verb == "takeover" for step in self.steps)


def draw_case(seed: int) -> Case:
    rng = random.Random(seed)
    verbs = rng.choice(HISTORIES)
    chosen = rng.sample(sorted(FEATURES), rng.randint(1, 3))
    names = {"base", *chosen, *(need for name in chosen for need in FEATURES[name].needs)}
    names -= {other for name in names for other in FEATURES[name].excludes}
    if "takeover" in verbs:
        # The index in the ACL reset file belongs to Consul's Raft state, which Quorate takes only as a snapshot.
        names.discard("reset")
    subjects = [name for name in ("base", *chosen * 4) if name in names]
    steps = []
    for number, verb in enumerate(verbs, 1):
        # Most edits are in the last step, since an agent that refuses an edit ends the case.
        count = rng.choice((1, 1, 2, 2, 3) if number == len(verbs) else (0, 0, 0, 1))
        edits = [draw_edit(rng, rng.choice(subjects), verb) for _ in range(count)]
        steps.append(Step(verb, tuple(edit for edit in edits if edit)))
    return Case(tuple(sorted(names)), tuple(steps), is_killed=rng.random() < 0.8)


def draw_edit(rng: random.Random, name: str, verb: str) -> Edit | None:
    feature = FEATURES[name]
    # A reload keeps the flags of the start, so it gets no edit of flags.
    targets = [it for it in (*feature.files, *feature.uses) if verb != "reload" or not it.startswith("flags/")]
    if verb != "start":
        # The files that an agent leaves can be edited only after the first start, so they get twice the weight.
        targets += feature.leaves * 2
    if verb == "takeover":
        targets = [it for it in targets if it != "data/raft"] + [*feature.consul_leaves * 2]
    if not targets:
        return None
    target = rng.choice(targets)
    return Edit(target, rng.choice(mutations_for(rng, target, verb, target in feature.files)), rng.randrange(1000))


def mutations_for(rng: random.Random, target: str, verb: str, is_written_by_operator: bool) -> Sequence[str]:
    # Mutations that change a value get more weight, since people change values more often than misspell them.
    of_values = [*VALUES, *KEYS, *["changed", "null"] * 3]
    is_json = target.endswith((".json", ".keyring", "*"))
    is_text = is_json or target.endswith((".pem", ".snapshot", "-id", "-reset", "/pid"))
    kinds = [[*FILES]] + [[*TEXTS]] * is_text + ([of_values] * 4 if is_json else [[*TEXTS]] * is_text)
    if target.startswith("flags/"):
        kinds = [of_values] * 4
    if is_written_by_operator and verb != "start":
        kinds += [[LATE], ["changed", "removed"]]
    if target.startswith("conf/"):
        kinds.append([AS_HCL, *of_values[:3]])
    return rng.choice(kinds)


def with_fewer_edits(case: Case) -> Iterator[Case]:
    for at, step in enumerate(case.steps):
        for edits in without_spans(step.edits):
            yield replace(case, steps=(*case.steps[:at], Step(step.verb, edits), *case.steps[at + 1 :]))


def with_fewer_steps(case: Case) -> Iterator[Case]:
    """Leaves out a later step, and gives its edits to the one before."""
    yield replace(case, is_killed=True)
    for at in range(1, len(case.steps)):
        before = case.steps[at - 1]
        merged = Step(before.verb, before.edits + case.steps[at].edits)
        yield replace(case, steps=(*case.steps[: at - 1], merged, *case.steps[at + 1 :]))


def with_fewer_features(case: Case) -> Iterator[Case]:
    for fewer in without_spans([name for name in case.features if name != "base"]):
        if all(need in fewer for name in fewer for need in FEATURES[name].needs):
            yield replace(case, features=tuple(sorted(("base", *fewer))))


SIMPLIFICATIONS = (with_fewer_edits, with_fewer_features, with_fewer_steps)
