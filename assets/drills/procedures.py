"""For each procedure of the manual: the cluster before it, what its prose asks for, and what must hold after it.

The commands are those of the pages. The slowest procedures come first.
"""

import json
import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from lab.cluster import until
from lab.credentials import GOSSIP_KEY, ROTATED_KEY, TOKEN, secret
from lab.hosts import address
from lab.issuer import Issuer
from lab.launcher import Settings

from .differences import FREQUENT_SNAPSHOTS, PLANTED_KEY, RIGHT_VALUE, plant_difference
from .installation import DATA_DIR, TLS_FILES
from .reader import Reader, expect
from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS

AGENTS = (*SERVERS, CLIENT)
NO_MANAGEMENT_TOKEN = {"acl": {"tokens": {"master": None}}}

BY_HAND = "migrate#by-hand"
GO_BACK = "migrate#go-back"
MIGRATE = "migrate#migrate"
REHEARSE = "migrate#rehearse"
ADD = "operations#add-remove-and-replace-servers"
BACKUP = "operations#back-up-and-restore"
FEDERATE = "operations#federate"
LOSE_PRIMARY = "operations#lose-the-primary"
MOVE_PRIMARY = "operations#move-the-primary"
NEW_SERVERS = "operations#restore-on-new-servers"
NO_MAJORITY = "operations#no-majority-agrees"
OUTVOTED = "operations#one-server-differs-from-the-majority"
RECOVER = "operations#recover-a-lost-quorum"
REMOVE_DATACENTER = "operations#remove-a-datacenter"
START = "operations#start-a-cluster"
UPGRADE = "operations#upgrade"
ACLS = "security#acls"
AUTO_ENCRYPT = "security#certificates-from-the-servers"
CERTIFICATES = "security#certificates"
ROTATE_KEY = "security#rotate-the-gossip-key"
RUNNING = "security#a-running-cluster"
SECURE = "security#secure-a-cluster"
SWITCH_TO_TLS = "security#switch-to-tls"
DOWNGRADE_ONE = "upgrades#downgrade-one-server"
EARLIER_VERSION = "upgrades#restore-with-an-earlier-version"

FILE_SERVER = """
import http.server, os, socketserver, sys
os.chdir(sys.argv[1])
socketserver.TCPServer(("", 80), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
STATSD = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 8125))
while True:
    print(server.recv(2000), flush=True)
"""

Script = Callable[[Reader], None]


@dataclass(frozen=True)
class Procedure:
    name: str
    run: Script
    # The sections of the manual whose steps the procedure must all take.
    sections: Sequence[str]
    is_quick: bool
    # Whether the procedure restarts the client. The manual then promises only the locks of sessions without node
    # checks.
    restarts_client: bool
    # Whether the manual announces that locks may be lost.
    may_lose_lock: bool


PROCEDURES: list[Procedure] = []


def procedure(
    *sections: str, is_quick: bool = True, restarts_client: bool = False, may_lose_lock: bool = False
) -> Callable[[Script], Script]:
    def register(run: Script) -> Script:
        name = run.__name__.replace("_", "-")
        PROCEDURES.append(Procedure(name, run, sections, is_quick, restarts_client, may_lose_lock))
        return run

    return register


def form(reader: Reader, common: Settings | None = None, **of_hosts: Settings) -> None:
    reader.cluster.form(common, **of_hosts)
    reader.cluster.rotate_keyring()
    reader.workload.start()


def form_federation(reader: Reader) -> None:
    reader.cluster.federate(far={"addresses": {"https": "0.0.0.0"}})
    reader.cluster.settle(FAR_SERVERS[0])
    reader.cluster.rotate_keyring()


def form_unprotected(reader: Reader) -> None:
    reader.cluster.is_open = True
    reader.use_token("")
    reader.cluster.form({"client_addr": None})
    reader.workload.start()


def restart_in_turn(reader: Reader) -> None:
    reader.find_leader()
    reader.follow(UPGRADE)


def restore(reader: Reader) -> None:
    reader.follow(NEW_SERVERS)


