"""Drills of what the console says, on its screen and by exit codes, about a cluster whose state is known."""

import json
import re
import signal
import time

from lab.cluster import until
from lab.credentials import grant, secret
from lab.hosts import address, send

from .screen import Screen
from .testbed import CLIENT, FAR_SERVERS, ROUTES, SERVERS
from .trials import USUAL, Drill, Trial, expect


def expect_spare(trial: Trial) -> None:
    def judge(at: str) -> None:
        done = trial.cluster.use("wait", "--can-lose", "1", "--timeout", "40s", at=at, seconds=60)
        expect(done.returncode == 0, f"{at}: exit code {done.returncode} on a healthy cluster", done)

    trial.everywhere(judge)


def wait_without(trial: Trial, victim: str) -> None:
    def judge(at: str) -> None:
        done = trial.cluster.use("wait", "--can-lose", "1", "--timeout", "15s", at=at, seconds=60)
        expect(done.returncode == 2, f"{at}: exit code {done.returncode} with a dead server", done)

    expect_spare(trial)
    trial.cluster.stop(victim)
    trial.everywhere(judge)


def wait_without_leader(trial: Trial) -> None:
    wait_without(trial, trial.cluster.leader())


def wait_without_follower(trial: Trial) -> None:
    wait_without(trial, trial.cluster.followers()[trial.number % 2])


def one_voter_left(trial: Trial) -> None:
    cluster = trial.cluster

    def judge(at: str) -> None:
        def is_critical() -> bool:
            done = cluster.use("doctor", at=at, seconds=60)
            expect("0 of 3 voters" not in done.stdout, f"{at}: 0 of 3 voters, while one is up", done)
            expect(done.returncode != 0, f"{at}: the doctor exits with 0 without a quorum", done)
            return done.returncode == 3

        until(f"{at}: the doctor exits with 3", is_critical, 60)
        done = cluster.use("status", at=at)
        expect(done.returncode in (2, 3), f"{at}: status exits with {done.returncode} without a quorum", done)
        expect("0 of 3 voters" not in done.stdout, f"{at}: 0 of 3 voters in the status, while one is up", done)

    expect_spare(trial)
    for host in SERVERS[1:]:
        cluster.stop(host)
    until("the last server has no leader", lambda: cluster.ask("status/leader") == "")
    trial.everywhere(judge)


def change_of_leader(trial: Trial) -> None:
    cluster = trial.cluster
    with trial.screen(trial.at) as screen:
        old = cluster.leader()
        screen.shows(f"3 of 3 voters up.*★ {old} leads")
        screen.press("3")
        screen.shows("Elections")
        cluster.stop(old)
        until("another server leads", lambda: cluster.leader() != old)
        screen.shows(f"can lose 0.*★ {cluster.leader()} leads", 60)
        expect("none observed" not in screen.text(), "no election is listed under a change of leader")


def healthy_status(trial: Trial) -> None:
    def judge(at: str) -> None:
        done = trial.cluster.use("status", "--json", at=at)
        expect(done.returncode == 0, f"{at}: exit code {done.returncode}", done)
        status = json.loads(done.stdout)
        is_true = (status["Leader"], status["VotersUp"], status["CanLose"]) == (trial.cluster.leader(), 3, 1)
        expect(is_true, f"{at}: wrong leader or count", done)

    trial.everywhere(judge)


def agent_command(trial: Trial) -> None:
    host, (*env, _) = trial.cluster.console_at(trial.at, "read-only")
    done = trial.cluster.run(host, *env, trial.cluster.agent, "members")
    expect(done.returncode == 0 and all(address(it) in done.stdout for it in SERVERS), "no list of members", done)


def ssh_servers(trial: Trial) -> None:
    def logins() -> list[int]:
        return [trial.cluster.log(f"sshd-{it}").count("Accepted") for it in SERVERS[1:]]

    before = logins()
    done = trial.cluster.use("wait", "--leader", "--timeout", "20s", at=trial.at)
    expect(done.returncode == 0, f"exit code {done.returncode}", done)
    expect(logins() == before, "it logged in to other servers unasked", done)
    with Screen(trial.cluster, *trial.cluster.console_at(trial.at, "read-only", "--ssh-servers")) as screen:
        screen.shows("agent 1 of 3")
        trial.cluster.stop("n1")
        screen.shows(r"\A.*▸ n[23] .*live")


