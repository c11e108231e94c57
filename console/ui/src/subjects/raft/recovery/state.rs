//! Recovery from a lost quorum: the last known voters, the survivor with the most complete log, and a
//! `raft/peers.json` for a new cluster. Pure; `view` draws it and `client` writes the file.

use shared_cluster::quorum::{Quorum, Verdict};
use shared_cluster::raft::ObservedRaft;
use shared_cluster::server::ServerRow;
use shared_time::WallTime;

use crate::model::Model;

/// A period without a leader that lasts longer than this is no longer taken for an election.
const LEADERLESS_MS: u64 = 5_000;
/// File name that the agent reads from `raft/` in its data directory.
pub const FILE: &str = "peers.json";

/// Whether the recovery pane is offered.
pub fn is_due(model: &Model) -> bool {
    let has_peers = model.cluster.servers.iter().any(|row| row.in_raft);
    let is_stuck = match model.cluster.verdict() {
        Verdict::NoQuorum { .. } => true,
        Verdict::NoLeader { .. } | Verdict::Unseen { .. } => {
            model.cluster.raft.leaderless_ms(model.cluster.now).is_none_or(|ms| ms > LEADERLESS_MS)
        }
        _ => !model.has_live_verdict(),
    };
    // Recovery is not offered at an agent that was removed from Raft, which does not need a new cluster.
    has_peers && is_stuck && !model.cluster.is_outside_raft()
}

#[derive(Clone, Debug, PartialEq)]
pub struct Plan<'m> {
    /// Servers in the Raft configuration, live ones first.
    pub rows: Vec<&'m ServerRow>,
    pub quorum: Quorum,
    /// The survivor with the highest log index, if the indexes of all survivors are known.
    pub furthest: Option<&'m ServerRow>,
    /// A failed server whose log is ahead of every survivor's.
    pub ahead: Option<&'m ServerRow>,
    /// The time at which the oldest of the survivors' log indexes was reported.
    pub seen: Option<WallTime>,
}

impl<'m> Plan<'m> {
    pub fn of(model: &'m Model) -> Self {
        let mut rows: Vec<&ServerRow> = model.cluster.servers.iter().filter(|row| row.in_raft).collect();
        rows.sort_by_key(|row| row.up != Some(true));
        let survivors = || rows.iter().copied().filter(|row| row.up == Some(true));
        // Name the furthest survivor only if all indexes are known, because one with an unknown index may be ahead.
        let are_known = survivors().all(|row| row.progress.last_log.is_some());
        // Prefer the first row among equals.
        let furthest = if are_known { survivors().rev().max_by_key(|row| row.progress.last_log) } else { None };
        let seen = survivors().filter(|row| row.progress.last_log.is_some()).map(|row| row.progress.seen).min();
        let last = furthest.and_then(|row| row.progress.last_log);
        let lost = rows.iter().copied().filter(|row| row.up != Some(true));
        let ahead =
            lost.max_by_key(|row| row.progress.last_log).filter(|row| last.is_some() && row.progress.last_log > last);
        Self { quorum: Quorum::of(&model.cluster.servers), furthest, ahead, seen, rows }
    }

    /// The missing voters that are not known to have stopped, if they are enough to go on as a cluster of their own.
    pub fn other_side(&self, raft: &ObservedRaft) -> Option<Vec<&'m ServerRow>> {
        let may_run =
            |row: &&ServerRow| row.vote != Some(false) && row.up != Some(true) && !raft.stopped.contains_key(&row.id);
        let rows: Vec<&ServerRow> = self.rows.iter().copied().filter(may_run).collect();
        (rows.len() > raft.voters().len() / 2).then_some(rows)
    }

    pub fn survivors(&self) -> impl DoubleEndedIterator<Item = &'m ServerRow> + '_ {
        self.rows.iter().copied().filter(|row| row.up == Some(true))
    }

    /// The `peers.json` of the survivors for Raft protocol 3. `None` without a surviving voter or with an unknown
    /// ID.
    pub fn file(&self) -> Option<String> {
        let is_whole = self.survivors().all(|row| row.id != row.address && row.vote.is_some());
        if !is_whole || !self.survivors().any(|row| row.vote == Some(true)) {
            return None;
        }
        let line = |row: &ServerRow| {
            let id = quoted(&row.id);
            let address = quoted(&row.address);
            format!("  {{\"id\": {id}, \"address\": {address}, \"non_voter\": {}}}", row.vote != Some(true))
        };
        let lines: Vec<String> = self.survivors().map(line).collect();
        Some(format!("[\n{}\n]\n", lines.join(",\n")))
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use shared_cluster::raft::ServerProgress;

    use super::*;
    use crate::cluster::Cluster;

    /// Servers by state and last index: `u12` is up, `x9` down, `l3` a live learner; `u` has no index.
    fn model(spec: &str) -> Model {
        let row = |(at, word): (usize, &str)| ServerRow {
            id: format!("id-{at}"),
            node: format!("srv-{}", at + 1),
            address: format!("10.0.0.{at}:8300"),
            in_raft: true,
            vote: Some(!word.starts_with('l')),
            up: Some(!word.starts_with('x')),
            progress: ServerProgress { term: Some(1), last_log: word[1..].parse().ok(), ..ServerProgress::default() },
            ..ServerRow::default()
        };
        let servers = spec.split(' ').enumerate().map(row).collect();
        Model { cluster: Cluster { servers, ..Cluster::default() }, ..Model::default() }
    }

    #[track_caller]
    fn check(spec: &str, furthest: Option<&str>, ahead: Option<&str>, in_file: &[&str]) {
        let model = model(spec);
        let plan = Plan::of(&model);
        assert_eq!(plan.furthest.map(ServerRow::name), furthest, "{spec}");
        assert_eq!(plan.ahead.map(ServerRow::name), ahead, "{spec}");
        let file = plan.file().map(|text| serde_json::from_str::<Vec<serde_json::Value>>(&text).expect("JSON"));
        let ids: Vec<String> = file.iter().flatten().filter_map(|row| Some(row["id"].as_str()?.to_owned())).collect();
        assert_eq!(ids, in_file, "{spec}");
    }

    #[test]
    fn the_file_lists_the_survivors() {
        check("u7 x20 x9", Some("srv-1"), Some("srv-2"), &["id-0"]);
        check("u7 u9 x20 x9 x9", Some("srv-2"), Some("srv-3"), &["id-0", "id-1"]);
        check("u9 u9 x9", Some("srv-1"), None, &["id-0", "id-1"]);
        check("u7 u x9 x9", None, None, &["id-0", "id-1"]);
        check("u7 l8 x9", Some("srv-2"), Some("srv-3"), &["id-0", "id-1"]);
    }

    #[test]
    fn without_a_surviving_voter_there_is_no_file() {
        check("x7 x9", None, None, &[]);
        check("l7 x9", Some("srv-1"), Some("srv-2"), &[]);
    }

    #[test]
    fn the_file_marks_non_voters() {
        let model = model("u7 l8 x9");
        let text = Plan::of(&model).file().expect("a file");
        assert_eq!(
            text,
            "[\n  {\"id\": \"id-0\", \"address\": \"10.0.0.0:8300\", \"non_voter\": false},\n  \
             {\"id\": \"id-1\", \"address\": \"10.0.0.1:8300\", \"non_voter\": true}\n]\n"
        );
    }
}
