"""Checks that agents of two releases answer a read with the last write, and with the rows that its token may see."""

import itertools
import json
from collections.abc import Iterator

from upgrade.state import HOSTS, ReleaseCluster

CLIENT = "edge"
NODES = ("a", "b", "c")
# A follower forwards a lone read, and answers a blocking query itself; `near` keeps that query from a view.
MODES = ("", "?index=1&near=_agent", "?consistent", "?consistent&index=1")
# The first read after a write gets new rows from a server, and the second only a confirmation.
REPEATS = 2
REFUSED = 403
CONFLICT = 409

type Rows = dict[str, list[str]]


def in_mixed_cluster(old: str, new: str) -> Iterator[str | None]:
    """Each program is the leader and the client in turn, with followers of both."""
    with ReleaseCluster(new) as cluster:
        cluster.programs["two"] = old
        cluster.form()
        for client in (old, new):
            cluster.stop(CLIENT)
            cluster.programs[CLIENT] = client
            cluster.start(CLIENT)
            cluster.eventually("the client's server", lambda: cluster.get("status/leader", CLIENT))
            for leader in ("one", "two"):
                transfer_leadership(cluster, leader)
                case = f"client {client}, leader {cluster.programs[leader]}"
                yield from (text and f"{case}: {text}" for text in change_and_read(cluster))
                yield from (text and f"{case}: {text}" for text in check_and_set(cluster))


def transfer_leadership(cluster: ReleaseCluster, name: str) -> None:
    cluster.settle()
    wanted = next(it for it in cluster.get("operator/raft/configuration")["Servers"] if it["Node"] == name)
    if not wanted["Leader"]:
        cluster.call("POST", f"operator/raft/transfer-leader?id={wanted['ID']}")
    cluster.eventually(f"{name} to lead", lambda: cluster.leader() == name)


def change_and_read(cluster: ReleaseCluster) -> Iterator[str | None]:
    """Reads after a change of the instances, of a policy and of a token, and after a restore."""
    policy = cluster.put("acl/policy", reader_policy("a", "b"))["ID"]
    token = cluster.put("acl/token", {"Policies": [{"ID": policy}]})
    register(cluster, "saved")
    yield from read(cluster, "a registration", token["SecretID"], {"a": ["saved"], "b": ["saved"]})
    backup = cluster.call("GET", "snapshot").body

    register(cluster, "later")
    yield from read(cluster, "new tags", token["SecretID"], {"a": ["later"], "b": ["later"]})
    cluster.put(f"acl/policy/{policy}", reader_policy("c"))
    yield from read(cluster, "a changed policy", token["SecretID"], {"c": ["later"]})

    cluster.put("snapshot", backup)
    yield from read(cluster, "a restore", token["SecretID"], {"a": ["saved"], "b": ["saved"]})
    cluster.call("DELETE", f"acl/token/{token['AccessorID']}")
    yield from read(cluster, "a deleted token", token["SecretID"], REFUSED)
    cluster.call("DELETE", f"acl/policy/{policy}")


def check_and_set(cluster: ReleaseCluster) -> Iterator[str | None]:
    """At each agent, the index of a policy serves for one update, and the second is refused."""
    path = f"acl/policy/{cluster.put('acl/policy', reader_policy('a'))['ID']}"
    token = cluster.management_token()
    for host in HOSTS:
        conditional = f"{path}?cas={cluster.get(path)['ModifyIndex']}"
        accepted = reader_policy(host)
        for policy, expected in ((accepted, 200), (reader_policy("refused"), CONFLICT)):
            status, body = cluster.request(conditional, host, policy, token)
            yield None if status == expected else f"?cas at {host} has got {status} {body!r}, not {expected}"
        rules = cluster.get(path)["Rules"]
        yield None if rules == accepted["Rules"] else f"after ?cas at {host}, the policy has {rules!r}"
    cluster.call("DELETE", path)


def reader_policy(*nodes: str) -> dict[str, str]:
    rules = [f'node "{node}" {{ policy = "read" }}' for node in nodes]
    return {"Name": "reader", "Rules": "\n".join([*rules, 'service "web" { policy = "read" }'])}


def register(cluster: ReleaseCluster, tag: str) -> None:
    for node in NODES:
        service = {"Service": "web", "Tags": [tag]}
        cluster.put("catalog/register", {"Node": node, "Address": "192.0.2.1", "Service": service})


def read(cluster: ReleaseCluster, change: str, token: str, expected: Rows | int) -> Iterator[str | None]:
    """Compares the tags by node, or the status of a failure, in each mode at each agent."""
    for host, mode, _ in itertools.product(HOSTS, MODES, range(REPEATS)):
        status, body = cluster.request(f"health/service/web{mode}", host, None, token)
        found = {it["Node"]["Node"]: it["Service"]["Tags"] for it in json.loads(body)} if status == 200 else status
        yield None if found == expected else f"after {change}, web{mode} at {host} has {found}, not {expected}"
