"""Migrates there and back while Vault, Nomad and Patroni run on the two clients, each with a writer."""

import os
import subprocess
import sys
import threading
import time
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from itertools import count, pairwise
from pathlib import Path
from typing import Any

from lab.cluster import until
from lab.credentials import grant
from lab.hosts import SUBNET, address
from lab.http_client import HTTP_ERRORS, Client
from lab.launcher import Settings
from stack.install import install

from .migration import OTHER, Site
from .reader import expect
from .supervisor import Supervisor
from .testbed import CLIENT, OPERATOR, Testbed

HOSTS = (CLIENT, OPERATOR)
PATRONI = "patroni[consul,psycopg2-binary]==4.1.5"
# Without `failsafe_mode`, Patroni's primary demotes itself when writes pause for longer than `retry_timeout`.
PATRONI_DCS = {"failsafe_mode": True}
NOBODY = 65534
WRITE_PAUSE_S = 0.3
# A session that nobody renews expires within this time. The sessions of Vault and Patroni last 30 seconds.
AFTERMATH_S = 45
COLUMNS = ("to", "program", "writes", "lost", "two active", "active on", "restarted or elected again", "longest pause")
# Nomad must not see the sockets and control groups of the machine.
HIDE_MACHINE = 'mount -t tmpfs tmpfs /run; ! mountpoint -q /sys/fs/cgroup || umount -l /sys/fs/cgroup; exec "$@"'


@dataclass
class Observed:
    # The time of the start, of each acknowledged write, and of the end.
    times: list[float] = field(default_factory=list)
    active: set[str] = field(default_factory=set)
    had_two_active: bool = False

    def longest_pause(self) -> float:
        return max(later - earlier for earlier, later in pairwise(self.times))


class Dependent(ABC):
    port: int
    # The program's service in the catalog, and the tag that its active instance has there.
    service: str
    tag: str

    def __init__(self, cluster: Testbed) -> None:
        self.cluster = cluster
        self.headers: dict[str, str] = {}
        self.numbers = count()
        self.acknowledged: set[int] = set()

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def is_active(self, host: str) -> bool: ...

    @abstractmethod
    def write(self, host: str, number: int) -> bool: ...

    @abstractmethod
    def stored(self, host: str) -> set[int]: ...

    @abstractmethod
    def incarnation(self, host: str) -> object:
        """Returns a value that changes with a restart or an election."""

    def active(self) -> str:
        def registered() -> str | None:
            found = self.cluster.ask(f"health/service/{self.service}?passing&tag={self.tag}", CLIENT) or []
            return next(filter(self.is_active, [it["Node"]["Node"] for it in found]), None)

        return until(f"{self.service} is active, and healthy in the catalog", registered, 180)

    def observe(self, end: threading.Event) -> Observed:
        seen = Observed([time.monotonic()])
        while not end.wait(WRITE_PAUSE_S):
            active = [host for host in HOSTS if self.is_active(host)]
            seen.active.update(active)
            # The first host is asked again, since a handover may fall between the requests to the two hosts.
            seen.had_two_active |= len(active) > 1 and self.is_active(active[0])
            number = next(self.numbers)
            if active and self.write(active[0], number):
                self.acknowledged.add(number)
                seen.times.append(time.monotonic())
        seen.times.append(time.monotonic())
        return seen

    def request(self, host: str, path: str, body: object = None, seconds: float = 3) -> Any:
        """Sends a GET to the program on a host, or a PUT if there is a body. Returns None after an error."""
        connect = partial(self.cluster.lab.connect, host, self.port, target=address(host))
        try:
            with Client(address(host), self.port, timeout_s=seconds, connect=connect) as client:
                answer = client.request("PUT" if body else "GET", path, body or None, headers=self.headers)
        except HTTP_ERRORS:
            return None
        return answer.json(if_empty=True) if answer.is_success else None

    def token(self, rules: str) -> str:
        self.cluster.ask("acl/policy", body={"Name": self.service, "Rules": rules + grant("read", "agent", "node")})
        token = {"Description": self.service, "Policies": [{"Name": self.service}]}
        return str(self.cluster.ask("acl/token", body=token)["SecretID"])

    def spawn(self, host: str, settings: Settings, *argv: str) -> None:
        """Starts the program on a host, with a file of `settings` as its last argument, and waits until it listens."""
        name = f"{type(self).__name__.lower()}-{host}"
        self.cluster.write_config(name, settings)
        self.cluster.serve(name, host, self.port, [*argv, str(self.cluster.config_file(name))])


