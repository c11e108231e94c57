"""Faults from public trouble reports, in the production set-up. #N is https://github.com/hashicorp/consul/issues/N."""

import shutil
import signal
from collections.abc import Callable

from lab.hosts import SUBNET, ip
from lab.launcher import Settings

from .cluster import CLIENT, OPERATOR, SERVERS, Cluster, until
from .credentials import certify, secret
from .faults import KEYS, QUICK, Fault, collector

TROUBLES: list[Fault] = []
trouble = collector(TROUBLES)

JOINER = OPERATOR
# An address of the lab that no host has.
NOWHERE = f"{SUBNET}99"
NO_DEFAULT_TOKEN: Settings = {"acl": {"tokens": {"default": None}}}
# Keeps the limit of connections full from an address, and goes on connecting.
HOLDER = """
import contextlib, select, socket, sys, time
held = []
while True:
    closed = select.select(held, [], [], 0)[0]
    held = [it for it in held if it not in closed]
    for _ in range(201 - len(held)):
        with contextlib.suppress(OSError):
            held.append(socket.create_connection(("127.0.0.1", 8500), source_address=(sys.argv[1], 0)))
    time.sleep(0.5)
"""


def join(cluster: Cluster, settings: Settings) -> None:
    cluster.form(QUICK)
    cluster.configure(JOINER, settings)
    cluster.start(JOINER)


def rejoin(cluster: Cluster) -> None:
    cluster.stop(JOINER, signal.SIGTERM)
    shutil.rmtree(cluster.directory / JOINER / "serf")
    cluster.configure(JOINER, {})
    cluster.start(JOINER)


def query(cluster: Cluster, name: str) -> None:
    dig = f"dig @127.0.0.1 -p 8600 +tries=1 +time=1 {name}"
    cluster.spawn("load", CLIENT, ["sh", "-c", f"while sleep 0.5; do {dig}; done"])


def stop_load(cluster: Cluster) -> None:
    cluster.stop("load")


def set_token(kind: str, name: str) -> Callable[[Cluster], object]:
    return lambda cluster: cluster.ask(f"agent/token/{kind}", CLIENT, {"Token": secret(name)})


@trouble("dns-denied", "answers NXDOMAIN", mend=set_token("default", "dns"))
def dns_without_token(cluster: Cluster) -> str:
    """#1038, #3015, #10723, #10896"""
    cluster.form(QUICK, n4=NO_DEFAULT_TOKEN)
    query(cluster, "consul.service.consul")
    return "client"


@trouble("dns-denied", "no query was seen")
def unused_dns_without_token(cluster: Cluster) -> str:
    cluster.form(QUICK, n4=NO_DEFAULT_TOKEN)
    return "client"


@trouble("dns-recursor-failing", "does not answer", mend=stop_load)
def recursor_dead(cluster: Cluster) -> str:
    """#4426, #12834"""
    cluster.form(QUICK, n4={"recursors": [NOWHERE]})
    query(cluster, "outside.test")
    return "client"


def open_udp(cluster: Cluster) -> None:
    for host in (*SERVERS, CLIENT):
        ip("-n", cluster.lab.namespace(host), batch=["route flush table 9"])


@trouble("gossip-udp-blocked", "n2: gossip", mend=open_udp)
def udp_blocked_at_a_server(cluster: Cluster) -> str:
    """#2200, #19965"""
    cluster.form(QUICK)
    cluster.drop([*SERVERS, CLIENT], ["n2"], "ipproto udp dport 8301")
    return "client"


@trouble("gossip-udp-blocked", f"{JOINER}: ")
def udp_blocked_at_a_joiner(cluster: Cluster) -> str:
    """#5195, #16601"""
    cluster.drop([*SERVERS, CLIENT], [JOINER], "ipproto udp dport 8301")
    join(cluster, {})
    return "client"


@trouble("gossip-key-mismatch", "No installed keys", mend=rejoin)
def wrong_key(cluster: Cluster) -> str:
    """#719, #4163, #8129"""
    join(cluster, {"encrypt": KEYS[1]})
    return "tunnel"


@trouble("gossip-key-mismatch", "not encrypted")
def no_key(cluster: Cluster) -> str:
    """#5590, #6226, #6994"""
    join(cluster, {"encrypt": None})
    return "tunnel"


