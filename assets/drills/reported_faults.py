"""Faults that Consul's users have reported in public, planted in the production set-up.

Consul's issue N is at https://github.com/hashicorp/consul/issues/N.
"""

import glob
import json
import shutil
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from lab.cluster import until
from lab.credentials import certify, secret
from lab.hosts import SUBNET, ip
from lab.http_client import embedded_in
from lab.launcher import Settings

from .faults import KEYS, QUICK, SLOW_SYNC, Fault, collector
from .testbed import CLIENT, OPERATOR, SERVERS, Testbed

REPORTED_FAULTS: list[Fault] = []
reported = collector(REPORTED_FAULTS)

JOINER = OPERATOR
# An address of the lab that no host has.
NOWHERE = f"{SUBNET}99"
NO_DEFAULT_TOKEN: Settings = {"acl": {"tokens": {"default": None}}}
# Holds as many connections from one address as the agent allows, and keeps trying to open more.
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
# Writes a new value 15 times a second.
REPEATER = """
import os, sys, time
from lab.http_client import Client
client = Client("127.0.0.1", timeout_s=600)
while True:
    client.request("PUT", sys.argv[1], os.urandom(int(sys.argv[3])), token=sys.argv[2])
    time.sleep(1 / 15)
"""
# Keeps 3,000 blocking queries open. It writes to raw sockets, because an HTTP client would wait for each response.
WATCHER = """
import resource, socket, sys, time
resource.setrlimit(resource.RLIMIT_NOFILE, (4000, 4000))
request = f"GET /v1/kv/app/flags?index=999999 HTTP/1.1\\r\\nHost: agent\\r\\nX-Consul-Token: {sys.argv[1]}\\r\\n\\r\\n"
held = [socket.create_connection(("127.0.0.1", 8500)) for _ in range(3000)]
for connection in held:
    connection.sendall(request.encode())
time.sleep(300)
"""


def join(cluster: Testbed, settings: Settings) -> None:
    cluster.form(QUICK)
    cluster.configure(JOINER, settings)
    cluster.start(JOINER)


def rejoin(cluster: Testbed) -> None:
    cluster.stop(JOINER, signal.SIGTERM)
    shutil.rmtree(cluster.directory / JOINER / "serf")
    cluster.configure(JOINER, {})
    cluster.start(JOINER)


def query(cluster: Testbed, name: str) -> None:
    dig = f"dig @127.0.0.1 -p 8600 +tries=1 +time=1 {name}"
    cluster.spawn("load", CLIENT, ["sh", "-c", f"while sleep 0.5; do {dig}; done"])


def stop_load(cluster: Testbed) -> None:
    cluster.stop("load")


def set_token(kind: str, name: str) -> Callable[[Testbed], object]:
    return lambda cluster: cluster.ask(f"agent/token/{kind}", CLIENT, {"Token": secret(name)})


@reported("dns-denied", "NXDOMAIN", mend=set_token("default", "dns"))
def dns_without_token(cluster: Testbed) -> str:
    """Consul's issues 1038, 3015, 10723, 10896."""
    cluster.form(QUICK, n4=NO_DEFAULT_TOKEN)
    query(cluster, "consul.service.consul")
    return "client"


@reported("dns-denied", "ACLs keep its DNS", only_ours="they keep no conditions")
def dns_without_token_seen_from_a_server(cluster: Testbed) -> str:
    cluster.form(QUICK, n4=NO_DEFAULT_TOKEN)
    query(cluster, "consul.service.consul")
    return "n1"


@reported("dns-denied", "no query was seen")
def unused_dns_without_token(cluster: Testbed) -> str:
    cluster.form(QUICK, n4=NO_DEFAULT_TOKEN)
    return "client"


@reported("dns-recursor-failing", "does not answer", mend=stop_load)
def recursor_dead(cluster: Testbed) -> str:
    """Consul's issues 4426, 12834."""
    cluster.form(QUICK, n4={"recursors": [NOWHERE]})
    query(cluster, "outside.test")
    return "client"


def open_ports(cluster: Testbed) -> None:
    for host in (*SERVERS, CLIENT):
        ip("-n", cluster.lab.namespace(host), batch=["route flush table 9"])


@reported("gossip-udp-blocked", "n2: gossip", mend=open_ports)
def udp_blocked_at_a_server(cluster: Testbed) -> str:
    """Consul's issues 2200, 19965."""
    cluster.form(QUICK)
    cluster.drop([*SERVERS, CLIENT], ["n2"], "ipproto udp dport 8301")
    return "client"


