"""Acts on a client that listens on loopback, from the console of another host, and counts the keys."""

import re
import shutil
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.cluster import until
from lab.credentials import agent_rules, secret
from lab.hosts import address

from .screen import Screen
from .testbed import OPERATOR as HOST
from .trials import Drill, Trial, expect

QUESTION = "May the console send your token"
BY_SSH = f"its own agent answers at ssh://{address(HOST)}"
LEAVE_KEYS_MAX = 14
# A dialog ignores confirmations just after it has changed, and the console takes fast keys for a paste.
READING_SECONDS = 1
KEY_SECONDS = 0.15
ALIVE, LEFT, FAILED = 1, 3, 4


class CountingScreen(Screen):
    keys = 0

    def press(self, *keys: str) -> None:
        for key in keys:
            self.keys += 1
            super().press(key)
            time.sleep(KEY_SECONDS)

    def confirm(self) -> None:
        """Confirms the open dialog as it asks."""
        words = self.shows(r"type  (\S+)  to confirm|  y \]")[1]
        time.sleep(READING_SECONDS)
        self.press(*(words or "y"))
        if words:
            self.shows(r"  enter \]")
            self.press("Enter")

    def command(self) -> str:
        """Returns the dialog's command, as a user would copy it."""
        start = self.shows(r"(?m)^(.*│ command  )")
        lines: list[str] = []
        for line in start.string[start.start() :].splitlines():
            lines.append(line[len(start[1]) :].split("│")[0].rstrip())
            if not lines[-1].endswith("\\"):
                break
        return "\n".join(lines)


