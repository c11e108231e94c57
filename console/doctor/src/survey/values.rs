//! Measures values of the key-value store.
//!
//! Consul lists no sizes, and a recursive read makes a server encode the whole store at once. So folders and values are
//! read one by one, the shallow ones first, within a budget.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use shared_client::Error;
use shared_cluster::diagnosis::ValueSize;
use tokio::time::Instant;

use super::AgentApi;

const REQUESTS_MAX: usize = 1_000;
const BYTES_MAX: usize = 32 << 20;
const TIME_MAX: Duration = Duration::from_secs(1);
const AT_ONCE: usize = 8;

enum Read {
    Folder(Vec<String>),
    Value(ValueSize),
}

pub(super) async fn sizes(api: &AgentApi<'_>) -> Vec<ValueSize> {
    let until = Instant::now() + TIME_MAX;
    let mut waiting = VecDeque::from([String::new()]);
    let mut running = FuturesUnordered::new();
    let mut sizes = Vec::new();
    let mut requests = 0;
    let mut bytes = 0;
    let mut is_whole = true;
    loop {
        while running.len() < AT_ONCE
            && requests < REQUESTS_MAX
            && bytes < BYTES_MAX
            && Instant::now() < until
            && let Some(path) = waiting.pop_front()
        {
            requests += 1;
            running.push(read(api, path));
        }
        match running.next().await {
            None => break,
            Some(Ok(Read::Folder(paths))) => waiting.extend(paths.into_iter().take(REQUESTS_MAX)),
            Some(Ok(Read::Value(size))) => {
                bytes += size.bytes;
                sizes.push(size);
            }
            // It was deleted meanwhile, or the store is empty.
            Some(Err(error)) if error.status() == Some(404) => {}
            Some(Err(error)) if requests == 1 => drop(api.or_gap::<()>("sizes of values", "key:read", Err(error))),
            Some(Err(_)) => is_whole = false,
        }
    }
    if !is_whole || !waiting.is_empty() {
        let why = format!("only {} keys were read", sizes.len());
        api.run.gaps.borrow_mut().add("sizes of values", why, "", "`consul snapshot inspect -kvdetails` has all sizes");
    }
    sizes
}

async fn read(api: &AgentApi<'_>, path: String) -> Result<Read, Error> {
    let request = api.get(&format!("/v1/kv/{path}")).query("stale", "");
    if path.is_empty() || path.ends_with('/') {
        let mut paths: Vec<String> = request.query("keys", "").query("separator", "/").json().await?;
        // A folder may be a key of its own.
        paths.retain(|found| found.len() > path.len() && !found.contains("//") && !found.starts_with('/'));
        return Ok(Read::Folder(paths));
    }
    let bytes = request.query("raw", "").send().await?.bytes().await?.len();
    Ok(Read::Value(ValueSize { key: path, bytes }))
}
