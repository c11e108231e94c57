//! The effects of an operation, in sentences, for the dialogs that ask before it.
//!
//! A front end adds its own fields and buttons. The texts name the keys of the operations, which the front ends share.

use shared_i18n::t;
use shared_text::format;

use crate::impact::{Alternative, QuorumImpact};
use crate::mark::Mark;
use crate::operation::OperationKind;
use crate::quorum::Quorum;
use crate::server::{ServerRole, ServerRow};

/// From this many missing entries on, the dialog warns: the server must receive them before it can lead.
const LAG_WARNING: u64 = 1_000;

/// The prefix that is shown before a sentence: a mark or a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lead {
    Mark(Mark),
    /// A word that says what the sentence is about.
    Label(&'static str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentence {
    pub lead: Lead,
    pub text: String,
}

pub fn marked(mark: Mark, text: impl Into<String>) -> Sentence {
    Sentence { lead: Lead::Mark(mark), text: text.into() }
}

fn labelled(label: &'static str, text: impl Into<String>) -> Sentence {
    Sentence { lead: Lead::Label(label), text: text.into() }
}

/// The effect of removing a node on the quorum. `impact` is none for a node that is not in the Raft configuration.
pub fn quorum(node: &str, cluster: &str, impact: Option<&QuorumImpact>) -> Vec<Sentence> {
    let Some(impact) = impact else {
        return vec![marked(
            Mark::Good,
            t!("{node} is not in the Raft configuration: the quorum does not change", node),
        )];
    };
    let mut sentences = Vec::new();
    if impact.is_lost {
        let why = match (impact.after.voters, impact.is_hidden) {
            (0, _) => t!("it is the only voter"),
            (_, true) => t!("too few of the voters seen from here remain"),
            (_, false) => t!("no leader, no writes, and the change itself cannot be committed"),
        };
        sentences.push(marked(Mark::Failed, t!("{cluster} WOULD LOSE ITS QUORUM: {why}.", cluster, why)));
    } else if impact.is_hidden {
        let text = t!("Some voters cannot be seen from here and are not counted.");
        sentences.push(marked(Mark::Warning, text));
    }
    if impact.leads {
        let text = t!("{node} is the leader: the other servers elect a new one.", node);
        sentences.push(marked(Mark::Warning, text));
    }
    sentences
}

/// The columns of the table of quorums: now, after the change, and after a safer alternative.
pub fn quorum_columns(node: &str, kind: OperationKind, impact: &QuorumImpact) -> Vec<(String, Quorum)> {
    let after = match kind {
        OperationKind::Leave => t!("after {node} left", node),
        _ => t!("after").to_owned(),
    };
    let mut columns = vec![(t!("now").to_owned(), impact.now), (after, impact.after)];
    columns.extend(impact.later.as_ref().map(|(alternative, quorum)| {
        let head = match alternative {
            Alternative::AfterRecovery { first } => t!("with {first} back", first),
            Alternative::AfterRejoin => t!("if it returns").to_owned(),
        };
        (head, *quorum)
    }));
    columns
}

/// How to make the change without losing the quorum, if there is a way.
pub fn safer(impact: &QuorumImpact) -> Option<Sentence> {
    let Some((Alternative::AfterRecovery { first }, with)) = &impact.later else { return None };
    let text = t!(
        "first start {first} again, or force-leave it (X); then {up} of {voters} are up, {need} needed",
        first,
        up = with.up,
        voters = with.voters,
        need = with.need()
    );
    Some(labelled(t!("safer"), text))
}

/// The effects of a member's leave. `removes_dead` is whether autopilot removes servers that stay down, if that is
/// known.
pub fn leave(is_in_raft: bool, removes_dead: Option<bool>) -> Vec<Sentence> {
    let text = t!("its services leave the catalog; starting it again brings it back");
    let mut sentences = vec![labelled(t!("also"), text)];
    if is_in_raft {
        let fate = match removes_dead {
            Some(true) => t!("autopilot removes it from Raft if it stays down (CleanupDeadServers is on)"),
            Some(false) => t!("it keeps its vote however long it is down (CleanupDeadServers is off)"),
            None => t!("whether autopilot removes it meanwhile is unknown"),
        };
        sentences.push(labelled(t!("restart?"), t!("stop the process instead: {fate}", fate)));
    }
    sentences
}

