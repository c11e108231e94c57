//! The joint effect of an action on services and locks.
//!
//! A front end reads the services and sessions of each [`Disruption::node`], the instances of the services that are
//! affected, and the keys of the sessions that end. An instance is healthy unless a check is critical, as for DNS.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::session::Session;
use shared_i18n::t;
use shared_lists::health::{Health, SERVER_SERVICE};
use shared_lists::shown;
use shared_text::format;

use crate::locks;
use crate::mark::Mark;
use crate::wording::{NAMES_MAX, first_names, names};

/// The part of an action that concerns one node, instance or session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disruption {
    /// A leave, a force-leave, a crash, or the removal from the catalog.
    NodeLoss(String),
    /// Several nodes restart one at a time.
    NodeRestart(String),
    NodeMaintenance(String),
    InstanceMaintenance {
        node: String,
        id: String,
    },
    Deregistration {
        node: String,
        id: String,
    },
    /// The end of the session with this ID. The ID must not be recorded.
    SessionEnd(String),
}

impl Disruption {
    pub fn node(&self) -> Option<&str> {
        match self {
            Self::NodeLoss(node)
            | Self::NodeRestart(node)
            | Self::NodeMaintenance(node)
            | Self::InstanceMaintenance { node, .. }
            | Self::Deregistration { node, .. } => Some(node),
            Self::SessionEnd(_) => None,
        }
    }

    /// The ID of the instance, if only one is affected.
    pub fn instance(&self) -> Option<&str> {
        match self {
            Self::InstanceMaintenance { id, .. } | Self::Deregistration { id, .. } => Some(id),
            _ => None,
        }
    }

    /// Whether the instance with this ID stops serving.
    pub fn affects(&self, node: &str, id: &str) -> bool {
        self.is_at(node) && self.instance().is_none_or(|own| own.eq_ignore_ascii_case(id))
    }

    /// Whether the disruption can end sessions. Maintenance cannot: it adds a check of its own, to which no session is
    /// bound.
    pub fn can_end_sessions(&self) -> bool {
        !matches!(self, Self::NodeMaintenance(_) | Self::InstanceMaintenance { .. })
    }

    /// Whether this disruption ends the session. `checks` are those of the session's node, and are needed only for a
    /// deregistration.
    pub fn ends(&self, session: &Session, checks: &[HealthCheck]) -> bool {
        match self {
            Self::SessionEnd(id) => id.eq_ignore_ascii_case(&session.id),
            Self::Deregistration { .. } => checks
                .iter()
                .any(|check| self.affects(&session.node, &check.service_id) && is_bound(session, &check.check_id)),
            _ => self.can_end_sessions() && self.is_at(&session.node),
        }
    }

    /// Whether the disruption concerns this node. Consul: the catalog ignores the case of names.
    fn is_at(&self, node: &str) -> bool {
        self.node().is_some_and(|own| own.eq_ignore_ascii_case(node))
    }
}

fn is_bound(session: &Session, check: &str) -> bool {
    let of_node = session.node_checks.iter().flatten().chain(&session.checks);
    let of_services = session.service_checks.iter().flatten().map(|check| &check.id);
    of_node.chain(of_services).any(|id| id.eq_ignore_ascii_case(check))
}

/// A service that loses healthy instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLoss {
    pub service: String,
    pub instances: usize,
    pub healthy: usize,
    pub healthy_after: usize,
    /// The last passing instance is lost, so queries with `passing` find none.
    pub leaves_only_warnings: bool,
    /// The tags that lose their last healthy instance, and with it their DNS name. In lower case.
    pub lost_tags: Vec<String>,
}

impl ServiceLoss {
    /// The loss of one service, given all its instances. `None` if it loses no healthy one, and for the service of the
    /// servers, whose loss is shown as the effect on the quorum.
    pub fn of(disruptions: &[Disruption], instances: &[ServiceEntry]) -> Option<Self> {
        let service = &instances.first()?.service.service;
        let (healthy, healthy_after) = before_and_after(disruptions, instances, Health::Warning);
        let (passing, passing_after) = before_and_after(disruptions, instances, Health::Passing);
        (healthy_after < healthy && service != SERVER_SERVICE).then(|| Self {
            service: service.clone(),
            instances: instances.len(),
            healthy,
            healthy_after,
            leaves_only_warnings: passing > 0 && passing_after == 0 && healthy_after > 0,
            lost_tags: lost_tags(disruptions, instances),
        })
    }

    /// Whether the load on the remaining instances at least doubles, none of them passes, or a tag is lost.
    pub fn is_severe(&self) -> bool {
        self.healthy_after * 2 <= self.healthy || self.leaves_only_warnings || !self.lost_tags.is_empty()
    }

