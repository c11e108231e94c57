"""One function for each picture. It returns the SVG, and fails unless the screen shows what the picture is for.

A scene leaves the cluster healthy, so each can be drawn alone.
"""

import json
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from lab.credentials import secret
from lab.launcher import wait_for

from .shop import ATTACHED, CONFIG, FAILING_NODE, FOLLOWER, HEALTHY_NODE, KEYS, LEADER, Shop
from .terminal import Terminal

HEALTHY = r"QUORUM OK  3 of 3 voters up"
# Long names make the verdict take its short form.
ONE_LOST = r"QUORUM OK +2( of 3 voters|/3) up"
CONSENT = "May the console send your token"
DEPLOY = secret("deploy pipeline")


@contextmanager
def connected(cluster: Shop, rows: int, *arguments: str) -> Iterator[Terminal]:
    with cluster.screen(rows, *arguments) as terminal:
        terminal.shows(HEALTHY, "agent 1 of 3")
        yield terminal


@contextmanager
def killed(cluster: Shop, *nodes: str) -> Iterator[None]:
    for node in nodes:
        cluster.stop(node)
    try:
        yield
    finally:
        for node in nodes:
            cluster.start(node)
        cluster.await_health()


@contextmanager
def without_features(cluster: Shop) -> Iterator[None]:
    cluster.call("DELETE", "kv/shop/features/?recurse", token=DEPLOY)
    try:
        yield
    finally:
        for key in (key for key in KEYS if key.startswith("shop/features/")):
            cluster.deploy(key, KEYS[key])


def attach(cluster: Shop) -> str:
    with connected(cluster, 16) as terminal:
        terminal.press("2")
        return terminal.picture("Members", rf"{FAILING_NODE} +10\.0\.2\.11 +alive")


def overview(cluster: Shop) -> str:
    with connected(cluster, 23) as terminal:
        return terminal.picture(
            HEALTHY, "can lose 1", "payments-api 1/2 up", "connection refused", "503 Service Unavailable"
        )


def doctor(cluster: Shop) -> str:
    with connected(cluster, 28) as terminal, killed(cluster, FOLLOWER):
        terminal.shows("can lose 0")
        terminal.press("7")
        return terminal.picture(rf"▸. (warning|critical) .*{FOLLOWER}", "check-failing +payments-api", "│ fix ")


def failing_check(cluster: Shop) -> str:
    with connected(cluster, 18) as terminal:
        terminal.press("4", "j", "j", "Enter")
        return terminal.picture("Instances of payments-api", "x7k2 .* critical", "503 Service", "postgres-orders:5432")


def rollout(cluster: Shop) -> str:
    node = {"Node": "pool-1", "Address": "10.0.3.1"}
    try:
        for number in range(30):
            name = f"checkout-{number}"
            service = {"ID": name, "Service": "checkout", "Meta": {"version": "2.4.1" if number < 9 else "2.4.0"}}
            check = {"Name": name, "ServiceID": name, "Status": "critical" if number == 8 else "passing"}
            cluster.put("catalog/register", node | {"Service": service, "Check": check})
        with connected(cluster, 15) as terminal:
            terminal.run("checkout")
            terminal.shows("▸. checkout +30")
            terminal.press("Enter")
            terminal.shows("Instances of checkout +30")
            terminal.run("group meta.version")
            return terminal.picture(r"2\.4\.0 +21 of 30", r"2\.4\.1 +9 of 30 .* 8 passing  1 critical")
    finally:
        cluster.put("catalog/deregister", node)


def drain(cluster: Shop) -> str:
    with connected(cluster, 25) as terminal:
        terminal.press("2")
        terminal.run(f"goto {HEALTHY_NODE}")
        terminal.press("M")
        terminal.shows(CONSENT)
        # The console accepts Ctrl-T only once its question has been on the screen for a moment.
        time.sleep(1)
        terminal.press("C-t")
        return terminal.picture("payments-api loses its last healthy instance", "own agent answers", "to confirm")


def log(cluster: Shop) -> str:
    with connected(cluster, 16) as terminal:
        terminal.press("2")
        terminal.run(f"goto {FAILING_NODE}")
        terminal.press("f")
        terminal.shows(CONSENT)
        terminal.press("C-t")
        return terminal.picture(f"Log of {FAILING_NODE}", "following", "Check is now critical")


