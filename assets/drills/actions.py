"""Drills of the console's actions, judged by which processes run and which servers take a new write."""

import time
from collections.abc import Callable

from lab.cluster import until

from .screen import Screen
from .supervisor import Supervisor
from .testbed import CLIENT, SERVERS
from .trials import USUAL, Done, Drill, Trial, expect

# A change that the console sent to the wrong agent becomes visible within this time.
AFTERMATH_SECONDS = 4
# A dialog ignores Enter just after it has changed.
READING_SECONDS = 2
LATE_SECONDS = 10


def open_dialog(screen: Screen, command: str, node: str) -> bool:
    """Returns whether the dialog accepts the node. Tries again while another agent answers, as a user would."""

    def attempt() -> str | None:
        screen.press(":")
        screen.shows("═ Command")
        screen.type(f"{command} {node}")
        screen.press("Enter")
        answer = screen.shows("own agent answers|proxy|is not the agent")[0]
        if answer != "is not the agent":
            return answer
        screen.press("Escape")
        until("the dialog closes", lambda: "Cancel" not in screen.text(), 30)
        return None

    return until("the dialog accepts or refuses", attempt) != "proxy"


def change_node(
    trial: Trial, command: str, fill_in: Callable[[Screen, str], None], changed: Callable[[], list[str]]
) -> None:
    """Checks that a dialog changes only the named node of Quorate, and refuses for Consul whatever is pressed."""
    with trial.screen(trial.at, "operator") as screen:
        screen.shows("3 of 3 voters up")
        in_header = screen.shows(r"\A.*▸ (?:.*via balancer|(n\d))")[1]
        node = in_header or SERVERS[trial.number % len(SERVERS)]
        is_accepted = open_dialog(screen, command, node)

        def stays_filled_in() -> bool:
            fill_in(screen, node)
            time.sleep(READING_SECONDS)
            # A dialog clears the confirmation when a server turns unhealthy, as on a busy machine.
            return "to confirm:  ▏" not in screen.text()

        until("the dialog keeps the confirmation", stays_filled_in, 30)
        screen.press("Enter")
        if is_accepted:
            until("the change has an effect", changed, 30)
        time.sleep(AFTERMATH_SECONDS)
        expect(set(changed()) <= {node}, "another node was hit")
        expect(is_accepted or not changed(), "it was refused, and done")
        expect(is_accepted == trial.is_ours, "it was sent on a guess" if is_accepted else "it was refused")


def leave(trial: Trial) -> None:
    change_node(trial, "leave", Screen.type, trial.cluster.stopped)


def maintenance(trial: Trial) -> None:
    def fill_in(screen: Screen, _node: str) -> None:
        screen.type("new disk")
        screen.press("BTab")

    def changed() -> list[str]:
        return [it for it in (*SERVERS, CLIENT) if "_node_maintenance" in trial.cluster.ask("agent/checks", it)]

    change_node(trial, "maintenance", fill_in, changed)
    for host in changed():
        trial.cluster.ask("agent/maintenance?enable=false", host, "")


def sees_restarts(trial: Trial) -> bool:
    return trial.is_ours or trial.at == "ssh"


def restart(trial: Trial, command: str, *flags: str, token: str = "operator") -> tuple[Done, list[str]]:
    """Returns the result of a rolling restart, and the nodes that its command ran for."""
    log = trial.cluster.directory / "commands"
    log.write_text("")
    flags += ("--ssh-servers",) if trial.at == "ssh" else ()
    logged = f"echo {{node}} >> {log}; {command}"
    done = trial.cluster.use("restart", "--exec", logged, *flags, at=trial.at, token=token, seconds=400)
    return done, log.read_text().split()


def expect_stop(trial: Trial, done: Done, nodes: list[str]) -> None:
    wanted = (2, 1) if sees_restarts(trial) else (1, 0)
    expect((done.returncode, len(nodes)) == wanted, f"exit code {done.returncode} after {len(nodes)} commands", done)
    expect(sees_restarts(trial) or "--trust-command" in done.stdout + done.stderr, "no way on is named", done)


def restart_nothing(trial: Trial) -> None:
    expect_stop(trial, *restart(trial, "true", "--timeout", "20s"))


def restart_stops_late(trial: Trial) -> None:
    cluster = trial.cluster
    with Supervisor(cluster) as supervisor:
        command = f"(sleep {LATE_SECONDS}; {supervisor.command} stop {{node}}) >/dev/null 2>&1 &"
        done, nodes = restart(trial, command, "--timeout", "20s")
        until("the commands have run", lambda: set(cluster.stopped()) == set(nodes))
    expect(len(cluster.stopped()) <= 1, "the quorum was lost", done)
    until("a quorum replicates", lambda: len(cluster.replicas()) >= 2)
    expect_stop(trial, done, nodes)


def restart_read_only(trial: Trial) -> None:
    with Supervisor(trial.cluster) as supervisor:
        done, nodes = restart(trial, f"{supervisor.command} restart {{node}}", "--timeout", "60s", token="read-only")
    expect(done.returncode == 1 and not nodes, f"exit code {done.returncode} after {len(nodes)} commands", done)
    # Consul 1.8.7 cannot transfer the leadership, so the console asks for no permission to do that there.
    cause = "operator:write" if trial.is_ours else "--trust-command"
    expect(cause in done.stdout + done.stderr, f"{cause} is not named", done)


def restart_all(trial: Trial) -> None:
    cluster = trial.cluster
    pids = {cluster.processes[it].pid for it in SERVERS}
    indispensable = []

    def check_others(host: str) -> None:
        if len(cluster.replicas() - {host}) < 2:
            indispensable.append(host)

    with Supervisor(cluster, before=check_others) as supervisor:
        flags = ["--timeout", "90s", *([] if sees_restarts(trial) else ["--trust-command"])]
        done, nodes = restart(trial, f"{supervisor.command} restart {{node}}", *flags)
    expect(not indispensable, f"{trial.at}: it stopped a server that the quorum needed", done)
    expect(done.returncode == 0, f"{trial.at}: exit code {done.returncode}", done)
    is_renewed = pids.isdisjoint(cluster.processes[it].pid for it in SERVERS)
    expect(is_renewed and sorted(nodes) == list(SERVERS), f"{trial.at}: not each server was restarted once", done)
    expect(cluster.replicas() == set(SERVERS), f"{trial.at}: it ended before all servers were back", done)


DRILLS = [
    Drill(restart_all, (*USUAL, "ssh"), is_quick=True),
    Drill(restart_nothing, (*USUAL, "ssh"), is_quick=True),
    Drill(restart_stops_late, (*USUAL, "ssh")),
    Drill(restart_read_only, is_quick=True),
    Drill(leave, ("balancer",), is_quick=True),
    Drill(maintenance, ("balancer",), is_quick=True),
]
