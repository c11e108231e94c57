"""One function for each fault. A function plants its fault, and returns where the doctor is to be run."""

import base64
import glob
import json
import signal
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from lab.cluster import until
from lab.credentials import TOKEN, acl, certify, secret
from lab.hosts import address
from lab.issuer import Issuer

from .differences import FREQUENT_SNAPSHOTS, plant_difference
from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS, Testbed

KEEP_DEAD = {"autopilot": {"cleanup_dead_servers": False}}
# Settings with which an election of Consul's servers takes a second instead of ten.
QUICK = {"performance": {"raft_multiplier": 1}}
KEYS = [base64.b64encode(bytes([byte]) * 32).decode() for byte in (1, 2)]
SLOW_SYNC = ["strace", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"]


@dataclass(frozen=True)
class Fault:
    name: str
    rule: str
    plant: Callable[[Testbed], str]
    # A text that the doctor's finding must have in "SUBJECT: EVIDENCE".
    words: str
    # The reason why the fault cannot be planted on Consul's agents, if it cannot.
    only_ours: str = ""
    # The reason why the fault cannot be planted on Quorate agents, if it cannot.
    only_theirs: str = ""
    # Whether the cluster runs without ACLs and TLS: either the doctor needs the HTTP API of other agents to see the
    # fault, or the lack of protection is the fault.
    is_open: bool = False
    # Ends the fault. The finding must then stop being a warning.
    mend: Callable[[Testbed], object] | None = None

    def severity(self, findings: list[dict[str, Any]]) -> str | None:
        """Returns the severity of the fault's finding, which may be an effect of another one."""
        for finding in findings:
            for it in (finding, *finding.get("effects", [])):
                if it["id"] == self.rule and self.words in f"{it['subject']}: {it['evidence']}":
                    return str(it["severity"])
        return None


class Collector(Protocol):
    def __call__(self, rule: str, words: str = "", **more: Any) -> Callable[[Callable[[Testbed], str]], None]: ...


def collector(faults: list[Fault]) -> Collector:
    """Returns a decorator that registers a function as a fault in the list `faults`."""

    def decorator(rule: str, words: str = "", **more: Any) -> Callable[[Callable[[Testbed], str]], None]:
        return lambda plant: faults.append(Fault(plant.__name__.replace("_", "-"), rule, plant, words, **more))

    return decorator


FAULTS: list[Fault] = []
fault = collector(FAULTS)


def two_of_three(cluster: Testbed, settings: dict[str, object]) -> str:
    for host in SERVERS[:2]:
        cluster.configure(host, settings)
        cluster.start(host)
    return "n1"


@fault("bootstrap-waiting", "2 are here", is_open=True)
def server_missing(cluster: Testbed) -> str:
    return two_of_three(cluster, {})


@fault("bootstrap-waiting")
def server_missing_with_acls(cluster: Testbed) -> str:
    return two_of_three(cluster, {})


@fault("no-leader", "no quorum", is_open=True)
def majority_killed(cluster: Testbed) -> str:
    cluster.form()
    for host in SERVERS[1:]:
        cluster.stop(host)
    return "n1"


@fault("no-leader", "missing: n2, n3")
def majority_killed_at_a_client(cluster: Testbed) -> str:
    cluster.form()
    # Puts the console's token into the client's cache, since without a leader an agent knows only cached tokens.
    cluster.use("status")
    for host in SERVERS[1:]:
        cluster.stop(host)
    return "client"


def two_bootstraps(cluster: Testbed) -> str:
    return two_of_three(cluster, {"bootstrap": True, "bootstrap_expect": 0})


fault("two-leaders", is_open=True, only_theirs="the pools do not merge")(two_bootstraps)
fault("bootstrap-flag", "n1, n2", is_open=True, only_theirs="the pools do not merge")(two_bootstraps)
fault("server-of-another-cluster", "n2: ", is_open=True, only_ours="has no cluster ID")(two_bootstraps)


@fault("server-of-another-cluster", "of another cluster", is_open=True, only_ours="has no cluster ID")
def three_bootstraps(cluster: Testbed) -> str:
    for host in SERVERS:
        cluster.configure(host, {"bootstrap": True, "bootstrap_expect": 0})
        cluster.start(host)
    return "n1"


@fault("bootstrap-flag", "n1", is_open=True)
def bootstrap_left_on(cluster: Testbed) -> str:
    cluster.form({"bootstrap_expect": 0}, n1={"bootstrap": True})
    return "n1"


@fault("two-leaders", is_open=True, only_ours="has no peers.info.json")
def recovered_beside_a_quorum(cluster: Testbed) -> str:
    cluster.form()
    cluster.stop("n1")
    raft = cluster.directory / "n1/raft"
    peers = json.loads((raft / "peers.info.json").read_text())
    (raft / "peers.json").write_text(json.dumps([it for it in peers if it["address"] == f"{address('n1')}:8300"]))
    cluster.leader(SERVERS[1:])
    cluster.start("n1")
    return "n2"


@fault("no-known-servers")
def lone_client(cluster: Testbed) -> str:
    cluster.configure(CLIENT, {})
    cluster.start(CLIENT)
    return CLIENT


@fault("server-unreachable")
def server_cut_off(cluster: Testbed) -> str:
    cluster.form()
    lost, other = cluster.followers()
    cluster.lab.partition([[lost]])
    return other


@fault("server-unreachable", "no ")
def server_cut_off_with_acls(cluster: Testbed) -> str:
    cluster.form()
    lost, _ = cluster.followers()
    cluster.drop([lost], [*SERVERS, CLIENT])
    cluster.drop([*SERVERS, CLIENT], [lost])
    return lost


@fault("server-unreachable", "only its Raft port", is_open=True)
def raft_port_blocked(cluster: Testbed) -> str:
    cluster.form()
    lost, other = cluster.followers()
    cluster.drop(SERVERS, [lost], "ipproto tcp dport 8300")
    cluster.drop([lost], SERVERS, "ipproto tcp dport 8300")
    return other


@fault("server-unreachable", "one way only", is_open=True)
def leader_blocked_one_way(cluster: Testbed) -> str:
    cluster.form()
    leader = cluster.leader()
    cluster.drop(SERVERS, [leader], "ipproto tcp dport 8300")
    return leader


def follower_killed(cluster: Testbed) -> str:
    cluster.form(KEEP_DEAD)
    lost, other = cluster.followers()
    cluster.stop(lost)
    return other


fault("no-failure-tolerance", "2 of 3")(follower_killed)
fault("dead-raft-peer")(follower_killed)


@fault("member-failed", CLIENT)
def client_killed(cluster: Testbed) -> str:
    cluster.form()
    cluster.stop(CLIENT)
    return "n1"


@fault("state-differs", "n3: state differs from the majority's in kv", only_ours="they do not compare their states")
def value_changed_on_disk(cluster: Testbed) -> str:
    cluster.form(FREQUENT_SNAPSHOTS)
    plant_difference(cluster, {"n3": cluster.directory / "n3"})
    return CLIENT


@fault("even-voters")
def fourth_server(cluster: Testbed) -> str:
    cluster.form(n4={"server": True})
    return "n1"


def slow_follower(cluster: Testbed, delay: str) -> str:
    cluster.form()
    slow, other = cluster.followers()
    cluster.stop(slow, signal.SIGTERM)
    cluster.start(slow, [*SLOW_SYNC, f"inject=fsync,fdatasync:delay_enter={delay}"])
    cluster.write(pause=0.005)
    return other if cluster.is_open else slow


@fault("slow-disk")
def slow_syncs(cluster: Testbed) -> str:
    return slow_follower(cluster, "150ms")


@fault("follower-lagging", is_open=True)
def very_slow_syncs(cluster: Testbed) -> str:
    return slow_follower(cluster, "2s")


@fault("membership-mismatch", "missing in the catalog")
def member_deregistered(cluster: Testbed) -> str:
    cluster.form()
    # Consul 1.8.7: a client changes its tag `acls` after its start, and the leader registers it again.
    until("all have the final tags", lambda: all(it["Tags"]["acls"] == "1" for it in cluster.ask("agent/members")))
    time.sleep(4)
    cluster.ask("catalog/deregister", body={"Node": CLIENT})
    return "n1"


@fault("duplicate-identity", "two agents have this name", is_open=True)
def name_used_twice(cluster: Testbed) -> str:
    cluster.form()
    cluster.configure(OPERATOR, {"node_name": CLIENT})
    cluster.start(OPERATOR)
    cluster.console_flags = ["--addr", address(OPERATOR)]
    return "n1"


def blocked_by_acls(cluster: Testbed) -> None:
    cluster.form(n4={"acl": {"tokens": {"agent": None}}, "services": [{"name": "web", "port": 80, "token": ""}]})


@fault("service-not-synced", "ACLs block")
def service_without_token(cluster: Testbed) -> str:
    blocked_by_acls(cluster)
    return CLIENT


@fault("node-not-synced", CLIENT)
def agent_without_token(cluster: Testbed) -> str:
    blocked_by_acls(cluster)
    return "n1"


@fault("orphaned-catalog-entry", "ghost")
def node_without_agent(cluster: Testbed) -> str:
    cluster.form()
    cluster.ask("catalog/register", body={"Node": "ghost", "Address": "172.20.20.99", "Service": {"Service": "web"}})
    return "n1"


@fault("disk-nearly-full", "n3", only_theirs="they measure their data directory")
def root_nearly_full(cluster: Testbed) -> str:
    root = cluster.directory / "root"
    root.mkdir()
    script = f"""mount -t tmpfs -o size=10m none {root} && cd {root} && fallocate -l 9700k filler
        for it in /*; do [ -d $it ] && mkdir .$it && mount --rbind $it .$it; done
        exec chroot . "$@" """
    cluster.configure("n3", {})
    cluster.start("n3", ["unshare", "--mount", "sh", "-c", script, "sh"])
    cluster.form()
    return "n3"


NO_CONDITIONS = "they keep no conditions"
# The doctor runs at this server, from where it cannot reach the client's HTTP API on the client's loopback.
UNSEEN_CLIENT = "n1"


@fault("disk-nearly-full", "n3: its disk is full", only_ours=NO_CONDITIONS)
def data_directory_full(cluster: Testbed) -> str:
    data = cluster.directory / "n3"
    data.mkdir(exist_ok=True)
    fill = cluster.directory / "fill"
    script = f"""mount -t tmpfs -o size=400m none {data} || exit
        (until [ -e {fill} ]; do sleep 1; done; fallocate -l $(df -B1 --output=avail {data} | tail -1) {data}/filler) &
        exec "$@" """
    cluster.configure("n3", {})
    cluster.start("n3", ["unshare", "--mount", "sh", "-c", script, "sh"])
    cluster.form()
    fill.touch()
    return "n1"


@fault("path-failed", f"{CLIENT}: requests to the servers fail", only_ours=NO_CONDITIONS)
def unseen_client_cut_off(cluster: Testbed) -> str:
    cluster.form()
    cluster.drop([CLIENT], SERVERS, "ipproto tcp dport 8300")
    return UNSEEN_CLIENT


@fault("service-not-synced", "service web", only_ours=NO_CONDITIONS)
def service_token_unknown(cluster: Testbed) -> str:
    cluster.form(n4={"services": [{"name": "web", "token": secret("never issued")}]})
    return UNSEEN_CLIENT


@fault("rate-limit", "limits.rpc_rate", only_ours=NO_CONDITIONS)
def unseen_client_at_its_rate(cluster: Testbed) -> str:
    cluster.form(n4={"limits": {"rpc_rate": 5, "rpc_max_burst": 50}})
    cluster.write(pause=0.02)
    return UNSEEN_CLIENT


@fault("descriptors-near-limit", CLIENT, only_ours=NO_CONDITIONS)
def unseen_client_out_of_files(cluster: Testbed) -> str:
    cluster.configure(CLIENT, {"limits": {"http_max_conns_per_client": 900}})
    cluster.start(CLIENT, ["prlimit", "--nofile=1000:1000"])
    cluster.form()
    connect = "socket.create_connection(('127.0.0.1', 8500), source_address=(f'127.0.0.{it % 9 + 1}', 0))"
    hold = f"import socket, time; held = [{connect} for it in range(1000)]; time.sleep(99)"
    cluster.spawn("holder", CLIENT, ["python3", "-c", hold])
    return UNSEEN_CLIENT


@fault("descriptors-near-limit", CLIENT)
def connections_held(cluster: Testbed) -> str:
    cluster.configure(
        CLIENT, {"telemetry": {"prometheus_retention_time": "1m"}, "limits": {"http_max_conns_per_client": 900}}
    )
    cluster.start(CLIENT, ["prlimit", "--nofile=1000:1000"])
    cluster.form()
    connect = "socket.create_connection(('127.0.0.1', 8500))"
    hold = f"import socket, time; held = [{connect} for _ in range(820)]; time.sleep(99)"
    cluster.spawn("holder", CLIENT, ["python3", "-c", hold])
    return "client"


@fault("frequent-elections", "process ends", is_open=True)
def leader_killed_thrice(cluster: Testbed) -> str:
    cluster.form(KEEP_DEAD | QUICK)
    cluster.record("n1")
    for _ in range(3):
        leader = cluster.leader()
        cluster.stop(leader)
        until("another server leads", lambda: cluster.leader() != leader)  # noqa: B023
        time.sleep(3)
        cluster.start(leader)
        time.sleep(5)
        cluster.settle()
    return "n1"


@fault("wrong-suspicions", CLIENT)
def lossy_client(cluster: Testbed) -> str:
    cluster.form()
    cluster.record("client")
    cluster.drop(SERVERS, [CLIENT], "ipproto udp dport 8301")
    cluster.drop([CLIENT], SERVERS, "ipproto tcp dport 8301")
    return "client"


@fault(
    "clock-skew",
    CLIENT,
    only_ours="Go reads the clock without the C library, and hosts of a lab share one",
    is_open=True,
)
def clock_ahead(cluster: Testbed) -> str:
    library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0]
    cluster.configure(CLIENT, {})
    cluster.start(CLIENT, ["env", f"LD_PRELOAD={library}", "FAKETIME=+90", "FAKETIME_DONT_FAKE_MONOTONIC=1"])
    cluster.form()
    return "n1"


