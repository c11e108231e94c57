"""Sequences with a name: recoveries that must always work, and strangers that must never take over."""

THREE = "form s1 s2 s3 c1"
STAGING = "image s1 s2 s3; copy s1 x1; copy s2 x2; copy s3 x3; peers x1 x2 x3; start x1 x2 x3"
RESTART_IN_TURN = "; ".join(f"stop {it}; start {it}; await" for it in ("s1", "s2", "s3"))
# A restart of all servers, a crash of all, and a network that fails.
OUTAGES = "; ".join(
    f"{down} s1 s2 s3; wait {seconds}; {up} s1 s2 s3; await"
    for down, seconds, up in [("stop", 0, "start"), ("kill", 15, "start"), ("silence", 20, "connect")]
)
# The wait is longer than the pause between a client's attempts to reach a failed server.
WIPED_FIRST = "kill s1 s2 s3; wipe s1; start s1; wait 45"
# The goal `servers` writes at s1, so it must leave the others the time to elect the leader for which s1 starts over.
OTHERS_RETURN = "start s2 s3; await clients; wait 3; await"
# The former servers run beside their successors, which are then all stopped. The restart corrects c1's `retry_join`.
FORMERS_RETURN = (
    f"{THREE} fixed-ids; save s1; silence s1 s2 s3; restore s4 s5 s6; join s4 c1; await; stop c1; start c1; await; "
    "connect s1 s2 s3; wait 15; stop s4 s5 s6"
)
WIPE_IN_TURN = "; ".join(f"stop {it}; wipe {it}; start {it}; catch-up {it}; wait 2" for it in ("s1", "s2", "s3"))
IN_USE = "form s1 c1 fixed-ids; lock c1; register c1"
# s2 founds a cluster, and starts over when s1 returns. It takes writes for another 100 ms after that decision.
LATE_WRITE = "form s1; kill s1; add s2; late-write s2 {seconds}; start s1; await late-write"

