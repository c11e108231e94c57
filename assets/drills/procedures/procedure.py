"""The description of a procedure, and the steps and expectations that several procedures share."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from lab.cluster import until

from .. import kinds
from ..reader import Kind, Reader
from ..testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS

AGENTS = (*SERVERS, CLIENT)
ALL_KINDS = (Kind.SECURED, Kind.FRESH, Kind.MIGRATED)
UNSECURED_KINDS = (Kind.FRESH, Kind.MIGRATED)

ADD = "operations#add-a-server"
BACKUP = "operations#back-up-and-restore"
BY_HAND = "migrate#by-hand"
NEW_SERVERS = "operations#restore-on-new-servers"
UPGRADE = "operations#upgrade"

type Script = Callable[[Reader], None]


@dataclass(frozen=True)
class Procedure:
    name: str
    run: Script
    # The sections of the manual whose steps the procedure must all take.
    sections: Sequence[str]
    # The kinds of host to which the procedure applies. The stand-ins play only the first.
    kinds: Sequence[Kind]
    is_quick: bool
    # Whether the procedure restarts the client. The manual then promises only the locks of sessions without node
    # checks.
    restarts_client: bool
    # Whether the manual announces that locks may be lost.
    may_lose_lock: bool


def procedure(
    *sections: str,
    on: Sequence[Kind] = ALL_KINDS,
    is_quick: bool = True,
    restarts_client: bool = False,
    may_lose_lock: bool = False,
) -> Callable[[Script], Procedure]:
    def describe(run: Script) -> Procedure:
        return Procedure(
            run.__name__.replace("_", "-"), run, sections, (*on,), is_quick, restarts_client, may_lose_lock
        )

    return describe


def form(reader: Reader) -> None:
    kinds.form(reader)
    reader.workload.start()


def restart_in_turn(reader: Reader, before: str = "") -> None:
    reader.find_leader()
    reader.follow(UPGRADE, before=before)


def add_server(reader: Reader, host: str) -> None:
    for place in "each server", "each agent":
        reader.places[place] = [*reader.places[place], host]
    reader.places["the new server"] = [host]
    kinds.install(reader, [host])
    reader.follow(ADD)


def lose_servers(reader: Reader, lost: Sequence[str] = SERVERS) -> None:
    """Backs up to the operator's host and kills the servers. New hosts take the places of the lost ones."""
    with reader.workload.announced_loss():
        reader.follow(BACKUP, before="snapshot restore")
        reader.shell(SERVERS[0], f"scp backup.snap root@{OPERATOR}:")
        for host in SERVERS:
            reader.cluster.stop(host)
    kinds.install(reader, lost)
    reader.places |= {"each new server": lost, "the host with the snapshot": [OPERATOR]}


def expect_no_snapshot_left(reader: Reader) -> None:
    files = [reader.cluster.path(it, f"{reader.data_dir(it)}/bootstrap.snap") for it in SERVERS]
    until("each server deletes its snapshot", lambda: not any(it.exists() for it in files))


def expect_registration(reader: Reader, host: str) -> None:
    """Checks that an agent has a valid token and a server, by having it change the metadata of its node."""
    mark = str(time.monotonic_ns())
    reader.configure([host], {"node_meta": {"mark": mark}})
    reader.shell(host, "until agent reload; do sleep 1; done")
    until(f"{host} writes its node", lambda: reader.cluster.ask(f"catalog/nodes?node-meta=mark:{mark}", host))


def expect_replication(reader: Reader, primary: str = "n1", secondary: Sequence[str] = FAR_SERVERS) -> None:
    ask = reader.cluster.ask
    name = f"probe-{time.monotonic_ns()}"
    policy = until("the primary takes a policy", lambda: ask("acl/policy", primary, {"Name": name}))

    def is_copied() -> bool:
        status = ask("acl/replication", reader.cluster.leader(secondary))
        return bool(status and status["Running"] and status["ReplicatedIndex"] >= policy["ModifyIndex"])

    # Consul: after an outage, ACL replication pauses for more than a minute.
    until("the secondary replicates", lambda: is_copied() and ask(f"acl/policy/{policy['ID']}", secondary[0]), 150)
