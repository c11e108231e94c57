//! Intervals, timeouts and multipliers of one pool. Names follow memberlist's and serf's configuration.

use std::time::Duration;

/// The timing of one pool. All its members should use the same values. The defaults are Consul's unless noted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    pub probe_interval: Duration,
    pub probe_timeout: Duration,
    /// Number of members asked for an indirect probe.
    pub indirect_probes: usize,
    pub gossip_interval: Duration,
    /// Number of members that get packets in one gossip interval.
    pub gossip_nodes: usize,
    /// Dead members still receive gossip for this long, so that they can refute.
    pub gossip_to_the_dead_time: Duration,
    pub push_pull_interval: Duration,
    pub suspicion_multiplier: u32,
    /// The timeout of an unconfirmed suspicion, as a multiple of the confirmed one. 1 disables Lifeguard's
    /// LHA-Suspicion.
    pub suspicion_multiplier_max: u32,
    pub retransmit_multiplier: u32,
    /// The highest multiple of the probe interval for an unhealthy member. 1 disables Lifeguard's LHA-Probe.
    pub awareness_multiplier_max: u8,
    /// Tell a suspect about the suspicion with each ping (Lifeguard's Buddy System), and after a failed probe.
    pub buddy_system: bool,
    /// After this time another address may take a dead member's name.
    pub dead_node_reclaim_time: Duration,
    pub tcp_timeout: Duration,
    pub reconnect_interval: Duration,
    /// A failed member is listed for this long.
    pub reconnect_timeout: Duration,
    /// A member that left is listed for this long.
    pub tombstone_timeout: Duration,
    /// The time limit for each broadcast of a leave.
    pub broadcast_timeout: Duration,
    /// How long a member stays up after its leave, so that others do not suspect it. Consul: 3 s. Here gossip runs ten
    /// times as often during a leave.
    pub leave_propagate_delay: Duration,
}

impl Timing {
    pub fn lan() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect_probes: 3,
            gossip_interval: Duration::from_millis(200),
            gossip_nodes: 3,
            gossip_to_the_dead_time: Duration::from_secs(30),
            push_pull_interval: Duration::from_secs(30),
            suspicion_multiplier: 4,
            suspicion_multiplier_max: 6,
            retransmit_multiplier: 4,
            awareness_multiplier_max: 8,
            buddy_system: true,
            dead_node_reclaim_time: Duration::from_secs(30),
            tcp_timeout: Duration::from_secs(10),
            reconnect_interval: Duration::from_secs(30),
            reconnect_timeout: Duration::from_secs(72 * 3600),
            tombstone_timeout: Duration::from_secs(24 * 3600),
            broadcast_timeout: Duration::from_secs(5),
            leave_propagate_delay: Duration::from_secs(1),
        }
    }

    pub fn wan() -> Self {
        Self {
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            gossip_interval: Duration::from_millis(500),
            gossip_nodes: 4,
            gossip_to_the_dead_time: Duration::from_secs(60),
            push_pull_interval: Duration::from_secs(60),
            suspicion_multiplier: 6,
            tcp_timeout: Duration::from_secs(30),
            ..Self::lan()
        }
    }

    /// Consul: the shorter intervals of `-dev`.
    #[must_use]
    pub fn for_dev_mode(self) -> Self {
        Self {
            probe_interval: Duration::from_millis(100),
            probe_timeout: Duration::from_millis(100),
            gossip_interval: Duration::from_millis(100),
            suspicion_multiplier: 3,
            ..self
        }
    }

    /// The interval of push/pulls in a pool of this size. Larger pools exchange states less often, because more members
    /// do it and each state is longer.
    pub(super) fn push_pull_interval_for(&self, members: usize) -> Duration {
        const THRESHOLD: usize = 32;
        if members <= THRESHOLD {
            return self.push_pull_interval;
        }
        let doublings = (members as f64).log2() - (THRESHOLD as f64).log2();
        self.push_pull_interval * (doublings.ceil() as u32 + 1)
    }

    /// Number of transmissions of one broadcast.
    pub(super) fn transmit_limit(&self, members: usize) -> u32 {
        self.retransmit_multiplier * ((members as f64 + 1.0).log10().ceil() as u32)
    }
}
