"""The default reactions to SIGTERM, SIGHUP and a second signal."""

from conformance.steps import (
    cli,
    http,
    log,
    restart,
    section,
    signal,
    start,
    stop,
    wait,
)

hosts = 3

start("n1", "-server -bootstrap-expect 1 -data-dir {data} -node=srv -bind={ip}")
start("n2", "-data-dir {data} -node=two -bind={ip} -retry-join={n1}")
start("n3", "-data-dir {data} -node=three -bind={ip} -retry-join={n1}", config={"leave_on_terminate": False})
wait(http("n1", "GET /v1/catalog/nodes"), until=lambda r: len(r.json) == 3, timeout=20)

section("a client told to stop by SIGTERM leaves")
stop("n2", "TERM")
log("n2", ["Caught: signal=terminated", "Gracefully shutting down agent", "Exit code: code=0"])
wait(cli("n1", "members"), until="left", timeout=10)
cli("n1", "members", sort=True)

section("a client told not to leave by SIGTERM")
stop("n3", "TERM")
log(
    "n3",
    [
        "Caught: signal=terminated",
        "Graceful shutdown disabled. Exiting",
        "Shutdown without a Leave",
        "Exit code: code=1",
    ],
)
wait(cli("n1", "members"), until="failed", timeout=30)
cli("n1", "members", sort=True)

section("a server")
stop("n1", "TERM")
log(
    "n1",
    [
        "Caught: signal=terminated",
        "Graceful shutdown disabled. Exiting",
        "Shutdown without a Leave",
        "Exit code: code=1",
    ],
)

section("a second signal does not wait for the leave")
restart("n2")
wait(cli("n2", "members"), until="two", timeout=5)
signal("n2", "INT")
log("n2", ["Gracefully shutting down agent"])
stop("n2", "INT")

section("SIGHUP reloads")
restart("n3")
signal("n3", "HUP")
log("n3", ["Caught: signal=hangup"])
http("n3", "GET /v1/agent/self", status=200, see=lambda v: v["Config"]["NodeName"])
stop("n3", "KILL")
