"""The sizes of the busy host, and the names on which the drill and its programs agree."""

from dataclasses import dataclass

LOOPBACK = "127.0.0.1"
# They are on the busy host's loopback, so that a fault of its link leaves them alone.
NAME_SERVERS = ("127.0.0.53", "127.0.0.54")
SERVICE_PORT, HANDLER_PORT = 9000, 9001
KINDS = ("DNS in the domain", "DNS for the recursor", "watchers", "watches", "reads", "writes", "checks")
DOMAIN_DNS, RECURSOR_DNS, WATCHERS, WATCHES, READS, WRITES, CHECKS = KINDS


@dataclass(frozen=True)
class Size:
    """Everything is in proportion to the number of services."""

    services: int

    @property
    def watchers(self) -> int:
        return self.services * 5

    @property
    def watches(self) -> int:
        return self.services // 5

    @property
    def tokens(self) -> int:
        return self.services * 2

    @property
    def subjects(self) -> int:
        """The number of external services, of watched keys, and of large keys."""
        return self.services // 10

    @property
    def uploads(self) -> int:
        return self.services // 5

    @property
    def stalled_uploads(self) -> int:
        return self.services * 14 // 100

    @property
    def unread_lists(self) -> int:
        return self.services // 20

    @property
    def made_up_names(self) -> int:
        return self.services * 10

    @property
    def rates(self) -> dict[str, int]:
        """Requests a second, by kind."""
        per_hundred = {DOMAIN_DNS: 45, RECURSOR_DNS: 5, READS: 10, WRITES: 5}
        return {kind: rate * self.services // 100 for kind, rate in per_hundred.items()}

    @property
    def slow_link_kbit(self) -> int:
        return self.services * 16


SMALL, FULL = Size(100), Size(1000)


def service(number: int) -> str:
    return f"service-{number}"


def external_service(number: int) -> str:
    return f"external-{number}"


def watched_key(number: int) -> str:
    return f"config/{number}"


def large_key(number: int) -> str:
    return f"large/{number}"


def token_name(number: int) -> str:
    return f"tenant-{number}"
