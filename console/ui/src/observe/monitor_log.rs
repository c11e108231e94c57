//! Applies log lines of HashiCorp's agents to the cluster.
//!
//! A log covers only its own agent. Of agents that are not in use, only elections, suspicions and problems are taken.

use shared_cluster::mark::Mark;
use shared_events::{Level, MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_time::WallTime;

use super::log_elections::{self, Reporter};
use super::log_parser::{self, Fact, Line};
use super::{leadership, log_entries, members};
use crate::cluster::Cluster;
use crate::cluster::event_log::{Clock, Entry, Kind, NewEntry};
use crate::messages::connection::AgentId;

/// Handles one line from the monitor endpoint. Returns whether it is displayed.
pub(crate) fn line(cluster: &mut Cluster, agent: AgentId, received: WallTime, text: &str) -> bool {
    let is_active = agent == cluster.active;
    let node = cluster.node_of(agent).to_owned();
    if !is_active && !cluster.knows_node(&node) {
        return false;
    }
    let Some(line) = log_parser::parse(text) else {
        if is_active && !text.trim().is_empty() {
            let text = text.trim().to_owned();
            let new = NewEntry { at: received, node, kind: Kind::Log, level: Level::Debug, mark: Mark::Good, text };
            cluster.event_log.push(new.line());
        }
        return is_active;
    };
    let at = line.at.unwrap_or(received);
    let fact = log_parser::fact(&line);
    let has_headline = !line.logger.ends_with(".wan") && !is_repeated_suspicion(cluster, fact);
    if let Some(fact) = fact {
        suspicion(cluster, received, &node, fact);
        if let Fact::HealthUnknown { server } = fact {
            doubt_health(cluster, server);
        }
        let reporter = Reporter { agent, node: &node, at, received };
        if !log_elections::apply(cluster, &reporter, fact) && is_active {
            apply(cluster, at, &node, fact);
        }
    }
    if !is_active && !is_shown_of_others(cluster, fact) {
        return false;
    }
    let (kind, mark) = classify(&line);
    let text = match line.logger {
        "" => line.message.to_owned(),
        // Leave out the logger's name if the kind of the entry already names the source.
        _ if kind != Kind::Log => line.message.to_owned(),
        logger => format!("{}: {}", logger.strip_prefix("agent.").unwrap_or(logger), line.message),
    };
    let level = match fact {
        Some(Fact::Won { .. }) => Level::Debug,
        Some(_) if mark == Mark::Candidate => Level::Debug,
        Some(_) => line.level,
        None => log_entries::raw_level(line.level),
    };
    let new = NewEntry { at, node, kind, level, mark, text };
    match fact.filter(|_| has_headline).and_then(|fact| headline(fact, &new)) {
        Some(headline) => {
            cluster.event_log.push(NewEntry { level: Level::Debug, ..new }.line());
            cluster.event_log.push(headline);
        }
        None => cluster.event_log.push(new.line()),
    }
    true
}

/// Whether the line is about a member that is suspected or has failed already. Each further probe logs it again.
fn is_repeated_suspicion(cluster: &Cluster, fact: Option<Fact<'_>>) -> bool {
    let Some(Fact::Suspect { node }) = fact else { return false };
    let status = cluster.members.find(Pool::Lan, node).map(|member| member.state.status);
    matches!(status, Some(MemberStatus::Suspect | MemberStatus::Failed))
}

/// A short entry such as `srv-2 failed`, for a new leader or a change of a member that only the log reports. The raw log
/// line itself is hidden by the level filter.
fn headline(fact: Fact<'_>, line: &NewEntry) -> Option<Entry> {
    let (name, word) = match fact {
        Fact::NewLeader { node } => return Some(log_entries::leads_now(line.at, &line.node, node)),
        Fact::Joined { node, .. } => (node, "joined"),
        Fact::Suspect { node } => (node, "suspected"),
        Fact::Failed { node, .. } => (node, "failed"),
        Fact::Left { node, .. } => (node, "left"),
        _ => return None,
    };
    let new = NewEntry { text: format!("{name} {}", shared_i18n::translate(word)), ..line.clone() };
    Some(new.about(log_entries::member_subject(Pool::Lan, name, word), Clock::Node(line.node.as_str().into())))
}

/// Notes that autopilot's next figures for this server may be old: when autopilot cannot reach a server, it repeats the
/// last ones.
fn doubt_health(cluster: &mut Cluster, node: &str) {
    let raft = &mut cluster.raft.observed;
    let peer = raft.peers.iter().find(|peer| peer.node == node);
    if let Some(progress) = peer.and_then(|peer| raft.progress.get_mut(&peer.id)) {
        progress.may_be_repeated = true;
    }
}

/// Records who suspects whom, as any agent reports it.
fn suspicion(cluster: &mut Cluster, at: WallTime, node: &str, fact: Fact<'_>) {
    let is_alive = |name: &str| {
        let member = cluster.members.find(Pool::Lan, name);
        member.is_some_and(|member| matches!(member.state.status, MemberStatus::Alive | MemberStatus::Suspect))
    };
    match fact {
        Fact::Suspect { node: target } if is_alive(target) => cluster.network.suspect(node, target, at),
        Fact::Refuted { by } if is_alive(by) => {
            cluster.network.suspect(by, node, at);
            cluster.network.settle(node, true);
        }
        Fact::MarkedFailed { node: target, .. } => cluster.network.settle(target, false),
        _ => {}
    }
}

/// Whether a log line of an agent that is not in use is shown. Elections, changes of the voters and suspicions are.
/// Joins and failures are not, because the agent in use already reports them.
fn is_shown_of_others(cluster: &Cluster, fact: Option<Fact<'_>>) -> bool {
    match fact {
        None | Some(Fact::Joined { .. } | Fact::Left { .. } | Fact::Failed { .. } | Fact::NewLeader { .. }) => false,
        // These lines are logged every 2 seconds, or are followed by a line with more content.
        Some(Fact::HealthUnknown { .. } | Fact::PreVoteReceived) => false,
        // Show suspicions and failures only of LAN members that have not failed yet, and none of the WAN pool.
        Some(Fact::Suspect { node } | Fact::MarkedFailed { node, .. }) => {
            cluster.members.find(Pool::Lan, node).is_some_and(|member| member.state.status != MemberStatus::Failed)
        }
        Some(_) => true,
    }
}

/// Kind and mark of the event log entry.
pub(super) fn classify(line: &Line<'_>) -> (Kind, Mark) {
    let kind = match line.logger {
        logger if logger.ends_with(".raft") || logger.ends_with(".autopilot") => Kind::Raft,
        logger if logger.contains("memberlist") || logger.contains(".serf.") => Kind::Gossip,
        "agent.server" | "agent.client" if line.message.starts_with("New leader elected") => Kind::Raft,
        "agent" | "agent.server" | "agent.client" => Kind::Agent,
        _ => Kind::Log,
    };
    let mark = match log_parser::fact(line) {
        Some(Fact::Won { .. } | Fact::NewLeader { .. }) => Mark::Leader,
        Some(
            Fact::BecameCandidate { .. }
            | Fact::VotesNeeded(_)
            | Fact::VoteGranted { .. }
            | Fact::VoteRefused { .. }
            | Fact::Requests { .. }
            | Fact::PreVoteReceived
            | Fact::PreVoteAnswered { .. }
            | Fact::PreVoteUnsupported { .. }
            | Fact::PreVoteWon { .. }
            | Fact::PreVoteFailed
            | Fact::PreVoteOutdated { .. }
            | Fact::TransfersLeadership
            | Fact::TimedOut,
        ) => Mark::Candidate,
        Some(Fact::Suspect { .. } | Fact::Refuted { .. }) => Mark::Suspect,
        Some(Fact::Failed { .. } | Fact::MarkedFailed { .. } | Fact::SteppedDown) => Mark::Failed,
        Some(Fact::Left { .. }) => Mark::Quiet,
        _ => match line.level {
            Level::Error => Mark::Failed,
            Level::Warn => Mark::Warning,
            Level::Info => Mark::Good,
            Level::Debug | Level::Trace => Mark::Quiet,
        },
    };
    (kind, mark)
}

/// Applies what the agent in use reports about members.
fn apply(cluster: &mut Cluster, at: WallTime, node: &str, fact: Fact<'_>) {
    match fact {
        Fact::Suspect { node: of } => {
            // Ignore the suspicion of a member that has failed already: it is probed further, with the same line in the
            // log.
            if cluster.members.find(Pool::Lan, of).is_none_or(|member| member.state.status == MemberStatus::Failed) {
                return;
            }
            cluster.members.note(of, at, Some(MemberStatus::Suspect), Some(t!("suspected by {from}", from = node)));
            members::log_line(cluster, of, at, MemberStatus::Suspect.into(), "suspected", t!("by {from}", from = node));
        }
        Fact::Refuted { by } => {
            cluster.members.note(node, at, None, Some(t!("refuted a suspicion from {by}", by)));
            members::log_line(cluster, node, at, Mark::Good, "refuted", t!("suspected by {from}", from = by));
        }
        Fact::MarkedFailed { node: of, confirmations } => {
            cluster.members.note(of, at, None, Some(confirmations.to_owned()));
        }
        Fact::Failed { node: of } => gone(cluster, at, of, MemberStatus::Failed),
        Fact::Left { node: of } => gone(cluster, at, of, MemberStatus::Left),
        Fact::Joined { node: of, .. } => {
            let before = cluster.members.find(Pool::Lan, of).map(|member| member.state.status);
            cluster.members.note(of, at, Some(MemberStatus::Alive), None);
            let word = match before {
                Some(MemberStatus::Failed | MemberStatus::Left) => "rejoined",
                _ => "joined",
            };
            members::log_line(cluster, of, at, Mark::Good, word, t!("reported by {from}", from = node));
        }
        _ => {}
    }
}

fn gone(cluster: &mut Cluster, at: WallTime, node: &str, status: MemberStatus) {
    let Some(member) = cluster.members.find(Pool::Lan, node) else { return };
    let is_server = member.is_server();
    let note = if status == MemberStatus::Failed { member.note.clone() } else { None };
    let why = note.clone().unwrap_or_default();
    members::log_line(cluster, node, at, status.into(), status_word(status), why);
    cluster.members.note(node, at, Some(status), note);
    if is_server {
        leadership::gone_by_gossip(cluster, at, node, status);
    }
}
