"""Boots n1 and n2 of the Vagrantfile, and follows "The Vagrant lab" of README.md in terminals. `emulate` runs it."""

import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

from lab.launcher import wait_for
from lab.programs import LAB, built
from lab.tmux import Tmux

SERVER = "consul agent -server -bootstrap-expect 1 -data-dir /tmp/consul -node=agent-one -bind=172.20.20.10"
CLIENT = "consul agent -data-dir /tmp/consul -node=agent-two -bind=172.20.20.11"
FOR_THE_HOST = " -client=0.0.0.0"
STARTED = "Consul agent running!"
ONE, TWO = r"agent-one +172\.20\.20\.10:8301 +", r"agent-two +172\.20\.20\.11:8301 +"
# The console takes quicker keys for a paste, and a dialog ignores a confirmation in its first 0.3 seconds.
KEY_PAUSE_S = 1
ENTER, ESCAPE = "\r", "\x1b"


class Terminal(Tmux):
    def __init__(self, directory: Path, *argv: str) -> None:
        super().__init__(directory, os.environ)
        self.start(argv, columns=140, rows=40, remain_on_exit=True)

    def shows(self, pattern: str) -> re.Match[str]:
        try:
            return wait_for(f"the screen shows {pattern}", lambda: re.search(pattern, self.text()), every_s=0.5)
        except TimeoutError as error:
            error.add_note(self.text())
            raise

    def type(self, *texts: str) -> None:
        for text in texts:
            time.sleep(KEY_PAUSE_S)
            self.send_text(text)


class Shell(Terminal):
    def __init__(self, directory: Path, machine: str) -> None:
        super().__init__(directory, "vagrant", "ssh", machine)
        self.prompt = rf"vagrant@{machine}:~\$\s*\Z"
        # Vagrant locks the machine while it connects, and refuses a second login meanwhile.
        self.shows(self.prompt)

    def run(self, command: str, output: str) -> None:
        """Waits for the prompt, and runs the command on an empty screen."""
        self.shows(self.prompt)
        self.press("C-l")
        self.shows(rf"\A{self.prompt}")
        self.type(command + ENTER)
        print(f"$ {command}\n{self.shows(output)[0]}", flush=True)

    def interrupt(self) -> None:
        self.press("C-c")
        self.shows(self.prompt)


def follow_guide(server: Shell, client: Shell, shell: Shell) -> None:
    server.run(SERVER, STARTED)
    client.run(CLIENT, STARTED)
    shell.run("consul members", rf"Segment\n{ONE}alive +server.*\nvagrant@")
    shell.run("consul join 172.20.20.11", "Successfully joined cluster by contacting 1 nodes")
    shell.run("consul members", rf"{ONE}alive +server.*\n{TWO}alive +client")
    shell.run("dig @127.0.0.1 -p 8600 agent-two.node.consul", r"IN\s+A\s+172\.20\.20\.11")
    client.interrupt()
    shell.run("consul members", f"{TWO}left")
    server.interrupt()


def operate_from_host(directory: Path, server: Shell, client: Shell, shell: Shell) -> None:
    server.run(SERVER + FOR_THE_HOST, STARTED)
    with Terminal(directory, built("console"), "--addr", "172.20.20.10:8500") as console:

        def change(command: str, status: str) -> None:
            console.type(":", command, ENTER)
            key = console.shows(r"  (y|enter) \]")[1]
            console.type(ENTER if key == "enter" else key)
            print(f":{command}\n{console.shows(TWO + status)[0]}", flush=True)
            console.type(ESCAPE)
            shell.run("consul members", TWO + status)

        console.shows("1 of 1 voter up")
        console.type("2")
        client.run(CLIENT + FOR_THE_HOST, STARTED)
        change("join 172.20.20.11", "alive")
        change("leave agent-two", "left")
        client.run(CLIENT + FOR_THE_HOST, STARTED)
        change("join 172.20.20.11", "alive")
        client.press("C-z")
        console.shows(f"{TWO}failed")
        change("force-leave agent-two", "left")
    server.interrupt()


def start_service(shell: Shell) -> None:
    shell.run("sudo systemctl start quorate; systemctl is-active quorate", r"\nactive\n")
    subprocess.run([built("agent"), "members", "-http-addr=172.20.20.10:8500"], check=True)


def main() -> None:
    page = (LAB / "README.md").read_text()
    assert SERVER in page and CLIENT in page, "README.md starts the agents with other commands"
    began = time.monotonic()
    subprocess.run(["vagrant", "up", "--no-tty", "n1", "n2"], check=True)
    booted = time.monotonic()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with Shell(directory, "n1") as server, Shell(directory, "n2") as client, Shell(directory, "n1") as shell:
            follow_guide(server, client, shell)
            operate_from_host(directory, server, client, shell)
            start_service(shell)
    subprocess.run(["vagrant", "destroy", "--force"], check=True)
    print(f"ok: vagrant up took {booted - began:.0f} s, and the rest {time.monotonic() - booted:.0f} s")


if __name__ == "__main__":
    main()