def restore_behind_fence(reader: Reader, first: str = "") -> None:
    reader.follow(EARLIER_VERSION, first, before="snapshot restore")
    # A person is slower than a script, so the applications get time to find the empty cluster.
    time.sleep(3)
    reader.follow(EARLIER_VERSION, "snapshot restore")


def expect_replication(reader: Reader, primary: str = "n1", secondary: Sequence[str] = FAR_SERVERS) -> None:
    ask = reader.cluster.ask
    name = f"probe-{time.monotonic_ns()}"
    policy = until("the primary takes a policy", lambda: ask("acl/policy", primary, {"Name": name}))

    def is_copied() -> bool:
        status = ask("acl/replication", reader.cluster.leader(secondary))
        return bool(status and status["Running"] and status["ReplicatedIndex"] >= policy["ModifyIndex"])

    # Consul: after an outage, ACL replication pauses for more than a minute.
    until("the secondary replicates", lambda: is_copied() and ask(f"acl/policy/{policy['ID']}", secondary[0]), 150)


def expect_registration(reader: Reader, host: str) -> None:
    """Checks that an agent has a valid token and a server, by having it change the metadata of its node."""
    mark = str(time.monotonic_ns())
    reader.cluster.reconfigure([host], {"node_meta": {"mark": mark}})
    reader.shell(host, "until agent reload; do sleep 1; done")
    until(f"{host} writes its node", lambda: reader.cluster.ask(f"catalog/nodes?node-meta=mark:{mark}"))


def expect_secured(reader: Reader) -> None:
    for host in AGENTS:
        expect_registration(reader, host)
        own = reader.cluster.ask("agent/self", host)
        expect(own["Config"]["Datacenter"] == reader.cluster.datacenter, f"{host} is in another datacenter")
        expect(own["Stats"]["serf_lan"]["encrypted"] == "true", f"{host} has no gossip key")
        reader.shell(host, "CONSUL_HTTP_TOKEN= agent kv put anonymous 1 2>&1 | grep 403")


def move_in(reader: Reader) -> None:
    """Follows the manual's migration from Consul. The console uses HTTPS, since the lab's `ssh` has no tunnels."""
    files = reader.cluster.directory
    tls = f"--ca-file {files}/ca.pem --client-cert {files}/operator.pem --client-key {files}/operator.pem.key"
    https = f"https://{address(reader.places['a server'][0])}:8501 {tls} --send-token --yes"
    reader.words |= {"ssh://root@10.0.0.11 --ssh-servers": https, "/opt/consul": DATA_DIR, "consul.d": "quorate"}
    reader.places["your machine"] = [OPERATOR]
    reader.follow(REHEARSE)
    reader.follow(MIGRATE)
    expect(all(reader.cluster.ask("status/bootstrap", it) for it in reader.places["each server"]), "Consul still runs")


@procedure(MIGRATE, is_quick=False)
def migrate_primary(reader: Reader) -> None:
    reader.cluster.enable("consul", [*AGENTS, *FAR_SERVERS])
    form_federation(reader)
    reader.workload.start()
    move_in(reader)
    expect_replication(reader)


@procedure(MIGRATE, is_quick=False)
def migrate_secondary(reader: Reader) -> None:
    cluster = reader.cluster
    cluster.enable("consul", [*AGENTS, OPERATOR, *FAR_SERVERS])
    form_federation(reader)
    joins = [address(it) for it in FAR_SERVERS]
    cluster.configure(OPERATOR, {"datacenter": cluster.far_datacenter, "retry_join": joins, "encrypt": ROTATED_KEY})
    cluster.start(OPERATOR)
    reader.turn_to(FAR_SERVERS, [OPERATOR])
    reader.workload.start(OPERATOR, FAR_SERVERS[0])
    move_in(reader)
    expect_replication(reader)


@procedure(BY_HAND, NEW_SERVERS)
def migrate_by_hand(reader: Reader) -> None:
    cluster = reader.cluster
    cluster.enable("consul", AGENTS)
    form(reader, n2={"acl": {"enable_token_persistence": True, "tokens": {"agent": None}}})
    reader.shell("n2", f"consul acl set-agent-token agent {secret('n2')}; consul services register -name=web")
    reader.find_leader()
    reader.follow(BY_HAND)
    restore(reader)
    expect_registration(reader, "n2")
    expect(cluster.ask("agent/service/web", "n2"), "the service of a server is gone")


