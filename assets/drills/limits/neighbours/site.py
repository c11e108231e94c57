"""Three servers and a client in the production set-up, with an ordinary program and its neighbour at the client."""

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from lab.credentials import RULES
from lab.launcher import Settings

from ... import caching
from ...hiccups.faults import lasting
from ...testbed import CLIENT, SERVERS, Testbed
from .. import meters
from ..commands import Program
from ..judge import Figures, Tally
from . import plan
from .judge import Round, Sample

AGENTS = (*SERVERS, CLIENT)
INSTANCES = 20
# Their list has 8 MB, which is more than the buffers of a socket take.
LARGE_KEYS, LARGE_KEY_BYTES = 20, 300_000
WARM_UP_S, SETTLE_S = 0.3, 0.5
# The ordinary program takes a core from any agent, and the neighbour gets one only if nothing else wants it.
PRIORITIES = ("nice", "-n", "-20"), ("chrt", "--idle", "0")


def samples(reply: Mapping[str, Any]) -> dict[str, Sample]:
    return {kind: Sample(latencies_ms, Tally(*tally)) for kind, (latencies_ms, tally) in reply.items()}


class Site(Testbed):
    def __init__(self, kind: str, agent: str, method: plan.Method, scene: plan.Scene) -> None:
        super().__init__(f"{scene.name}-{kind}", agent, "")
        self.env["PYTHONPATH"] = str(Path(__file__).parents[3])
        self.host_count = len(AGENTS)
        self.kind = kind
        self.method = method
        self.scene = scene

    def start_servers(self) -> None:
        for host in SERVERS:
            self.configure(host, {})
            self.start(host)

    def assemble(self) -> None:
        self.issue_tokens({host: host for host in AGENTS})
        self.create_token("neighbour", RULES["application"], SecretID=plan.NEIGHBOUR_TOKEN)
        if plan.NEVER_READS in self.scene.neighbours:
            for number in range(LARGE_KEYS):
                self.put(f"kv/{plan.LARGE_PREFIX}{number}", os.urandom(LARGE_KEY_BYTES))
        instances = [caching.instance(name, it, "web") for name in plan.SERVICES for it in range(INSTANCES)]
        if plan.IDLE_WATCHERS in self.scene.neighbours:
            instances += [
                caching.instance(plan.watched_service(it), 0, "idle") for it in range(self.method.size.watchers)
            ]
        caching.register(self, instances)
        settings: Settings = {"dns_config": {"use_cache": True}, "limits": {"http_max_conns_per_client": 0}}
        if self.kind == "Quorate" and self.scene.cache_bytes:
            settings["cache"] = {"max_bytes": self.scene.cache_bytes}
        self.configure(CLIENT, settings)

    def play(self, has_rest: bool) -> Round:
        """Measures the ordinary program alone and then beside the neighbour, at a client that has just started."""
        seconds = self.method.seconds
        first, last = PRIORITIES if self.method.judges_time else ((), ())
        self.start(CLIENT)
        ordinary = Program(self, f"{__package__}.ordinary", wrapper=first)
        arguments = str(self.method.size.services), str(self.directory), *self.scene.neighbours
        neighbour = Program(self, f"{__package__}.neighbour", *arguments, wrapper=last)
        self.eventually("the client has joined", lambda: self.ask(f"health/node/{CLIENT}", CLIENT))
        # The start of Python must not fall into the time alone.
        neighbour.command("report")
        neighbour.reply("the neighbour has started")
        self.measure(ordinary, WARM_UP_S)
        alone = self.measure(ordinary, seconds)

        log_before = meters.log_bytes(self, AGENTS)
        neighbour.command("arrive")
        neighbour.reply("the neighbour has arrived")
        time.sleep(SETTLE_S)
        neighbour.command("act", seconds)
        beside = self.measure(ordinary, seconds)
        neighbour.reply("the neighbour is at rest")
        cpu_ms = self.cpu_ms_at_rest() if has_rest else 0
        figures = Figures(meters.log_bytes(self, AGENTS) - log_before, cpu_ms, meters.peak_memory_mib(self, CLIENT))
        neighbour.command("report")
        requests = Tally(*neighbour.reply("the neighbour reports"))

        for name in (CLIENT, ordinary.name, neighbour.name):
            self.stop(name)
        return Round(alone, beside, requests, figures)

    def measure(self, ordinary: Program, seconds: float) -> dict[str, Sample]:
        # The drill sleeps meanwhile, instead of polling for the reply.
        with lasting(seconds):
            ordinary.command("measure", seconds, self.method.rate)
        return samples(ordinary.reply("the ordinary requests have ended"))

    def cpu_ms_at_rest(self) -> int:
        time.sleep(SETTLE_S)
        before = meters.cpu_ms(self, AGENTS)
        time.sleep(self.method.rest_s)
        return meters.cpu_ms(self, AGENTS) - before
