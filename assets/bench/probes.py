"""A lone writer and a lone reader that measure the longest request while something else happens."""

import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection

from bench.cluster import Agent, BenchError, Http, Samples, now

REST_S = 0.002
# Work that a request leaves behind, such as freeing memory, counts too.
AFTERMATH_S = 0.5
REPORT_LIMIT_S = 90
REFUSALS_MAX = 3
LONGEST = "longest request, ms"
READ_KEY = "probe/read"


def send(http: Http, method: str, number: int) -> None:
    if method == "GET":
        http.send(method, f"/v1/kv/{READ_KEY}")
        return
    try:
        http.send(method, "/v1/kv/probe/written", f"{number:0256}")
    except BenchError as error:
        # Consul fails the writes that are under way during a restore. Their time still counts.
        if "snapshot restored while committing log" not in str(error):
            raise


def send_past_leader(http: Http, method: str, number: int) -> None:
    """Repeats a request that a client has tried to send to the leader, from which `secured.cluster` keeps it.

    After a failed write, a Consul client turns to its next server, and gives that up only after another failure.
    """
    for _ in range(REFUSALS_MAX):
        try:
            send(http, method, number)
        except BenchError as error:
            if "connect: permission denied" not in str(error):
                raise
        else:
            return
    raise BenchError(f"the client has tried the leader {REFUSALS_MAX} times in a row, and no follower")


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
            send_past_leader(http, method, number)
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
    """Does the work while the probes run. Each has a process of its own, so that the work's threads delay neither."""
    pipes = {method: multiprocessing.Pipe() for method in ("PUT", "GET")}
    children = [multiprocessing.Process(target=probe, args=(at.address, it, pipes[it][1])) for it in pipes]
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