pub fn force_leave(has_leader: bool) -> Vec<Sentence> {
    let text = t!("First stop its process for good: a running agent refutes this, or stays in status leaving.");
    std::iter::once(marked(Mark::Warning, text)).chain(without_leader(has_leader)).collect()
}

pub fn prune(node: &str, has_leader: bool) -> Vec<Sentence> {
    let text = t!("{node} is removed from the member list now, with its address and tags.", node);
    std::iter::once(marked(Mark::Good, text)).chain(without_leader(has_leader)).collect()
}

fn without_leader(has_leader: bool) -> Option<Sentence> {
    let text = t!("There is no leader: gossip removes it now, the catalog and Raft after the next election.");
    (!has_leader).then(|| marked(Mark::Warning, text))
}

/// The effects of removing a server from the Raft configuration. `up` is `None` for a server that gossip does not list.
pub fn remove_peer(name: &str, up: Option<bool>, has_leader: bool) -> Vec<Sentence> {
    let mut sentences = vec![match up {
        Some(true) => {
            let text = t!("{name} is running, so the leader may add it again. L (leave) removes it for good.", name);
            marked(Mark::Warning, text)
        }
        Some(false) => {
            let text = t!(
                "{name} is removed from Raft only. X (force-leave) also removes it from gossip and the catalog.",
                name
            );
            marked(Mark::Good, text)
        }
        None => marked(Mark::Good, t!("{name} is not a gossip member any more; only its Raft entry is left.", name)),
    }];
    if !has_leader {
        let text = t!("There is no leader: the change cannot be committed before the next election.");
        sentences.push(marked(Mark::Warning, text));
    }
    sentences
}

/// Says whether the target of a leadership transfer is ready to lead. Without a target, the leader chooses one.
pub fn successor(to: Option<&ServerRow>) -> Vec<Sentence> {
    match to {
        Some(row) => readiness(row),
        None => vec![marked(Mark::Good, t!("the leader chooses a reachable voter with the newest log"))],
    }
}

/// The cost of a leadership transfer. `last_outage_ms` is how long no write succeeded at the last change of the leader.
pub fn transfer(last_outage_ms: Option<u64>) -> Sentence {
    let outage = last_outage_ms
        .map_or(String::new(), |ms| t!(" (last time: no writes for {outage})", outage = format::millis(ms)));
    marked(Mark::Good, t!("writes wait for the new leader, none are lost{outage}", outage))
}

fn readiness(row: &ServerRow) -> Vec<Sentence> {
    let name = row.name();
    let is_silent = matches!(row.role, ServerRole::Leader | ServerRole::Unconfirmed | ServerRole::Down);
    let contact = if is_silent { None } else { row.progress.contact_ms };
    let contact = contact.map_or(String::new(), |ms| t!(", last contact {age} ago", age = format::millis(ms)));
    let text = match row.behind {
        Some(0) => t!("{name} has all log entries{contact}", name, contact),
        Some(1) => t!("{name} lacks 1 log entry{contact}", name, contact),
        Some(behind) => t!("{name} lacks {count} log entries{contact}", name, count = format::count(behind), contact),
        None => t!("{name} has an unknown log position{contact}", name, contact),
    };
    let mark = match row.behind {
        Some(0..LAG_WARNING) if row.up == Some(true) => Mark::Good,
        _ => Mark::Warning,
    };
    let mut sentences = vec![marked(mark, text)];
    if row.up.is_none() {
        sentences.push(marked(Mark::Warning, t!("it is unknown whether {name} is up", name)));
    }
    sentences
}

/// Maintenance mode of a service instance, by the name of the service, or of the whole node.
pub fn maintenance(node: &str, service: Option<&str>, enables: bool) -> Vec<Sentence> {
    let what = match service {
        Some(service) => t!("{service} on {node}", service, node),
        None => t!("every service on {node}, and {node} itself,", node),
    };
    if enables {
        let text =
            t!("{what} becomes critical: DNS and health queries exclude it until maintenance is disabled.", what);
        vec![marked(Mark::Warning, text), marked(Mark::Good, t!("It keeps running, and so do its checks."))]
    } else {
        vec![marked(Mark::Good, t!("{what} is returned by queries again if its other checks pass.", what))]
    }
}
