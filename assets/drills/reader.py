"""Plays the reader of the manual: runs its steps on the hosts that they name, with the placeholders filled in."""

import re
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from lab.credentials import TOKEN, secret
from lab.hosts import address

from .installation import DATA_DIR, Installation
from .pages import Section, Step
from .testbed import CLIENT, FAR_SERVERS, SERVERS
from .workload import Workload

STEP_SECONDS = 240
# Placeholders for the SecretID that an earlier command has printed.
LAST_SECRET = ("…", "SECRETID")


class ProcedureError(Exception):
    pass


def expect(condition: object, complaint: str) -> None:
    if not condition:
        raise ProcedureError(complaint)


class Reader:
    def __init__(self, cluster: Installation, sections: dict[str, Section], earlier_agent: str, pause_s: float) -> None:
        self.cluster = cluster
        self.sections = sections
        self.earlier_agent = earlier_agent
        # The reader takes this long to get from one step to the next.
        self.pause_s = pause_s
        self.workload = Workload(cluster)
        self.done: list[Step] = []
        self.transcript: list[str] = []
        self.words = {"dc1": cluster.datacenter, "dc2": cluster.far_datacenter, "DATA_DIR": DATA_DIR}
        self.words |= {"SECONDARY_SERVER": address(FAR_SERVERS[0]), "REPLICATION_TOKEN": secret("replication")}
        self.places: dict[str, Sequence[str]] = {
            "a server of the primary": SERVERS[:1],
            "each server of the primary": SERVERS,
            "a server of the secondary": FAR_SERVERS[:1],
            "each server of the secondary": FAR_SERVERS,
            "each server of the secondary in turn": FAR_SERVERS,
        }
        self.turn_to(SERVERS, [CLIENT])
        self.use_token(TOKEN)

    def turn_to(self, servers: Sequence[str], clients: Sequence[str]) -> None:
        """Sets the datacenter that the following steps are about."""
        self.places |= {"a server": servers[:1], "the server with the snapshot": servers[:1], "each server": servers}
        self.places |= {"a client": clients[:1], "each client": clients, "each agent": [*servers, *clients]}
        self.places["any agent"] = [*clients, *servers][:1]
        self.places["that server, for each agent"] = self.places["each agent"]
        self.places["a server of another datacenter"] = (FAR_SERVERS if servers == SERVERS else SERVERS)[:1]
        self.words |= {f"10.0.0.{number}": address(host) for number, host in enumerate(servers, 11)}
        if clients:
            self.words["CLIENT"] = address(clients[0])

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

    def take(self, step: Step) -> None:
        expect(step.place in self.places, f"no hosts are known for {step.place!r}")
        hosts = self.places[step.place]
        if self.done:
            time.sleep(self.pause_s)
        self.done.append(step)
        if "in turn" in step.place:
            for host in hosts:
                self.take_on(host, step)
        else:
            with ThreadPoolExecutor() as pool:
                list(pool.map(lambda host: self.take_on(host, step), hosts))

    def take_on(self, host: str, step: Step) -> None:
        if step.language == "hcl":
            file = self.cluster.path(host, f"/etc/quorate/step-{len(self.done):03}.hcl")
            file.write_text(self.filled(step.text, host))
            return
        at = self.places["a server"][0] if step.place.startswith("that server") else host
        for part in re.split(r"^(?=export CONSUL_HTTP_TOKEN=…)", step.text, flags=re.M):
            if part.startswith("export CONSUL_HTTP_TOKEN=…"):
                self.use_token(self.words["…"])
            self.shell(at, self.filled(part, host))

    def quote(self, section: str, beginning: str, host: str = "n1", code: int = 0) -> str:
        """Runs the commands in a section's prose that start with `beginning`, and returns their output."""
        commands = re.findall(f"`({re.escape(beginning)}[^`]*)`", self.sections[section].prose)
        expect(commands, f"{section} does not print {beginning!r}")
        return "".join(self.shell(host, self.filled(it, host), code) for it in dict.fromkeys(commands))

    def filled(self, text: str, host: str) -> str:
        is_server = host in SERVERS
        words = {"HOST": host, "NODE": host, "ADDRESS": address(host), "AGENT_TOKEN": secret(host)}
        words["FOLDER"] = f"server-{host[1:]}" if is_server else "client"
        words["PAIR"] = f"{self.cluster.datacenter}-{'server' if is_server else 'client'}-consul-0"
        words |= self.words
        return re.sub(rf"(?<!\w)({'|'.join(map(re.escape, words))})(?!\w)", lambda it: words[it[0]], text)

    def shell(self, host: str, commands: str, code: int = 0) -> str:
        """Runs commands on a host up to the first that fails, and returns their output.

        The host keeps the exported CONSUL_ variables for later commands, except the token.
        """
        variables = self.cluster.path(host, "variables")
        variables.touch()
        script = [f"exec 2>&1; cd {self.cluster.work}; . {variables}", commands, "[ $? = 0 ]"]
        script.append(f"export -p | sed -n '/ CONSUL_HTTP_TOKEN=/d; / CONSUL_/p' >{variables}")
        bash = ["timeout", str(STEP_SECONDS), "bash", "-ec", "\n".join(script)]
        began = time.monotonic()
        done = self.cluster.run(host, "enter", *bash, seconds=STEP_SECONDS + 10)
        output = done.stdout + done.stderr
        self.transcript.append(f"{host}, {time.monotonic() - began:.1f} s $ {commands.strip()}\n{output[-1000:]}")
        last_line = output.strip().rpartition("\n")[2]
        expect(done.returncode == code, f"exit code {done.returncode} on {host}: {last_line}")
        if printed := re.search(r"^SecretID: +(\S+)", output, re.M):
            self.words |= dict.fromkeys(LAST_SECRET, printed[1])
        return output
