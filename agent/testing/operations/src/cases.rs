//! Sequences that every build runs, each with its verdict.

pub(crate) const CASES: &[(&str, &str)] = &[
    // The control: the judge must notice disks that lose what they have synced.
    ("NoRecovery", "form s1 s2 s3 c1 lying-disks; wait 35; power-cut s1 s2 s3"),
    // Outages
    (
        "passed",
        "form s1 s2 s3 c1 c2 short-log; wait 10; power-cut s1 s2 s3; start s1 s2 s3; wait 5; power-cut s1 s2 s3",
    ),
    ("passed", "form s1 s2 s3 c1; interrupt s1; wait 5; interrupt s2; wait 5; interrupt s3"),
    ("passed", "form s1 s2 s3 c1 t1 d1 secured; interrupt s1 s2 s3; wait 15"),
    ("passed", "form s1 s2 s3 c1 firewall; freeze c1; wait 2; heal; wait 3; freeze c1; wait 2"),
    ("passed", "form s1 s2 s3 c1; kill s1 s2 s3; move s1 s4; move s2 s5; move s3 s6"),
    // Lost data
    ("passed", "form s1 s2 s3 c1 bootstrap; stop s1; wipe s1; start s1"),
    ("passed", "form s1 s2 s3 c1 fixed-ids; stop s3; wait 2; stop s1 s2; wipe s1; start s1 s3; wait 1; start s2"),
    ("passed", "form s1 s2 s3 c1; image s2; wait 2; kill s2; roll-back s2"),
    ("passed", "form s1 s2 s3 c1; add s4; image s4; wait 15; kill s4; roll-back s4"),
    ("passed after advice: peers.json", "form s1 s2 s3 c1 short-log; wait 20; power-cut s1 s2 s3; wipe s1 s2"),
    ("passed", "form s1 s2 s3 c1; stop s1; new-id s1"),
    ("passed after advice: old node ID", "form s1 c1; stop s1; new-id s1"),
    ("passed", "form s1 c1 dead-join; stop s1; stop c1; wipe s1; start s1; wait 5; start c1"),
    ("passed", "form s1 s2 s3 c1 bootstrap; kill s1 s2 s3; wipe s1; start s1; wait 8; start s2 s3"),
    ("passed", "form s1 s2 s3 c1 bootstrap no-join; power-cut s1 s2 s3 c1; wipe s1; start s1 c1; wait 8"),
    ("passed", "form s1 s2 s3 c1 bootstrap no-join; stop s1; wipe s1; start s1"),
    ("passed", "form s1 s2 s3 c1 bootstrap; kill s1 s2 s3; wipe s1 s2 s3; start s1; wait 20; start s2 s3"),
    (
        "passed",
        "form s1 s2 s3 c1 fixed-ids; stop s1; wipe s1; start s1; catch-up s1; wait 2; \
         stop s2; wipe s2; start s2; catch-up s2; wait 2; stop s3; wipe s3; start s3",
    ),
    ("passed after advice: peers.json", "form s1 s2 c1 bootstrap; retire s1"),
    (
        "passed after advice: join",
        "form s1 s2 s3 c1 bootstrap; kill s1 s2 s3; retire s2 s3; wipe s1; start s1; wait 20",
    ),
    ("passed", "form s1 s2 s3 c1 c2 bootstrap; kill s1 s2 s3; wipe s1; start s1; wait 200; start s2 s3"),
    (
        "passed",
        "form s1 s2 s3 c1; kill s2 s3; wipe s3; start s3; add s4 s5; wait 5; stop s1; peers s1; retire s2; wait 20",
    ),
    // Only s3 has the last writes, and s4 and s5 are a quorum without it.
    ("passed", "form s1 s2 s3 s4 s5 c1; kill s4 s5; wait 3; kill s1 s2 s3; retire s1 s2; peers s3 s4 s5"),
    ("passed", "form s1 s2 s3 c1 bootstrap; join s1 c1; kill s1 s2 s3; wipe s1; start s1; wait 30; start s2 s3"),
    // s3 has left, and is the only listed server that keeps its address.
    (
        "passed",
        "form s1 s2 s3 c1 join-name; interrupt s3; wait 3; kill s1 s2; retire s2; move s1 s4; peers s3 s4; start s3 s4",
    ),
    // The lost servers return while the recovered one is cut off.
    ("passed", "form s1 s2 s3 c1; kill s2 s3; stop s1; peers s1; start s1; wait 10; silence s1; start s2 s3; wait 40"),
    // The lost servers are ahead of the recovered one, and keep that until the operator's command.
    ("passed after advice: set aside", "form s1 s2 s3 c1; kill s1; wait 3; kill s2 s3; peers s1; start s1"),
    // s1 is recovered by mistake, while the others go on.
    (
        "passed after advice: set aside, stop the old cluster",
        "form s1 s2 s3 c1; silence s1; stop s1; peers s1; start s1; stop s2; wait 12; start s2; wait 70",
    ),
    // Likewise, and s3 meets it during an outage of its own cluster.
    (
        "passed after advice: set aside, stop the old cluster",
        "form s1 s2 s3 c1; kill s1; wait 10; stop s2; wait 15; peers s1; start s1; wait 10; start s2",
    ),
    // s1 has moved, and has never heard of s4.
    (
        "passed",
        "form s1 s2 s3 c1; kill s1; add s4; wait 15; kill s2 s3 s4; retire s2 s3; move s1 s5; peers s4 s5; start s4 s5",
    ),
    // Replacements
    ("passed", "form s1 s2 s3 c1 join-name; save s1; kill s1 s2 s3; restore s1"),
    (
        "passed",
        "form s1 c1; save s1; kill s1; restore s2; wait 2; join s2 c1; wait 5; kill s2; start s1; wait 40; start s2",
    ),
    ("passed", "form s1 c1 dead-join; rebuild s2; await; stop s2; wait 41; wipe s2"),
    (
        "passed",
        "form s1 s2 s3 c1; kill s1 s2 s3; move s1 s4; move s2 s5; retire s3; wait 30; peers s4 s5; \
         start s4 s5; wait 70",
    ),
    ("passed", "form s1 s2 s3 s4 s5 c1 spare-servers"),
    ("passed", "form s1 s2 c1 c2 no-join join-clients"),
    ("passed", "form s1 s2 s3 c1; stop s1 s2; wipe s1 s2; start s1 s2; wait 5; stop s3; wipe s3; start s3"),
    ("passed", "form s1 c1 join-name join-clients dead-join; kill s1; rebuild s2"),
    ("passed", "form s1 c1 join-clients; silence s1; rebuild s2"),
    ("passed", "form s1 s2 s3 c1 c2 join-clients secured no-recovery; stop s1 s2 s3; rebuild s1"),
    // No join gets through: the firewall stops the server's, and the client cannot resolve a token.
    (
        "passed after advice: delete cluster-id, join",
        "form s1 s2 s3 c1 c2 join-name secured no-recovery firewall; power-cut s1 s2 s3; rebuild s4",
    ),
    // Empty servers found a cluster as large as the client's own, whose servers are only down.
    ("passed", "form s1 c1 join-clients; stop s1; wait 10; add s2; wait 30; start s1"),
    ("passed", "form s1 s2 s3 c1 join-clients; kill s1 s2 s3; rebuild s4 s5 s6"),
    (
        "passed",
        "form s1 s2 s3 c1; save s1; kill s1 s2 s3; restore s4 s5 s6; await; power-cut s4 s5 s6 c1; start s1 s2 s3 c1; \
         wait 90",
    ),
    ("passed", "form s1 s2 s3 c1 secured; save s1; silence s1 s2 s3; restore s4 s5 s6"),
    ("passed", "form s1 s2 s3 c1; stop s2 s3; save s1; restore s4 s5 s6; wait 3; join s4 c1; wait 15; stop s1"),
    (
        "passed",
        "form s1 s2 s3 c1; save s1; kill s1 s2 s3; restore s4 s5 s6; await; start s1 s2 s3; wait 15; kill s4 s5 s6",
    ),
    ("passed", "form s1 s2 s3 c1; kill s2 s3; stop s1; peers s1; start s1; add s4 s5"),
    ("passed", "form s1 c1 t1 t2 t3 d1; silence t1 t2 t3; rebuild t4 t5 t6"),
    (
        "passed after advice: snapshot restore, start without the snapshot",
        "form s1 c1 join-clients; save s1; kill s1; rebuild s2; wait 20; restore s3 s4 s5; stop s4 s5; wipe s3 s4 s5; \
         wait 20; start s3; join s3 c1; wait 20",
    ),
    ("passed", "form s1 s2 s3 c1; add s4; catch-up s4; wait 12; leave s1"),
    ("passed", "form s1 s2 s3 s4 c1; retire s3; wait 5; interrupt s1 s2 s4; wait 10"),
    (
        "passed after advice: correct retry_join",
        "form s1 c1 firewall; stop s1; wait 7; move s1 s2; await; interrupt s2",
    ),
    ("passed", "form s1 s2 s3 c1; silence s3; add s4 s5; wait 15; leave s1; transfer s2; wait 1; heal"),
    ("passed", "form s1 c1; add s2; catch-up s2; leave s1"),
    ("passed", "form s1 c1; add s2; catch-up s2; stop s1; wait 10; retire s1"),
    ("passed", "form s1 c1; add s2; wait 20; retire s2"),
    ("passed", "form s1 c1 c2; power-cut c1; interrupt s1; move c1 c3; wait 1.85; start c3; wipe s1; start s1"),
    (
        "passed",
        "form s1 c1 join-name; save s1; silence s1; restore s2; join s2 c1; await; start s1; wait 40; kill s2; wait 20",
    ),
    // Strangers
    (
        "passed",
        "form s1 s2 s3 c1; image s1 s2 s3; copy s1 x1; copy s2 x2; copy s3 x3; peers x1 x2 x3; wait 2; save s1; \
         start x1 x2 x3; wait 15; kill s1 s2 s3; restore s1 s2 s3; stop s2 s3; wait 40",
    ),
    ("passed", "form s1 c1; clone c1 x1 same-name; wait 3; stop x1; wait 5"),
    ("passed", "form s1 c1; clone c1 x1 same-id; wait 3; stop x1; wait 5"),
    ("passed", "form s1 s2 s3 c1; split s1 s3; wait 20; clone c1 x1 same-id; wait 5; stop x1"),
    (
        "passed",
        "form s1 s2 s3 c1; split s1 s3; power-cut s3; clone c1 x1 same-id; wait 10.4; start s3; wait 5; stop x1",
    ),
    ("passed", "form s1 s2 s3 c1; clone c1 x1 same-name; wait 3; cut c1 s1; cut c1 s2; cut c1 s3; wait 20; stop x1"),
    ("passed", "form s1 c1 dead-join firewall; kill s1; start s1; wait 3; clone c1 x1 same-name; wait 3; stop x1"),
    (
        "passed",
        "form s1 s2 s3 c1; power-cut s1 s2 s3; wait 10; clone c1 x1 same-name; wait 6; rename s1; start s1; wait 2.5; \
         stop x1; start s2; wait 3",
    ),
    // The clone reaches servers that list nobody before the original does.
    (
        "passed",
        "form s1 c1 no-join; clone c1 x1 same-name; wait 5; kill s1; rename s1; wait 0.6; start s1; wait 3; interrupt x1",
    ),
    // The original leaves and returns while the clone waits for its name.
    ("passed", "form s1 s2 s3 c1; clone c1 x1 same-name; wait 5; stop c1; wait 8; start c1; wait 70"),
    ("passed", "form s1 c1; kill s1; dev x1 c1; wait 6; start s1"),
    ("passed", "form s1 s2 s3 c1; kill s1 s2 s3; dev x1 c1; wait 6; start s1 s2 s3"),
    ("passed", "form s1 c1; kill s1; dev x1 c1; wait 0.5; start s1; wait 20; kill x1"),
    ("passed", "form s1 c1; image s1; copy s1 x1; start x1; kill s1; wait 40"),
    ("passed", "form s1 c1; image s1; copy s1 x1; peers x1; start x1; kill s1; wait 40"),
    ("passed", "form s1 s2 s3 c1; dev x1 c1; wait 5; silence s1 s2 s3; wait 20"),
    ("passed", "form s1 s2 s3 c1; dev x1 s1; wait 5; kill s1 s2 s3; wait 15"),
    ("passed", "form s1 s2 s3 c1; image s3; copy s3 x1; start x1; wait 5; kill s3 s1"),
    (
        "passed",
        "form s1 s2 s3 c1; image s1 s2 s3; copy s1 x1; copy s2 x2; copy s3 x3; peers x1 x2 x3; start x1 x2 x3; wait 5; \
         join x1 c1; wait 3; kill s1 s2 s3; wait 15",
    ),
];
