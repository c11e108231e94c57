//! Compares the rows that the new servers list with the records of the snapshot, by their IDs and indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::time::Duration;

use agent_state_file::{Record, StateError, StateReader};
use console_client::base::job_error::JobError;
use console_ui::messages::job::Outcome;
use serde::Deserialize;
use shared_client::{Answer, Client};
use shared_cluster::mark::Mark;
use shared_cluster::wording::names;
use shared_i18n::t;
use shared_snapshot::VERIFIED_BYTES_MAX;
use tokio::time::{Instant, sleep};

use crate::{JournalError, Operator};

const RETRY_PERIOD: Duration = Duration::from_secs(1);

/// The paths below `/v1` of the lists that are compared with the snapshot.
const LISTS: [&str; 8] = [KEYS, SESSIONS, NODES, CHECKS, QUERIES, TOKENS, POLICIES, ROLES];
const KEYS: &str = "kv/";
const SESSIONS: &str = "session/list";
const NODES: &str = "catalog/nodes";
const CHECKS: &str = "health/state/any";
const QUERIES: &str = "query";
const TOKENS: &str = "acl/tokens";
const POLICIES: &str = "acl/policies";
const ROLES: &str = "acl/roles";

#[derive(Debug)]
pub(crate) struct Inventory {
    index: u64,
    lists: BTreeMap<&'static str, Vec<Stored>>,
}

#[derive(Debug)]
struct Stored {
    id: String,
    /// The index of the record's last modification, or 0 where the snapshot has none.
    index: u64,
}

/// A list as the new servers return it.
#[derive(Debug)]
struct Listed {
    index: u64,
    rows: BTreeMap<String, u64>,
}

/// The fields that identify a row of any of the lists.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Row {
    key: Option<String>,
    node: Option<String>,
    #[serde(rename = "CheckID", alias = "AccessorID", alias = "ID")]
    id: Option<String>,
    modify_index: u64,
}

/// Finds the lists that the old servers refuse or fail to return. These are not compared after the migration.
pub(crate) async fn closed_lists(client: &Client, operator: &dyn Operator) -> BTreeSet<String> {
    let mut closed = BTreeSet::new();
    for list in LISTS {
        let Err(cause) = ask(client, list).await else { continue };
        let are_acls_off = cause.status() == Some(401);
        if !are_acls_off {
            operator.report(Mark::Warning, t!("/v1/{list} is not compared: {cause}", list, cause));
        }
        closed.insert(list.to_owned());
    }
    closed
}

impl Inventory {
    pub(crate) fn of_snapshot(path: &str, closed_lists: &BTreeSet<String>) -> Result<Self, JournalError> {
        let mut lists: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let read_state = |state: &mut dyn Read| {
            let mut reader = StateReader::new(state)?;
            while let Some(record) = reader.next_record()? {
                if let Some((list, row)) = row_of(record).filter(|(list, _)| !closed_lists.contains(*list)) {
                    lists.entry(list).or_default().push(row);
                }
            }
            Ok::<_, StateError>(reader.last_index())
        };
        let read = |file| {
            shared_snapshot::read(BufReader::new(file), VERIFIED_BYTES_MAX, read_state).map_err(io::Error::other)
        };
        let (metadata, last_index) =
            File::open(path).and_then(read).map_err(|cause| JournalError::Io { path: path.into(), cause })?;
        Ok(Self { index: metadata.index.max(last_index), lists })
    }

    /// Compares the snapshot with the new servers, once these answer all lists. Consul before 1.11 refuses the lists of
    /// ACLs during its first seconds.
    pub(crate) async fn verify(&self, client: &Client, limit: Duration) -> Outcome {
        let began = Instant::now();
        let mut answers = BTreeMap::new();
        for list in self.lists.keys() {
            let mut answer = Listed::read(client, list).await;
            while answer.is_err() && began.elapsed() < limit {
                sleep(RETRY_PERIOD).await;
                answer = Listed::read(client, list).await;
            }
            answers.insert(*list, answer);
        }
        self.compare(&answers)
    }

