"""The cluster in the pictures: the nodes and services of `shop.json`, with TLS and ACLs.

Each agent has an address of its own on the loopback of a private network namespace.
"""

import json
import os
import re
import subprocess
import tempfile
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any

from lab.cluster import Cluster, until
from lab.credentials import GOSSIP_KEY, TOKEN, acl, agent_rules, certify, grant, secret
from lab.http_client import Client
from lab.launcher import Settings

from .terminal import Terminal

DATA = json.loads(Path(__file__).with_suffix(".json").read_text(encoding="utf-8"))
SERVERS: dict[str, str] = {node["name"]: node["address"] for node in DATA["nodes"] if node["is_server"]}
CLIENTS: dict[str, str] = {node["name"]: node["address"] for node in DATA["nodes"] if not node["is_server"]}
ADDRESSES = SERVERS | CLIENTS
# The console is attached to the first server, so the scenes can kill the other two without cutting it off.
ATTACHED, LEADER, FOLLOWER = SERVERS
INSTANCES = DATA["instances"]
# The nodes of the two instances of payments-api.
HEALTHY_NODE, FAILING_NODE = (it["node"] for it in INSTANCES if it["service"] == "payments-api")
# The status and the body with which each instance answers its check. The others refuse the connection.
RESPONSES = {
    (ADDRESSES[it["node"]], it["port"]): (int(found[1]), found[2])
    for it in INSTANCES
    if (found := re.search(r": (\d{3}) .* Output: (.*)", it["output"]))
}
# The description of each token, with the name and the rules of its policy.
TOKENS = {
    "deploy pipeline": ("shop-deploy", 'key_prefix "shop/" { policy = "write" }\n' + grant("read", "service", "node")),
    "payments-api": ("payments", 'key_prefix "shop/" { policy = "read" }\nservice "payments-api" { policy = "write" }'),
    "service registration": ("services", grant("write", "service")),
    "DNS": ("dns", grant("read", "node", "service")),
}
CONFIG = {"database": "db-1:5432", "pool": 10, "timeout": "5s", "currency": "EUR"}
KEYS = {
    "shop/config.json": json.dumps(CONFIG, indent=2),
    "shop/db_password": "only-an-example",
    "shop/features/checkout": "on",
    "shop/features/coupons": "off",
    "shop/features/search": "on",
    "shop/motd": "Free shipping until Sunday",
}


class Health(BaseHTTPRequestHandler):
    """Answers the HTTP checks of all services."""

    def do_GET(self) -> None:
        status, body = RESPONSES[self.connection.getsockname()]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