def stop_and_save(reader: Reader) -> None:
    """Takes the steps of the manual's migration by hand on Quorate's servers instead of Consul's."""
    words = reader.words
    reader.words = words | {"--now consul": "--now quorate", "consul": "agent"}
    reader.find_leader()
    reader.follow(BY_HAND)
    reader.words = words


@procedure(REHEARSE, MIGRATE, GO_BACK)
def migrate(reader: Reader) -> None:
    reader.cluster.enable("consul", AGENTS)
    form(reader)
    move_in(reader)
    reader.workload.await_progress()
    reader.follow(GO_BACK)
    expect(reader.cluster.path("n1", f"{DATA_DIR}/raft/raft.db").exists(), "the servers are not Consul's")


@procedure(RUNNING, restarts_client=True)
def secure_running(reader: Reader) -> None:
    form_unprotected(reader)
    reader.follow(SECURE, before="systemctl restart")
    for step in reader.steps(RUNNING):
        if "rm " in step.text:
            reader.follow(SECURE, "acl bootstrap")
        reader.take(step)
        restart_in_turn(reader)
    expect_secured(reader)


@procedure(MOVE_PRIMARY, restarts_client=True)
def move_primary(reader: Reader) -> None:
    form_federation(reader)
    reader.workload.start()
    expect_replication(reader)
    reader.quote(MOVE_PRIMARY, "console datacenters")
    reader.follow(MOVE_PRIMARY, before="REPLICATION_TOKEN")
    reader.turn_to(FAR_SERVERS, [])
    restart_in_turn(reader)
    reader.turn_to(SERVERS, [CLIENT])
    reader.follow(MOVE_PRIMARY, "REPLICATION_TOKEN")
    restart_in_turn(reader)
    expect_replication(reader, primary=FAR_SERVERS[0], secondary=SERVERS)


def lose_servers(reader: Reader) -> None:
    with reader.workload.announced_loss():
        reader.shell("n1", "agent snapshot save backup.snap")
        reader.cluster.lose(SERVERS)
    reader.cluster.reconfigure(SERVERS, {"encrypt": ROTATED_KEY})


@procedure(NEW_SERVERS)
def lose_primary(reader: Reader) -> None:
    form_federation(reader)
    reader.workload.start()
    lose_servers(reader)
    restore(reader)
    reader.follow(FEDERATE)
    expect_replication(reader)


@procedure(NEW_SERVERS)
def restore_on_new_servers(reader: Reader) -> None:
    """Restores a backup on three servers: one keeps its data, one only its node ID, and one nothing."""
    cluster = reader.cluster
    form(reader)
    with reader.workload.announced_loss():
        reader.shell("n1", "agent snapshot save backup.snap")
        cluster.stop("n1")
        cluster.lose(["n2", "n3"])
    cluster.path("n3", f"{DATA_DIR}/node-id").unlink()
    cluster.reconfigure(["n2", "n3"], {"encrypt": ROTATED_KEY})
    restore(reader)
    expect_registration(reader, "n3")


@procedure(LOSE_PRIMARY)
def follow_empty_primary(reader: Reader) -> None:
    cluster = reader.cluster
    form_federation(reader)
    expect_replication(reader)
    reader.workload.start(*FAR_SERVERS[:2])
    cluster.lose(SERVERS)
    cluster.reconfigure(SERVERS, {"encrypt": ROTATED_KEY, "retry_join_wan": [address(FAR_SERVERS[0])]})
    for host in SERVERS:
        cluster.start(host)
    cluster.issue_tokens()
    leader = cluster.leader(FAR_SERVERS)
    until("the secondary refuses", lambda: "acl-replication-reset" in str(cluster.ask("acl/replication", leader)))
    reader.places["the leader of the secondary"] = [leader]
    reader.follow(LOSE_PRIMARY)
    expect_replication(reader)


