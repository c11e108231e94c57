//! Lists the names of keys, and measures a sample of their values.
//!
//! Consul lists no sizes, and a recursive read makes a server encode all values at once. So they are read one by one.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use shared_client::{Answer, Error};
use shared_diagnosis::{Census, Record, ValueSize, name_shape};
use shared_i18n::t;
use tokio::time::Instant;

use super::WHAT;
use super::tally::Tally;
use crate::survey::AgentApi;

/// Keys are grouped for counting by this many leading folders: `a/b/c/d` counts under `a/b/`.
const FOLDER_DEPTH: usize = 2;
const VALUES_MAX: usize = 500;
/// The most bytes that are read of the list of key names, and of all sampled values together.
const BYTES_MAX: usize = 32 << 20;
const TIME_MAX: Duration = Duration::from_secs(2);
const AT_ONCE: usize = 4;

pub(super) struct KeyList {
    /// The names of the keys, in ascending order.
    pub(super) names: Vec<String>,
    /// The Raft index of the last write to any key.
    pub(super) index: u64,
}

pub(super) async fn list(api: &AgentApi<'_>) -> Option<KeyList> {
    let list = async {
        let answer = api.read("/v1/kv/").query("keys", "").send_any().await?;
        let index = answer.index().unwrap_or(0);
        match answer.status() {
            200 => Ok(KeyList { names: names(api, answer).await?, index }),
            404 => Ok(KeyList { names: Vec::new(), index }),
            _ => Err(answer.into_error().await),
        }
    };
    api.or_omit(WHAT, "key:read or key:list", list.await)
}

/// Decodes a list of names, or the start of a long one.
async fn names(api: &AgentApi<'_>, mut answer: Answer) -> Result<Vec<String>, Error> {
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > BYTES_MAX {
            let fix = t!("`consul snapshot inspect -kvdetails` counts all");
            api.run.omit(WHAT, t!("only the first 32 MiB of the names of keys were read"), "", fix);
            let last_whole = body.windows(3).rposition(|three| three[0] != b'\\' && three.ends_with(b"\","));
            body.truncate(last_whole.map_or(0, |at| at + 2));
            body.push(b']');
            break;
        }
    }
    serde_json::from_slice(&body).map_err(|error| Error::Decode { url: "/v1/kv/".to_owned(), cause: error.to_string() })
}

pub(super) fn tally(names: &[String]) -> Tally {
    let mut tally = Tally::default();
    names.iter().for_each(|name| tally.add_shaped(Record::Key, folder(name), ""));
    tally
}

/// The folder under which a key is counted: its first `FOLDER_DEPTH` folders. A key without a folder counts under its
/// own name.
fn folder(key: &str) -> &str {
    key.match_indices('/').take(FOLDER_DEPTH).last().map_or(key, |(at, _)| &key[..=at])
}

/// Chooses the keys whose values are measured. It takes one key from each group of similarly named folders in turn, so
/// that a large folder does not use up the budget.
fn sample(names: &[String]) -> Vec<&String> {
    let mut seen: HashMap<String, usize> = HashMap::new();
    let mut ranked: Vec<(usize, &String)> = Vec::new();
    for name in names {
        let rank = seen.entry(name_shape(folder(name))).or_default();
        *rank += 1;
        if *rank <= VALUES_MAX {
            ranked.push((*rank, name));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().take(VALUES_MAX).map(|(_, name)| name).collect()
}

pub(super) async fn sizes(api: &AgentApi<'_>, names: &[String]) -> Vec<ValueSize> {
    let until = Instant::now() + TIME_MAX;
    let mut reads = stream::iter(sample(names)).map(|key| size(api, key)).buffer_unordered(AT_ONCE);
    let mut sizes = Vec::new();
    let mut bytes = 0;
    while bytes < BYTES_MAX
        && Instant::now() < until
        && let Some(read) = reads.next().await
    {
        bytes += read.as_ref().map_or(0, |size| size.bytes);
        sizes.extend(read);
    }
    if sizes.len() < names.len() {
        let why = t!("only {read} of {count} keys were read", read = sizes.len(), count = names.len());
        api.run.omit("sizes of values", why, "", t!("`consul snapshot inspect -kvdetails` has all sizes"));
    }
    sizes
}

/// Gives each group of keys the mean size of its sampled values, times its count.
pub(super) fn estimate_bytes(census: &mut Census, sizes: &[ValueSize]) {
    let mut by_shape: HashMap<String, Vec<usize>> = HashMap::new();
    for size in sizes {
        by_shape.entry(name_shape(folder(&size.key))).or_default().push(size.bytes);
    }
    for group in census.groups.iter_mut().filter(|group| group.record == Record::Key) {
        let sampled = by_shape.get(&name_shape(&group.label));
        group.bytes = sampled.map_or(0, |all| (all.iter().sum::<usize>() / all.len()).saturating_mul(group.count));
    }
}

async fn size(api: &AgentApi<'_>, key: &str) -> Result<ValueSize, Error> {
    let bytes = api.read(&format!("/v1/kv/{key}")).query("raw", "").send().await?.bytes().await?.len();
    Ok(ValueSize { key: key.to_owned(), bytes })
}
