"""Kills `console migrate` at each step, fails each of the operator's commands, and defeats the fence."""

import itertools
import signal
import subprocess
import time
from collections.abc import Callable

from lab.credentials import TOKEN

from .migration import OTHER, RUN_SECONDS, Commands, Site
from .reader import expect
from .screen import Screen
from .supervisor import Supervisor

UNDONE = 2
UNFINISHED = 3
SKIP = "--skip-check"


def judge(site: Site, case: str, to: str, done: subprocess.CompletedProcess[str]) -> None:
    """Checks that all servers vote and run the program that the exit code promises, then undoes a completed move."""
    promised = {0: to, UNDONE: OTHER[to]}.get(done.returncode)
    expect(promised and site.whole_program() == promised, f"{case}:\n{done.stdout}{done.stderr}")
    # Only the client's service must be unharmed: a server that was down for long has really failed, with its services.
    print(f"to {to}, {case}: all run {promised}; {site.expect_no_harm(['web'])}", flush=True)
    if promised == to:
        move(site, OTHER[to])


def move(site: Site, to: str) -> None:
    done = site.migrate(to, SKIP)
    expect(done.returncode == 0, done.stdout + done.stderr)


def signalled(site: Site, to: str, step: int, how: signal.Signals) -> tuple[str, subprocess.CompletedProcess[str]]:
    """Runs a migration, and signals the console when it prints line `step` after its plan.

    Returns that line, which is empty past the last one, and the console's result.
    """
    host, argv = site.console_at(site.route, "management", "migrate", "--yes", SKIP, *site.flags(to))
    with subprocess.Popen(site.lab.command(host, argv), env=site.env, stdout=subprocess.PIPE, text=True) as console:
        steps = itertools.dropwhile(lambda line: "--journal" not in line, console.stdout or [])
        line = next(itertools.islice(steps, step, None), "")
        # The pause lets the console begin the command that the line announces.
        time.sleep(0.01)
        console.send_signal(how)
        rest = "".join(steps)
        return line[10:].strip(), subprocess.CompletedProcess(argv, console.wait(RUN_SECONDS), rest, "")


def killed(site: Site, to: str) -> None:
    for step in itertools.count(1):
        line, _ = signalled(site, to, step, signal.SIGKILL)
        expect(line, "the migration has ended before its comparison")
        judge(site, f"killed at {line[:40]!r}", to, site.migrate(to, SKIP))
        if line.startswith("compared"):
            return


def interrupted(site: Site, to: str) -> None:
    for how in (signal.SIGINT, signal.SIGHUP):
        # The signal comes at the step that stops the server whose loss ends the quorum.
        line, done = signalled(site, to, 4 + ("--trial" in site.commands(to)), how)
        expect(done.returncode == UNDONE, done.stdout)
        judge(site, f"{how.name} at {line!r}", to, done)


def attempt(site: Site, to: str, case: str, changes: Commands, text: str) -> None:
    done = site.migrate(to, SKIP, changes=changes)
    expect(done.returncode != 0 and text in done.stdout, f"{case}:\n{done.stdout}{done.stderr}")
    if done.returncode == UNFINISHED:
        case += ", then a second run"
        done = site.migrate(to, SKIP)
    judge(site, case, to, done)


def failing_commands(site: Site, to: str) -> None:
    def failing(flag: str, condition: str) -> Commands:
        return {flag: f"if {condition}; then exit 7; fi; {site.commands(to)[flag]}"}

    def at(position: int) -> str:
        return f"[ {{node}} = {[*site.followers(), site.leader()][position]} ]"

    failed = "exit status: 7"
    for flag, position in itertools.product(("--stop", "--start"), range(3)):
        attempt(site, to, f"{flag} fails at server {position + 1}", failing(flag, at(position)), failed)
    attempt(site, to, "--copy always fails", failing("--copy", "true"), "no server was stopped")
    attempt(site, to, "--copy fails in the pause", failing("--copy", "[ -s {file} ] && gzip -qt <{file}"), failed)
    fails_late = {"--start": f"{site.commands(to)['--start'].rsplit('&&', 1)[0]}; exit 1"}
    for flag in ("--undo-start", "--undo-stop"):
        attempt(site, to, f"{flag} fails", fails_late | failing(flag, at(0)), failed)


def defeated_fence(site: Site, to: str) -> None:
    commands = site.commands(to)
    supervised = {
        "--stop": f"{commands['--stop']}; (sleep 0.3; {commands['--undo-stop']}) >/dev/null 2>&1 &",
        "--copy": f"sleep 2; {commands['--copy']}",
    }
    attempt(site, to, "a supervisor restarts the servers", supervised, "runs again after its stop")
    leave = f"ssh root@{{address}} {site.programs['quorate']} leave -token={TOKEN}"
    attempt(site, to, "--stop leaves", {"--stop": f"{leave}; {commands['--stop']}"}, "must not make it leave")
    follower = site.followers()[0]
    for leaves in (True, False):
        site.stop(follower)
        site.configure(follower, {"leave_on_terminate": leaves})
        site.start(follower)
        site.whole_program()
        if leaves:
            done = site.migrate(to, SKIP)
            expect(done.returncode == 1 and "has leave_on_terminate" in done.stderr, done.stdout + done.stderr)
            print(f"to {to}, leave_on_terminate: refused", flush=True)


def on_screen(site: Site, to: str) -> None:
    with Screen(site, *site.console_at(site.route, "management", *site.flags(to))) as screen:
        screen.shows("leader")
        screen.press(":")
        screen.type("migrate")
        for key, text in (("Enter", "Rehearses"), ("Tab", "Begin"), ("y", "Carry out this plan"), ("y", "delete the")):
            screen.press(key)
            screen.shows(text, 180)
            time.sleep(0.5)
        judge(site, "on the screen", to, subprocess.CompletedProcess([], 0, screen.text(), ""))


type Case = Callable[[Site, str], None]
CASES: dict[str, Case] = {
    it.__name__.replace("_", "-"): it for it in (killed, interrupted, failing_commands, defeated_fence, on_screen)
}


def run(site: Site, case: Case, to: str) -> None:
    with site, Supervisor(site):
        site.prepare()
        if to == "consul":
            move(site, "quorate")
        case(site, to)