@reported("gossip-udp-blocked", f"{JOINER}: ")
def udp_blocked_at_a_joiner(cluster: Testbed) -> str:
    """Consul's issues 5195, 16601."""
    cluster.drop([*SERVERS, CLIENT], [JOINER], "ipproto udp dport 8301")
    join(cluster, {})
    return "client"


@reported("gossip-key-mismatch", "No installed keys", mend=rejoin)
def wrong_key(cluster: Testbed) -> str:
    """Consul's issues 719, 4163, 8129."""
    join(cluster, {"encrypt": KEYS[1]})
    return "tunnel"


@reported("gossip-key-mismatch", "not encrypted")
def no_key(cluster: Testbed) -> str:
    """Consul's issues 5590, 6226, 6994."""
    join(cluster, {"encrypt": None})
    return "tunnel"


@reported("gossip-key-mismatch", f"{JOINER}: ")
def wrong_key_at_the_joiner(cluster: Testbed) -> str:
    """Consul's issue 1013. The doctor's token is the recovery token, the only one known without servers."""
    join(cluster, {"encrypt": KEYS[1], "acl": {"tokens": {"agent_master": secret("read-only")}}})
    return JOINER


@reported("join-failed", "refused")
def wrong_join_address(cluster: Testbed) -> str:
    """Consul's issue 1615, and "I/O timeouts" in Consul's page of common errors."""
    cluster.configure(JOINER, {"acl": {"tokens": {"agent_master": secret("read-only")}}})
    cluster.start(JOINER)
    return JOINER


@reported("wrong-datacenter", f"{JOINER}: ", mend=rejoin)
def wrong_datacenter(cluster: Testbed) -> str:
    """Consul's issues 647, 727."""
    join(cluster, {"datacenter": "dc1"})
    return "tunnel"


@reported("advertised-address-unreachable", NOWHERE)
def wrong_advertise_address(cluster: Testbed) -> str:
    """Consul's issues 1465, 2142."""
    join(cluster, {"advertise_addr": NOWHERE})
    return "client"


@reported("duplicate-identity", "node ID")
def node_id_cloned(cluster: Testbed) -> str:
    """Consul's issues 7396, 8232, 8720."""
    cluster.form(QUICK)
    cluster.configure(
        JOINER, {"node_id": until("the client answers", lambda: cluster.ask("agent/self", CLIENT))["Config"]["NodeID"]}
    )
    cluster.start(JOINER)
    return "tunnel"


@reported("connection-limit", "too many", mend=stop_load)
def connections_used_up(cluster: Testbed) -> str:
    """Consul's issues 7259, 7527, 7668, 11030."""
    cluster.form(QUICK)
    cluster.stop("writer")
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.1"])
    return "client"


@reported("connection-limit", "too many")
def connections_nearly_used_up(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"limits": {"http_max_conns_per_client": 205}})
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.1"])
    return "client"


@reported("connection-limit", "too many", only_ours="it neither logs nor counts them", mend=stop_load)
def connections_used_up_by_another_address(cluster: Testbed) -> str:
    """Consul's issue 12487."""
    cluster.form(QUICK)
    cluster.spawn("load", CLIENT, ["python3", "-c", HOLDER, "127.0.0.2"])
    return "client"


@reported("rate-limit", "exceed")
def requests_beyond_the_rate(cluster: Testbed) -> str:
    """Consul's issue 3140."""
    cluster.form(QUICK, n4={"limits": {"rpc_rate": 5, "rpc_max_burst": 50}})
    cluster.write(pause=0.02)
    return "client"


@reported("agent-token-refused", "ACL not found")
def agent_token_unknown(cluster: Testbed) -> str:
    """Consul's issues 4085, 4406, 5472, 5818, 22408."""
    cluster.form(QUICK, n4={"acl": {"tokens": {"agent": secret("never issued")}}})
    cluster.record("client")
    return "client"


def keep_asking(cluster: Testbed) -> str:
    ask = "curl -sm 2 http://127.0.0.1:8500/v1/status/leader"
    cluster.spawn("load", JOINER, ["sh", "-c", f"while sleep 0.5; do {ask}; done"])
    return "tunnel"


@reported("tls-mismatch", f"{JOINER}: ")
def certificate_of_another_ca(cluster: Testbed) -> str:
    """The section "TLS and Certificates" in Consul's page of common errors."""
    other = cluster.directory / "other"
    other.mkdir()
    certify(other, "ca")
    certify(other, "agent")
    join(
        cluster, {"ca_file": f"{other}/ca.pem", "cert_file": f"{other}/agent.pem", "key_file": f"{other}/agent.pem.key"}
    )
    return keep_asking(cluster)


