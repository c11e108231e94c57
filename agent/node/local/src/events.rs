//! Events about this agent's services and checks, for the event stream. Sending one never blocks.

use std::collections::BTreeMap;

use agent_config::check_definition::{Check, Probe};
use agent_store::command::{CheckStatus, ServiceFields};
use parking_lot::{Mutex, MutexGuard};
use shared_events::{Body, CheckState, Registrar, ServiceState};
use shared_time::millis;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};

use super::state::{CheckInfo, EntryId, LocalState, Source};

/// The most events in the backlog, which is more than an agent has services and checks. Further events are dropped and
/// counted.
const BACKLOG_MAX: usize = 65_536;

/// Sends events to a bounded channel. While the channel is full, the queue keeps only the latest event of each service
/// and check, and counts the replaced ones, so that a reader ends up with the present state.
#[derive(Debug)]
pub(super) struct EventQueue {
    channel: Option<mpsc::Sender<Body>>,
    backlog: Mutex<BTreeMap<EntryId, Body>>,
    has_backlog: Notify,
}

impl EventQueue {
    /// Creates the queue. Without a channel, all events are dropped.
    pub(super) fn new(channel: Option<mpsc::Sender<Body>>) -> Self {
        Self { channel, backlog: Mutex::default(), has_backlog: Notify::new() }
    }

    fn backlog(&self) -> MutexGuard<'_, BTreeMap<EntryId, Body>> {
        self.backlog.lock()
    }

    pub(super) fn send(&self, entry: EntryId, event: Body) {
        let Some(channel) = &self.channel else { return };
        let mut backlog = self.backlog();
        // An event must not overtake those in the backlog.
        let event = if backlog.is_empty() {
            match channel.try_send(event) {
                Err(TrySendError::Full(event)) => event,
                Ok(()) | Err(TrySendError::Closed(_)) => return,
            }
        } else {
            event
        };
        let has_room = backlog.len() < BACKLOG_MAX || backlog.contains_key(&entry);
        if !has_room || backlog.insert(entry, event).is_some() {
            metrics::counter!("quorate.events.local_dropped").increment(1);
        }
        self.has_backlog.notify_one();
    }

    /// Sends the backlog whenever the channel has room. Returns when the channel is closed.
    pub(super) async fn send_backlog(&self) {
        let Some(channel) = &self.channel else { return };
        loop {
            self.has_backlog.notified().await;
            loop {
                let Ok(permit) = channel.reserve().await else { return };
                let mut backlog = self.backlog();
                let Some((_, event)) = backlog.pop_first() else { break };
                permit.send(event);
            }
        }
    }
}

pub(super) fn check_info(check: &Check, source: Source) -> CheckInfo {
    let info = CheckInfo { source, deregister_after: check.deregister_after(), ..CheckInfo::default() };
    match check.probe() {
        Probe::Ttl { ttl } => CheckInfo { ttl: Some(ttl), ..info },
        Probe::Alias { .. } | Probe::Fixed => info,
        probe => CheckInfo {
            interval: Some(check.interval()),
            timeout: Some(check.timeout()),
            target: target(probe),
            ..info
        },
    }
}

/// Returns a check's target for events. A script check has none, since its arguments may hold secrets.
fn target(probe: Probe) -> Option<String> {
    match probe {
        Probe::Http(http) => without_secrets(&http.url),
        Probe::Tcp { address, .. } | Probe::H2Ping { address, .. } | Probe::Udp { address } => Some(address),
        Probe::Grpc { target, .. } => Some(target),
        _ => None,
    }
}

/// Removes the user, password, query and fragment from a URL. Returns `None` if there is a `/`, `?` or `#` before the
/// last `@`, since it is then unclear which part is a password.
fn without_secrets(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (user, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    let place = place.split(['?', '#']).next()?;
    (!user.contains(['/', '?', '#'])).then(|| format!("{scheme}://{place}"))
}

pub(super) fn service_state(fields: &ServiceFields, source: Source) -> ServiceState {
    ServiceState {
        service_id: fields.id.clone(),
        service: fields.name.clone(),
        address: fields.address.clone(),
        port: fields.port,
        tags: fields.tags.clone(),
        meta: fields.meta.clone(),
        registrar: registrar(source),
    }
}

/// Returns the state of a check as events report it; `None` if the check is not registered.
pub(super) fn check_state(state: &LocalState, id: &str) -> Option<CheckState> {
    let fields = state.checks().get(id)?;
    let info = state.check_info(id)?;
    let service = state.services().get(&fields.service_id);
    Some(CheckState {
        check_id: fields.id.clone(),
        name: fields.name.clone(),
        status: status(fields.status),
        output: fields.output.clone(),
        notes: fields.notes.clone(),
        check_type: fields.kind.clone(),
        service_id: fields.service_id.clone(),
        service: service.map(|service| service.name.clone()).unwrap_or_default(),
        registrar: registrar(info.source),
        deregister_after_ms: info.deregister_after.map(millis),
        interval_ms: info.interval.map(millis),
        timeout_ms: info.timeout.map(millis),
        ttl_ms: info.ttl.map(millis),
        target: info.target.clone(),
    })
}

fn registrar(source: Source) -> Registrar {
    match source {
        Source::File => Registrar::File,
        Source::Request => Registrar::Api,
    }
}

pub(super) fn status(status: CheckStatus) -> shared_events::CheckStatus {
    match status {
        CheckStatus::Passing => shared_events::CheckStatus::Passing,
        CheckStatus::Warning => shared_events::CheckStatus::Warning,
        CheckStatus::Critical => shared_events::CheckStatus::Critical,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_no_password_and_no_query() {
        assert_eq!(without_secrets("https://u:p@db:1/up?token=t").as_deref(), Some("https://db:1/up"));
        assert_eq!(without_secrets("http://u:p?q@db/up"), None);
    }
}