def edit_key(cluster: Shop) -> str:
    editor = cluster.directory / "bin/editor"
    editor.write_text('#!/bin/sh\nsed -i "s/db-1/db-2/; s/: 10/: 50/" "$1"\n')
    editor.chmod(0o755)
    with connected(cluster, 22) as terminal:
        terminal.run("shop/config.json")
        terminal.shows('"pool"')
        terminal.press("e")
        return terminal.picture(r'- +"database": "db-1', r'\+ +"database": "db-2')


def key_history(cluster: Shop) -> str:
    cluster.deploy("shop/config.json", json.dumps(CONFIG | {"pool": 20}, indent=2))
    with without_features(cluster), connected(cluster, 22) as terminal:
        terminal.run("shop/config.json")
        terminal.shows('"pool"')
        terminal.press("H")
        terminal.shows("delete-tree .*deploy pipeline")
        terminal.press("U")
        return terminal.picture("Restore", "shop/features/", "checkout")


def backup(cluster: Shop) -> str:
    cluster.console("backup", "backups")
    max((cluster.directory / "backups").glob("*.snap")).rename(cluster.directory / "monday.snap")
    cluster.deploy("shop/motd", "Free shipping until Monday")
    with without_features(cluster), connected(cluster, 16, "--snapshot", "monday.snap") as terminal:
        terminal.shows("IN CLUSTER")
        terminal.press("/")
        terminal.enter("shop")
        return terminal.picture("checkout .*missing", "motd .*changed")


def changes(cluster: Shop) -> str:
    cluster.deploy("shop/features/coupons", "on")
    cluster.put("acl/policy", {"Name": "reports", "Rules": 'key_prefix "reports/" { policy = "read" }'})
    with connected(cluster, 16) as terminal:
        terminal.run("changes")
        return terminal.picture("deploy pipeline .*shop/features/coupons", "policy created: reports")


def post_mortem(cluster: Shop) -> str:
    start = time.strftime("%H:%M:%S", time.gmtime())
    rules = 'key_prefix "invoices/" {{\n  policy = "{}"\n}}'
    policy = cluster.put("acl/policy", {"Name": "billing", "Rules": rules.format("write")})
    node = {"Node": "mainframe", "Address": "192.0.2.9"}
    for version in ("2.4.0", "2.4.1"):
        cluster.put("catalog/register", node | {"Service": {"Service": "billing", "Meta": {"version": version}}})
    cluster.put(f"acl/policy/{policy['ID']}", {"Name": "billing", "Rules": rules.format("read")})
    cluster.put("catalog/deregister", node)
    with connected(cluster, 16) as terminal:
        terminal.run("changes")
        terminal.press("/")
        terminal.enter(f"{start}-{time.strftime('%H:%M:%S', time.gmtime())}")
        return terminal.picture("Meta.version 2.4.0 to 2.4.1", "policy updated: billing: Rules")


def locks(cluster: Shop) -> str:
    """Leaves a warning for ten minutes, so it is drawn after the scenes that show a healthy cluster."""

    def acquire(key: str, name: str, node: str) -> str:
        session: str = cluster.put("session/create", {"Name": name, "Node": node, "LockDelay": "0s"})["ID"]
        cluster.put(f"kv/{key}?acquire={session}", "")
        return session

    acquire("service/reports/leader", "reports", FOLLOWER)
    for node in ((HEALTHY_NODE, FOLLOWER) * 10)[:19]:
        cluster.put(f"session/destroy/{acquire('service/scheduler/leader', 'scheduler', node)}", "")
    acquire("service/scheduler/leader", "scheduler", FOLLOWER)
    with connected(cluster, 15) as terminal:
        terminal.run("locks")
        return terminal.picture("service/scheduler/leader .*scheduler .* 19 ")


def who_may(cluster: Shop) -> str:
    with connected(cluster, 15) as terminal:
        terminal.run("who-may key:read shop/config.json")
        return terminal.picture("tokens have key:read", 'deploy pipeline .*key_prefix "shop/"')


def tokens(cluster: Shop) -> str:
    with connected(cluster, 20) as terminal:
        terminal.run("tokens")
        terminal.press("z", "/")
        terminal.enter("deploy")
        terminal.press("R")
        return terminal.picture("Rotate", "shop-deploy")


