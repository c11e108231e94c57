//! Counts the refusals of servers of other clusters, and logs each of these servers once a minute.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_events::consul_server::STRANGER_MESSAGE;
use shared_time::Moment;

const INTERVAL: Duration = Duration::from_secs(60);
/// The most servers that are logged. Further ones are only counted.
const SERVERS_MAX: usize = 64;

/// When each server of another cluster was last logged. Clones share one record.
#[derive(Clone, Default)]
pub(crate) struct StrangerLog(Arc<Mutex<BTreeMap<String, Moment>>>);

impl StrangerLog {
    /// Counts the refusal of a server of another cluster, and logs it unless that was done lately. `server` is a name
    /// or an IP address.
    pub(crate) fn report(&self, server: &str, reason: &dyn Display) {
        metrics::counter!("quorate.raft.strangers_refused").increment(1);
        conditions::hold(Kind::Stranger, server, INTERVAL, || reason.to_string());
        let now = clock::now();
        let mut logged = self.0.lock();
        logged.retain(|_, at| now.since(*at) < INTERVAL);
        if logged.len() < SERVERS_MAX && !logged.contains_key(server) {
            logged.insert(server.to_owned(), now);
            tracing::warn!(name: EXPLAINED, target: "agent.server.raft", server, %reason, "{STRANGER_MESSAGE}");
        }
    }
}
