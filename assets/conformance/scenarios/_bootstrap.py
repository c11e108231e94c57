"""The common start of the election scenarios: servers with one configuration find each other by `retry_join`."""

from typing import Any

from conformance.steps import (
    banner,
    cli,
    dns,
    http,
    leader,
    log,
    section,
    start,
    wait,
)

WEB = {
    "service": {
        "name": "web",
        "tags": ["v1"],
        "port": 80,
        "check": {"args": ["true"], "interval": "1s", "name": "web up"},
    }
}


def bootstrap(hosts: int) -> None:
    hosted = [f"n{number}" for number in range(1, hosts + 1)]
    # The underscore causes a warning about DNS.
    names = [f"server_{number}" for number in range(1, hosts + 1)]
    settings = {
        "server": True,
        "bootstrap_expect": hosts,
        "retry_join": ["{" + host + "}" for host in hosted],
        "retry_interval": "5s",
        "datacenter": "dc1",
        "data_dir": "{data}",
        "bind_addr": "{ip}",
        "advertise_addr": "{ip}",
        "client_addr": "{ip}",
        "ports": {"http": 8500, "dns": 8600, "server": 8300, "serf_lan": 8301, "serf_wan": 8302},
        "enable_script_checks": True,
        "log_level": "INFO",
        "ui": True,
    }

    section("start them all")
    for i, h in enumerate(hosted):
        files: dict[str, Any] = {"server.json": {**settings, "node_name": names[i]}}
        if i == 1:
            files["web.json"] = WEB
        start(h, config=files, client="{ip}")
    leader("n1", timeout=40)
    for h in hosted:
        banner(h, ignore=["BootstrapExpect is set"])
        log(
            h,
            [
                "Node name.*will not be discoverable via DNS due to invalid characters",
                "initial configuration: index=0 servers=\\[\\]",
                "entering follower state",
            ],
        )
        log(h, [f"EventMemberJoin: {names[int(h[1]) - 1]}.dc1 {{ip}}"])
        log(h, [f"EventMemberJoin: {names[int(h[1]) - 1]} {{ip}}"])
        log(h, [f"bootstrap_expect > 0: expecting {hosts} servers"])
        log(
            h,
            [
                "Joining cluster...: cluster=LAN",
                "joining: lan_addresses=",
                "Join cluster completed. Synced with initial agents: cluster=LAN num_agents=",
            ],
        )
        log(h, ["New leader elected: payload=server"])
        log(h, ["Synced node info"], timeout=30)
    log("n2", ["Synced service: service=web"], timeout=30)
    log(
        "{leader}",
        [
            "heartbeat timeout reached, starting election",
            "entering candidate state",
            "election won: tally=2",
            "entering leader state",
            "cluster leadership acquired",
        ],
    )
    for name in names:
        log("{leader}", ["member joined, marking health alive: member=" + name])

    section("members, peers and catalog")
    wait(http("n1", "GET /v1/catalog/nodes"), until=lambda r: len(r.json) == hosts, timeout=20)
    # Consul's new leader may overwrite what a server has just synced, until the next sync a minute later.
    http("n1", "GET /v1/catalog/nodes", see=len, expect=lambda r: all(node["Meta"] for node in r.json))
    for h in hosted:
        wait(cli(h, f"members -http-addr={{{h}}}:8500"), until=lambda r: r.text.count("alive") == hosts, timeout=10)
        cli(h, f"members -http-addr={{{h}}}:8500", exit=0, sort=True)
        http(h, "GET /v1/status/peers", status=200, see=sorted)
        http(h, "GET /v1/catalog/nodes", status=200)
        http(h, "GET /v1/catalog/nodes?stale", status=200, ignore_headers=["x-consul-knownleader"])
        wait(http(h, "GET /v1/catalog/services"), until="web", timeout=20)
        http(h, "GET /v1/catalog/services", status=200)
        dns(h, "consul.service.consul")
        dns(h, "consul.service.consul", "SRV")
    cli("n1", "members", exit=1)
    cli(
        "n1",
        "operator raft list-peers -http-addr={n1}:8500",
        exit=0,
        sort=True,
        sub=[(r"\b(leader|follower)\b", "<role>")],
    )
    cli(
        "n1",
        "operator raft list-peers -http-addr={n1}:8500",
        exit=0,
        sort=True,
        only="leader|follower",
        sub=[(r".*\bleader\b.*", "one leader"), (r".*\bfollower\b.*", "a follower")],
    )
    http(
        "n1",
        "GET /v1/operator/raft/configuration",
        status=200,
        see=lambda v: [
            sorted(v),
            sorted([s["Node"], s["Address"], s["Voter"], s["ProtocolVersion"]] for s in v["Servers"]),
            sum(s["Leader"] for s in v["Servers"]),
        ],
    )

    section("the service of the configuration file")
    for h in hosted:
        wait(http(h, "GET /v1/health/service/web?passing"), until="web", timeout=20)
        http(h, "GET /v1/health/service/web?passing", status=200)
        http(h, "GET /v1/catalog/service/web", status=200)
        dns(h, "web.service.consul")
        dns(h, "web.service.consul", "SRV")
        dns(h, "v1.web.service.consul")
        dns(h, "_web._v1.service.consul", "SRV")
    http("n2", "GET /v1/agent/services", status=200)
    http("n2", "GET /v1/agent/checks", status=200)
    http("n1", "GET /v1/agent/services", status=200)

    section("a write through any server")
    http("n1", "PUT /v1/kv/where/am/i", body="here", status=200)
    for h in hosted:
        http(h, "GET /v1/kv/where/am/i?raw", status=200)
        wait(http(h, "GET /v1/kv/where/am/i?raw&stale"), until="here", timeout=5)
