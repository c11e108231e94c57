"""Servers n1 to n3, the client n4, the operator's host n5, a second datacenter and a balancer, in a lab of their own.

The set-up is that of production, unless the cluster is open. README.md describes both.
"""

import contextlib
import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Self

from lab.cluster import Cluster, until
from lab.credentials import ENCRYPTION, GOSSIP_KEY, ROTATED_KEY, RULES, TOKEN, acl, agent_rules, certify, secret
from lab.hosts import HOSTS_MAX, SUBNET, Lab, address, ip
from lab.http_client import Client, embedded_in
from lab.launcher import Settings, merged, wait_for

from . import gateways

SERVERS = ("n1", "n2", "n3")
CLIENT = "n4"
OPERATOR = "n5"
FAR_SERVERS = ("n6", "n7", "n8")
BALANCER = "n9"
TUNNEL_PORT = 18500

# For each route by which the console reaches the cluster: the console's host, and the one address it is given.
ROUTES = {
    "client": (CLIENT, "127.0.0.1:8500"),
    "balancer": (OPERATOR, f"{address(BALANCER)}:8500"),
    "tunnel": (OPERATOR, f"127.0.0.1:{TUNNEL_PORT}"),
    "ssh": (OPERATOR, f"ssh://root@{address('n1')}"),
    "path": (OPERATOR, f"https://{address(BALANCER)}/consul"),
    "https": (OPERATOR, f"https://{address('n1')}:8501"),
}

# Writes one key after the other, and prints the time, the status and the text of each answer.
WRITER = """
import sys, time
from lab.http_client import fetch
while True:
    try:
        answer = fetch("PUT", "http://127.0.0.1:8500/v1/kv/clock", str(time.time()), token=sys.argv[1], timeout_s=30)
        status, text = answer.status, answer.body
    except OSError as error:
        status, text = 0, error
    print(time.monotonic(), status, repr(text), flush=True)
    time.sleep(float(sys.argv[2]))
"""