@procedure(REMOVE_DATACENTER)
def remove_datacenter(reader: Reader) -> None:
    cluster = reader.cluster
    form_federation(reader)
    reader.workload.start()
    reader.turn_to(FAR_SERVERS, [])
    *leaving, gone = FAR_SERVERS
    reader.places["each server of the secondary in turn"] = leaving
    reader.follow(REMOVE_DATACENTER, before="force-leave")
    cluster.stop(gone)
    reader.words |= {"NODE": gone, "DATACENTER": cluster.far_datacenter}
    reader.follow(REMOVE_DATACENTER, "force-leave")
    until("one datacenter is left", lambda: cluster.ask("catalog/datacenters") == [cluster.datacenter])


@procedure(FEDERATE, "federation#acls", "federation#requests")
def federate(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader, n4={"services": [{"name": "web"}]})
    own: Settings = {"server": True, "bootstrap_expect": 3, "datacenter": cluster.far_datacenter}
    own |= {"retry_join": [address(it) for it in FAR_SERVERS], "encrypt": ROTATED_KEY, "primary_datacenter": None}
    own["acl"] = {"enabled": None, "enable_token_replication": None, "tokens": {"replication": None}}
    shutil.copy(cluster.directory / "ca.pem", cluster.work / "consul-agent-ca.pem")
    shutil.copy(cluster.directory / "ca.pem.key", cluster.work / "consul-agent-ca-key.pem")
    reader.quote(FEDERATE, "agent tls cert create")
    pair = cluster.work / f"{cluster.far_datacenter}-server-consul-0"
    reader.follow("federation#acls")
    for host in FAR_SERVERS:
        cluster.configure(host, own | {"cert_file": f"{pair}.pem", "key_file": f"{pair}-key.pem"})
        cluster.start(host)
    cluster.leader(FAR_SERVERS)
    reader.follow(FEDERATE)
    expect_replication(reader)
    cluster.ask("kv/key", body="1")
    reader.follow("federation#requests")


@procedure(UPGRADE, DOWNGRADE_ONE, restarts_client=True)
def upgrade(reader: Reader) -> None:
    cluster = reader.cluster
    cluster.units["quorate"] = reader.earlier_agent
    form(reader)
    cluster.units["quorate"] = cluster.agent
    reader.take_on("n2", reader.steps(UPGRADE)[0])
    cluster.units["quorate"] = reader.earlier_agent
    reader.places["the server that goes back"] = ["n2"]
    reader.follow(DOWNGRADE_ONE)
    cluster.units["quorate"] = cluster.agent
    restart_in_turn(reader)
    until("each server has a vote", lambda: cluster.raft_voters(CLIENT) == set(SERVERS))


@procedure(EARLIER_VERSION)
def downgrade(reader: Reader) -> None:
    form(reader)
    stop_and_save(reader)
    for host in SERVERS:
        reader.shell(host, f"rm -rf {DATA_DIR}/{{format,registrations}}")
    reader.cluster.units["quorate"] = reader.earlier_agent
    restore_behind_fence(reader)


@procedure(ADD)
def replace_server(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader)
    cluster.configure(OPERATOR, {"server": True, "bootstrap_expect": 3, "encrypt": ROTATED_KEY})
    leader = cluster.leader()
    stays, dies = cluster.followers()
    reader.places |= {"the new server": [OPERATOR], "the server that goes": [leader]}
    reader.follow(ADD)
    expect(cluster.raft_voters(CLIENT) == {stays, dies, OPERATOR}, "the server was not replaced")
    cluster.stop(dies)
    reader.words["NODE"] = dies
    reader.quote(ADD, "agent force-leave", stays)
    left = {stays, OPERATOR}
    until("the dead server is removed before autopilot does it", lambda: cluster.raft_voters(CLIENT) == left, 25)


def form_with_differences(reader: Reader, hosts: Sequence[str]) -> None:
    cluster = reader.cluster
    form(reader, FREQUENT_SNAPSHOTS)
    plant_difference(cluster, {it: cluster.path(it, DATA_DIR) for it in hosts})
    until("the difference is logged", lambda: all("state differs" in cluster.log(it) for it in hosts))


def expect_equal_replicas(reader: Reader) -> None:
    cluster = reader.cluster

    def is_right(host: str) -> bool:
        is_quarantined = cluster.path(host, f"{DATA_DIR}/raft/quarantine").exists()
        return not is_quarantined and str(cluster.ask(f"{PLANTED_KEY}?stale&raw", host)) == RIGHT_VALUE

    until("each server has the right value", lambda: all(map(is_right, SERVERS)))


