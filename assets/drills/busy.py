"""A healthy, busy cluster: a large catalog, and Vault, Nomad, Patroni and applications on its two clients."""

import itertools
import subprocess
import sys
import threading
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Any, Self

from lab.cluster import until
from lab.hosts import address
from lab.launcher import Settings

from . import applications, fleet
from .dependents import HOSTS, Nomad, Patroni, Vault
from .testbed import CLIENT, OPERATOR, Testbed

USE_PAUSE_S = 10
# Vault's secrets and Nomad's variables are overwritten, so that their number stays the same.
RECORDS = 20
JOB = "reports"
JOB_UPDATES = "Nomad job updates"
JOB_PAUSE_S = 90
AUTH_METHOD = "nomad-workloads"
AUDIENCE = ["consul.io"]
SECOND_NS = 10**9
# The web server of Nomad's job. `python -m http.server` would first resolve its own address in DNS, which the lab's
# hosts cannot.
TASK = """
import http.server, os, socketserver
address = os.environ["NOMAD_IP_http"], int(os.environ["NOMAD_PORT_http"])
socketserver.TCPServer(address, http.server.SimpleHTTPRequestHandler).serve_forever()
"""


def job(release: int) -> Settings:
    """Returns a job with two instances, which Nomad replaces one at a time. Each logs in for its service's token."""
    check = {"Type": "http", "Path": "/", "Interval": 5 * SECOND_NS, "Timeout": 4 * SECOND_NS}
    identity = {"Audience": AUDIENCE, "TTL": 3600 * SECOND_NS}
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "/usr/bin/python3", "args": ["-c", TASK]},
        "Env": {"RELEASE": str(release)},
    }
    group = {
        "Name": "main",
        "Count": 2,
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": JOB, "PortLabel": "http", "Checks": [check], "Identity": identity}],
        "ShutdownDelay": 5 * SECOND_NS,
        "Update": {"MaxParallel": 1, "MinHealthyTime": 5 * SECOND_NS},
        "Tasks": [task],
    }
    return {"ID": JOB, "TaskGroups": [group]}


class Busy:
    """Keeps a cluster at work, from `start` to the end of the `with` block."""

    def __init__(self, cluster: Testbed) -> None:
        self.cluster = cluster
        self.nomad = Nomad(cluster)
        self.dependents = {
            "Vault writes": Vault(cluster),
            "Nomad writes": self.nomad,
            "PostgreSQL writes": Patroni(cluster),
        }
        self.kinds_of_work = [*applications.WORK, *self.dependents, JOB_UPDATES]
        # "done WORK" and "failed WORK" of this class's threads, in the form in which applications.py prints them.
        self.reports: list[str] = []
        self.ended = threading.Event()
        self.threads = [threading.Thread(target=it) for it in (self.use_dependents, self.update_job)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        for thread in filter(threading.Thread.is_alive, self.threads):
            thread.join()

    def start(self, nodes: int) -> None:
        """Starts the workloads, and returns when each kind of work has succeeded once."""
        cluster = self.cluster
        # Patroni runs as another user, who must be able to enter the directory.
        cluster.directory.chmod(0o711)
        cluster.form()
        cluster.write(pause=USE_PAUSE_S)
        cluster.configure(OPERATOR, {})
        cluster.start(OPERATOR)
        until("the second client is a node", lambda: cluster.ask(f"catalog/node/{OPERATOR}"))
        fleet.register(cluster, nodes)
        for dependent in self.dependents.values():
            dependent.start()
        self.trust_nomad()
        placed = sorted(set(fleet.placement(nodes)))
        self.start_applications([*(it.service for it in self.dependents.values()), *placed])
        for thread in self.threads:
            thread.start()
        for work in self.kinds_of_work:
            until(f"the first of the {work}", partial(self.has_done, work), 180)

    def create(self, path: str, body: Settings) -> Any:
        return until(f"{path} takes {body}", lambda: self.cluster.ask(path, body=body))

    def trust_nomad(self) -> None:
        config = {
            "JWKSURL": f"http://{address(CLIENT)}:{self.nomad.port}/.well-known/jwks.json",
            "BoundAudiences": AUDIENCE,
            "ClaimMappings": {"nomad_service": "nomad_service"},
        }
        self.create("acl/auth-method", {"Name": AUTH_METHOD, "Type": "jwt", "Config": config})
        rule = {"AuthMethod": AUTH_METHOD, "BindType": "service", "BindName": "${value.nomad_service}"}
        self.create("acl/binding-rule", rule)

    def start_applications(self, services: list[str]) -> None:
        tokens = {}
        for name, rules in applications.RULES.items():
            self.create("acl/policy", {"Name": name, "Rules": rules})
            tokens[name] = self.create("acl/token", {"Description": name, "Policies": [{"Name": name}]})["SecretID"]
        python = ["env", f"PYTHONPATH={Path(__file__).parents[1]}", sys.executable, "-BPm", applications.__name__]
        for host in HOSTS:
            name = f"applications-{host}"
            self.cluster.write_config(name, {"address": address(host), "services": services, "tokens": tokens})
            self.cluster.spawn(name, host, [*python, str(self.cluster.config_file(name))])

    def report(self, work: str, is_done: bool) -> None:
        self.reports.append(f"{'done' if is_done else 'failed'} {work}")

    def use_dependents(self) -> None:
        while not self.ended.wait(USE_PAUSE_S):
            for work, dependent in self.dependents.items():
                found = self.cluster.ask(f"health/service/{dependent.service}?passing&tag={dependent.tag}", CLIENT)
                number = next(dependent.numbers) % RECORDS
                try:
                    self.report(work, bool(found) and dependent.write(found[0]["Node"]["Node"], number))
                except subprocess.TimeoutExpired:
                    self.report(work, is_done=False)

    def update_job(self) -> None:
        for release in itertools.count():
            is_done = self.roll_out(release)
            if self.ended.is_set():
                return
            self.report(JOB_UPDATES, is_done)
            if self.ended.wait(JOB_PAUSE_S):
                return

    def roll_out(self, release: int) -> bool:
        """Deploys a release, and returns whether that succeeded.

        The wait needs no limit, because Nomad fails a deployment that makes no progress.
        """
        accepted = self.nomad.request(CLIENT, "/v1/jobs", {"Job": job(release)}, seconds=30)
        while accepted and not self.ended.wait(2):
            latest = self.nomad.request(CLIENT, f"/v1/job/{JOB}/deployment")
            is_of_release = latest and latest["JobSpecModifyIndex"] >= accepted["JobModifyIndex"]
            if is_of_release and latest["Status"] in ("successful", "failed"):
                return bool(latest["Status"] == "successful")
        return False

    def counts(self) -> Counter[str]:
        """Counts "done WORK" and "failed WORK" since the start."""
        printed = [line for host in HOSTS for line in self.cluster.log(f"applications-{host}").splitlines()]
        return Counter(self.reports + printed)

    def has_done(self, work: str) -> bool:
        self.cluster.check_running()
        return f"done {work}" in self.counts()
