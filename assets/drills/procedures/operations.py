"""The procedures of operations.md for one datacenter, and those of backups.md and upgrades.md."""

import time
from collections.abc import Sequence

from lab.cluster import until

from .. import kinds
from ..differences import FREQUENT_SNAPSHOTS, PLANTED_KEY, RIGHT_VALUE, plant_difference
from ..kinds import START
from ..reader import Kind, Reader, expect
from ..testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS
from .procedure import (
    ADD,
    BACKUP,
    BY_HAND,
    NEW_SERVERS,
    UPGRADE,
    add_server,
    expect_no_snapshot_left,
    expect_registration,
    form,
    lose_servers,
    procedure,
    restart_in_turn,
)

ANOTHER_DISK = "backups#on-another-disk"
DOWNGRADE_ALL = "upgrades#downgrade-a-cluster"
DOWNGRADE_ONE = "upgrades#downgrade-one-server"
FROM_OUTSIDE = "backups#from-outside"
INSPECT = "operations#operations"
METRICS = "operations#metrics"
NO_MAJORITY = "operations#no-majority-agrees"
OUTVOTED = "operations#one-server-differs-from-the-majority"
REBUILD = "operations#rebuild-a-server"
RECOVER = "operations#recover-a-lost-quorum"
REMOVE = "operations#remove-a-server"
REMOVE_FAILED = "operations#remove-a-failed-server"
SCHEDULE = "backups#on-the-servers"

STATSD = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 8125))
while True:
    print(server.recv(2000), flush=True)