def quiet_screen(trial: Trial) -> None:
    def judge(at: str) -> None:
        with trial.screen(at) as screen:
            screen.shows("● QUORUM OK  3 of 3 voters up")
            seen = screen.watch(6)
            # Events of the agents may tell of servers that earlier drills have killed.
            expect(not re.search("console .*refused the connection", seen), f"{at}: refused the connection")
            expect(" rw " not in screen.text().splitlines()[0], f"{at}: rw with a read-only token")
        done = trial.cluster.use("doctor", at=at)
        expect(done.returncode != 1, f"{at}: the doctor fails", done)
        expect("run it again" not in done.stdout, f"{at}: the doctor says to run it again", done)

    trial.everywhere(judge)


def denied_probes(trial: Trial) -> None:
    """A console with a narrow token probes what it may read. Its refusals are not those of a program."""
    cluster = trial.cluster
    token = f"narrow-{trial.number}"
    cluster.issue_token(token, grant("read", "agent", "node", "service"))
    # A follower of Consul's that lacks the token refuses it, and the client remembers that for 30 s.
    until("all servers have the token", lambda: cluster.replicas() == set(SERVERS))
    until("the client takes the token", lambda: cluster.request("agent/self", CLIENT, None, secret(token))[0] == 200)

    def refused() -> set[str]:
        done = cluster.use("denied", "--json", at=trial.at, token=token)
        expect(done.returncode != 1, "it fails", done)
        rows = json.loads(done.stdout)["rows"]
        return {f"{it['token']} {it['lacks']} {it['request'].split(' ago: ')[-1]}" for it in rows}

    # Earlier drills have left their refusals.
    earlier = refused()
    with trial.screen(trial.at, token) as screen:
        screen.shows("QUORUM")
        cluster.use("doctor", at=trial.at, token=token, seconds=60)
        for key in "350":
            screen.press(key)
            screen.watch(1)
        probes = {it for it in refused() - earlier if re.search(r"GET /v1/|RPC (ACL|Operator)\.", it)}
    expect(not probes, f"it lists the console's probes: {probes}")
    if trial.is_ours:
        cluster.run(CLIENT, "curl", "-X", "PUT", "-H", f"X-Consul-Token: {secret(token)}", "127.0.0.1:8500/v1/kv/app")
        expect(any("PUT /v1/kv/app" in it for it in refused()), "a program's refusal is missing")


def no_client_certificate(trial: Trial) -> None:
    done = trial.cluster.use("status", at=ROUTES[trial.at][1])
    expect(done.returncode == 1 and "client certificate" in done.stderr, "the certificate is not named", done)


def other_datacenter(trial: Trial) -> None:
    cluster = trial.cluster
    cluster.settle(FAR_SERVERS[0])

    def judge(at: str) -> None:
        done = cluster.use("status", "--json", "--datacenter", cluster.far_datacenter, at=at)
        expect(done.returncode == 0, f"{at}: exit code {done.returncode}", done)
        status = json.loads(done.stdout)
        expect(status["Leader"] == cluster.leader(FAR_SERVERS), f"{at}: wrong leader", done)
        expect({it["Name"] for it in status["Members"]} == set(FAR_SERVERS), f"{at}: wrong members", done)

    trial.everywhere(judge)


def demo(trial: Trial) -> None:
    """Checks `console demo` on a host that has no agent. Pauses of all its processes simulate a busy machine."""
    cluster = trial.cluster
    host = FAR_SERVERS[-1]
    with Screen(cluster, host, [cluster.console, "demo"]) as screen:
        screen.shows("3 of 3 voters up", 60)
        expect("not registered yet" not in screen.watch(6), "a client is called not registered")
        screen.press("3")
        pids = cluster.lab.pids(host)
        for _ in range(3):
            send(pids, signal.SIGSTOP)
            time.sleep(0.8)
            send(pids, signal.SIGCONT)
            time.sleep(1)
        term, lanes = screen.shows(r"(?s)leads term (\d+).*?Leadership[^\n]*(.*?)│ term").groups()
        expect(1 <= lanes.count("★") <= int(term), f"{lanes.count('★')} stars in {term} terms")


DRILLS = [
    Drill(wait_without_leader, is_quick=True),
    Drill(wait_without_follower),
    Drill(one_voter_left),
    Drill(change_of_leader, ("client",)),
    Drill(demo, (), is_only_ours=True),
    Drill(healthy_status, tuple(ROUTES)),
    Drill(agent_command, ("path",), is_quick=True, is_only_ours=True),
    Drill(ssh_servers, ("ssh",), is_quick=True),
    Drill(quiet_screen, (*USUAL, "ssh")),
    Drill(denied_probes, ("client",), is_quick=True),
    Drill(no_client_certificate, ("https",), is_quick=True),
    Drill(other_datacenter, is_federated=True),
]
