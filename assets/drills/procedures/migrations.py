"""The procedures of migrate.md. The kind of host says what the Consul cluster has been through."""

from lab.credentials import secret

from .. import kinds
from ..kinds import CLIENTS, GO_BACK, MIGRATE, PREPARE, REHEARSE
from ..reader import Kind, Reader, expect
from ..testbed import CLIENT, FAR_SERVERS, OPERATOR
from .procedure import BY_HAND, NEW_SERVERS, expect_no_snapshot_left, expect_registration, expect_replication, procedure


@procedure(MIGRATE, on=[Kind.SECURED], is_quick=False)
def migrate_primary(reader: Reader) -> None:
    kinds.form_consul_federation(reader)
    reader.workload.start()
    kinds.migrate_servers(reader)
    expect_replication(reader)


@procedure(MIGRATE, on=[Kind.SECURED], is_quick=False)
def migrate_secondary(reader: Reader) -> None:
    kinds.form_consul_federation(reader)
    reader.turn_to(FAR_SERVERS, [OPERATOR])
    reader.workload.start(OPERATOR, FAR_SERVERS[0])
    kinds.migrate_servers(reader)
    expect_replication(reader)


@procedure(REHEARSE, PREPARE, MIGRATE, GO_BACK)
def migrate(reader: Reader) -> None:
    kinds.form_consul(reader)
    reader.workload.start()
    kinds.migrate_servers(reader)
    expect_no_snapshot_left(reader)
    reader.workload.await_progress()
    kinds.run_migration(reader, GO_BACK)
    consuls_log = reader.cluster.path("n1", f"{reader.cluster.consul_data_dir}/raft/raft.db")
    expect(consuls_log.exists(), "the servers are not Consul's")


@procedure(PREPARE, BY_HAND, NEW_SERVERS)
def migrate_by_hand(reader: Reader) -> None:
    cluster = reader.cluster
    is_secured = reader.kind is Kind.SECURED
    kinds.form_consul(
        reader, {"acl": {"enable_token_persistence": True, "tokens": {"agent": None}}} if is_secured else {}
    )
    if is_secured:
        for host in reader.places["each server"]:
            reader.shell(host, f"consul acl set-agent-token agent {secret(host)}")
    reader.shell("n2", "consul services register -name=web")
    reader.workload.start()
    reader.follow(PREPARE)
    reader.find_leader()
    reader.follow(BY_HAND)
    reader.places["the host with the snapshot"] = reader.places["the leader"]
    reader.follow(NEW_SERVERS)
    expect_registration(reader, "n2")
    expect(cluster.ask("agent/service/web", "n2"), "the service of a server is gone")


@procedure(PREPARE, CLIENTS, restarts_client=True)
def migrate_client_first(reader: Reader) -> None:
    kinds.form_consul(reader)
    reader.shell(CLIENT, "consul services register -name=web")
    reader.workload.start()
    reader.follow(PREPARE)
    reader.follow(CLIENTS)
    expect_registration(reader, CLIENT)
    expect(reader.cluster.ask("agent/service/web", CLIENT), "the service of the client is gone")
