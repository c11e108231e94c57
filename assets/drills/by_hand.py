"""Keeps a cluster up for a while, with a script for the console on each route."""

import contextlib
import os
import shlex
import time

from lab.credentials import secret

from .supervisor import Supervisor
from .testbed import CLIENT, ROUTES, Testbed

WEB = {"Name": "web", "Port": 80, "Check": {"TCP": "127.0.0.1:8500", "Interval": "5s"}}


def write_script(cluster: Testbed, route: str, token: str = "operator") -> str:
    host, (*env, console) = cluster.console_at(route, token)
    command = cluster.lab.command(host, [*env, *(f"{name}={cluster.env[name]}" for name in ("PATH", "HOME"))])
    script = cluster.directory / f"at-{route}"
    script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "${{CONSOLE:-{console}}}" "$@"\n')
    script.chmod(0o755)
    return str(script)


def keep_up(cluster: Testbed, minutes: float, is_federated: bool) -> bool:
    with contextlib.suppress(KeyboardInterrupt), cluster, Supervisor(cluster) as supervisor:
        if is_federated:
            cluster.federate()
        else:
            cluster.form()
        cluster.ask("agent/service/register", CLIENT, WEB)
        print("The console, or $CONSOLE, with the operator's token:")
        for route, (host, where) in ROUTES.items():
            print(f"  {write_script(cluster, route):34} [VERB] [FLAGS]  # on {host}, to {where}")
        print("Other tokens:", *(f"  --token {secret(it)}  # {it}" for it in ("read-only", "management")), sep="\n")
        print(f"The agents, whose settings and logs are in {cluster.directory}:")
        print(f"  {supervisor.command} kill|stop|start|restart n2")
        print(f"  assets/lab/hosts.py exec {cluster.lab.name} n2 COMMAND")
        print(f"The cluster ends in {minutes:g} minutes, at Ctrl-C, or by: kill {os.getpid()}", flush=True)
        time.sleep(minutes * 60)
    return True