def search(cluster: Shop) -> str:
    with connected(cluster, 28) as terminal:
        terminal.run("search payments")
        terminal.shows("payments-settlement")
        terminal.press("*", "X")
        return terminal.picture("To delete: keys", "payments-api loses", "U restores only the keys")


def scripts(cluster: Shop) -> str:
    with cluster.shell(40) as terminal:
        terminal.enter('console get services --filter status!=passing; echo "exit code $?"')
        terminal.shows("exit code 2")
        terminal.enter(f"console impact {FOLLOWER}")
        return terminal.picture("no service loses", r"\n\$ *\n")


def zones(cluster: Shop) -> str:
    with connected(cluster, 30) as terminal:
        terminal.press("2")
        terminal.run("group zone")
        terminal.shows("eu-west-1c")
        terminal.press("i")
        return terminal.picture("if these 3 nodes fail", "the quorum holds", "payments-api", "is released")


def apply(cluster: Shop) -> str:
    with cluster.shell(30) as terminal:
        terminal.enter("console export cluster --kind policies --folder shop/")
        terminal.shows("exported keys")
        terminal.enter("sed -i '/shop/s/read/write/' cluster/policies/payments.hcl")
        terminal.enter("printf half > cluster/keys/shop/features/coupons; rm cluster/keys/shop/motd")
        terminal.enter("console apply cluster --prune")
        return terminal.picture("~ policy payments", "affected tokens", "2 to change, 1 to delete", "Apply to")


def remove_server(cluster: Shop) -> str:
    with connected(cluster, 27) as terminal:
        terminal.press("2")
        terminal.run(f"goto {FOLLOWER}")
        terminal.press("L")
        return terminal.picture("Leave", "no service loses", "voters", "own agent answers", "to confirm")


def restart(cluster: Shop) -> str:
    with connected(cluster, 19, "--exec", "ssh {node} sudo systemctl restart quorate") as terminal:
        terminal.press("2")
        terminal.run("restart")
        return terminal.picture("Rolling restart", "no service loses", "In this order", "restart quorate")


def election(cluster: Shop) -> str:
    cluster.restore_leader()
    with connected(cluster, 34) as terminal:
        terminal.press("3")
        # The recording runs for a while, so that the timeline fills.
        terminal.record(8, "Elections")
        with killed(cluster, LEADER):
            terminal.record(5, rf"★ (?!{LEADER})\S+ (leads )?term")
            return terminal.picture(ONE_LOST, "no writes for", "won")


def replay(cluster: Shop) -> str:
    cluster.launch("recorder", ["env", "console", "record", "--recording", "recording"], **cluster.console_options())
    wait_for("the recording begins", lambda: any((cluster.directory / "recording").glob("*")), every_s=0.3)
    cluster.restore_leader()
    with killed(cluster, LEADER):
        cluster.console("wait", "--leader", "--timeout", "60s")
    cluster.stop("recorder", signal.SIGTERM)
    with cluster.screen(28, "replay", "recording") as terminal:
        terminal.shows(HEALTHY)
        terminal.press("{", "Space")
        return terminal.picture("◀|▶|recorded", ONE_LOST, "election: .* leads term")


def recovery(cluster: Shop) -> str:
    with connected(cluster, 32) as terminal, killed(cluster, LEADER, FOLLOWER):
        terminal.shows("NO QUORUM")
        terminal.press("o")
        return terminal.picture("peers.json", ATTACHED)


def console(cluster: Shop) -> str:
    """Records in real time how the leader of `console demo` is killed, replaced and started again."""
    with Terminal(cluster.directory, cluster.env, ["env", "console", "demo"], 37) as terminal:
        terminal.shows("K kills the leader")
        # Autopilot calls a server stable after ten seconds, and the timeline fills meanwhile.
        terminal.shows(r"leads term \d+ for [2-5]\ds", "K kills the leader")
        terminal.record(3, HEALTHY)
        terminal.press("K")
        terminal.record(6, "leads now")
        terminal.press("B")
        terminal.record(6, HEALTHY)
        return terminal.animation()


SCENES: dict[str, Callable[[Shop], str]] = {
    scene.__name__.replace("_", "-"): scene
    for scene in (
        *(overview, attach, failing_check, drain, log, edit_key, key_history, backup, changes, who_may, tokens),
        *(rollout, search, apply, scripts, post_mortem, remove_server, restart, doctor, election, replay, recovery),
        *(locks, zones, console),
    )
}
