"""Checks that the servers of a cluster compare their states, and find no difference."""

import re

from upgrade.state import SERVERS, ReleaseCluster


def counts(cluster: ReleaseCluster, counter: str) -> list[int]:
    texts = (cluster.call("GET", "agent/metrics?format=prometheus", host=name).text for name in SERVERS)
    return [sum(map(int, re.findall(rf"^quorate_raft_digest_{counter} (\d+)", text, re.M))) for text in texts]


def mismatches(cluster: ReleaseCluster) -> str | None:
    """Returns a message if the servers' states differ.

    Waits for two more rounds of their comparison, since the first may be about an earlier state.
    """
    wanted = [count + 2 * (len(SERVERS) - 1) for count in counts(cluster, "comparisons")]

    def have_compared() -> bool:
        return all(count >= least for count, least in zip(counts(cluster, "comparisons"), wanted, strict=True))

    cluster.eventually("the servers to compare their states", have_compared)
    return "the states of the servers differ" if any(counts(cluster, "mismatches")) else None