def ttl_check(cluster: Testbed) -> None:
    cluster.form(n4={"services": [{"name": "web", "check": {"ttl": "1h"}}]})


@fault("check-flapping", "web")
def check_toggled(cluster: Testbed) -> str:
    ttl_check(cluster)
    cluster.record("client")
    for status in ("pass", "fail", "pass", "fail", "pass"):
        cluster.ask(f"agent/check/{status}/service:web", CLIENT, "")
        time.sleep(3)
    return "client"


@fault("check-flapping", "service:web", only_ours=NO_CONDITIONS)
def unseen_check_toggled(cluster: Testbed) -> str:
    ttl_check(cluster)
    for status in ("pass", "fail") * 4 + ("pass",):
        cluster.ask(f"agent/check/{status}/service:web", CLIENT, "")
    return UNSEEN_CLIENT


@fault("check-failing", "makes api, web critical there")
def node_check_hides_services(cluster: Testbed) -> str:
    disk = {"id": "disk", "name": "disk", "tcp": "127.0.0.1:1", "interval": "1s"}
    cluster.form(n4={"services": [{"name": "api"}, {"name": "web"}], "checks": [disk]})
    return UNSEEN_CLIENT


@fault("check-failing", "web")
def check_critical(cluster: Testbed) -> str:
    ttl_check(cluster)
    return "n1"


