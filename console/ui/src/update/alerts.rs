//! Decides when the terminal rings or notifies: once for each change for the worse that lasts.

use std::collections::BTreeMap;

use shared_cluster::mark::Mark;
use shared_cluster::quorum::Verdict;
use shared_cluster::wording::names;
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::services::Service;
use crate::messages::CatalogWatch;
use crate::model::Model;
use crate::model::alert_settings::Topic;
use crate::model::place::StatusMessage;

/// How long a change must last to cause an alert. A transfer of the leadership, or a switch to another agent, is over
/// sooner.
const LASTING_US: u64 = 3_000_000;

fn is_on(model: &Model, topic: Topic) -> bool {
    let settings = &model.setup.preferences.alerts;
    !settings.by.is_empty() && settings.on.contains(&topic)
}

/// Requests the instances on every screen while a check fails: those without checks decide whether a service is down.
pub(crate) fn watch(model: &Model, watch: &mut CatalogWatch) {
    if is_on(model, Topic::Services) && model.cluster.checks.failing().next().is_some() {
        watch.all_instances = model.cluster.services.revision();
    }
}

/// The states of the quorum that alerts distinguish, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QuorumState {
    Well,
    AtRisk,
    OutOfSight,
    NoWrites,
}

/// A value that changes only once the change has lasted for [`LASTING_US`].
#[derive(Debug)]
struct Debounced<T> {
    value: Option<T>,
    /// A new value that has not lasted long enough yet, and the time since which the input has been at that value or
    /// above it without a break.
    pending: Option<(T, WallTime)>,
}

impl<T> Default for Debounced<T> {
    fn default() -> Self {
        Self { value: None, pending: None }
    }
}

impl<T: Copy + Ord> Debounced<T> {
    /// Feeds the current value, and returns whether the debounced value has risen. The first value is no change.
    fn rises(&mut self, current: T, now: WallTime) -> bool {
        let pending = self.pending.take();
        let (reached, since) = match (self.value, pending) {
            (Some(value), _) if value == current => return false,
            (Some(value), Some((reached, since))) if reached.min(current) > value => (reached.min(current), since),
            (_, Some((reached, since))) if reached == current => (reached, since),
            _ => (current, now),
        };
        if now.micros_since(since) < LASTING_US {
            self.pending = Some((reached, since));
            return false;
        }
        self.value.replace(reached).is_some_and(|before| reached > before)
    }
}

#[derive(Debug, Default)]
pub struct Alerts {
    quorum: Debounced<QuorumState>,
    /// Whether each service is down.
    services: BTreeMap<String, Debounced<bool>>,
    checked_in_second: i64,
}

impl Alerts {
    /// The alerts to send now, which the status line shows too. They are about the present, even while the past is
    /// displayed.
    pub fn due(&mut self, model: &mut Model) -> Vec<String> {
        if std::mem::replace(&mut self.checked_in_second, model.second()) == model.second() {
            return Vec::new();
        }
        let news = [self.of_quorum(model), self.of_services(model)];
        let place = [&model.setup.preferences.context, &model.cluster.datacenter];
        let place = place.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(" ");
        let texts: Vec<String> = news.into_iter().flatten().map(|text| format!("{place}: {text}")).collect();
        if !texts.is_empty() {
            model.place.status_message =
                Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text: texts.join("; ") });
        }
        texts
    }

    fn of_quorum(&mut self, model: &Model) -> Option<String> {
        if !is_on(model, Topic::Quorum) || !model.cluster.has_data() {
            return None;
        }
        let state = match model.cluster.verdict() {
            _ if !model.has_live_verdict() => QuorumState::OutOfSight,
            Verdict::Waiting => self.quorum.value?,
            // Stay at risk while the verdict is unclear: when a server returns, it is at first unknown whether it has a
            // vote.
            Verdict::Unclear(_) if self.quorum.value == Some(QuorumState::AtRisk) => QuorumState::AtRisk,
            Verdict::Ok(_) | Verdict::Unclear(_) => QuorumState::Well,
            Verdict::NoSpare(_) => QuorumState::AtRisk,
            Verdict::Unseen { .. } | Verdict::NotInRaft => QuorumState::OutOfSight,
            Verdict::NoQuorum { .. } | Verdict::NoLeader { .. } | Verdict::Unconfirmed(_) | Verdict::Forming { .. } => {
                QuorumState::NoWrites
            }
        };
        if !self.quorum.rises(state, model.cluster.now) {
            return None;
        }
        let text = match self.quorum.value? {
            QuorumState::Well => return None,
            QuorumState::AtRisk => t!("the quorum is at risk: no further server may fail"),
            QuorumState::OutOfSight if model.has_live_verdict() => t!("no leader is reachable"),
            QuorumState::OutOfSight => t!("no agent answers"),
            QuorumState::NoWrites => t!("no leader, writes fail"),
        };
        Some(text.to_owned())
    }

    fn of_services(&mut self, model: &mut Model) -> Option<String> {
        if !is_on(model, Topic::Services) || !model.cluster.is_live() || !model.cluster.checks.known {
            return None;
        }
        model.cluster.services.count_instances(&model.cluster.checks);
        let services = &model.cluster.services;
        // Keep a service that has left the catalog with its last instance, until the alert about it has been sent.
        self.services.retain(|name, is_down| is_down.value == Some(false) || services.find(name).is_some());
        for name in services.names() {
            self.services.entry(name.to_owned()).or_default();
        }
        let mut down = Vec::new();
        for (name, is_down) in &mut self.services {
            if is_down.rises(services.find(name).is_none_or(Service::is_down), model.cluster.now) {
                down.push(name.as_str());
            }
        }
        (!down.is_empty()).then(|| t!("no healthy instance of {services}", services = names(down.into_iter())))
    }
}