class Vault(Dependent):
    port = 8200
    service = "vault"
    tag = "active"

    def start(self) -> None:
        token = self.token('key_prefix "vault/" { policy = "write" }\n' + grant("write", "service", "session"))
        for host in HOSTS:
            settings = {
                "disable_mlock": True,
                "api_addr": f"http://{address(host)}:{self.port}",
                "listener": {"tcp": {"address": f"{address(host)}:{self.port}", "tls_disable": True}},
                "storage": {"consul": {"token": token}},
            }
            self.spawn(host, settings, str(install("vault") / "bin/vault"), "server", "-config")
        keys = self.request(CLIENT, "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1}, seconds=60)
        self.headers["X-Vault-Token"] = keys["root_token"]
        for host in HOSTS:
            self.request(host, "/v1/sys/unseal", {"key": keys["keys"][0]}, seconds=60)
        self.request(self.active(), "/v1/sys/mounts/secret", {"type": "kv"}, seconds=60)
        until("a standby", lambda: self.cluster.ask("health/service/vault?passing&tag=standby"))

    def is_active(self, host: str) -> bool:
        return bool(self.request(host, "/v1/sys/health"))

    def write(self, host: str, number: int) -> bool:
        return bool(self.request(host, f"/v1/secret/{number}", {"number": number}))

    def stored(self, host: str) -> set[int]:
        return set(map(int, self.request(host, "/v1/secret?list=true", seconds=60)["data"]["keys"]))

    def incarnation(self, host: str) -> object:
        return self.request(host, "/v1/sys/leader", seconds=60)["active_time"]


class Nomad(Dependent):
    """The server runs on the first host. The task on the second restarts if its template of a service changes."""

    port = 4646
    service = "nomad"
    tag = "http"

    def start(self) -> None:
        common = {"disable_update_check": True, "consul": {"token": self.token(grant("write", "service"))}}
        # Without the two deny lists, Nomad would query the metadata addresses of clouds and probe for Docker.
        options = {"fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean", "driver.allowlist": "raw_exec"}
        server: Settings = {"server": {"enabled": True, "bootstrap_expect": 1}}
        client: Settings = {
            "client": {"enabled": True, "network_interface": "eth0", "cpu_total_compute": 2000, "options": options},
            "plugin": [{"raw_exec": [{"config": [{"enabled": True}]}]}],
        }
        nomad = ["unshare", "--mount", "sh", "-ec", HIDE_MACHINE, "-", str(install("nomad") / "bin/nomad")]
        for host, role in zip(HOSTS, (server, client), strict=True):
            own = {"data_dir": f"{self.cluster.directory}/nomad-{host}", "bind_addr": address(host)}
            self.spawn(host, common | own | role, *nomad, "agent", "-config")
            self.active()
        template = '{{ range service "http.nomad" }}{{ .Address }}{{ end }}'
        task = {
            "Name": "main",
            "Driver": "raw_exec",
            "Config": {"command": "/bin/sleep", "args": ["infinity"]},
            "Services": [{"Name": "task"}],
            "Templates": [{"EmbeddedTmpl": template, "DestPath": "local/servers", "ChangeMode": "restart"}],
        }
        job = {"ID": "task", "TaskGroups": [{"Name": "main", "Tasks": [task]}]}
        until("Nomad takes the job", lambda: self.request(CLIENT, "/v1/jobs", {"Job": job}))
        until("the task runs", lambda: "running" in str(self.incarnation(CLIENT)))
        rendered = next(self.cluster.directory.glob("nomad-*/alloc/*/main/local/servers"))
        until("the template has the server", lambda: rendered.read_text() == address(CLIENT))

    def is_active(self, host: str) -> bool:
        return host == CLIENT and bool(self.request(host, "/v1/status/leader"))

    def write(self, host: str, number: int) -> bool:
        return bool(self.request(host, f"/v1/var/{number}", {"Items": {"number": str(number)}}))

    def stored(self, host: str) -> set[int]:
        return {int(it["Path"]) for it in self.request(host, "/v1/vars", seconds=60)}

    def incarnation(self, host: str) -> object:
        until("the task is in the catalog", lambda: self.cluster.ask("health/service/task?passing", host))
        allocations = self.request(host, "/v1/job/task/allocations", seconds=60)
        tasks = [(it["ID"], task) for it in allocations for task in (it["TaskStates"] or {}).values()]
        return [(allocation, task["State"], task["Restarts"]) for allocation, task in tasks]


class Patroni(Dependent):
    port = 8008
    service = "postgres"
    tag = "primary"

    def __init__(self, cluster: Testbed) -> None:
        super().__init__(cluster)
        initdb = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
        if not initdb:
            raise SystemExit("Patroni needs Debian's postgresql")
        self.programs = initdb.parent

    def start(self) -> None:
        # PostgreSQL does not run as root, and another user may be unable to read root's cache.
        home = self.cluster.directory / "patroni"
        subprocess.run(["/usr/bin/python3", "-m", "venv", home], check=True)
        subprocess.run([home / "bin/pip", "install", "--quiet", "--disable-pip-version-check", PATRONI], check=True)
        os.chown(home, NOBODY, NOBODY)
        token = self.token('key_prefix "service/" { policy = "write" }\n' + grant("write", "service", "session"))
        user = ["env", "-C", str(home), "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
        for host in HOSTS:
            postgresql = dict.fromkeys(("listen", "connect_address"), f"{address(host)}:5432") | {
                "data_dir": f"{home}/{host}",
                "bin_dir": str(self.programs),
                "pgpass": f"{home}/{host}.pgpass",
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": [f"host all,replication all {SUBNET}0/24 trust"],
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
            }
            settings = {
                "scope": self.service,
                "name": host,
                "restapi": dict.fromkeys(("listen", "connect_address"), f"{address(host)}:{self.port}"),
                "consul": {"host": "127.0.0.1:8500", "token": token, "register_service": True},
                "bootstrap": {"dcs": PATRONI_DCS},
                "watchdog": {"mode": "off"},
                "postgresql": postgresql,
            }
            self.spawn(host, settings, "unshare", "--ipc", *user, str(home / "bin/patroni"))
        self.sql(self.active(), "create table numbers (number int)")
        until("a replica", lambda: self.cluster.ask("health/service/postgres?passing&tag=replica"), 180)

    def sql(self, host: str, statement: str) -> str:
        server = f"host={address(host)} user=postgres connect_timeout=3"
        return self.cluster.run(host, str(self.programs / "psql"), "-XAtc", statement, server).stdout.strip()

    def is_active(self, host: str) -> bool:
        return self.sql(host, "select pg_is_in_recovery()") == "f"

    def write(self, host: str, number: int) -> bool:
        return self.sql(host, f"insert into numbers values ({number})") == "INSERT 0 1"

    def stored(self, host: str) -> set[int]:
        return set(map(int, self.sql(host, "select number from numbers").split()))

    def incarnation(self, host: str) -> object:
        return self.sql(host, "select pg_postmaster_start_time()")


def move(site: Site, to: str, dependents: list[Dependent], is_verbose: bool) -> bool:
    """Prints a row for each program. Vault may elect again; Nomad's task and PostgreSQL must keep running."""
    before = [it.incarnation(it.active()) for it in dependents]
    end = threading.Event()
    with ThreadPoolExecutor(len(dependents)) as pool:
        observers = [pool.submit(it.observe, end) for it in dependents]
        try:
            done = site.migrate(to)
            expect(done.returncode == 0 and site.whole_program() == to, done.stdout + done.stderr)
            time.sleep(AFTERMATH_S)
        finally:
            end.set()
    if is_verbose:
        print(done.stdout, done.stderr, file=sys.stderr)
    is_harmless = True
    for dependent, observer, incarnation in zip(dependents, observers, before, strict=True):
        seen = observer.result()
        host = dependent.active()
        lost = dependent.acknowledged - dependent.stored(host)
        has_restarted = dependent.incarnation(host) != incarnation
        writes = len(seen.times) - 2
        cells = [type(dependent).__name__, writes, len(lost), seen.had_two_active, ", ".join(sorted(seen.active))]
        print(f"| {to}", *cells, has_restarted, f"{seen.longest_pause():.1f} s |", sep=" | ", flush=True)
        is_harmless &= writes > 0 and not lost and not seen.had_two_active
        is_harmless &= isinstance(dependent, Vault) or not has_restarted
    return is_harmless


def round_trip(site: Site, is_verbose: bool) -> bool:
    # Patroni runs as another user, and must be able to read the files written here.
    os.umask(0o022)
    with site, Supervisor(site):
        dependents = [Vault(site), Nomad(site), Patroni(site)]
        try:
            site.prepare()
            for dependent in dependents:
                dependent.start()
            print(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|", flush=True)
            results = [move(site, to, dependents, is_verbose) for to in OTHER]
        finally:
            for name in site.processes:
                if is_verbose and name.startswith(("vault", "nomad", "patroni")):
                    print(f"=== {name}\n{site.log(name)}", file=sys.stderr)
    return all(results)
