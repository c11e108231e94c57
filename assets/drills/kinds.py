"""Brings a cluster into the state in which a procedure begins, by the manual's own steps, on each kind of host."""

import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from lab.cluster import until
from lab.credentials import GOSSIP_KEY, TOKEN
from lab.hosts import address
from lab.launcher import Settings, merged

from .reader import Kind, Reader, expect
from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS

CLIENTS = "migrate#clients"
FEDERATE = "operations#federate"
GO_BACK = "migrate#go-back"
MIGRATE = "migrate#migrate"
PREPARE = "migrate#prepare-the-hosts"
REHEARSE = "migrate#rehearse"
REPLICATE = "federation#acls"
SECURE = "security#secure-a-cluster"
START = "operations#start-a-cluster"

# A service like that of HashiCorp's package.
CONSUL_UNIT = """
[Service]
User=consul
Group=consul
ExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d/
KillMode=process
Restart=on-failure
[Install]
WantedBy=multi-user.target
"""


def form(reader: Reader, settings: Settings | None = None) -> None:
    """Starts three servers and a client. The servers also get the settings that a fault needs."""
    if reader.kind is Kind.MIGRATED:
        start_consul(reader, SERVERS, [CLIENT], settings)
        migrate_servers(reader)
        reader.follow(CLIENTS)
    else:
        install(reader, [*SERVERS, CLIENT])
        if settings:
            reader.configure(SERVERS, settings)
        if reader.kind is Kind.SECURED:
            secure(reader)
        reader.follow(START, "systemctl enable")
    until("the client is a node", lambda: reader.cluster.ask(f"catalog/node/{CLIENT}"))


def install(reader: Reader, hosts: Sequence[str]) -> None:
    """Puts new hosts in these places, with the settings of their roles in the current datacenter."""
    for host in hosts:
        reader.cluster.provide(host)
    for step in reader.steps(START, before="systemctl enable"):
        reader.take(step, only=hosts)
    if reader.gossip_key and not reader.is_secured:
        reader.configure(hosts, {"encrypt": reader.gossip_key})


def secure(reader: Reader, first: str = "") -> None:
    reader.follow(SECURE, first)
    reader.is_secured = True


def form_secured(reader: Reader) -> None:
    form(reader)
    if not reader.is_secured:
        secure(reader)


def add_secondary(reader: Reader) -> None:
    """Federates three more servers. Those of a migrated cluster have been migrated too."""
    reader.turn_to(FAR_SERVERS, [])
    with reader.replacing({"dc1": reader.cluster.far_datacenter}):
        if reader.kind is Kind.MIGRATED:
            start_consul(reader, FAR_SERVERS, [])
            migrate_servers(reader)
        else:
            install(reader, FAR_SERVERS)
    reader.turn_to(SERVERS, [CLIENT])
    reader.follow(FEDERATE, before="systemctl restart")
    if reader.is_secured:
        give_replication_token(reader)
    reader.follow(FEDERATE, "systemctl restart")
    reader.cluster.settle(FAR_SERVERS[0])


def give_replication_token(reader: Reader) -> None:
    reader.follow(REPLICATE, before="enable_token_replication")
    reader.words["REPLICATION_TOKEN"] = reader.words["SECRETID"]
    reader.follow(REPLICATE, "enable_token_replication")


def start_consul(
    reader: Reader, servers: Sequence[str], clients: Sequence[str], settings: Settings | None = None
) -> None:
    """Starts a datacenter of Consul. Its gossip is encrypted, and on secured hosts it has TLS and ACLs too."""
    cluster = reader.cluster
    is_primary = servers == SERVERS
    common: Settings = {
        "datacenter": cluster.datacenter if is_primary else cluster.far_datacenter,
        "data_dir": cluster.consul_data_dir,
        "retry_join": [address(it) for it in servers],
        "retry_interval": "1s",
        "encrypt": GOSSIP_KEY,
        "leave_on_terminate": False,
        "disable_update_check": True,
    }
    for host in servers:
        install_consul(reader, host, common | {"server": True, "bootstrap_expect": len(servers)}, settings or {})
    for host in clients:
        install_consul(reader, host, common, {})
    reader.gossip_key = GOSSIP_KEY
    if reader.kind is Kind.SECURED and is_primary:
        reader.use_token(TOKEN)
        cluster.issue_tokens()
    cluster.settle(servers[0])
    for host in clients:
        until("the client is a node", partial(cluster.ask, f"catalog/node/{host}", servers[0]))


def install_consul(reader: Reader, host: str, own: Settings, settings: Settings) -> None:
    cluster = reader.cluster
    cluster.provide(host)
    cluster.add_consul(host)
    if reader.kind is Kind.SECURED:
        own = own | cluster.protection(host, own)
        for key in "ca_file", "cert_file", "key_file":
            installed = f"/etc/consul.d/{key}.pem"
            cluster.write_file(host, installed, Path(own[key]).read_text())
            own[key] = installed
    cluster.write_file(host, "/etc/consul.d/consul.json", json.dumps(merged(own, settings)))
    cluster.write_file(host, "/etc/systemd/system/consul.service", CONSUL_UNIT)
    reader.shell(
        host,
        f"""
        install -d -m 750 -o consul -g consul {cluster.consul_data_dir}
        chown -R consul: /etc/consul.d
        chmod 640 /etc/consul.d/*
        systemctl enable --now consul
        """,
    )


def run_migration(reader: Reader, section: str) -> None:
    """Follows a section with `console migrate`, and confirms its plan."""
    route = reader.cluster.route_to(reader.places["a server"][0])
    with reader.replacing({"ssh://root@10.0.0.11 --ssh-servers": f"{route} --yes"}):
        reader.follow(section)


def migrate_servers(reader: Reader) -> None:
    reader.follow(REHEARSE)
    reader.follow(PREPARE)
    run_migration(reader, MIGRATE)
    servers = reader.places["each server"]
    expect(all(reader.cluster.ask("status/bootstrap", it) for it in servers), "Consul still runs")


def form_consul(reader: Reader, settings: Settings | None = None) -> None:
    """Starts the Consul cluster of a migration. Migrated hosts have been on Quorate before, and have gone back."""
    start_consul(reader, SERVERS, [CLIENT], settings)
    if reader.kind is Kind.MIGRATED:
        migrate_servers(reader)
        run_migration(reader, GO_BACK)
        reader.cluster.settle()
    # The files keep the old key, so that only the keyrings have the right one.
    reader.cluster.rotate_keyring()


def form_consul_federation(reader: Reader) -> None:
    """The operator's host is the secondary's client."""
    cluster = reader.cluster
    start_consul(reader, SERVERS, [CLIENT])
    far = {"retry_join_wan": [address(SERVERS[0])], "retry_interval_wan": "1s", "addresses": {"https": "0.0.0.0"}}
    start_consul(reader, FAR_SERVERS, [OPERATOR], far)
    until("the far leader answers", lambda: cluster.ask(f"status/leader?dc={cluster.far_datacenter}"))
    cluster.rotate_keyring()
