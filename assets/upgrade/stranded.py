"""Upgrades a client that 0.6.0 has left without servers, and the server that it keeps from founding a cluster."""

import shutil
import time

from lab.credentials import GOSSIP_KEY
from upgrade.state import ACL, HOSTS, SERVERS, ReleaseCluster

# Longer than the search of a server, and than the first reconnections of the client.
OBSERVED_S = 10
# A client waits a minute before it follows a cluster with fewer servers.
FOLLOW_LIMIT_S = 80


def follows_after_upgrade(old: str, new: str) -> str | None:
    """Reinstalls three servers as one, and upgrades that server and then the client, without any `join`."""
    with ReleaseCluster(old) as cluster:

        def start_only_server(program: str) -> None:
            settings = {"bootstrap_expect": 1, "retry_join": [HOSTS["edge"]], "encrypt": GOSSIP_KEY, "acl": ACL}
            cluster.configure("one", settings)
            cluster.start_agent("one", program)

        def takes_write(host: str) -> bool:
            try:
                return cluster.call("PUT", "kv/served", "1", host=host, seconds=2).json() is True
            except OSError:
                return False

        cluster.form()
        for name in SERVERS:
            cluster.stop(name)
            del cluster.processes[name]
            shutil.rmtree(cluster.directory / name)
        start_only_server(old)
        time.sleep(OBSERVED_S)
        if takes_write("edge"):
            return "the earlier release has not stranded its client"
        cluster.stop("one")
        start_only_server(new)
        cluster.eventually("a write at the upgraded server", lambda: takes_write("one"))
        cluster.stop("edge")
        cluster.programs["edge"] = new
        cluster.start("edge")
        began = time.monotonic()
        cluster.eventually("a write at the upgraded client", lambda: takes_write("edge"), FOLLOW_LIMIT_S)
        print(f"the stranded client serves {time.monotonic() - began:.0f} s after its upgrade")
    return None