@fault("version-skew")
def client_of_the_other_program(cluster: Testbed) -> str:
    cluster.configure(CLIENT, {})
    cluster.start(CLIENT, agent=cluster.env["OTHER_AGENT"])
    cluster.form()
    return "n1"


@fault("keyring-rotation-unfinished")
def second_key(cluster: Testbed) -> str:
    cluster.form()
    cluster.run("n1", cluster.agent, "keyring", "-token", TOKEN, "-install", KEYS[1])
    return "n1"


@fault("certificate-expiring")
def short_certificate(cluster: Testbed) -> str:
    certify(cluster.directory, "short", [f"DNS:server.{cluster.datacenter}.consul", f"IP:{address('n1')}"], days=10)
    cluster.form(n1={"cert_file": f"{cluster.directory}/short.pem", "key_file": f"{cluster.directory}/short.pem.key"})
    return "https"


@fault("token-expiring", "deploy")
def short_token(cluster: Testbed) -> str:
    cluster.form()
    until("a token", lambda: cluster.ask("acl/token", body={"Description": "deploy", "ExpirationTTL": "2h"}))
    return "n1"


@fault("binding-rule-binds-nothing", "ci")
def missing_role(cluster: Testbed) -> str:
    cluster.form()
    method = {"Name": "ci", "Type": "jwt", "Config": {"JWTValidationPubKeys": [Issuer().public_key]}}
    until("a method", lambda: cluster.ask("acl/auth-method", body=method))
    cluster.ask("acl/binding-rule", body={"AuthMethod": "ci", "BindType": "role", "BindName": "deploy"})
    return "n1"