class Shop(Cluster):
    def __init__(self, agent: str, console: str) -> None:
        super().__init__(agent, ADDRESSES, list(SERVERS.values()), env={"LANG": "C.UTF-8", "TZ": "UTC"})
        directory = self.directory
        (directory / "bin").mkdir()
        (directory / "bin/console").symlink_to(console)
        self.env.update(PATH=f"{directory}/bin:{os.environ['PATH']}", HOME=str(directory), TMPDIR=str(directory))
        self.token = TOKEN
        # The console gets its cluster from the environment, as from the file that `agent secure init` writes.
        self.console_env = dict(self.env) | {
            "CONSUL_HTTP_ADDR": f"https://{SERVERS[ATTACHED]}:8501",
            "EDITOR": f"{directory}/bin/editor",
            "CONSUL_HTTP_TOKEN": TOKEN,
            "CONSUL_CACERT": f"{directory}/ca.pem",
            "CONSUL_CLIENT_CERT": f"{directory}/operator.pem",
            "CONSUL_CLIENT_KEY": f"{directory}/operator.pem.key",
        }

    def form(self) -> None:
        """Starts all agents, and returns when services, tokens, keys and a lock are in place."""
        for address in ADDRESSES.values():
            subprocess.run(["ip", "address", "add", f"{address}/32", "dev", "lo"], check=True)
        for listener in RESPONSES:
            threading.Thread(target=ThreadingTCPServer(listener, Health).serve_forever, daemon=True).start()
        certify(self.directory, "ca")
        certify(self.directory, "operator")
        for node in SERVERS:
            self.add(node)
        # Waits for a leader: another request before the first election would log an error, which the doctor reports.
        self.eventually("a leader", lambda: self.get("status/leader"))
        self.eventually("the ACL system", lambda: self.get("acl/tokens"))
        self.issue_tokens()
        for node in CLIENTS:
            self.add(node)
        self.put("kv-history/shop/")
        for key, value in KEYS.items():
            self.deploy(key, value)
        until("all checks have run", lambda: self.checks_with_output() == len(ADDRESSES) + len(INSTANCES))
        session = self.put("session/create", {"Name": "payments-settlement", "Node": HEALTHY_NODE})
        self.put(f"kv/service/payments-api/leader?acquire={session['ID']}", HEALTHY_NODE)
        self.restore_leader()

    def checks_with_output(self) -> int:
        return sum(bool(check["Output"]) for check in self.get("health/state/any"))

    def add(self, node: str) -> None:
        address = ADDRESSES[node]
        role = "server" if node in SERVERS else "client"
        tls = certify(self.directory, node, [f"DNS:{role}.dc1.consul", f"IP:{address}"])
        tls |= {"verify_incoming": True, "verify_outgoing": True}
        tokens = {"agent": secret(node), "dns": secret("DNS")}
        tokens |= {"initial_management": TOKEN} if node in SERVERS else {}
        settings = {
            "acl": acl(**tokens),
            "encrypt": GOSSIP_KEY,
            "tls": {"defaults": tls, "internal_rpc": {"verify_server_hostname": True}},
            "ports": {"https": 8501},
            "addresses": {"http": loopback(node)},
            # The default of 5 minutes would delay the output of checks.
            "check_update_interval": "1s",
            "node_meta": {"zone": zone(node)},
            "services": [service(it) for it in INSTANCES if it["node"] == node],
        }
        self.configure(node, settings)
        self.start(node)

    def issue_tokens(self) -> None:
        for description, (policy, rules) in TOKENS.items():
            self.create_token(policy, rules, Description=description, SecretID=secret(description))
        for node in ADDRESSES:
            policy = node.split(".")[0]
            self.create_token(policy, agent_rules(node), Description=f"agent {node}", SecretID=secret(node))

    def client(self, host: str, seconds: float) -> Client:
        return Client(loopback(host), timeout_s=seconds)

    def deploy(self, key: str, value: str) -> None:
        self.call("PUT", f"kv/{key}", value, token=secret("deploy pipeline"))

    def restore_leader(self) -> None:
        """Waits until all servers are healthy, and makes `LEADER` lead."""
        self.await_health()
        servers = self.get("operator/raft/configuration")["Servers"]
        wanted = next(server for server in servers if server["Node"] == LEADER)
        if not wanted["Leader"]:
            self.call("POST", f"operator/raft/transfer-leader?id={wanted['ID']}")
            self.await_health()

    def await_health(self) -> None:
        self.console("wait", "--can-lose", "1", "--timeout", "60s")

    def console(self, *arguments: str) -> None:
        subprocess.run(["console", *arguments], stdout=subprocess.DEVNULL, check=True, **self.console_options())

    def console_options(self) -> dict[str, Any]:
        """Returns the options of `Popen` for a console without a screen."""
        return {"env": self.console_env, "cwd": self.directory}

    def screen(self, rows: int, *arguments: str) -> Terminal:
        # No scene inherits the consent of an earlier one.
        state = f"XDG_STATE_HOME={tempfile.mkdtemp(dir=self.directory)}"
        return Terminal(self.directory, self.console_env, ["env", state, "console", *arguments], rows)

    def shell(self, rows: int) -> Terminal:
        return Terminal(self.directory, self.console_env, ["env", "PS1=$ ", "sh"], rows)


def zone(node: str) -> str:
    """Each server has a zone of its own, and the clients are in the zone of their subnet."""
    subnet, host = map(int, ADDRESSES[node].split(".")[2:])
    return "eu-west-1" + "abc"[(subnet or host) - 1]


def loopback(node: str) -> str:
    """Returns the address of an agent's plain HTTP."""
    return ADDRESSES[node].replace("10.", "127.", 1)


def service(instance: dict[str, Any]) -> Settings:
    url = f"http://{ADDRESSES[instance['node']]}:{instance['port']}/health"
    check = {"name": "health", "http": url, "interval": "5s", "timeout": "4s"}
    own = {key: instance[key] for key in ("id", "port", "tags")}
    return own | {"name": instance["service"], "token": secret("service registration"), "check": check}