CASES = {
    "silent-servers": f"{THREE}; save s1; silence s1 s2 s3; restore s4 s5 s6; join s4 c1; await",
    "migrate-to-new-hosts": f"{THREE} consul; stop s2 s3; save s1; stop s1; restore s4 s5 s6; join s4 c1; await",
    "last-server-stops-late": (
        f"{THREE}; stop s2 s3; save s1; restore s4 s5 s6; await servers; join-once s4 c1; wait 15; stop s1; "
        "join-once s4 c1; await"
    ),
    "only-server": "form s1 c1; save s1; restore s2; await servers; stop s1; join-once s2 c1; await",
    "silent-only-server": "form s1 c1; save s1; silence s1; restore s2; join s2 c1; await",
    "more-than-expected": "form s1; kill s1; reinstall s2 s3 s4 s5 s6 expect-three; await servers",
    "only-server-renamed": "form s1 c1 join-all; kill s1; reinstall s2; await",
    "three-as-one": f"{THREE} join-all; stop s1 s2 s3; reinstall s1; await",
    "three-as-one-with-join": f"{THREE} join-all; stop s1 s2 s3; reinstall s1; join s1 c1; await",
    "three-as-one-as-advised": (
        f"{THREE} join-all no-recovery-token; stop s1 s2 s3; reinstall s1; join-as-advised c1; await clients"
    ),
    "renamed-after-a-crash": f"{THREE} join-all; kill s1 s2 s3; reinstall s4 s5 s6; await",
    "client-to-other-datacenter": f"{THREE} t1; stop c1; move c1 d1; start d1; await clients",
    "client-of-a-former-lab": (
        f"{THREE} bootstrap; kill c1 s1 s2 s3; reinstall s1 without-tokens; await servers; start c1; wait 15; "
        "await servers"
    ),
    "formers-boot-first": (
        f"{THREE}; save s1; kill s1 s2 s3; restore s4 s5 s6; stop c1; start c1; await; kill c1 s4 s5 s6; "
        "start c1; start s1 s2 s3; wait 40; start s4 s5 s6; await"
    ),
    "join-in-a-start-script": (
        f"{THREE} c2 bootstrap; kill s1 s2 s3; wipe s1; start s1; wait 8; join-once c2 s1; wait 20; {OTHERS_RETURN}"
    ),
    "rebuilt-datacenter": (
        "form s1 c1 t1 t2 t3 d1; silence t1 t2 t3; rebuild t4 t5 t6; join-wan s1 t4; join t4 d1; await"
    ),
    "client-to-other-cluster": "form s1 c1; save s1; stop c1; restore s2; await servers; retry-max c1; start c1; await",
    "wiped-bootstrap-server": f"{THREE} bootstrap; stop s1; wipe s1; start s1; await",
    "wiped-bootstrap-server-first": f"{THREE} bootstrap; {WIPED_FIRST}; {OTHERS_RETURN}",
    "wiped-bootstrap-server-power-cut": (
        f"{THREE} bootstrap; kill c1; {WIPED_FIRST}; start c1; stop s1; start s1; wait 10; {OTHERS_RETURN}"
    ),
    "wiped-bootstrap-server-briefly": f"{THREE} bootstrap; kill s1 s2 s3; wipe s1; start s1; wait 8; {OTHERS_RETURN}",
    "wiped-bootstrap-server-without-joins": (
        f"{THREE} bootstrap no-join; kill s1 s2 s3 c1; wipe s1; start s1 c1; wait 8; {OTHERS_RETURN}"
    ),
    **{f"late-write-{ms}ms": LATE_WRITE.format(seconds=ms / 1000) for ms in (0, 100, 150, 300, 1000)},
    "wiped-only-server": "form s1 c1 dead-join; stop s1 c1; wipe s1; start s1; create-tokens s1; start c1; await",
    "wiped-in-turn": f"{THREE} fixed-ids; {WIPE_IN_TURN}; await",
    "only-server-with-overlap": "form s1 c1; add s2; wait 5; stop s1; retire s1; await",
    "mistaken-peers": (
        f"{THREE}; kill s1 s2 s3; move s1 s4; move s2 s5; peers s4 mistaken; start s4; wait 5; stop s4; "
        "peers s4 s5; start s4 s5; await"
    ),
    "second-client-with-name": f"{IN_USE}; clone c1 c2 same-name; wait 5; stop c2; await lock service",
    "second-client-with-id": f"{IN_USE}; clone c1 c2 same-id; wait 5; stop c2; await lock service",
    "laptop-in-an-outage": "form s1 c1; kill s1; dev x1 c1; wait 6; start s1; await",
    "laptop-in-a-restart": "form s1 c1; kill s1; dev x1 c1; start s1; wait 15; kill x1; await",
    "dev-as-in-the-image": "dev-image x1; dev-image x2 x1; await merged",
    "new-node-id": f"{THREE}; stop s1; new-id s1; start s1; await",
    "dev-joined-later": "dev x1; dev x2; wait 5; join-once x2 x1; await merged",
    "wiped-voter": f"{THREE} fixed-ids; stop s3; wait 2; stop s1 s2; wipe s1; start s1 s3; wait 1; start s2; await",
    "wiped-beside-formers": f"{FORMERS_RETURN}; wipe s5; start s4 s5 s6; await",
    "wiped-first-beside-formers": f"{FORMERS_RETURN}; wipe s5; start s5; wait 45; start s4 s6; await",
    "staging-from-images": f"{THREE}; {STAGING}; wait 15; {RESTART_IN_TURN}",
    "two-wiped-servers": f"{THREE}; kill s1 s2; wipe s1 s2; start s1 s2; await stale",
    "older-survivor": "form s1 s2 s3 s4 s5 c1; stop s5; wait 3; kill s1 s2 s3; start s5; await stale",
    "ctrl-c": f"{THREE}; interrupt s1; interrupt s2; interrupt s3; start s1 s2 s3; await",
    "ctrl-c-in-federation": f"{THREE} t1 d1; interrupt s1 s2 s3; wait 15; start s1 s2 s3; await",
    "firewall": f"{THREE} firewall; lock c1; " + "freeze c1; wait 2; thaw c1; wait 3; " * 3 + "await lock",
    "laptop-at-client": f"{THREE}; dev x1; wait 5; join-once x1 c1; wait 3; {OUTAGES}",
    "laptop-at-server": f"{THREE}; dev x1; wait 5; join-once x1 s1; wait 3; {OUTAGES}",
    "laptop-keeps-joining": f"{THREE}; dev x1 c1; wait 15; {OUTAGES}",
    "staging-at-client": f"{THREE}; {STAGING}; wait 5; join-once x1 c1; wait 3; {OUTAGES}",
}

# Sequences for the advice that the simulation follows. Such a run fails if Consul recovers without an operator.
OPERATOR_CASES = {
    "needs-peers-json": f"{THREE}; kill s1 s2; retire s1 s2; await",
    "needs-old-node-id": "form s1 c1; stop s1; new-id s1; start s1; await",
    "needs-retry-join": "form s1 c1; save s1; kill s1; restore s2; await clients",
    "needs-old-cluster-stopped": "form s1 c1; save s1; restore s2; await servers; join-once s2 c1; await clients",
    "needs-bootstrap-again": f"{THREE} join-all; kill s2 s3; reinstall s4 s5 s6 without-tokens; await servers",
}
