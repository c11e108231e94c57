"""Stops and starts the agents of a cluster on the orders of a shell command, as systemd does for `systemctl`."""

import signal
import threading
from collections.abc import Callable

from .testbed import Testbed

SIGNALS = {"kill": signal.SIGKILL, "stop": signal.SIGTERM, "restart": signal.SIGTERM}
SCRIPT = """#!/bin/sh
case $1.$2 in kill.n[1-8] | stop.n[1-8] | start.n[1-8] | restart.n[1-8]) ;; *) exit 2 ;; esac
touch "{orders}/$1.$2"
while [ -e "{orders}/$1.$2" ]; do sleep 0.02; done
"""


class Supervisor:
    """Obeys `COMMAND kill|stop|start|restart HOST` while it is entered, and calls `before` with each host."""

    def __init__(self, cluster: Testbed, before: Callable[[str], None] = lambda _: None) -> None:
        self.before = before
        self.cluster = cluster
        self.command = cluster.directory / "node"
        self.orders = cluster.directory / "orders"
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.obey)

    def __enter__(self) -> Supervisor:
        self.orders.mkdir(exist_ok=True)
        self.command.write_text(SCRIPT.format(orders=self.orders))
        self.command.chmod(0o755)
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()

    def obey(self) -> None:
        while not self.ended.wait(0.02):
            for order in self.orders.iterdir():
                verb, host = order.name.split(".")
                self.before(host)
                if verb in SIGNALS and self.cluster.is_running(host):
                    self.cluster.stop(host, SIGNALS[verb])
                if verb in ("start", "restart") and not self.cluster.is_running(host):
                    self.cluster.start(host)
                order.unlink()
