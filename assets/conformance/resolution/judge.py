"""Decides whether Quorate's replies to one question give a client less than Consul's."""

import itertools
import statistics
from collections.abc import Callable, Iterator

from conformance.resolution.message import Question, Reply

# Both programs shuffle the instances, so the number that fits may vary. The median of a few replies of one program
# must be reached by one of many replies of the other, which equal programs miss less than once in ten million times.
FEW, MANY = 9, 200
# Nothing more is asked if each of this many replies of Quorate gives as much as each of Consul.
FIRST = 2
COUNTS = "instances", "addressed"

type Ask = Callable[[Question], Reply]


def readable(question: Question, reply: Reply) -> Reply:
    """Consul adds its EDNS record after it has filled the buffer. Within the buffer, its last instance has no room."""
    if reply.size <= question.size_limit():
        return reply
    return reply._replace(instances=reply.instances - 1, addressed=reply.addressed - 1)


def shortfalls(question: Question, ask_consul: Ask, ask_quorate: Ask) -> list[str]:
    def consul(asked: Question) -> Reply:
        return readable(asked, ask_consul(asked))

    theirs = [consul(question) for _ in range(FIRST)]
    ours = [ask_quorate(question) for _ in range(FIRST)]
    if any(getattr(one, it) < getattr(other, it) for it in COUNTS for one in ours for other in theirs):
        theirs = [consul(question) for _ in range(FEW)]
        ours = [ask_quorate(question) for _ in range(FEW)]

    def values(count: str, replies: list[Reply], ask: Ask) -> Iterator[int]:
        further = (getattr(ask(question), count) for _ in range(MANY))
        return itertools.chain((getattr(it, count) for it in replies), further)

    lines = []
    for count in COUNTS:
        their_median = statistics.median_low(getattr(it, count) for it in theirs)
        our_median = statistics.median_low(getattr(it, count) for it in ours)
        is_reached = any(it >= their_median for it in values(count, ours, ask_quorate))
        is_as_low = any(it <= our_median for it in values(count, theirs, consul))
        if not (is_reached and is_as_low):
            lines.append(f"{count}: Consul {their_median}, Quorate {our_median}")

    largest = max(it.size for it in ours)
    if largest > question.size_limit():
        lines.append(f"Quorate sends {largest} bytes")

    unmarked = [it.instances for it in ours if not it.is_truncated]
    if unmarked and any(it.is_truncated for it in theirs):
        whole = ask_consul(question._replace(is_tcp=True))
        if min(unmarked) < whole.instances:
            lines.append(f"only Consul sets TC, and Quorate gives {min(unmarked)} of {whole.instances} instances")
    return lines
