"""Three servers and a client with TLS and ACLs that deny, the token of programs.md, and the faults of that cluster."""

import re
import signal
from collections.abc import Callable
from pathlib import Path

from drills.pages import BLOCK, DOCS
from lab.credentials import ENCRYPTION, acl, agent_rules, certify, secret
from stack.agents import MANAGEMENT_TOKEN, api, put_key
from stack.steps import CLIENT, CLUSTER, SERVER, command, expect, kill, step, wait

PAGE = (DOCS / "programs.md").read_text()
DATACENTER = "frankfurt"
SERVERS = {"server-1": SERVER, "server-2": "172.20.20.12", "server-3": "172.20.20.13"}
GREETING_KEY = "config/web/greeting"


def block(text: str) -> str:
    """Returns the one code block of the page that contains `text`."""
    (found,) = [code for _, code in BLOCK.findall(PAGE) if text in code]
    return str(found)


def rules() -> list[str]:
    return re.findall(r"^> (.*policy = .*)$", block("cat >web.hcl"), re.M)


def start_agent(name: str) -> None:
    role = "server" if name in SERVERS else "client"
    settings = ENCRYPTION | certify(Path.cwd(), name, [f"DNS:{role}.{DATACENTER}.consul", "IP:127.0.0.1"])
    settings |= {"datacenter": DATACENTER, "primary_datacenter": DATACENTER, "verify_incoming": True}
    if name in SERVERS:
        settings["acl"] = acl(master=MANAGEMENT_TOKEN, agent=secret(name))
        settings["performance"] = {"raft_multiplier": 1}
    else:
        settings["acl"] = acl(agent=secret(name))
        # The applications know only this address. The steps use plain HTTP at the other one.
        settings["addresses"] = {"https": "127.0.0.1"}
    CLUSTER.configure(name, settings)
    CLUSTER.start(name)


def start_cluster(rights: list[str]) -> str:
    """Returns a token with these rules. Writes the CA to ca.pem, and a certificate to web.pem and web-key.pem."""
    with step("three servers and a client form a cluster with TLS and ACLs", is_needed=True):
        CLUSTER.addresses = {"client": CLIENT} | SERVERS
        CLUSTER.server_addresses = list(SERVERS.values())
        CLUSTER.token = MANAGEMENT_TOKEN
        for address in SERVERS.values():
            command("ip", "address", "replace", f"{address}/24", "dev", "lan")
        certify(Path.cwd(), "ca")
        Path(certify(Path.cwd(), "web")["key_file"]).rename("web-key.pem")
        for name in SERVERS:
            start_agent(name)
        wait(lambda: CLUSTER.raft_voters("server-1"), set(SERVERS))
        for name in SERVERS:
            wait_for_acls(name)
        for name in CLUSTER.addresses:
            CLUSTER.put("acl/policy", {"Name": name, "Rules": agent_rules(name)}, "server-1")
            CLUSTER.put("acl/token", {"SecretID": secret(name), "Policies": [{"Name": name}]}, "server-1")
        start_agent("client")
        wait_for_client()
        put_key(GREETING_KEY, "hello")

    with step("the manual's token may not write its settings, and nobody reads them without it", is_needed=True):
        token = CLUSTER.create_token("web", "\n".join(rights))
        for name in SERVERS:
            wait_for_token(name, token)
        wait(lambda: CLUSTER.request(f"kv/{GREETING_KEY}?raw", "client", None, token), (200, b"hello"))
        expect(CLUSTER.request(f"kv/{GREETING_KEY}", "client", "other", token)[0], 403)
        expect(CLUSTER.request(f"kv/{GREETING_KEY}", "client", None, None)[0], 403)
    return token


def wait_for_acls(host: str) -> None:
    """Waits until an agent of Consul 1.8 has left its legacy ACLs, in which it starts."""
    wait(lambda: bool(CLUSTER.get("acl/policies", host)), True)


def wait_for_token(server: str, token: str) -> None:
    """Waits until a server has applied a new token, since Consul's clients look tokens up by a stale read."""
    wait(lambda: CLUSTER.request("acl/token/self?stale", server, None, token)[0], 200)


def wait_for_client() -> None:
    def statuses() -> list[str]:
        return [check["Status"] for check in api("GET", "health/node/client") if check["CheckID"] == "serfHealth"]

    wait_for_acls("client")
    wait(statuses, ["passing"])


def restart_client(how: signal.Signals) -> None:
    CLUSTER.stop("client", how)
    CLUSTER.start("client")
    wait_for_client()


def kill_leader() -> None:
    leader = CLUSTER.leader()
    kill(leader)
    others = [f"{address}:8300" for name, address in SERVERS.items() if name != leader]
    wait(lambda: api("GET", "status/leader") in others, True)


def set_greeting(text: str) -> None:
    """Repeats the write, which Consul may fail just after a fault."""
    wait(lambda: put_key(GREETING_KEY, text), None)


def stop_application(name: str) -> None:
    CLUSTER.stop(name, signal.SIGTERM)
    del CLUSTER.processes[name]


# A client leaves the cluster at SIGTERM, so its node, services and sessions go.
RESTARTS: dict[str, Callable[[], None]] = {
    "a restart of the client": lambda: restart_client(signal.SIGTERM),
    "a crash of the client": lambda: restart_client(signal.SIGKILL),
}