    fn mark(&self) -> Mark {
        if self.healthy_after == 0 { Mark::Failed } else { Mark::Warning }
    }

    fn text(&self) -> String {
        let Self { service, healthy, healthy_after: left, .. } = self;
        match (healthy, left) {
            (1, 0) => t!("{service} loses its last healthy instance", service),
            (_, 0) => t!("{service} loses all {healthy} healthy instances", service, healthy),
            _ if !self.lost_tags.is_empty() => {
                let tags = names(self.lost_tags.iter().map(String::as_str));
                t!(
                    "{service} keeps {left} of {healthy} healthy instances, but none tagged {tags}",
                    service,
                    left,
                    healthy,
                    tags
                )
            }
            _ if self.leaves_only_warnings => t!("{service} keeps only instances with warnings", service),
            _ => t!("{service} keeps only {left} of {healthy} healthy instances", service, left, healthy),
        }
    }
}

fn lost_tags(disruptions: &[Disruption], instances: &[ServiceEntry]) -> Vec<String> {
    let mut by_tag: BTreeMap<String, Vec<&ServiceEntry>> = BTreeMap::new();
    for instance in instances {
        for tag in instance.service.tags.iter().flatten() {
            by_tag.entry(tag.to_ascii_lowercase()).or_default().push(instance);
        }
    }
    by_tag
        .retain(|_, tagged| matches!(before_and_after(disruptions, tagged.iter().copied(), Health::Warning), (1.., 0)));
    by_tag.into_keys().collect()
}

/// Counts the instances whose checks have at least this health: now, and at the worst moment of the action.
fn before_and_after<'a>(
    disruptions: &[Disruption],
    instances: impl IntoIterator<Item = &'a ServiceEntry>,
    least: Health,
) -> (usize, usize) {
    let is_counted = |it: &&ServiceEntry| it.checks.iter().flatten().all(|it| Health::parse(&it.status) >= least);
    let mut before = 0;
    let mut lost = 0;
    let mut restarted: BTreeMap<&str, usize> = BTreeMap::new();
    for ServiceEntry { node, service, .. } in instances.into_iter().filter(is_counted) {
        before += 1;
        let mut causes = disruptions.iter().filter(|it| it.affects(&node.node, &service.id)).peekable();
        if causes.peek().is_none() {
            continue;
        }
        if causes.all(|it| matches!(it, Disruption::NodeRestart(_))) {
            *restarted.entry(&node.node).or_default() += 1;
        } else {
            lost += 1;
        }
    }
    (before, before - lost - restarted.into_values().max().unwrap_or(0))
}

/// A key whose session ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostLock {
    pub key: String,
    /// The name and the node of the session.
    pub holder: String,
    pub is_deleted: bool,
}

impl LostLock {
    pub fn new(key: String, session: &Session) -> Self {
        // A session without a name is not shown by its ID, because anybody who has the ID can release the session's
        // locks.
        let holder = match session.name.as_str() {
            "" => session.node.clone(),
            name => locks::holder("", name, &session.node),
        };
        Self { key, holder, is_deleted: session.behavior == "delete" }
    }

    fn mark(&self) -> Mark {
        if self.is_deleted { Mark::Failed } else { Mark::Warning }
    }

    fn text(&self) -> String {
        let Self { key, holder, .. } = self;
        let key = shown::name(key);
        if self.is_deleted {
            t!("the key {key} is deleted (held by {holder})", key, holder)
        } else {
            t!("the lock {key} is released (held by {holder})", key, holder)
        }
    }
}

