"""A lone writer and a lone reader that measure the longest request while something else happens."""

import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection

from bench.agents import Agent, BenchError, Http, Samples, now

REST_S = 0.002
# The probes go on for this time after the work, so that what it leaves behind, such as freeing memory, counts too.
AFTERMATH_S = 0.5
REPORT_LIMIT_S = 90
LONGEST = "longest request, ms"
READ_KEY = "probe/read"


def write(http: Http, value: str) -> None:
    try:
        http.send("PUT", "/v1/kv/probe/written", value)
    except BenchError as error:
        # Consul fails the writes that are under way during a restore. Their time still counts.
        if "snapshot restored while committing log" not in str(error):
            raise


def probe(address: str, method: str, parent: Connection) -> None:
    """Sends requests until the parent says stop. Reports the longest in seconds, or the first error."""
    http = Http(address)
    longest_s = 0.0
    number = 0
    try:
        http.send("GET", f"/v1/kv/{READ_KEY}")
        parent.send(0.0)
        while not parent.poll(REST_S):
            number += 1
            began = now()
            if method == "PUT":
                write(http, f"{number:0256}")
            else:
                http.send(method, f"/v1/kv/{READ_KEY}")
            longest_s = max(longest_s, now() - began)
        parent.send(longest_s)
    except BenchError as error:
        parent.send(error)


def report(child: Connection) -> float:
    if not child.poll(REPORT_LIMIT_S):
        raise BenchError("a probe does not answer")
    result = child.recv()
    if isinstance(result, BenchError):
        raise result
    return float(result)


def beside(case: str, at: Agent, work: Callable[[], object]) -> Samples:
    """Does the work while the probes run. Each probe is a process, so that the work's threads cannot delay it."""
    # A child of the default fork server would have the network namespace and the cores of the first caller.
    context = multiprocessing.get_context("spawn")
    pipes = {method: context.Pipe() for method in ("PUT", "GET")}
    children = [context.Process(target=probe, args=(at.address, it, pipes[it][1])) for it in pipes]
    writer, reader = (ours for ours, _ in pipes.values())
    try:
        for child in children:
            child.start()
        report(writer)
        report(reader)
        began = now()
        work()
        took_s = now() - began
        time.sleep(AFTERMATH_S)
        writer.send("stop")
        reader.send("stop")
        write_ms = report(writer) * 1e3
        read_ms = report(reader) * 1e3
    finally:
        for child in children:
            child.kill()
            child.join()
    yield case, LONGEST, max(write_ms, read_ms)
    yield case, "longest write, ms", write_ms
    yield case, "longest read, ms", read_ms
    yield case, "time of the work, s", took_s
