"""Fills the buffers that drop their oldest entry only when they are full, which the rounds would take years to do.

The entries are lighter than those of the rounds. Heavier ones would free memory as they leave, and so hide a leak.
"""

import itertools
import re
from collections.abc import Callable, Sequence

from ..screen import Screen
from .application import Application
from .churn import TRANSACTION_SIZE

# For each buffer of an agent, a query that returns its oldest entries. The first event of an agent is of kind `agent`.
EVENTS = "kind=agent"
LOG_LINES = "kind=log&level=info"
LOCK_EVENTS = "kind=session"
# More events than a buffer holds.
PAST_ALL = 100_000
# The console's event log needs the most, about 400.
BATCHES_MAX = 2_000
CHECKS_PER_SERVICE = 100
# The console remembers 2,000 locks. More names would only leave tombstones on the servers.
LOCK_NAMES = 2_048


def fill_buffers(client: Application, servers: Sequence[Application], screen: Screen) -> None:
    agents = [client, *servers]
    for agent in agents:
        fill_events_and_log(agent)
    fill_locks_and_console(client, agents, screen)


def fill_events_and_log(agent: Application) -> None:
    """Each check makes two events, a log line, and an entry in the servers' list of status changes."""

    def use_checks(batch: int) -> None:
        service = f"warm-up-{batch}"
        checks = [{"TTL": "1h", "Status": "passing"}] * CHECKS_PER_SERVICE
        agent.put("agent/service/register", {"Name": service, "Checks": checks})
        agent.put(f"agent/service/deregister/{service}")

    repeat(f"the buffers of {agent.host}", use_checks, watch_overflow([agent], [EVENTS, LOG_LINES]))


def fill_locks_and_console(client: Application, agents: Sequence[Application], screen: Screen) -> None:
    """Each event of a lock reaches all agents, and is an entry of the console's event log."""
    session = client.put("session/create", {"Name": "warm-up", "Checks": [], "NodeChecks": []})["ID"]
    numbers = itertools.cycle(range(LOCK_NAMES))

    def use_locks(_: int) -> None:
        keys = [f"warm-up/{number}" for number in itertools.islice(numbers, TRANSACTION_SIZE)]
        client.put("txn", [{"KV": {"Verb": "lock", "Key": key, "Session": session}} for key in keys])
        client.put("txn", [{"KV": {"Verb": "delete", "Key": key}} for key in keys])

    have_overflowed = watch_overflow(agents, [LOCK_EVENTS])

    def are_full() -> bool:
        is_console_full = bool(re.search(r" (\S+) kept, limit \1 ", screen.text()))
        return is_console_full and have_overflowed()

    screen.press("5")
    repeat("the events of locks and the console's event log", use_locks, are_full)
    client.put(f"session/destroy/{session}")


def watch_overflow(agents: Sequence[Application], queries: Sequence[str]) -> Callable[[], bool]:
    """Returns a test of whether each agent has dropped the event that is now the oldest of each query."""

    def oldest(agent: Application, query: str) -> bytes:
        return agent.read(f"agent/events?past={PAST_ALL}&{query}").partition(b"\n")[0]

    firsts = {(agent, query): oldest(agent, query) for agent in agents for query in queries}
    return lambda: all(oldest(agent, query) != first for (agent, query), first in firsts.items())


def repeat(buffers: str, work: Callable[[int], None], is_full: Callable[[], bool]) -> None:
    for batch in range(BATCHES_MAX):
        work(batch)
        if is_full():
            return
    raise TimeoutError(f"{BATCHES_MAX} batches of the warm-up have not filled {buffers}")