@procedure(OUTVOTED)
def rebuild_outvoted_server(reader: Reader) -> None:
    form_with_differences(reader, ["n3"])
    until("the server is in quarantine", reader.cluster.path("n3", f"{DATA_DIR}/raft/quarantine").exists)
    reader.places |= {"the server that differs": ["n3"], "the new server": ["n3"]}
    reader.follow(OUTVOTED)
    reader.cluster.reconfigure(["n3"], {"encrypt": ROTATED_KEY})
    reader.follow(ADD, before="agent leave")
    expect_equal_replicas(reader)


@procedure(NO_MAJORITY)
def restore_without_majority(reader: Reader) -> None:
    form_with_differences(reader, ["n2", "n3"])
    with reader.workload.announced_loss():
        time.sleep(0.5)
        values = set()
        for host in SERVERS:
            reader.words["FILE"] = f"{host}.snap"
            reader.quote(NO_MAJORITY, "agent snapshot save", host)
            records = reader.quote(NO_MAJORITY, "agent snapshot decode", host).splitlines()
            values |= {it for it in records if '"planted"' in it}
        expect(len(values) == len(SERVERS), "the files do not show the difference")
        reader.shell("n1", "agent snapshot restore n1.snap")
    expect_equal_replicas(reader)


@procedure(EARLIER_VERSION)
def lose_cluster(reader: Reader) -> None:
    form(reader)
    lose_servers(reader)
    reader.cluster.reconfigure(SERVERS, NO_MANAGEMENT_TOKEN)
    reader.follow(EARLIER_VERSION, before="join CLIENT")
    reader.cluster.leader()
    reader.quote(EARLIER_VERSION, "agent acl bootstrap")
    reader.use_token(reader.words["SECRETID"])
    restore_behind_fence(reader, "join CLIENT")
    reader.use_token(TOKEN)


@procedure(RECOVER)
def recover_quorum(reader: Reader) -> None:
    form(reader)
    with reader.workload.announced_loss():
        time.sleep(0.5)
        reader.cluster.lose(SERVERS[1:])
    reader.places |= {"each remaining server": ["n1"], "one remaining server": ["n1"]}
    reader.follow(RECOVER)
    expect(reader.cluster.raft_voters("n1") == {"n1"}, "a lost server has a vote")


@procedure(SECURE, restarts_client=True, may_lose_lock=True)
def secure(reader: Reader) -> None:
    form_unprotected(reader)
    reader.follow(SECURE)
    expect_secured(reader)


@procedure(restarts_client=True, may_lose_lock=True)
def secure_auto_encrypt(reader: Reader) -> None:
    form_unprotected(reader)
    reader.quote(AUTO_ENCRYPT, "agent secure init")
    reader.follow(SECURE, "scp")
    expect_secured(reader)


@procedure(AUTO_ENCRYPT, restarts_client=True)
def rotate_built_in_ca(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader)
    cluster.reconfigure([CLIENT], {"cert_file": None, "key_file": None})
    reader.follow(AUTO_ENCRYPT, before="set-config")
    restart_in_turn(reader)
    kept = cluster.path(CLIENT, f"{DATA_DIR}/auto-encrypt.json")
    until("the client has a certificate", kept.exists)
    first = kept.read_text()
    reader.follow(AUTO_ENCRYPT, "set-config")
    expect(len(cluster.ask("connect/ca/roots")["Roots"]) == 2, "there is no new root")
    until("the client renews its certificate", lambda: kept.read_text() != first)


@procedure(CERTIFICATES, SWITCH_TO_TLS, restarts_client=True)
def switch_to_tls(reader: Reader) -> None:
    form(reader, dict.fromkeys([*TLS_FILES, "verify_incoming", "verify_outgoing", "verify_server_hostname", "ports"]))
    reader.follow(CERTIFICATES)
    for host in AGENTS:
        for made, name in zip(("consul-agent-ca.pem", "PAIR.pem", "PAIR-key.pem"), TLS_FILES.values(), strict=True):
            installed = reader.cluster.path(host, f"/etc/quorate/tls/{name}")
            shutil.copyfile(reader.cluster.work / reader.filled(made, host), installed)
    for step in reader.steps(SWITCH_TO_TLS):
        reader.take(step)
        for host in AGENTS:
            reader.quote(SWITCH_TO_TLS, "agent reload", host)
        reader.workload.await_progress()
    restart_in_turn(reader)