"""


@procedure(UPGRADE, DOWNGRADE_ONE, restarts_client=True)
def upgrade(reader: Reader) -> None:
    cluster = reader.cluster
    cluster.install_version(is_earlier=True)
    form(reader)
    cluster.install_version(is_earlier=False)
    reader.take_on("n2", reader.steps(UPGRADE)[0])
    cluster.install_version(is_earlier=True)
    reader.places["the server that goes back"] = ["n2"]
    reader.follow(DOWNGRADE_ONE)
    cluster.install_version(is_earlier=False)
    restart_in_turn(reader)
    reader.quote(UPGRADE, "agent members")
    until("each server has a vote", lambda: cluster.raft_voters(CLIENT) == set(SERVERS))


@procedure(DOWNGRADE_ALL)
def downgrade(reader: Reader) -> None:
    form(reader)
    reader.find_leader()
    with reader.replacing({"--now consul": "--now quorate", "consul": "agent"}):
        reader.follow(BY_HAND)
    for host in SERVERS:
        reader.shell(host, f"rm -rf {reader.data_dir(host)}/{{format,registrations}}")
    reader.cluster.install_version(is_earlier=True)
    reader.places["the host with the snapshot"] = reader.places["the leader"]
    reader.places["each new server"] = []
    reader.follow(NEW_SERVERS)
    expect_registration(reader, "n2")


@procedure(NEW_SERVERS)
def restore_on_new_servers(reader: Reader) -> None:
    """One server keeps its host and its data, and two get new hosts."""
    form(reader)
    lose_servers(reader, SERVERS[1:])
    reader.follow(NEW_SERVERS)
    expect_registration(reader, "n3")
    expect_no_snapshot_left(reader)


@procedure(RECOVER, ADD)
def recover_quorum(reader: Reader) -> None:
    form(reader)
    with reader.workload.announced_loss():
        time.sleep(0.5)
        for host in SERVERS[1:]:
            reader.cluster.stop(host)
    reader.places |= {"each remaining server": ["n1"], "a remaining server": ["n1"]}
    reader.follow(RECOVER, before="console status")
    expect(reader.cluster.raft_voters("n1") == {"n1"}, "a lost server has a vote")
    reader.shell("n1", "if console status; then false; fi")
    for host in FAR_SERVERS[:2]:
        add_server(reader, host)
    reader.follow(RECOVER, "console status")
    expect(reader.cluster.raft_voters("n1") == {"n1", *FAR_SERVERS[:2]}, "the cluster lacks a voter")


@procedure(REBUILD)
def correct_recovery(reader: Reader) -> None:
    """Two servers elect a leader with a list that lacks the third."""
    form(reader)
    with reader.workload.announced_loss():
        time.sleep(0.5)
        for host in SERVERS:
            reader.cluster.stop(host)
    reader.places |= {"each remaining server": SERVERS[:2], "the server to rebuild": SERVERS[2:]}
    both = ", ".join(f'"{reader.words[it]}:8300"' for it in ("10.0.0.11", "10.0.0.12"))
    with reader.replacing({'"10.0.0.11:8300"': both}):
        reader.follow(RECOVER, before="console status")
    reader.quote(RECOVER, "agent operator")
    reader.follow(REBUILD)
    expect(reader.cluster.raft_voters(CLIENT) == set(SERVERS), "the cluster lacks a voter")


@procedure(ADD, REMOVE, REMOVE_FAILED)
def replace_server(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader)
    leader = cluster.leader()
    stays, dies = cluster.followers()
    new = FAR_SERVERS[0]
    add_server(reader, new)
    expect_registration(reader, new)
    reader.places |= {"the server that goes": [leader], "a remaining server": [stays]}
    reader.follow(REMOVE)
    expect(cluster.raft_voters(CLIENT) == {stays, dies, new}, "the server was not replaced")
    cluster.stop(dies)
    with reader.replacing({"NODE": dies}):
        reader.follow(REMOVE_FAILED)
    until(
        "the dead server is removed before autopilot does it", lambda: cluster.raft_voters(CLIENT) == {stays, new}, 25
    )


def form_with_differences(reader: Reader, hosts: Sequence[str]) -> None:
    cluster = reader.cluster
    kinds.form(reader, FREQUENT_SNAPSHOTS)
    reader.workload.start()
    plant_difference(cluster, {it: cluster.path(it, reader.data_dir(it)) for it in hosts})
    until("the difference is logged", lambda: all("state differs" in cluster.log(it) for it in hosts))


def is_quarantined(reader: Reader, host: str) -> bool:
    return reader.cluster.path(host, f"{reader.data_dir(host)}/raft/quarantine").exists()


def expect_equal_replicas(reader: Reader) -> None:
    def is_right(host: str) -> bool:
        value = reader.cluster.ask(f"{PLANTED_KEY}?stale&raw", host)
        return str(value) == RIGHT_VALUE and not is_quarantined(reader, host)

    until("each server has the right value", lambda: all(map(is_right, SERVERS)))


@procedure(OUTVOTED, REBUILD)
def rebuild_outvoted_server(reader: Reader) -> None:
    form_with_differences(reader, ["n3"])
    until("the server is in quarantine", lambda: is_quarantined(reader, "n3"))
    reader.places |= {"the server that differs": ["n3"], "the server to rebuild": ["n3"]}
    reader.follow(OUTVOTED)
    reader.follow(REBUILD)
    expect_equal_replicas(reader)
    expect_registration(reader, "n3")


@procedure(NO_MAJORITY)
def restore_without_majority(reader: Reader) -> None:
    form_with_differences(reader, ["n2", "n3"])
    reader.words["FILE"] = "own.snap"
    with reader.workload.announced_loss():
        time.sleep(0.5)
        values = set()
        for host in SERVERS:
            reader.quote(NO_MAJORITY, "agent snapshot save", host)
            records = reader.quote(NO_MAJORITY, "agent snapshot decode", host).splitlines()
            values |= {it for it in records if '"planted"' in it}
        expect(len(values) == len(SERVERS), "the files do not show the difference")
        reader.quote(NO_MAJORITY, "agent snapshot restore", "n1")
    expect_equal_replicas(reader)


@procedure(SCHEDULE, ANOTHER_DISK, restarts_client=True)
def back_up_on_schedule(reader: Reader) -> None:
    form(reader)
    shipped = "/var/lib/quorate/shipped.snap"
    reader.words |= {"aws s3 cp": "cp", "s3://example-backups/": shipped}
    for section in SCHEDULE, ANOTHER_DISK:
        reader.follow(section, before="until")
        restart_in_turn(reader)
        reader.find_leader()
        reader.follow(section, "until")
    reader.shell(reader.places["the leader"][0], f"until agent snapshot inspect {shipped}; do sleep 1; done")


@procedure(BACKUP, FROM_OUTSIDE)
def back_up_and_restore(reader: Reader) -> None:
    form(reader)
    with reader.workload.announced_loss():
        reader.follow(BACKUP)
    reader.quote(BACKUP, "agent kv")
    reader.follow(FROM_OUTSIDE, before="--interval")
    reader.shell(OPERATOR, "agent snapshot inspect quorate-*.snap")
    [schedule] = reader.steps(FROM_OUTSIDE, "--interval")
    has_saved = "until ls backups/*-schedule.snap; do kill -0 $!; sleep 1; done"
    reader.shell(CLIENT, f"set -m\n({schedule.text}) &\n{has_saved}\nkill -- -$!")
    reader.done.add(schedule)


@procedure(START, on=[Kind.FRESH, Kind.SECURED])
def start_cluster(reader: Reader) -> None:
    form(reader)
    expect(reader.cluster.raft_voters(CLIENT) == set(SERVERS), "the cluster lacks a voter")


@procedure(INSPECT, METRICS, restarts_client=True)
def inspect_and_send_metrics(reader: Reader) -> None:
    form(reader)
    reader.cluster.settle()
    reader.words |= {"srv-2": "n2", "srv-3": "n3"}
    reader.quote(INSPECT, "agent operator")
    reader.quote(INSPECT, "agent members")
    reader.quote(INSPECT, "console status")
    reader.quote(INSPECT, "console impact", code=3)
    reader.follow(METRICS)
    restart_in_turn(reader)
    reader.cluster.spawn("statsd", "n1", ["python3", "-c", STATSD])
    until("a metric arrives", lambda: "consul." in reader.cluster.log("statsd"))
