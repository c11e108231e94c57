"""Both ends of the pipe to a program on the busy host. A command is a line of JSON, and so is its reply."""

import asyncio
import json
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from lab.launcher import WAIT_LIMIT_S, wait_for

from ..testbed import CLIENT, Testbed

PYTHON = (sys.executable, "-B", "-P", "-m")


async def serve(commands: Mapping[str, Callable[..., Awaitable[object]]]) -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        name, *arguments = json.loads(line)
        print(json.dumps(await commands[name](*arguments)), flush=True)


class Program:
    """Starts a module that calls `serve`. `wrapper` precedes its command."""

    def __init__(self, site: Testbed, module: str, *arguments: str, wrapper: Sequence[str] = ()) -> None:
        self.site = site
        self.name = module.rpartition(".")[2]
        self.commands_sent = 0
        site.log_file(self.name).write_text("")
        argv = site.lab.command(CLIENT, [*wrapper, *PYTHON, module, *arguments])
        self.process = site.launch(self.name, argv, stdin=subprocess.PIPE, bufsize=0)

    def command(self, *words: object) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{json.dumps(words)}\n".encode())
        self.commands_sent += 1

    def reply(self, what: str, seconds: float = WAIT_LIMIT_S) -> Any:
        """Returns the reply to the last command."""

        def replies() -> list[str]:
            self.site.check_running()
            return self.site.log(self.name).split("\n")[self.commands_sent - 1 : -1]

        line = wait_for(what, replies, seconds, every_s=0.1)[0]
        try:
            return json.loads(line)
        except ValueError:
            raise ChildProcessError(f"{self.name} has failed:\n{self.site.log_tail(self.name)}") from None