    fn compare(&self, answers: &BTreeMap<&str, Result<Listed, JobError>>) -> Outcome {
        let mut lines = Vec::new();
        let mut same = 0;
        let mut changed = 0;
        let mut deleted = 0;
        for (list, answer) in answers {
            let listed = match answer {
                Ok(listed) => listed,
                Err(cause) => {
                    lines.push((Mark::Failed, t!("the new servers do not answer /v1/{list}: {cause}", list, cause)));
                    continue;
                }
            };
            // Starting from the snapshot uses one index, so only a higher index means that somebody has written since.
            let was_written = listed.index > self.index + 1;
            let mut lost = Vec::new();
            let mut gone = Vec::new();
            for Stored { id, index } in &self.lists[list] {
                // A missing key whose name is not UTF-8 was lost, not deleted: Quorate cannot store such a key.
                let may_be_deleted = was_written && !id.contains(char::REPLACEMENT_CHARACTER);
                match listed.rows.get(id) {
                    Some(now) if *now > self.index + 1 => changed += 1,
                    Some(now) if now >= index => same += 1,
                    None if may_be_deleted => gone.push(id.as_str()),
                    _ => lost.push(id.as_str()),
                }
            }
            deleted += gone.len();
            if !lost.is_empty() {
                lines.push((Mark::Failed, t!("missing or older in /v1/{list}: {rows}", list, rows = names(lost))));
            }
            if !gone.is_empty() {
                let text = t!("gone from /v1/{list}, which was written since: {rows}", list, rows = names(gone));
                lines.push((Mark::Warning, text));
            }
        }
        let summary = t!(
            "compared: {same} rows are the same, {changed} newer, and {deleted} gone from lists that were written since",
            same,
            changed,
            deleted
        );
        lines.push((if lines.is_empty() { Mark::Good } else { Mark::Quiet }, summary));
        lines
    }
}

/// Returns the list of a record, and the record with the ID that [`Listed::read`] gives it.
fn row_of(record: Record) -> Option<(&'static str, Stored)> {
    let (list, id, index) = match record {
        Record::Key(pair) => match std::str::from_utf8(&pair.key.0) {
            Ok(key) => (KEYS, key.to_owned(), pair.modify_index),
            // Several invalid names may look the same in JSON, so their indexes are not compared.
            Err(_) => (KEYS, as_in_json(&pair.key.0), 0),
        },
        Record::Session(session) => (SESSIONS, format!("{} {}", session.node, session.id), session.modify_index),
        Record::Registration(node) if node.peer_name.is_empty() => match node.check {
            Some(check) => (CHECKS, format!("{} {}", check.node, check.check_id), check.modify_index),
            None if node.service.is_none() => (NODES, format!("{} {}", node.node, node.id), node.modify_index),
            None => return None,
        },
        Record::PreparedQuery(query) => (QUERIES, query.id, query.modify_index),
        // Tokens with an expiry are not compared, because an expired token vanishes from its list without a write.
        Record::AclToken(token) if token.expiration_time.is_none() => (TOKENS, token.accessor_id, token.modify_index),
        Record::AclPolicy(policy) => (POLICIES, policy.id, policy.modify_index),
        Record::AclRole(role) => (ROLES, role.id, role.modify_index),
        _ => return None,
    };
    Some((list, Stored { id, index }))
}

/// The name of a key as Consul's JSON shows it, with each invalid byte replaced.
fn as_in_json(name: &[u8]) -> String {
    name.utf8_chunks().map(|chunk| chunk.valid().to_owned() + &"\u{fffd}".repeat(chunk.invalid().len())).collect()
}

async fn ask(client: &Client, list: &str) -> Result<Answer, shared_client::Error> {
    let request = client.get(&format!("/v1/{list}")).query("consistent", "");
    let request = if list == KEYS { request.query("recurse", "") } else { request };
    let answer = request.send_any().await?;
    // Consul: the list of keys has status 404 if there are no keys.
    if matches!(answer.status(), 200 | 404) { Ok(answer) } else { Err(answer.into_error().await) }
}

impl Listed {
    async fn read(client: &Client, list: &str) -> Result<Self, JobError> {
        let answer = ask(client, list).await?;
        let index = answer.index().unwrap_or(0);
        let rows: Option<Vec<Row>> = if answer.status() == 200 { answer.json().await? } else { None };
        let rows = rows.into_iter().flatten().map(|row| {
            let id: Vec<String> = [row.key, row.node, row.id].into_iter().flatten().collect();
            (id.join(" "), row.modify_index)
        });
        Ok(Self { index, rows: rows.collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts the result of a comparison. The snapshot ends at index 7, and has the key from index 5.
    #[track_caller]
    fn check(key: &[u8], index: u64, row: Option<u64>, mark: Mark, part: &str) {
        let id = as_in_json(key);
        let listed = Listed { index, rows: row.map(|index| (id.clone(), index)).into_iter().collect() };
        let inventory = Inventory { index: 7, lists: [(KEYS, vec![Stored { id, index: 5 }])].into() };
        let lines = inventory.compare(&[(KEYS, Ok(listed))].into());
        assert!(lines[0].0 == mark && lines[0].1.contains(part), "{lines:?}");
    }

    #[test]
    fn only_a_later_write_explains_a_difference() {
        check(b"a", 8, Some(5), Mark::Good, "1 rows are the same");
        check(b"a", 9, Some(9), Mark::Good, "1 newer");
        check(b"a", 9, None, Mark::Warning, "which was written since: a");
        check(b"a", 8, None, Mark::Failed, "missing or older in /v1/kv/: a");
        check(b"a", 9, Some(4), Mark::Failed, "missing or older in /v1/kv/: a");
        check(b"a\xff", 9, None, Mark::Failed, "missing or older in /v1/kv/: a");
    }
}