/// Whether the reads have returned all rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Visibility {
    #[default]
    Complete,
    /// The agent does not report hidden rows, and the token is not known to read all.
    MayBeFiltered,
    Filtered,
    /// A read has failed for this reason.
    Unreadable(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceImpact {
    pub services: Vec<ServiceLoss>,
    pub locks: Vec<LostLock>,
    /// The number of sessions that end.
    pub sessions: usize,
    pub visibility: Visibility,
}

impl ServiceImpact {
    pub fn unreadable(cause: String) -> Self {
        Self { visibility: Visibility::Unreadable(cause), ..Self::default() }
    }

    /// Whether a lock is lost or a service suffers severely. An effect that is not fully known counts as severe.
    pub fn is_severe(&self) -> bool {
        let is_known = self.visibility == Visibility::Complete;
        !is_known || !self.locks.is_empty() || self.services.iter().any(ServiceLoss::is_severe)
    }

    /// Describes the effect in at least one line, worst first. More than `named_max` services with a loss of one kind
    /// share a line.
    pub fn lines(&self, named_max: usize) -> Vec<(Mark, String)> {
        let (mut severe, mild): (Vec<_>, Vec<_>) = self.services.iter().partition(|loss| loss.is_severe());
        severe.sort_by_key(|loss| (loss.healthy_after, &loss.service));
        let (down, weakened) = severe.split_at(severe.partition_point(|loss| loss.healthy_after == 0));
        let mut lines = each_or_sum(down, named_max, |count, names| {
            t!("{count} services lose all healthy instances: {names}", count, names)
        });
        lines.extend(each_or_sum(weakened, named_max, |count, names| {
            if down.is_empty() && self.visibility == Visibility::Complete {
                t!("no service goes down, but {count} are weakened: {names}", count, names)
            } else {
                t!("{count} services stay up, but are weakened: {names}", count, names)
            }
        }));
        lines.extend(self.lock_lines(named_max));
        lines.extend(self.visibility_note().map(|text| (Mark::Unknown, text)));
        if !mild.is_empty() {
            let share = |it: &&ServiceLoss| format!("{} {}/{}", it.service, it.healthy_after, it.healthy);
            let shares: Vec<String> = mild.iter().map(share).collect();
            let services = first_names(shares.iter().map(String::as_str), named_max.max(1));
            lines.push((Mark::Good, t!("most healthy instances remain: {services}", services)));
        }
        if lines.is_empty() {
            lines.push((Mark::Good, t!("no service loses a healthy instance, and no lock is released").to_owned()));
        }
        if self.sessions > 0 && self.locks.is_empty() {
            lines.push((Mark::Quiet, t!("sessions that end: {count}", count = self.sessions)));
        }
        lines.into_iter().map(|(mark, text)| (mark, format::clean(&text).into_owned())).collect()
    }

    fn lock_lines(&self, named_max: usize) -> Vec<(Mark, String)> {
        let mut locks: Vec<&LostLock> = self.locks.iter().collect();
        locks.sort_by_key(|lock| (!lock.is_deleted, &lock.key));
        let named = locks.iter().take(named_max).map(|lock| (lock.mark(), lock.text()));
        let more = |next: &&LostLock| (next.mark(), t!("more locks: {count}", count = locks.len() - named_max));
        named.chain(locks.get(named_max).map(more)).collect()
    }

    fn visibility_note(&self) -> Option<String> {
        Some(match &self.visibility {
            Visibility::Complete => return None,
            Visibility::MayBeFiltered => t!("ACLs may hide rows: more services or locks may be affected").to_owned(),
            Visibility::Filtered => t!("ACLs hide rows: more services or locks may be affected").to_owned(),
            Visibility::Unreadable(cause) => t!("the effect on services and locks is unknown: {cause}", cause),
        })
    }
}

fn each_or_sum(
    losses: &[&ServiceLoss],
    named_max: usize,
    sum: impl Fn(usize, String) -> String,
) -> Vec<(Mark, String)> {
    let Some(unnamed) = losses.get(named_max) else { return losses.iter().map(|it| (it.mark(), it.text())).collect() };
    // Services that go down are worth more room.
    let least = if unnamed.healthy_after == 0 { NAMES_MAX } else { 1 };
    let names = first_names(losses.iter().map(|loss| loss.service.as_str()), named_max.max(least));
    vec![(unnamed.mark(), sum(losses.len(), names))]
}

#[cfg(test)]
mod tests {
    use super::Disruption::{Deregistration, InstanceMaintenance, NodeLoss, NodeMaintenance, NodeRestart, SessionEnd};
    use super::*;

    const HARMLESS: &str = "no service loses a healthy instance, and no lock is released";

    /// Each word is a node, with `:STATUS` unless its instance passes. The IDs count from 0.
    fn instances(service: &str, words: &str) -> Vec<ServiceEntry> {
        let instance = |(at, word): (usize, &str)| {
            let (node, status) = word.split_once(':').unwrap_or((word, "passing"));
            let mut entry = ServiceEntry::default();
            entry.node.node = node.into();
            entry.service.id = at.to_string();
            entry.service.service = service.into();
            entry.checks = Some(vec![HealthCheck { status: status.into(), ..HealthCheck::default() }]);
            entry
        };
        words.split(' ').enumerate().map(instance).collect()
    }

    fn texts(impact: &ServiceImpact, named_max: usize) -> Vec<String> {
        impact.lines(named_max).into_iter().map(|(_, text)| text).collect()
    }

    #[track_caller]
    fn check(words: &str, disruptions: &[Disruption], line: &str, is_severe: bool) {
        let services = ServiceLoss::of(disruptions, &instances("web", words)).into_iter().collect();
        let impact = ServiceImpact { services, ..ServiceImpact::default() };
        assert_eq!(texts(&impact, 3), [line]);
        assert_eq!(impact.is_severe(), is_severe);
    }

    #[test]
    fn the_last_healthy_instance_and_half_of_them_are_severe() {
        let drain = [NodeMaintenance("A".into())];
        check("a b:critical", &drain, "web loses its last healthy instance", true);
        check("a a:warning", &drain, "web loses all 2 healthy instances", true);
        check("a b", &drain, "web keeps only 1 of 2 healthy instances", true);
        check("a b:warning c:warning", &drain, "web keeps only instances with warnings", true);
        check("a b c", &drain, "most healthy instances remain: web 2/3", false);
        check("a:critical b", &drain, HARMLESS, false);
        assert_eq!(ServiceLoss::of(&drain, &instances("consul", "a")), None);
    }

    #[test]
    fn losses_add_up_and_restarts_take_turns() {
        let all = |kind: fn(String) -> Disruption| ["a", "b", "c"].map(|node| kind(node.into()));
        check("a b c", &all(NodeLoss), "web loses all 3 healthy instances", true);
        check("a b c", &all(NodeRestart), "most healthy instances remain: web 2/3", false);
        check("a b b", &all(NodeRestart), "web keeps only 1 of 3 healthy instances", true);
        let one = Deregistration { node: "a".into(), id: "1".into() };
        check("a a a", &[one.clone(), one], "most healthy instances remain: web 2/3", false);
    }

    #[test]
    fn a_session_ends_with_its_node_or_its_check_and_survives_maintenance() {
        let session = Session { id: "s".into(), node: "a".into(), checks: vec!["up".into()], ..Session::default() };
        let check =
            |(id, of): (&str, &str)| HealthCheck { check_id: id.into(), service_id: of.into(), ..Default::default() };
        let checks = [("up", "web"), ("other", "db")].map(check);
        for (disruption, ends) in [
            (NodeLoss("a".into()), true),
            (NodeLoss("b".into()), false),
            (NodeMaintenance("a".into()), false),
            (InstanceMaintenance { node: "a".into(), id: "web".into() }, false),
            (Deregistration { node: "a".into(), id: "web".into() }, true),
            (Deregistration { node: "a".into(), id: "db".into() }, false),
            (SessionEnd("s".into()), true),
        ] {
            assert_eq!(disruption.ends(&session, &checks), ends, "{disruption:?}");
        }
    }

    #[test]
    fn an_unknown_effect_is_not_called_safe() {
        assert!(!ServiceImpact::default().is_severe());
        for visibility in [Visibility::MayBeFiltered, Visibility::Filtered, Visibility::Unreadable("500".into())] {
            let impact = ServiceImpact { visibility, ..ServiceImpact::default() };
            assert!(matches!(impact.lines(3)[..], [(Mark::Unknown, _)]));
            assert!(impact.is_severe());
        }
    }

    #[test]
    fn the_worst_are_named_and_the_rest_is_counted() {
        let loss = |(name, words)| ServiceLoss::of(&[NodeLoss("a".into())], &instances(name, words));
        let lock = |(key, behavior): (&str, &str)| {
            LostLock::new(key.into(), &Session { node: "a".into(), behavior: behavior.into(), ..Session::default() })
        };
        let impact = ServiceImpact {
            services: [("api", "a b"), ("db", "a"), ("web", "a")].into_iter().filter_map(loss).collect(),
            locks: [("x", "release"), ("y", "delete")].map(lock).into(),
            ..ServiceImpact::default()
        };
        let expected = [
            "2 services lose all healthy instances: db, web",
            "api keeps only 1 of 2 healthy instances",
            "the key y is deleted (held by a)",
            "more locks: 1",
        ];
        assert_eq!(texts(&impact, 1), expected);
        let services = [("api", "a b"), ("web", "a b")].into_iter().filter_map(loss).collect();
        let impact = ServiceImpact { services, ..ServiceImpact::default() };
        assert_eq!(texts(&impact, 1), ["no service goes down, but 2 are weakened: api and 1 more"]);
    }

    #[test]
    fn the_last_healthy_instance_of_a_tag_is_severe() {
        let mut all = instances("db", "a b c d:critical");
        for (instance, tag) in all.iter_mut().zip(["primary", "replica", "Replica", "primary"]) {
            instance.service.tags = Some(vec![tag.into()]);
        }
        let loss = |node: &str| ServiceLoss::of(&[NodeLoss(node.into())], &all).unwrap();
        assert_eq!(loss("a").text(), "db keeps 2 of 3 healthy instances, but none tagged primary");
        assert!(loss("a").is_severe() && !loss("b").is_severe());
    }
}
