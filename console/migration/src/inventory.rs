//! Compares the rows of the new servers with those that the old ones had shortly before the pause.
//!
//! A row is known by its ID and its `ModifyIndex`, so the journal has no value and no token.

use std::collections::BTreeMap;
use std::time::Duration;

use console_client::jobs::JobError;
use console_ui::job::Outcome;
use serde::{Deserialize, Serialize};
use shared_client::Client;
use shared_cluster::diagnosis::names;
use shared_cluster::mark::Mark;
use shared_text::t;
use tokio::time::{Instant, sleep};

const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// The lists below `/v1`, with their flags.
const LISTS: [(&str, &[&str]); 8] = [
    ("kv/", &["recurse"]),
    ("session/list", &[]),
    ("catalog/nodes", &[]),
    ("health/state/any", &[]),
    ("query", &[]),
    ("acl/tokens", &[]),
    ("acl/policies", &[]),
    ("acl/roles", &[]),
];

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inventory(BTreeMap<String, Table>);

#[derive(Debug, Default, Serialize, Deserialize)]
struct Table {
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
    /// An expired token vanishes from its list without a write.
    expiration_time: Option<String>,
}

impl Inventory {
    /// Also returns a warning for each list that cannot be read.
    pub(crate) async fn take(client: &Client) -> (Self, Outcome) {
        let mut inventory = Self::default();
        let mut warnings = Vec::new();
        for (list, flags) in LISTS {
            match Table::read(client, list, flags).await {
                Ok(table) => drop(inventory.0.insert(list.to_owned(), table)),
                Err(cause) => warnings.push((Mark::Warning, t!("/v1/{list} is not compared: {cause}", list, cause))),
            }
        }
        (inventory, warnings)
    }

    /// Compares once the new servers answer all lists. Consul before 1.11 refuses those of ACLs for its first seconds.
    pub(crate) async fn verify(&self, client: &Client, limit: Duration) -> Outcome {
        let began = Instant::now();
        loop {
            let (later, warnings) = Self::take(client).await;
            let has_all_lists = self.0.keys().all(|list| later.0.contains_key(list));
            if has_all_lists || began.elapsed() >= limit {
                return [warnings, self.compare(&later)].concat();
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    fn compare(&self, later: &Self) -> Outcome {
        let mut lines = Vec::new();
        let mut same = 0;
        let mut changed = 0;
        let mut deleted = 0;
        for (list, before) in &self.0 {
            let Some(after) = later.0.get(list) else {
                lines.push((Mark::Failed, t!("the new servers do not answer /v1/{list}", list)));
                continue;
            };
            let mut lost = Vec::new();
            for (id, index) in &before.rows {
                match after.rows.get(id) {
                    Some(now) if now == index => same += 1,
                    Some(now) if now > index => changed += 1,
                    None if after.index > before.index => deleted += 1,
                    _ => lost.push(id.as_str()),
                }
            }
            if !lost.is_empty() {
                lines.push((Mark::Failed, t!("missing or older in /v1/{list}: {rows}", list, rows = names(lost))));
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

impl Table {
    async fn read(client: &Client, list: &str, flags: &[&str]) -> Result<Self, JobError> {
        let request = client.get(&format!("/v1/{list}")).query("consistent", "");
        let answer = flags.iter().fold(request, |request, flag| request.query(flag, "")).send_any().await?;
        let index = answer.index().unwrap_or(0);
        let rows: Option<Vec<Row>> = match answer.status() {
            200 => answer.json().await?,
            // Consul: 404 without keys, and 401 without ACLs.
            401 | 404 => None,
            _ => return Err(answer.into_error().await.into()),
        };
        let lasting = rows.into_iter().flatten().filter(|row| row.expiration_time.is_none());
        let rows = lasting.map(|row| {
            let id: Vec<String> = [row.key, row.node, row.id].into_iter().flatten().collect();
            (id.join(" "), row.modify_index)
        });
        Ok(Self { index, rows: rows.collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(index: u64, row: Option<u64>) -> Inventory {
        let rows = row.map(|index| ("a".to_owned(), index)).into_iter().collect();
        Inventory(BTreeMap::from([("kv/".to_owned(), Table { index, rows })]))
    }

    #[test]
    fn only_a_later_write_explains_a_difference() {
        for (after, mark, part) in [
            (keys(7, Some(5)), Mark::Good, "1 rows are the same"),
            (keys(9, Some(9)), Mark::Good, "1 newer"),
            (keys(9, None), Mark::Good, "1 gone"),
            (keys(7, None), Mark::Failed, "missing or older in /v1/kv/: a"),
            (keys(9, Some(4)), Mark::Failed, "missing or older in /v1/kv/: a"),
            (Inventory::default(), Mark::Failed, "do not answer /v1/kv/"),
        ] {
            let lines = keys(7, Some(5)).compare(&after);
            assert!(lines[0].0 == mark && lines[0].1.contains(part), "{after:?}: {lines:?}");
        }
    }
}
