"""Records where the agents spend their CPU time during a load, for `--profile`."""

import contextlib
import re
import subprocess
from collections.abc import Iterator, Sequence

from bench.agents import Agent, BenchError, Run

SAMPLES_PER_S = 1999
STOP_LIMIT_S = 120


@contextlib.contextmanager
def profiled(run: Run, case: str, servers: Sequence[Agent], client: Agent | None) -> Iterator[None]:
    """Writes PROGRAM-CASE.data with `perf record`, and the role of each process to PROGRAM-CASE.pids.

    The leader is the first of `servers`. Nothing is recorded without `--profile`.
    """
    if not run.options.profile:
        yield
        return
    roles = [("follower" if number else "leader", server) for number, server in enumerate(servers)]
    roles += [("client", client)] if client else []
    running = {str(agent.process.pid): role for role, agent in roles if agent.process.poll() is None}
    run.options.profile.mkdir(parents=True, exist_ok=True)
    stem = run.options.profile / "-".join(re.findall(r"\w+", f"{run.name} {case}"))
    stem.with_suffix(".pids").write_text("".join(f"{role} {pid}\n" for pid, role in running.items()))
    argv = ["perf", "record", "-g", f"-F{SAMPLES_PER_S}", "-o", f"{stem}.data", "-p", ",".join(running)]
    # perf records while its command runs: from the empty line to the end of the input.
    argv += ["--", "sh", "-c", "echo; exec cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout
        perf.stdout.readline()
        yield
        _, output = perf.communicate(timeout=STOP_LIMIT_S)
    # perf ends with the signal by which it has stopped its command, so its status does not show a failure.
    if "Captured and wrote" not in output:
        raise BenchError(f"perf cannot record the agents, which needs root: {output[-400:]}")
