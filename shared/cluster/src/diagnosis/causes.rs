//! Makes one finding of a cause and its effects.

use shared_i18n::t;

use super::{Facts, Finding, Severity, names};

/// The finding of the cause that an effect belongs to.
#[derive(Clone, Copy)]
enum Link {
    /// Both are about one node or service.
    Subject,
    /// The effect is about a server.
    Server,
    /// The cause is about a server.
    Cluster,
    /// Both are about members with one node ID.
    NodeId,
    /// The effect is about the member of the cause, or has that member's name or address.
    Mention,
    /// The cause concerns everything.
    Any,
}

const CANNOT_JOIN: &[&str] = &["gossip-key-mismatch", "wrong-datacenter", "duplicate-identity", "join-failed"];
const NO_ADDRESS: &[&str] = &["loopback-advertised", "advertised-address-unreachable"];
const SERVER_LOST: &[&str] = &["server-unreachable", "dead-raft-peer", "follower-lagging", "member-failed"];
const NOT_SYNCED: &[&str] = &["node-not-synced", "service-not-synced"];
const CUT_OFF: &[&str] = &["member-failed", "server-unreachable", "dead-raft-peer", "no-known-servers", "tls-mismatch"];
const WITHOUT_CAUSE: &[&str] = &["path-failed", "dns-mismatch", "log-error"];

/// Causes, their effects, and what links them. A finding takes in its effects before it becomes one.
const EFFECTS: &[(&[&str], &[&str], Link)] = &[
    (CUT_OFF, WITHOUT_CAUSE, Link::Mention),
    (&["no-leader", "bootstrap-waiting"], WITHOUT_CAUSE, Link::Any),
    (&["gossip-udp-blocked", "agent-token-refused", "advertised-address-unreachable"], &["path-failed"], Link::Subject),
    (&["datacenter-unreachable"], &["log-error"], Link::Mention),
    (&["dns-denied", "service-address-unusable"], &["dns-mismatch"], Link::Subject),
    (&["service-down"], &["check-failing"], Link::Subject),
    (&["member-failed"], &["service-down", "check-failing", "membership-mismatch", "wrong-suspicions"], Link::Subject),
    (&["server-unreachable"], &["member-failed", "dead-raft-peer", "membership-mismatch"], Link::Subject),
    (&["follower-lagging"], &["member-failed"], Link::Subject),
    (SERVER_LOST, &["no-failure-tolerance", "even-voters"], Link::Cluster),
    (&["no-leader"], &["server-unreachable", "member-failed"], Link::Server),
    (&["two-leaders"], &["server-of-another-cluster"], Link::Server),
    (&["slow-disk"], &["follower-lagging"], Link::Subject),
    (&["agent-token-refused"], &["node-not-synced"], Link::Subject),
    (&["no-known-servers", "tls-mismatch"], NOT_SYNCED, Link::Subject),
    (&["tls-mismatch"], &["no-known-servers", "server-unreachable"], Link::Subject),
    (&["duplicate-identity"], &["membership-mismatch", "node-not-synced"], Link::NodeId),
    (CANNOT_JOIN, &["no-known-servers", "member-failed", "server-unreachable"], Link::Subject),
    (&["gossip-udp-blocked"], &["wrong-suspicions"], Link::Subject),
    (NO_ADDRESS, &["member-failed", "gossip-udp-blocked", "wrong-suspicions", "check-failing"], Link::Subject),
    (&["loopback-advertised"], &["advertised-address-unreachable"], Link::Subject),
];

/// Removes the findings that another one explains, and lists them there. Advice explains nothing.
pub fn merge_effects(facts: &Facts<'_>, mut findings: Vec<Finding>) -> Vec<Finding> {
    for (causes, effects, link) in EFFECTS {
        let mut at = 0;
        while let Some(effect) = findings.get(at) {
            let explains = |cause: &Finding| {
                causes.contains(&cause.id) && cause.severity != Severity::Advice && link.holds(facts, cause, effect)
            };
            match effects.contains(&effect.id).then(|| findings.iter().position(explains)).flatten() {
                Some(cause) => {
                    let effect = findings.remove(at);
                    include(&mut findings[cause - usize::from(cause > at)], effect);
                }
                None => at += 1,
            }
        }
    }
    findings.iter_mut().for_each(add_consequences);
    findings.sort_by_key(|finding| finding.severity);
    findings
}

impl Link {
    fn holds(self, facts: &Facts<'_>, cause: &Finding, effect: &Finding) -> bool {
        let is_server = |finding: &Finding| {
            facts.servers.iter().any(|row| row.name() == finding.subject)
                || facts.member(&finding.subject).is_some_and(crate::member::is_server)
        };
        let id = |finding: &Finding| facts.member(&finding.subject)?.tags.get("id");
        match self {
            Self::NodeId => id(cause).is_some() && id(cause) == id(effect),
            Self::Subject => cause.subject == effect.subject || effect.member.as_ref() == Some(&cause.subject),
            Self::Mention => Self::Subject.holds(facts, cause, effect) || mentions(facts, effect, &cause.subject),
            Self::Any => true,
            Self::Server => is_server(effect),
            Self::Cluster => is_server(cause),
        }
    }
}

/// Compares whole words. The WAN pool adds the datacenter to a name.
fn mentions(facts: &Facts<'_>, finding: &Finding, member: &str) -> bool {
    let address = facts.member(member).map(|state| state.address.as_str());
    let is_name = |word: &str| word.strip_prefix(member).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    // The evidence of a path also lists the ends that are not at fault.
    let text = if finding.id == "log-error" { &finding.evidence } else { &finding.subject };
    let mut words = text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c));
    words.any(|word| is_name(word) || Some(word) == address)
}

fn include(cause: &mut Finding, mut effect: Finding) {
    cause.severity = cause.severity.min(effect.severity);
    cause.effects.append(&mut effect.effects);
    cause.effects.push(effect);
}

/// Adds what an operator must know of the effects.
fn add_consequences(cause: &mut Finding) {
    let of = |id: &'static str| cause.effects.iter().filter(move |effect| effect.id == id);
    let down = names(of("service-down").map(|effect| effect.subject.as_str()));
    let down = (!down.is_empty()).then(|| t!("no instance passes of {down}", down));
    let tolerance = of("no-failure-tolerance").next().map(|effect| effect.evidence.clone());
    let removal = of("dead-raft-peer").next().map(|effect| effect.fix.clone());
    cause.evidence = super::joined([Some(cause.evidence.clone()), tolerance, down]);
    cause.fix = super::joined([Some(cause.fix.clone()), removal]);
}