class Testbed(Cluster):
    def __init__(self, name: str, agent: str, console: str, is_open: bool = False) -> None:
        addresses = {f"n{number}": address(f"n{number}") for number in range(1, HOSTS_MAX + 1)}
        super().__init__(agent, addresses, [address(it) for it in SERVERS], env={})
        self.env.update(PATH=f"{self.directory}/bin:{os.environ['PATH']}", HOME=str(self.directory))
        self.lab = Lab(f"{name}-{os.getpid()}")
        self.console = console
        self.is_open = is_open
        self.datacenter = "dc1" if is_open else "fra"
        self.far_datacenter = "dc2" if is_open else "sin"
        self.console_flags: list[str] = []
        self.host_count = 9
        self.certificate_days = 365

    def __enter__(self) -> Self:
        if not self.is_open:
            certify(self.directory, "ca", days=self.certificate_days)
            certify(self.directory, "operator", days=self.certificate_days)
        self.lab.up(self.host_count)
        return self

    def __exit__(self, *_: object) -> None:
        self.lab.down()
        super().__exit__()

    def spawn(self, name: str, host: str, argv: Sequence[str]) -> None:
        self.launch(name, self.lab.command(host, argv))

    def run(self, host: str, *argv: str, seconds: float = 30) -> subprocess.CompletedProcess[str]:
        command = self.lab.command(host, argv)
        return subprocess.run(command, capture_output=True, text=True, env=self.env, timeout=seconds, check=False)

    def configure(self, host: str, settings: Settings) -> None:
        own = self.agent_settings(host)
        # As in production, the node is named after its host and serves HTTP on loopback.
        del own["node_name"], own["client_addr"]
        own["datacenter"] = self.datacenter
        own |= {"client_addr": "0.0.0.0"} if self.is_open else self.protection(host, own | settings)
        whole = merged(own, settings)
        if "services" in whole and not self.is_open:
            whole["services"] = [{"token": secret("application")} | it for it in whole["services"]]
        self.write_config(host, whole)

    def protection(self, host: str, own: Settings) -> Settings:
        """Issues the certificate of an agent, and returns its settings for ACLs, TLS and gossip."""
        role = "server" if own.get("server") else "client"
        names = [f"DNS:{role}.{own['datacenter']}.consul", f"IP:{address(host)}", "IP:127.0.0.1"]
        tokens = {"agent": secret(host), "default": secret("dns")}
        tokens |= {"master": TOKEN} if host in SERVERS else {}
        tokens |= {"replication": secret("replication")} if host in FAR_SERVERS else {}
        encryption = ENCRYPTION | certify(self.directory, host, names, self.certificate_days)
        return encryption | {
            "acl": acl(**tokens) | {"enable_token_replication": host in FAR_SERVERS},
            "primary_datacenter": self.datacenter,
            "verify_incoming": True,
            "addresses": {"https": "0.0.0.0" if host in SERVERS else "127.0.0.1"},
        }

    def issue_tokens(self, nodes: Mapping[str, str] | None = None) -> None:
        """`nodes` has the node name of each host. By default the nodes are named after their hosts."""
        nodes = nodes or {host: host for host in (*SERVERS, CLIENT, OPERATOR, *FAR_SERVERS)}
        agents = {host: agent_rules(node) for host, node in nodes.items()}
        for name, rules in (agents | RULES).items():
            self.issue_token(name, rules)

    def issue_token(self, name: str, rules: str) -> None:
        """Creates a policy, and its token with the secret of that name."""

        def create(path: str, body: Settings) -> None:
            until(f"{path} takes {body}", lambda: self.ask(path, body=body))

        create("acl/policy", {"Name": name, "Rules": rules})
        create("acl/token", {"Description": name, "SecretID": secret(name), "Policies": [{"Name": name}]})

    def start(self, host: str, wrapper: Sequence[str] = (), agent: str | None = None) -> None:
        self.start_agent(host, agent or self.agent, wrapper=self.lab.command(host, wrapper))

    def form(self, common: Settings | None = None, **of_hosts: Settings) -> None:
        """Starts the servers and the client that do not run yet, and waits until all is well."""
        for host in (*SERVERS, CLIENT):
            if host == CLIENT and not self.is_open:
                self.issue_tokens()
            if host not in self.processes:
                self.configure(host, (common or {}) | of_hosts.get(host, {}))
                self.start(host)
        self.settle()
        until("the client is a node", lambda: self.ask(f"catalog/node/{CLIENT}"))
        if not self.is_open:
            self.write(pause=1)

    def federate(self, common: Settings | None = None, far: Settings | None = None) -> None:
        """Forms both datacenters, and waits until each has an answer from the other."""
        self.form(common)
        own = {"server": True, "bootstrap_expect": 3, "datacenter": self.far_datacenter, "retry_interval_wan": "1s"}
        joins = {"retry_join": [address(it) for it in FAR_SERVERS], "retry_join_wan": [address("n1")]}
        for host in FAR_SERVERS:
            self.configure(host, (common or {}) | own | joins | (far or {}))
            self.start(host)
        until("the far leader answers", lambda: self.ask(f"status/leader?dc={self.far_datacenter}"))
        until("the near leader answers", lambda: self.ask(f"status/leader?dc={self.datacenter}", "n6"))

    def await_pools(self) -> None:
        """Waits until the running agents know each other, since one that joins late would not get a new gossip key."""
        hosts = filter(self.is_running, (*SERVERS, CLIENT, OPERATOR, *FAR_SERVERS))
        agents = {it: until(f"{it} answers", partial(self.ask, "agent/self", it))["Config"] for it in hosts}
        servers = [host for host, own in agents.items() if own["Server"]]

        def knows(host: str, path: str, others: Sequence[str]) -> bool:
            alive = {it["Addr"] for it in self.ask(path, host) or [] if it["Status"] == 1}
            return alive.issuperset(map(address, others))

        for host, own in agents.items():
            near = [it for it in agents if agents[it]["Datacenter"] == own["Datacenter"]]
            until(f"{host} knows its LAN pool", partial(knows, host, "agent/members", near))
        for host in servers:
            # A server that gossip has not reached learns of the others by push/pull, once a minute in the WAN pool.
            until(f"{host} knows the WAN pool", partial(knows, host, "agent/members?wan=1", servers), 150)

    def rotate_keyring(self) -> None:
        """Rotates the gossip key. The configuration keeps the old one, so that only the keyring has the right key."""

        def change(flag: str) -> bool:
            done = self.run("n1", self.agent, "keyring", f"-token={self.management_token()}", flag)
            if done.returncode != 0:
                raise ChildProcessError(done.stdout + done.stderr)
            return True

        self.await_pools()
        # Consul gossips a query to random members, so now and then one does not get it, and the command fails.
        for flag in (f"-install={ROTATED_KEY}", f"-use={ROTATED_KEY}", f"-remove={GOSSIP_KEY}"):
            wait_for(f"keyring {flag}", partial(change, flag), every_s=1, retry_on=(ChildProcessError,))

    def write(self, pause: float) -> None:
        """Writes through the client from now on, in place of an earlier writer."""
        if self.is_running("writer"):
            self.stop("writer")
        self.log_file("writer").write_text("")
        token = "" if self.is_open else secret("application")
        self.spawn("writer", CLIENT, ["python3", "-c", embedded_in(WRITER), token, str(pause)])

    def writes(self) -> list[tuple[float, int, str]]:
        """Returns the monotonic time, the status and the text of each answer to the writer."""
        lines = self.log("writer").split("\n")[:-1]
        return [(float(at), int(status), text) for at, status, text in (line.split(" ", 2) for line in lines)]

    def management_token(self) -> str:
        """Returns the token for the drill's own requests: the one that a procedure has exported, or the default."""
        return self.env.get("CONSUL_HTTP_TOKEN", "" if self.is_open else TOKEN)

    def client(self, host: str, seconds: float) -> Client:
        """Returns an HTTP client for the agent on a host's loopback."""
        return Client("127.0.0.1", timeout_s=seconds, connect=partial(self.lab.connect, host, 8500))

    def stopped(self) -> list[str]:
        return [host for host in (*SERVERS, CLIENT) if not self.is_running(host)]

    def replicas(self) -> set[str]:
        """Returns the voters that have a new write within two seconds. Without a quorum there is none."""
        mark = time.monotonic_ns()
        running = [host for host in SERVERS if self.is_running(host)]
        writer = next((host for host in running if self.ask("kv/mark", host, mark)), None)
        seats = self.raft_voters(writer, "Address") if writer else set()
        voters = {host for host in running if f"{address(host)}:8300" in seats}

        def having_it() -> set[str]:
            return {host for host in voters if self.ask("kv/mark?stale&raw", host) == mark}

        with contextlib.suppress(TimeoutError):
            until("all have the write", lambda: having_it() == voters, 2)
        return having_it()

    def followers(self) -> list[str]:
        leader = self.leader()
        return [host for host in SERVERS if host != leader]

    def drop(self, sources: Sequence[str], targets: Sequence[str], *selector: str) -> None:
        """Loses packets in silence, in one direction. `selector` is that of `ip rule`."""
        for source in sources:
            lines = [f"neigh replace {SUBNET}250 lladdr 02:00:00:00:00:99 dev eth0 nud permanent"]
            lines.append(f"route replace default via {SUBNET}250 table 9")
            lines += [f"rule add to {address(it)} {' '.join(selector)} table 9" for it in targets if it != source]
            ip("-n", self.lab.namespace(source), batch=lines)

    def with_name_servers(self, addresses: Sequence[str]) -> list[str]:
        """Returns a wrapper for `start`, under which `/etc/resolv.conf` names these servers."""
        file = self.directory / "resolv.conf"
        file.write_text("".join(f"nameserver {it}\n" for it in addresses))
        return ["sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(file)]

    def listens_at(self, host: str, port: int) -> bool:
        return bool(self.run(host, "ss", "-Hltn", f"sport = {port}").stdout)

    def serve(self, name: str, host: str, port: int, argv: Sequence[str]) -> None:
        def is_listening() -> bool:
            self.check_running(name)
            return self.listens_at(host, port)

        self.spawn(name, host, argv)
        until(f"{name} listens", is_listening)

    def open_gateway(self, route: str) -> None:
        """Starts the balancer, SSH servers or tunnel that a route needs, unless they run."""
        if route in ("balancer", "path") and "haproxy" not in self.processes:
            self.serve("haproxy", BALANCER, 8500, gateways.haproxy(self.directory, BALANCER, SERVERS))
        if route in ("ssh", "tunnel") and "sshd-n1" not in self.processes:
            sshd = gateways.sshd(self.directory)
            for host in (*SERVERS, CLIENT, OPERATOR):
                self.serve(f"sshd-{host}", host, 22, sshd)
        if route == "tunnel" and "tunnel" not in self.processes:
            forward = ["ssh", "-NL", f"127.0.0.1:{TUNNEL_PORT}:127.0.0.1:8500", f"root@{address('n1')}"]
            self.serve("tunnel", OPERATOR, TUNNEL_PORT, forward)

    def console_at(self, at: str, token: str, *words: str) -> tuple[str, list[str]]:
        """Returns the host and the command of a console. `at` is a key of `ROUTES`, an agent's host, or a URL."""
        if self.is_open:
            return OPERATOR, [self.console, *words, "--addr", at if "://" in at else address(at)]
        self.open_gateway(at)
        host, where = (OPERATOR, at) if "://" in at else ROUTES.get(at, (at, "127.0.0.1:8500"))
        env = [f"CONSUL_HTTP_ADDR={where}", f"CONSUL_HTTP_TOKEN={secret(token)}"]
        if where.startswith("https://"):
            env.append(f"CONSUL_CACERT={self.directory}/ca.pem")
        if at == "https":
            env.append(f"CONSUL_CLIENT_CERT={self.directory}/operator.pem")
            env.append(f"CONSUL_CLIENT_KEY={self.directory}/operator.pem.key")
        return host, ["env", *env, self.console, *words]

    def use(
        self, verb: str, *flags: str, at: str = "client", token: str = "read-only", seconds: float = 30
    ) -> subprocess.CompletedProcess[str]:
        host, argv = self.console_at(at, token, verb)
        return self.run(host, *argv, *self.console_flags, *flags, seconds=seconds)

    def record(self, at: str) -> None:
        """Starts `console record` and has later consoles read its recording, since Consul's agents keep no history."""
        self.console_flags = ["--recording", str(self.directory / "recording")]
        host, argv = self.console_at(at, "read-only", "record")
        self.spawn("recorder", host, [*argv, *self.console_flags])
        time.sleep(3)


# Makes a cluster of one of the programs, from its name and whether it is open.
type Maker = Callable[[str, bool], Testbed]
