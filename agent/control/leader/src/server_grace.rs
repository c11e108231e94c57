//! PURE: delays the failure of a server's node in the catalog, which would release its locks.
//!
//! Gossip fails a stopped process within a second. A migration stops its first followers while the leader still writes,
//! and their nodes must stay healthy until the quorum is gone. Their successors need time to refute those deaths.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use shared_time::Moment;

/// How long the failure of a server's node is delayed. It equals Consul's shortest suspicion timeout.
const GRACE_PERIOD: Duration = Duration::from_secs(4);

/// The end of the grace period of each failed server.
#[derive(Debug, Default)]
pub(super) struct ServerGrace(BTreeMap<String, Moment>);

impl ServerGrace {
    pub(super) fn update(&mut self, now: Moment, members: &[MemberState]) {
        let failed = members.iter().filter(|member| member.status == MemberStatus::Failed);
        let servers = failed.filter(|member| ConsulServer::from_member(member).is_some());
        let end = |name: &str| self.0.get(name).copied().unwrap_or(now + GRACE_PERIOD);
        self.0 = servers.map(|server| (server.name.clone(), end(&server.name))).collect();
    }

    pub(super) fn covers(&self, now: Moment, name: &str) -> bool {
        self.0.get(name).is_some_and(|end| *end > now)
    }

    pub(super) fn time_to_next_end(&self, now: Moment) -> Option<Duration> {
        self.0.values().filter(|end| **end > now).min().map(|end| end.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::member;

    #[test]
    fn each_failure_of_a_server_has_one_grace_period_and_a_client_has_none() {
        use MemberStatus::{Alive, Failed};
        let start = agent_runtime::clock::now();
        let mut grace = ServerGrace::default();
        for (second, status, left) in
            [(0, Failed, Some(4)), (3, Failed, Some(1)), (4, Failed, None), (5, Alive, None), (6, Failed, Some(4))]
        {
            let now = start + Duration::from_secs(second);
            grace.update(now, &[member("server", "consul", status), member("client", "node", status)]);
            assert_eq!(grace.time_to_next_end(now), left.map(Duration::from_secs), "{second}");
            assert_eq!(grace.covers(now, "server"), left.is_some(), "{second}");
            assert!(!grace.covers(now, "client"));
        }
    }
}