@fault("datacenter-unreachable", "sin")
def datacenter_killed(cluster: Testbed) -> str:
    cluster.federate(QUICK)
    for host in FAR_SERVERS:
        cluster.stop(host)
    return "n1"


def block_requests(cluster: Testbed, sources: Sequence[str], targets: Sequence[str]) -> str:
    cluster.federate(QUICK)
    cluster.drop(sources, targets, "ipproto tcp dport 8300")
    return "n1"


@fault("datacenter-one-way", "its requests arrive here", is_open=True)
def requests_out_blocked(cluster: Testbed) -> str:
    return block_requests(cluster, SERVERS, FAR_SERVERS)


@fault("datacenter-one-way", "requests reach it", is_open=True)
def requests_in_blocked(cluster: Testbed) -> str:
    return block_requests(cluster, FAR_SERVERS, SERVERS)


@fault("two-primaries", "dc1, dc2", is_open=True)
def each_its_own_primary(cluster: Testbed) -> str:
    cluster.env["CONSUL_HTTP_TOKEN"] = TOKEN
    cluster.federate(QUICK | {"acl": acl(master=TOKEN), "primary_datacenter": "dc1"}, {"primary_datacenter": "dc2"})
    return "n1"


@fault("replication-stalled", "sin")
def replication_token_unknown(cluster: Testbed) -> str:
    cluster.federate(QUICK, {"acl": {"tokens": {"replication": secret("never issued")}}})
    return "n1"


