"""Reduces a case that fails to one that still does: fewer steps first, then fewer fields."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from conformance.sequence.generate import Case
from lab import shrinking


def with_fewer_steps(case: Case) -> Iterator[Case]:
    """Yields the case with some steps left out. The last step is the one that fails, and always stays."""
    *before, last = case.steps
    if case.has_acls:
        as_root = tuple(replace(it, token="root") for it in case.steps if not it.target.startswith("acl/"))
        yield replace(case, has_acls=False, steps=as_root)
    family = last.target.partition("/")[0]
    yield replace(case, steps=tuple(it for it in case.steps if it.target.startswith(family) and it.host == last.host))
    yield from (replace(case, steps=(*fewer, last)) for fewer in shrinking.without_spans(before))


def smaller(value: Any) -> Iterator[Any]:
    if isinstance(value, dict):
        yield from ({name: it for name, it in value.items() if name != dropped} for dropped in value)
        yield from (value | {name: less} for name, it in value.items() for less in smaller(it))
    elif isinstance(value, list):
        yield from (value[:at] + value[at + 1 :] for at in range(len(value)))
        yield from ([*value[:at], less, *value[at + 1 :]] for at, it in enumerate(value) for less in smaller(it))


def with_fewer_fields(case: Case) -> Iterator[Case]:
    for at, step in enumerate(case.steps):
        for body in smaller(step.body):
            yield replace(case, steps=(*case.steps[:at], replace(step, body=body), *case.steps[at + 1 :]))


def shrink(case: Case, find_failure: shrinking.FindFailure[Case], batch: int, runs_max: int) -> Case:
    return shrinking.shrink(case, [with_fewer_steps, with_fewer_fields], find_failure, batch, runs_max)
