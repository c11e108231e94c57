//! The timers of agents under test, as arguments.

/// Every real agent gets these first, so that a busy machine causes no failed member and no election. With the timers
/// of `-dev`, agents fail each other after a pause of 0.5 s; with these, after about 10 s.
pub(crate) const PATIENT_TIMERS: &str = concat!(
    r#"-hcl=gossip_lan { probe_interval = "2s" probe_timeout = "1s" suspicion_mult = 4 } "#,
    r#"gossip_wan { probe_interval = "2s" probe_timeout = "1s" suspicion_mult = 4 } "#,
    "performance { raft_multiplier = 3 }",
);

/// For simulations with faults: a run of a minute then has snapshots, log purges, promotions to voter, timed-out
/// requests, and servers that retry to join.
pub const SHORT_INTERVALS: &str = r#"-hcl=
    raft_snapshot_threshold = 100 raft_snapshot_interval = "1s" raft_trailing_logs = 25 retry_interval = "1s"
    autopilot { server_stabilization_time = "1s" }
    performance { rpc_hold_timeout = "2s" leave_drain_time = "200ms" }"#;