class Round:
    """Each action once, each in a new console. A round without `state` begins each with nothing remembered."""

    def __init__(self, trial: Trial, number: int, state: Path | None) -> None:
        self.trial = trial
        self.cluster = trial.cluster
        self.part = str(number)
        self.node = f"ip-10-0-17-{number}.eu-west-1.compute.internal"
        self.state = state
        self.consented: Path | None = None
        self.keys: dict[str, int] = {}

    def run(self) -> None:
        cluster = self.cluster
        token = cluster.create_token(str(uuid.uuid4()), agent_rules(self.node))
        shutil.rmtree(cluster.directory / HOST, ignore_errors=True)
        settings = {"node_name": self.node, "retry_join": [], "acl": {"tokens": {"agent": token}}}
        cluster.configure(HOST, settings | {"services": [{"name": "billing"}, {"name": "orders"}]})
        for action in (self.join, self.log, self.drain, self.deregister, self.leave, self.force_leave):
            action()
        cluster.ask(f"agent/force-leave/{self.node}?prune", body="")
        until("the client is forgotten", lambda: self.status() is None)

    @contextmanager
    def console(self, action: str) -> Iterator[CountingScreen]:
        state = self.state or self.cluster.directory / f"state-{uuid.uuid4()}"
        host, argv = self.cluster.console_at(self.trial.at, "operator")
        with CountingScreen(self.cluster, host, ["env", f"XDG_STATE_HOME={state}", *argv]) as screen:
            screen.shows("3 of 3 voters up")
            yield screen
            self.keys[action] = screen.keys
        if any(state.glob("quorate/consent.json")):
            self.consented = state

    def select(self, screen: CountingScreen) -> None:
        screen.press("2")
        screen.shows(f"17-{self.part}")
        screen.press("/", *self.part, "Enter")

    def consent(self, screen: CountingScreen) -> None:
        if self.state is None:
            screen.shows(QUESTION)
            time.sleep(READING_SECONDS)
            screen.press("C-t")

    def status(self) -> int | None:
        members = until("the members are known", lambda: self.cluster.ask("agent/members"))
        return next((it["Status"] for it in members if it["Name"] == self.node), None)

    def start(self) -> None:
        self.cluster.start(HOST)
        until("the client gossips", lambda: self.cluster.listens_at(HOST, 8301))

    def await_services(self, *names: str) -> None:
        def registered() -> set[str]:
            return set((self.cluster.ask(f"catalog/node/{self.node}") or {}).get("Services") or [])

        until(f"the catalog has {names}", lambda: registered() == set(names), 120)

    def await_maintenance(self, is_on: bool) -> None:
        def is_in_maintenance() -> bool:
            checks = self.cluster.ask(f"health/node/{self.node}") or []
            return any(it["CheckID"] == "_node_maintenance" for it in checks)

        until(f"maintenance is {is_on}", lambda: is_in_maintenance() == is_on)

    def join(self) -> None:
        self.start()
        with self.console("join") as screen:
            screen.press("J")
            screen.shows("▸ Join")
            screen.press(*address(HOST))
            screen.shows("accepts connections")
            screen.press("Enter")
            until("the client is a member", lambda: self.status() == ALIVE)
        self.await_services("billing", "orders")

    def log(self) -> None:
        with self.console("log") as screen:
            self.select(screen)
            screen.press("f")
            self.consent(screen)
            screen.shows(f"ssh://{address(HOST)}")
            # A failed request makes the agent log its path.
            path = f"agent/service/maintenance/mark-{self.part}?enable=true"
            until("the log has the line", lambda: not self.cluster.ask(path, HOST, "") and "mark-" in screen.text())

    def drain(self) -> None:
        with self.console("drain") as screen:
            self.select(screen)
            screen.press("M")
            if self.state is None:
                screen.shows(QUESTION)
                self.check_command(screen.command(), is_on=True)
                self.cluster.ask("agent/maintenance?enable=false", HOST, "")
                self.await_maintenance(False)
                screen.shows("to confirm")
            self.consent(screen)
            screen.shows(BY_SSH)
            command = screen.command()
            screen.confirm()
            self.await_maintenance(True)
        self.check_command(command.replace("-enable", "-disable"), is_on=False)

    def check_command(self, command: str, is_on: bool) -> None:
        """Runs a printed command with the operator's token. No host of the lab has the programs in its path."""
        remote = re.sub(r"\$\(cat\) (agent|consul) ", f"$(cat) {self.cluster.agent} ", command)
        script = f'agent() {{ {self.cluster.console} agent "$@"; }}\n{remote}'
        host, _ = self.cluster.console_at(self.trial.at, "operator")
        done = self.cluster.run(host, "env", f"CONSUL_HTTP_TOKEN={secret('operator')}", "sh", "-c", script)
        expect(done.returncode == 0, f"the printed command failed: {command}", done)
        self.await_maintenance(is_on)

    def deregister(self) -> None:
        with self.console("deregister") as screen:
            screen.press("4")
            screen.shows("billing")
            screen.press("/", "b", "i", "Enter")
            screen.shows(f"17-{self.part}")
            screen.press("Tab", "X")
            self.consent(screen)
            screen.shows(BY_SSH)
            screen.confirm()
            self.await_services("orders")
        expect(set(self.cluster.ask("agent/services", HOST)) == {"orders"}, "the agent still has the instance")

    def leave(self) -> None:
        with self.console("leave") as screen:
            self.select(screen)
            screen.press("L")
            self.consent(screen)
            screen.shows(BY_SSH)
            screen.confirm()
            until("the client has stopped", lambda: self.status() == LEFT and not self.cluster.is_running(HOST))
        expect(not self.cluster.stopped(), "another node was hit")
        expect(self.keys["leave"] <= LEAVE_KEYS_MAX, f"a leave took {self.keys['leave']} keys")

    def force_leave(self) -> None:
        self.start()

        def joins() -> bool:
            return bool(self.cluster.ask(f"agent/join/{address(HOST)}", body="")) and self.status() == ALIVE

        until("the client is a member again", joins)
        self.cluster.stop(HOST)
        until("the client has failed", lambda: self.status() == FAILED, 120)
        with self.console("force-leave") as screen:
            self.select(screen)
            screen.shows(f"17-{self.part}.* failed")
            screen.press("X")
            screen.confirm()
            until("the client has left", lambda: self.status() == LEFT)


def loopback_client(trial: Trial) -> None:
    trial.cluster.open_gateway("ssh")
    first = Round(trial, 101, None)
    first.run()
    expect(first.consented, "no consent was remembered")
    second = Round(trial, 102, first.consented)
    second.run()
    counts = ", ".join(f"{action} {keys} and {second.keys[action]}" for action, keys in first.keys.items())
    print(f"keys on {'Quorate' if trial.is_ours else 'Consul'}, the first and the second time: {counts}", flush=True)


DRILLS = [Drill(loopback_client, ("client",))]
