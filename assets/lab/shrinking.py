"""Reduces a generated case that fails to a smaller one that still does."""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice

# A function that yields smaller variants of a case, the most reduced first.
type Simplify[T] = Callable[[T], Iterator[T]]
# A function that tries some cases side by side, and returns one that fails, cut after its failing step.
type FindFailure[T] = Callable[[Sequence[T]], T | None]


def without_spans[T](items: Sequence[T]) -> Iterator[tuple[T, ...]]:
    """Leaves out all items, then each half, each quarter, and at last each single item."""
    size = len(items)
    while size:
        for start in range(0, len(items), size):
            yield (*items[:start], *items[start + size :])
        size //= 2


def shrink[T](case: T, passes: Sequence[Simplify[T]], find_failure: FindFailure[T], batch: int, runs_max: int) -> T:
    tried = {repr(case)}
    for simplify in passes:
        while len(tried) <= runs_max:
            candidates = list(islice((it for it in simplify(case) if repr(it) not in tried), batch))
            if not candidates:
                break
            tried.update(map(repr, candidates))
            case = find_failure(candidates) or case
    return case
