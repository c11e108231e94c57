"""Plays the reader of the manual: runs its steps on the hosts that they name, with the placeholders filled in."""

import contextlib
import itertools
import json
import re
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from enum import Enum

from lab.hosts import address
from lab.launcher import Settings

from .installation import Installation
from .outsider import Outsider
from .pages import Section, Step
from .testbed import CLIENT, FAR_SERVERS, OPERATOR, SERVERS
from .workload import Workload

STEP_SECONDS = 240
# Placeholders for the SecretID that an earlier command has printed.
LAST_SECRET = ("…", "SECRETID")


class Kind(Enum):
    """The past of the hosts on which a procedure runs. kinds.py brings it about."""

    FRESH = "fresh"
    MIGRATED = "migrated"
    SECURED = "secured"


class ProcedureError(Exception):
    pass


def expect(condition: object, complaint: str) -> None:
    if not condition:
        raise ProcedureError(complaint)


class Reader:
    def __init__(self, cluster: Installation, kind: Kind, sections: dict[str, Section], pause_s: float) -> None:
        self.cluster = cluster
        self.kind = kind
        self.sections = sections
        # The reader takes this long to get from one step to the next.
        self.pause_s = pause_s
        self.workload = Workload(cluster, pause_s=0.3)
        # Whether the cluster has been secured with the folder `secured/`.
        self.is_secured = False
        self.gossip_key = ""
        self.outsider = Outsider(cluster)
        # From the first of these steps on, no step may let the outsider do more than before.
        self.guarded_steps: set[Step] = set()
        # The steps that have been taken on at least one host.
        self.done: set[Step] = set()
        self.transcript: list[str] = []
        self.last_output = ""
        self.file_numbers = itertools.count()
        self.words = {"dc1": cluster.datacenter, "dc2": cluster.far_datacenter, "ARCHIVE": OPERATOR}
        self.words |= {"SECONDARY_SERVER": address(FAR_SERVERS[0]), "/opt/consul": cluster.consul_data_dir}
        self.places: dict[str, Sequence[str]] = {
            "your machine": [OPERATOR],
            "the host with secured/": [OPERATOR],
            "a server of the primary": SERVERS[:1],
            "each server of the primary": SERVERS,
            "a server of the secondary": FAR_SERVERS[:1],
            "each agent of the secondary": FAR_SERVERS,
            "each server of the secondary": FAR_SERVERS,
            "each server of the secondary in turn": FAR_SERVERS,
        }
        self.turn_to(SERVERS, [CLIENT])
        self.use_token("")

    def turn_to(self, servers: Sequence[str], clients: Sequence[str]) -> None:
        """Sets the datacenter that the following steps are about."""
        self.places |= {"a server": servers[:1], "each server": servers, "each agent": [*servers, *clients]}
        self.places |= {"a client": clients[:1], "each client": clients, "each client in turn": clients}
        self.places["a server of another datacenter"] = (FAR_SERVERS if servers == SERVERS else SERVERS)[:1]
        self.words |= {f"10.0.0.{number}": address(host) for number, host in enumerate(servers, 11)}
        self.words["SERVER"] = servers[0]
        if clients:
            self.words["CLIENT"] = address(clients[0])

    @contextlib.contextmanager
    def replacing(self, words: dict[str, str]) -> Iterator[None]:
        """Fills in these words differently for a while."""
        before = {it: self.words[it] for it in words if it in self.words}
        self.words |= words
        yield
        self.words = {word: value for word, value in self.words.items() if word not in words} | before

    def find_leader(self) -> None:
        servers = self.places["each server"]
        leader = self.cluster.leader(servers)
        followers = [it for it in servers if it != leader]
        self.places |= {"the leader": [leader], "each follower": followers}
        self.places["each server in turn, the leader last"] = [*followers, leader]

    def use_token(self, token: str) -> None:
        self.cluster.env["CONSUL_HTTP_TOKEN"] = token
        self.workload.token_file.write_text(token)

    def steps(self, section: str, first: str = "", before: str = "") -> list[Step]:
        """Returns the steps from the one that has the text `first`, up to the one that has `before`."""
        steps = self.sections[section].steps

        def index(text: str) -> int:
            found = [number for number, step in enumerate(steps) if text in step.text]
            expect(found, f"{section} has no step with {text!r}")
            return found[0]

        return steps[index(first) : index(before) if before else None]

    def follow(self, section: str, first: str = "", before: str = "") -> None:
        for step in self.steps(section, first, before):
            self.take(step)

    def hosts_of(self, place: str) -> Sequence[str]:
        expect(place in self.places, f"no hosts are known for {place!r}")
        return self.places[place]

    def applies(self, step: Step) -> bool:
        return self.is_secured or not step.is_only_for_secured()

    def take(self, step: Step, only: Sequence[str] = ()) -> None:
        """Takes a step on or for each of its hosts, or for those of them that are in `only`."""
        if not self.applies(step):
            return
        if self.done:
            time.sleep(self.pause_s)
        if step in self.guarded_steps and not self.is_guarded():
            self.outsider.gains(self.places["each agent"])
        hosts = [it for it in self.hosts_of(step.place.split(", for ")[-1]) if it in only or not only]
        if "in turn" in step.place or ", for " in step.place:
            for host in hosts:
                self.take_on(host, step)
                self.expect_no_opening(step.text)
        else:
            with ThreadPoolExecutor() as pool:
                list(pool.map(lambda host: self.take_on(host, step), hosts))
            self.expect_no_opening(step.text)

    def is_guarded(self) -> bool:
        return not self.done.isdisjoint(self.guarded_steps)

    def expect_no_opening(self, after: str) -> None:
        if self.is_guarded():
            gains = self.outsider.gains(self.places["each agent"])
            expect(not gains, f"an outsider can newly {', '.join(gains)}, after {after.strip()!r}")

    def take_on(self, host: str, step: Step) -> None:
        self.done.add(step)
        if step.language == "hcl":
            self.add_file(host, "hcl", self.filled(step.text, host))
        elif step.language == "ini":
            self.cluster.write_file(host, "/etc/systemd/system/quorate.service.d/override.conf", step.text)
            self.shell(host, "systemctl daemon-reload")
        else:
            place, is_remote, _ = step.place.partition(", for ")
            at = self.hosts_of(place)[0] if is_remote else host
            for part in re.split(r"^(?=export CONSUL_HTTP_TOKEN=…)", step.text, flags=re.M):
                if part.startswith("export CONSUL_HTTP_TOKEN=…"):
                    self.use_token(self.words["…"])
                if "set-agent-token agent SECRETID" in part:
                    self.words["AGENT_TOKEN"] = self.words["SECRETID"]
                self.shell(at, self.filled(part, host))

    def configure(self, hosts: Sequence[str], settings: Settings) -> None:
        for host in hosts:
            self.add_file(host, "json", json.dumps(settings))

    def add_file(self, host: str, extension: str, text: str) -> None:
        """Adds settings, which override those that were added before."""
        self.cluster.write_file(host, f"/etc/quorate/step-{next(self.file_numbers):03}.{extension}", text)

    def data_dir(self, host: str) -> str:
        return self.shell(host, "agent data path").strip()

    def quote(self, section: str, beginning: str, host: str = "n1", code: int = 0) -> str:
        """Runs the commands in a section's prose that start with `beginning`, and returns their output."""
        commands = re.findall(f"`({re.escape(beginning)}[^`]*)`", self.sections[section].prose)
        expect(commands, f"{section} does not print {beginning!r}")
        output = "".join(self.shell(host, self.filled(it, host), code) for it in dict.fromkeys(commands))
        self.expect_no_opening(beginning)
        return output

    def filled(self, text: str, host: str) -> str:
        words = {"HOST": host, "NODE": host}
        words["PAIR"] = f"{self.cluster.datacenter}-{'server' if host in SERVERS else 'client'}-consul-0"
        if "DATA_DIR" in text:
            words["DATA_DIR"] = self.data_dir(host)
        words |= self.words
        return re.sub(rf"(?<!\w)({'|'.join(map(re.escape, words))})(?!\w)", lambda it: words[it[0]], text)

    def shell(self, host: str, commands: str, code: int = 0) -> str:
        """Runs commands on a host up to the first that fails, and returns their output."""
        # Bash ignores a failure before `&&`, so the last line checks the status.
        script = f"""exec 2>&1
export CONSUL_HTTP_TOKEN={self.cluster.management_token()}
{commands}
[ $? = 0 ]
"""
        began = time.monotonic()
        done = self.cluster.as_root(host, script, STEP_SECONDS)
        output = self.last_output = done.stdout + done.stderr
        self.transcript.append(f"{host}, {time.monotonic() - began:.1f} s $ {commands.strip()}\n{output[-1000:]}")
        last_line = output.strip().rpartition("\n")[2]
        expect(done.returncode == code, f"exit code {done.returncode} on {host}: {last_line}")
        if printed := re.search(r"^SecretID: +(\S+)", output, re.M):
            self.words |= dict.fromkeys(LAST_SECRET, printed[1])
        return output
