"""Counts the locks that outlast each migration, and compares the losses with the warnings of its plan."""

import itertools
import time
from collections import Counter

from lab.cluster import until
from lab.credentials import TOKEN

from .migration import OTHER, Site
from .reader import expect
from .supervisor import Supervisor
from .testbed import CLIENT, OPERATOR, SERVERS

# The host and the flags of each `consul lock`. The client on `OPERATOR` runs Quorate, the other one Consul.
HOLDERS = {
    "default-at-consul-client": (CLIENT, []),
    "default-at-our-client": (OPERATOR, []),
    "patient-at-consul-client": (CLIENT, ["-monitor-retry=30"]),
}
TIED = {f"tied-to-{host}": host for host in SERVERS}
# A lock's holder notices a loss within this time, which covers its retries.
SETTLE_S = 4


def is_held(site: Site, key: str) -> bool:
    found = site.ask(f"kv/{key}?recurse&consistent", CLIENT)
    return bool(found and found[0].get("Session"))


def take(site: Site, name: str, key: str) -> None:
    if name in TIED:
        host = TIED[name]
        session = until("a session", lambda: site.ask("session/create", host, {"Checks": ["service:tied"]}))
        until("the lock is taken", lambda: site.ask(f"kv/{key}?acquire={session['ID']}", host, ""))
        return
    host, flags = HOLDERS[name]
    if site.is_running(name):
        site.stop(name)
    child = "while kill -0 $PPID; do sleep 1; done"
    site.spawn(name, host, [site.programs["consul"], "lock", f"-token={TOKEN}", *flags, key, child])
    until("the lock is held", lambda: is_held(site, key))


def round_trips(site: Site, times: int) -> None:
    names = [*TIED, *HOLDERS]
    kept = Counter[tuple[str, str]]()
    keys: dict[str, str] = {}
    with site, Supervisor(site):
        site.prepare()
        service = {"Name": "tied", "Check": {"TCP": "127.0.0.1:8500", "Interval": "10s"}}
        expect(all(site.ask("agent/service/register", it, service) for it in SERVERS), "a registration has failed")
        for number, to in enumerate(list(OTHER) * times):
            for name in set(names) - keys.keys():
                # A lost lock is taken again under a new key, since the old key is still in its lock delay.
                keys[name] = f"{name}/{number}/"
                take(site, name, keys[name])
            done = site.migrate(to, "--skip-check")
            expect(done.returncode == 0 and site.whole_program() == to, done.stdout + done.stderr)
            plan = done.stdout.partition("--journal")[0]
            time.sleep(SETTLE_S)
            for name in names:
                if is_held(site, keys[name]) and (name in TIED or site.is_running(name)):
                    kept[to, name] += 1
                    continue
                warning = plan.partition("Consul may release" if name in TIED else "may give up")[2]
                expect(keys.pop(name) in warning, f"{name} is lost on the way to {to}, without a warning:\n{plan}")
        for to, name in itertools.product(OTHER, names):
            print(f"to {to}, {name}: kept in {kept[to, name]} of {times} migrations", flush=True)