def open_lab(cluster: Testbed) -> str:
    cluster.form({"enable_script_checks": True})
    return "n1"


fault("script-checks-open", is_open=True)(open_lab)
fault("unprotected", "no ACLs, no gossip key, no TLS", is_open=True)(open_lab)


@fault("large-value", "app/blob")
def large_value(cluster: Testbed) -> str:
    cluster.form()
    cluster.ask("kv/app/blob", body="x" * 500_000)
    return "n1"


NO_BACKUPS = "they have no backup block"


@fault("backup-not-on-all-servers", "n3", only_ours=NO_BACKUPS)
def backups_on_one_server(cluster: Testbed) -> str:
    cluster.form(n1={"backup": {"directory": str(cluster.directory / "backups")}})
    return "n1"


def backups_not_shipped(cluster: Testbed) -> str:
    """The command succeeds only for the first backup."""
    directory = cluster.directory / "backups"
    backup = {"directory": str(directory), "interval": "2s", "command": f"mkdir {directory}/shipped"}
    cluster.form(None, **{host: {"backup": backup} for host in SERVERS})
    return "n1"


fault("backup-failing", only_ours=NO_BACKUPS)(backups_not_shipped)
fault("backup-overdue", only_ours=NO_BACKUPS)(backups_not_shipped)


@fault("audit-events-lost", "cannot write", only_ours="their audit log needs Consul Enterprise")
def audit_directory_is_a_file(cluster: Testbed) -> str:
    (cluster.directory / "audit").touch()
    cluster.form(n1={"audit": {"enabled": True, "sink": {"main": {"path": f"{cluster.directory}/audit/audit.json"}}}})
    return "n1"


def fifth_agent(cluster: Testbed, settings: dict[str, object]) -> str:
    cluster.form()
    cluster.configure(OPERATOR, settings)
    cluster.start(OPERATOR)
    return "n1"


@fault("loopback-advertised")
def advertises_loopback(cluster: Testbed) -> str:
    return fifth_agent(cluster, {"advertise_addr": "127.0.0.1"})


@fault("node-name-invalid")
def underscore_in_name(cluster: Testbed) -> str:
    return fifth_agent(cluster, {"node_name": "web_1"})
