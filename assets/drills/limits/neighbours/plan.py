"""The scenes with a bad neighbour, and the names on which the drill and its programs agree."""

from dataclasses import dataclass

from lab.credentials import secret

from ..plan import FULL, SMALL, Size

KINDS = READS, DNS, WRITES = ("reads", "DNS", "writes")
NEIGHBOURS = ("slow-uploads", "parallel-uploads", "http2-uploads", "never-reads", "made-up-names", "idle-watchers")
SLOW_UPLOADS, PARALLEL_UPLOADS, HTTP2_UPLOADS, NEVER_READS, MADE_UP_NAMES, IDLE_WATCHERS = NEIGHBOURS
ORDINARY_TOKEN, NEIGHBOUR_TOKEN = secret("application"), secret("neighbour")
SERVICES = [f"web-{it}" for it in range(10)]
LARGE_PREFIX = "large/"


@dataclass(frozen=True)
class Method:
    size: Size
    # The ordinary program's requests a second, of each kind.
    rate: int
    # The time alone, and as much beside the neighbour, in each round.
    seconds: float
    rest_s: float
    judges_time: bool


# At 200 requests a second, the ordinary program alone can keep two slow cores 80 % busy, and its p99 is then that of
# its own queue.
MEASURED = Method(FULL, rate=50, seconds=7, rest_s=3, judges_time=True)
QUICK = Method(SMALL, rate=20, seconds=1, rest_s=1, judges_time=False)


@dataclass(frozen=True)
class Scene:
    """One row of the table: the neighbours that act at once."""

    name: str
    neighbours: tuple[str, ...]
    # Quorate's `cache.max_bytes`. Consul has no such limit.
    cache_bytes: int | None = None


# The names must fill the cache, which by default takes a quarter of the machine's memory.
CACHE_BYTES = {MADE_UP_NAMES: 32 << 20}
SCENES = {it: Scene(it, (it,), CACHE_BYTES.get(it)) for it in NEIGHBOURS}
# The control: its ratios are the noise of the machine.
NOBODY = Scene("nobody", ())
ALL_AT_ONCE = Scene("all-at-once", NEIGHBOURS)


def watched_service(number: int) -> str:
    return f"watched-{number}"