@reported("service-down", "0 of 3 instances pass")
def all_instances_critical(cluster: Testbed) -> str:
    """Consul's issues 1872, 11745."""
    check = {"tcp": "127.0.0.1:1", "interval": "1s"}
    cluster.form(QUICK, n4={"services": [{"name": "web", "id": f"web-{it}", "check": check} for it in range(3)]})
    query(cluster, "web.service.consul")
    return "client"


@reported("server-leaves-on-stop", "n1")
def servers_leave_on_terminate(cluster: Testbed) -> str:
    """Consul's issues 454, 993, 1958."""
    cluster.form(QUICK | {"leave_on_terminate": True})
    return "tunnel"


@reported("path-failed", "requests to the servers fail", mend=open_ports)
def client_cut_off_from_the_rpc_port(cluster: Testbed) -> str:
    cluster.form(QUICK)
    cluster.drop([CLIENT], SERVERS, "ipproto tcp dport 8300")
    return "client"


@reported("path-failed", "n2: gossip over TCP fails", mend=open_ports)
def gossip_tcp_blocked(cluster: Testbed) -> str:
    cluster.form(QUICK)
    cluster.drop([*SERVERS, CLIENT], ["n2"], "ipproto tcp dport 8301")
    return "client"


@reported("dns-mismatch", "go.micro.srv.auth: ")
def service_name_with_dots(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"services": [{"name": "go.micro.srv.auth"}]})
    return "client"


@reported("service-address-unusable", "web: registered at 127.0.0.1")
def service_at_loopback(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"services": [{"name": "web", "address": "127.0.0.1"}]})
    return "client"


@reported("query-empty", "primary-db: ")
def query_for_a_missing_tag(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"services": [{"name": "db", "tags": ["master"]}]})
    body = json.dumps({"Name": "primary-db", "Service": {"Service": "db", "Tags": ["primary"]}})
    cluster.run("n1", "curl", "-H", f"X-Consul-Token: {secret('management')}", "-d", body, "127.0.0.1:8500/v1/query")
    return "client"


def let_anybody_register(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"enable_script_checks": True})
    cluster.ask("acl/token/00000000-0000-0000-0000-000000000002", body={"Policies": [{"Name": "application"}]})
    return "client"


reported("script-checks-open", CLIENT)(let_anybody_register)
reported("access-without-token", "service:write")(let_anybody_register)


def form_with_root(cluster: Testbed, age_s: int) -> None:
    """Gives the servers a CA root of this age, which is valid for one day."""
    key = cluster.directory / "root.key"
    cluster.run("n1", "openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(key))
    past = ["env", f"LD_PRELOAD={glob.glob('/usr/lib/*/faketime/libfaketime.so.1')[0]}", f"FAKETIME=-{age_s}"]
    root = cluster.run("n1", *past, "openssl", "req", "-x509", "-days", "1", "-subj", "/CN=root", "-key", str(key))
    ca_config = {"private_key": key.read_text(), "root_cert": root.stdout}
    connect = {"connect": {"enabled": True, "ca_config": ca_config}}
    cluster.form(QUICK, **dict.fromkeys(SERVERS, connect))


@reported("certificate-expiring", "built-in CA: it has expired")
def ca_root_expired(cluster: Testbed) -> str:
    form_with_root(cluster, 86_370)
    # Quorate servers create their CA when it is first needed.
    until("the CA exists", lambda: cluster.ask("connect/ca/roots"))
    return "client"


@reported("certificate-expiring", "built-in CA): it has expired", only_ours="they create their CA at once")
def unused_ca_root_expired(cluster: Testbed) -> str:
    form_with_root(cluster, 90_000)
    return "client"


@reported("too-many-records", "5,000 of 5,000 sessions belong to worker")
def sessions_leaked(cluster: Testbed) -> str:
    cluster.form(QUICK)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: cluster.ask("session/create", body={"Name": "worker"}), range(5_000)))
    return "client"


def repeat(cluster: Testbed, path: str, token: str, value_bytes: int) -> None:
    cluster.spawn("load", CLIENT, ["python3", "-c", embedded_in(REPEATER), path, secret(token), str(value_bytes)])


@reported("heavy-load", "app/state: ", mend=stop_load)
def one_key_rewritten(cluster: Testbed) -> str:
    cluster.form(QUICK)
    for number in range(300):
        cluster.ask(f"kv/app/setting-{number}", body="1")
    repeat(cluster, "/v1/kv/app/state", "application", 200_000)
    return "client"


@reported("heavy-load", f"{CLIENT}: it runs")
def watches_piled_up(cluster: Testbed) -> str:
    """Issue 650 of hashicorp/consul-helm."""
    cluster.form(QUICK, n4={"limits": {"http_max_conns_per_client": 3500}})
    cluster.ask("kv/app/flags", body="1")
    cluster.spawn("load", CLIENT, ["python3", "-c", WATCHER, secret("application")])
    return "client"