@trouble("gossip-key-mismatch", f"{JOINER}: ")
def wrong_key_at_the_joiner(cluster: Cluster) -> str:
    """#1013. Without servers, an agent knows only its recovery token."""
    join(cluster, {"encrypt": KEYS[1], "acl": {"tokens": {"agent_master": secret("read-only")}}})
    return JOINER


@trouble("join-failed", "refused")
def wrong_join_address(cluster: Cluster) -> str:
    """#1615, and "I/O timeouts" in Consul's page of common errors."""
    cluster.configure(JOINER, {"acl": {"tokens": {"agent_master": secret("read-only")}}})
    cluster.start(JOINER)
    return JOINER


@trouble("wrong-datacenter", f"{JOINER}: ", mend=rejoin)
def wrong_datacenter(cluster: Cluster) -> str:
    """#647, #727"""
    join(cluster, {"datacenter": "dc1"})
    return "tunnel"


@trouble("advertised-address-unreachable", NOWHERE)
def wrong_advertise_address(cluster: Cluster) -> str:
    """#1465, #2142"""
    join(cluster, {"advertise_addr": NOWHERE})
    return "client"


@trouble("duplicate-identity", "node ID")
def node_id_cloned(cluster: Cluster) -> str:
    """#7396, #8232, #8720"""
    cluster.form(QUICK)
    cluster.configure(
        JOINER, {"node_id": until("the client answers", lambda: cluster.ask("agent/self", CLIENT))["Config"]["NodeID"]}
    )
    cluster.start(JOINER)
    return "tunnel"


@trouble("connection-limit", "too many", mend=stop_load)
def connections_used_up(cluster: Cluster) -> str:
    """#7259, #7527, #7668, #11030"""
    cluster.form(QUICK)
    cluster.stop("writer")
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.1"])
    return "client"


@trouble("connection-limit", "too many")
def connections_nearly_used_up(cluster: Cluster) -> str:
    cluster.form(QUICK, n4={"limits": {"http_max_conns_per_client": 205}})
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.1"])
    return "client"


@trouble("connection-limit", "too many", only_ours="it neither logs nor counts them", mend=stop_load)
def connections_used_up_by_another_address(cluster: Cluster) -> str:
    """#12487"""
    cluster.form(QUICK)
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.2"])
    return "client"


@trouble("rate-limit", "exceed")
def requests_beyond_the_rate(cluster: Cluster) -> str:
    """#3140"""
    cluster.form(QUICK, n4={"limits": {"rpc_rate": 5, "rpc_max_burst": 50}})
    cluster.write(pause=0.02)
    return "client"


@trouble("agent-token-refused", "ACL not found")
def agent_token_unknown(cluster: Cluster) -> str:
    """#4085, #4406, #5472, #5818, #22408"""
    cluster.form(QUICK, n4={"acl": {"tokens": {"agent": secret("never issued")}}})
    cluster.record("client")
    return "client"


def keep_asking(cluster: Cluster) -> str:
    ask = "curl -sm 2 http://127.0.0.1:8500/v1/status/leader"
    cluster.spawn("load", JOINER, ["sh", "-c", f"while sleep 0.5; do {ask}; done"])
    return "tunnel"


@trouble("tls-mismatch", f"{JOINER}: ")
def certificate_of_another_ca(cluster: Cluster) -> str:
    """The section "TLS and Certificates" in Consul's page of common errors."""
    other = cluster.directory / "other"
    other.mkdir()
    certify(other, "ca")
    certify(other, "agent")
    join(
        cluster, {"ca_file": f"{other}/ca.pem", "cert_file": f"{other}/agent.pem", "key_file": f"{other}/agent.pem.key"}
    )
    return keep_asking(cluster)


@trouble("service-down", "web: 0 of 3")
def all_instances_critical(cluster: Cluster) -> str:
    """#1872, #11745"""
    check = {"tcp": "127.0.0.1:1", "interval": "1s"}
    cluster.form(QUICK, n4={"services": [{"name": "web", "id": f"web-{it}", "check": check} for it in range(3)]})
    return "client"


@trouble("server-leaves-on-stop", "n1")
def servers_leave_on_terminate(cluster: Cluster) -> str:
    """#454, #993, #1958"""
    cluster.form(QUICK | {"leave_on_terminate": True})
    return "tunnel"
