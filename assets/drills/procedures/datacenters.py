"""The procedures for several datacenters."""

from lab.cluster import until

from .. import kinds
from ..kinds import FEDERATE, REPLICATE, START
from ..reader import Reader
from ..testbed import CLIENT, FAR_SERVERS, SERVERS
from .procedure import (
    NEW_SERVERS,
    expect_registration,
    expect_replication,
    form,
    lose_servers,
    procedure,
    restart_in_turn,
)

LOSE_PRIMARY = "operations#lose-the-primary"
MOVE_PRIMARY = "operations#move-the-primary"
REMOVE_DATACENTER = "operations#remove-a-datacenter"
REQUESTS = "federation#requests"
RESET_ACLS = "operations#reset-a-secondarys-acls"


def restart_secondary(reader: Reader) -> None:
    reader.turn_to(FAR_SERVERS, [])
    restart_in_turn(reader)
    reader.turn_to(SERVERS, [CLIENT])


def expect_federation(reader: Reader) -> None:
    cluster = reader.cluster
    until("the secondary forwards a write", lambda: cluster.ask(f"kv/key?dc={cluster.datacenter}", FAR_SERVERS[0], "1"))
    expect_registration(reader, FAR_SERVERS[1])
    if reader.is_secured:
        expect_replication(reader)


@procedure(MOVE_PRIMARY, REPLICATE, restarts_client=True)
def move_primary(reader: Reader) -> None:
    kinds.form_secured(reader)
    kinds.add_secondary(reader)
    reader.workload.start()
    expect_replication(reader)
    reader.quote(MOVE_PRIMARY, "console datacenters")
    reader.follow(MOVE_PRIMARY, before="REPLICATION_TOKEN")
    restart_secondary(reader)
    reader.follow(MOVE_PRIMARY, "REPLICATION_TOKEN")
    restart_in_turn(reader)
    expect_replication(reader, primary=FAR_SERVERS[0], secondary=SERVERS)


@procedure(RESET_ACLS, restarts_client=True)
def follow_empty_primary(reader: Reader) -> None:
    cluster = reader.cluster
    kinds.form_secured(reader)
    kinds.add_secondary(reader)
    expect_replication(reader)
    reader.workload.start(*FAR_SERVERS[:2])
    old_token = cluster.management_token()

    lose_servers(reader)
    reader.follow(NEW_SERVERS, before="bootstrap.snap")
    reader.turn_to(SERVERS, [])
    reader.follow(START, "systemctl enable", before="console wait")
    kinds.secure(reader, "acl bootstrap")
    new_token = cluster.management_token()

    kinds.give_replication_token(reader)
    reader.use_token(old_token)
    restart_secondary(reader)
    reader.use_token(new_token)
    reader.follow(FEDERATE, "join -wan", before="set-agent-token")
    leader = cluster.leader(FAR_SERVERS)

    def is_refusing() -> bool:
        return b"acl-replication-reset" in cluster.request("acl/replication", leader, None, old_token)[1]

    until("the secondary refuses", is_refusing)
    reader.places["the leader of the secondary"] = [leader]
    reader.follow(RESET_ACLS)
    expect_replication(reader)


@procedure(LOSE_PRIMARY, NEW_SERVERS)
def lose_primary(reader: Reader) -> None:
    kinds.form(reader)
    kinds.add_secondary(reader)
    reader.workload.start()
    lose_servers(reader)
    reader.follow(NEW_SERVERS)
    reader.follow(LOSE_PRIMARY)
    expect_federation(reader)


@procedure(REMOVE_DATACENTER)
def remove_datacenter(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader)
    kinds.add_secondary(reader)
    reader.turn_to(FAR_SERVERS, [])
    *leaving, gone = FAR_SERVERS
    reader.places["each server of the secondary in turn"] = leaving
    reader.follow(REMOVE_DATACENTER, before="force-leave")
    cluster.stop(gone)
    reader.words |= {"NODE": gone, "DATACENTER": cluster.far_datacenter}
    reader.follow(REMOVE_DATACENTER, "force-leave")
    until("one datacenter is left", lambda: reader.quote(REMOVE_DATACENTER, "agent ").split() == [cluster.datacenter])


@procedure(FEDERATE, REQUESTS)
def federate(reader: Reader) -> None:
    form(reader)
    reader.shell(CLIENT, "agent services register -name=web")
    kinds.add_secondary(reader)
    expect_federation(reader)
    reader.follow(REQUESTS)