@reported("path-slow", "PUT /v1/agent/service/register took")
def client_disk_stalls(cluster: Testbed) -> str:
    """Consul's issue 6998."""
    cluster.configure(CLIENT, QUICK)
    cluster.start(CLIENT, [*SLOW_SYNC, "inject=fsync,fdatasync:delay_enter=1500ms"])
    cluster.form(QUICK)
    put = f"curl -sX PUT -H 'X-Consul-Token: {secret('application')}' 127.0.0.1:8500/v1/agent/service/register"
    loop = f"""while sleep 1; do {put} -d '{{"Name": "web", "Tags": ["'$(date +%s)'"]}}'; done"""
    cluster.spawn("load", CLIENT, ["sh", "-c", loop])
    return "client"


def writes_refused(cluster: Testbed) -> str:
    cluster.form(QUICK)
    repeat(cluster, "/v1/kv/app/state", "dns", 1)
    return "client"


reported("log-error", "/v1/kv/app/state", only_theirs="they report the caller", mend=stop_load)(writes_refused)
reported("caller-refused", "/v1/kv/", only_ours="they keep no conditions", mend=stop_load)(writes_refused)


@reported("agent-token-refused", "ACL not found")
def agent_token_deleted(cluster: Testbed) -> str:
    cluster.form(QUICK)
    accessor = next(it["AccessorID"] for it in cluster.ask("acl/tokens") if it["Description"] == CLIENT)
    cluster.run("n1", cluster.agent, "acl", "token", "delete", f"-token={secret('management')}", f"-id={accessor}")
    return "client"


@reported("request-finds-nothing", "payment.service.consul")
def misspelt_service_name(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"services": [{"name": "payments"}]})
    query(cluster, "payment.service.consul")
    return "client"


@reported("request-finds-nothing", "consul.service.gone.consul")
def query_for_a_removed_datacenter(cluster: Testbed) -> str:
    """Plants a DNS query that begins with the same labels as the doctor's own, and must still be reported."""
    cluster.form(QUICK)
    query(cluster, "consul.service.gone.consul")
    return "client"


@reported("request-finds-nothing", "/v1/kv/app/seldom", mend=stop_load)
def missing_key_read_seldom(cluster: Testbed) -> str:
    """Reads a missing key so seldom that the doctor, watching a Consul agent, never sees the read twice."""
    cluster.form(QUICK)
    get = f"curl -s -H 'X-Consul-Token: {secret('application')}' 127.0.0.1:8500/v1/kv/app/seldom"
    cluster.spawn("load", CLIENT, ["sh", "-c", f"while sleep 8; do {get}; done"])
    return "client"


@reported("request-finds-nothing", "ignores this parameter", only_ours="Consul does not tell what it ignores")
def catalog_asked_for_passing_instances(cluster: Testbed) -> str:
    cluster.form(QUICK)
    cluster.ask("catalog/service/consul?passing", CLIENT)
    return "client"


@reported("settings-differ", "n4: DNSOnlyPassing is true", only_ours="the servers' HTTP API is out of reach")
def one_agent_has_other_dns_settings(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"dns_config": {"only_passing": True}})
    return "client"


@reported(
    "configuration-not-applied", "n4: its configuration has changed", only_ours="Consul does not tell what it has read"
)
def reload_forgotten(cluster: Testbed) -> str:
    cluster.form(QUICK)
    cluster.configure(CLIENT, QUICK | {"services": [{"name": "web"}]})
    return "client"


@reported("service-address-unusable", "nothing accepts connections")
def unchecked_service_is_dead(cluster: Testbed) -> str:
    cluster.form(QUICK, n4={"services": [{"name": "web", "port": 1}]})
    return "client"


@reported("log-repeats", "Deregistered service")
def service_comes_and_goes(cluster: Testbed) -> str:
    cluster.form(QUICK)
    put = f"curl -sX PUT -H 'X-Consul-Token: {secret('application')}' 127.0.0.1:8500/v1/agent/service"
    loop = f"""while sleep 1; do {put}/register -d '{{"Name": "web"}}'; sleep 1; {put}/deregister/web; done"""
    cluster.spawn("load", CLIENT, ["sh", "-c", loop])
    return "client"


@reported("member-left", CLIENT)
def client_left(cluster: Testbed) -> str:
    """Consul's issue 7511."""
    cluster.form(QUICK)
    cluster.stop(CLIENT, signal.SIGTERM)
    return "n1"