@procedure("security#rotate-the-ca", restarts_client=True)
def rotate_ca(reader: Reader) -> None:
    form(reader)
    reader.follow(CERTIFICATES)
    reader.follow("security#rotate-the-ca")
    # The agents are restarted, because only new connections show whether the new certificates are accepted.
    restart_in_turn(reader)


@procedure(ROTATE_KEY, restarts_client=True)
def rotate_gossip_key(reader: Reader) -> None:
    cluster = reader.cluster
    cluster.form()
    cluster.await_pools()
    reader.workload.start()
    key = reader.quote(ROTATE_KEY, "agent keygen").strip()
    reader.words |= {"OLD_KEY": GOSSIP_KEY, "NEW_KEY": key}
    reader.follow(ROTATE_KEY)
    cluster.lose([CLIENT])
    cluster.start(CLIENT)
    reader.workload.await_progress()
    expect(all(list(it["Keys"]) == [key] for it in cluster.ask("operator/keyring")), "a keyring has another key")


@procedure(ACLS)
def bootstrap_acls(reader: Reader) -> None:
    cluster = reader.cluster
    reader.use_token("")
    reader.words["DEFAULT_TOKEN"] = secret("dns")
    reader.follow(ACLS, before="acl bootstrap")
    for host in SERVERS:
        cluster.configure(host, {"acl": None})
        cluster.start(host)
    cluster.leader()
    reader.follow(ACLS, "acl bootstrap", before="acl-bootstrap-reset")
    form(reader, {"acl": None})
    reader.find_leader()
    reader.follow(ACLS, "acl-bootstrap-reset")
    reader.use_token(reader.words["SECRETID"])
    expect_secured(reader)


@procedure("security#login")
def login(reader: Reader) -> None:
    cluster = reader.cluster
    form(reader)
    issuer = Issuer()
    (cluster.work / "keys").write_text(json.dumps(issuer.key_set()))
    (cluster.work / "job.jwt").write_text(issuer.sign({"aud": "consul.io", "project": "web"}))
    cluster.serve("issuer", OPERATOR, 80, ["python3", "-c", FILE_SERVER, str(cluster.work)])
    reader.words["https://ci.example.com"] = f"http://{address(OPERATOR)}"
    reader.follow("security#login")
    expect(cluster.ask("acl/tokens?authmethod=ci") == [], "the token of the login is left")


@procedure(BACKUP)
def back_up_and_restore(reader: Reader) -> None:
    form(reader)
    with reader.workload.announced_loss():
        reader.follow(BACKUP)
    reader.quote(BACKUP, "agent kv")


@procedure("operations#metrics")
def send_metrics(reader: Reader) -> None:
    reader.follow("operations#metrics")
    form(reader)
    reader.cluster.spawn("statsd", "n1", ["python3", "-c", STATSD])
    until("a metric arrives", lambda: "consul." in reader.cluster.log("statsd"))


@procedure(START, "operations#operations", "operations#what-autopilot-does")
def start_and_inspect(reader: Reader) -> None:
    cluster = reader.cluster
    step = reader.steps(START)[0]
    for host in SERVERS:
        cluster.configure(host, {})
        cluster.reconfigure(
            [host], dict.fromkeys(["server", "bootstrap_expect", "data_dir", "bind_addr", "retry_join"])
        )
        cluster.spawn(host, host, ["enter", "bash", "-c", reader.filled(step.text, host)])
    reader.done.append(step)
    form(reader)
    reader.words |= {"srv-2": "n2", "srv-3": "n3"}
    reader.quote("operations#operations", "agent ")
    reader.quote("operations#operations", "console status")
    reader.quote("operations#operations", "console impact", code=3)
    reader.quote("operations#what-autopilot-does", "agent ")
