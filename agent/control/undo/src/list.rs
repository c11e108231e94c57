//! Lists and purges with the trash of all servers, on any agent.

use std::collections::BTreeMap;

use agent_backend::calls::trash::HistoryWithTrash;
use agent_backend::operations::trash::Detail;
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_store::history::{Found, HistoryCommand, HistoryError, HistoryQuery, Selection};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use shared_api::kv_history::{History, TrashContents, TrashStatus, View};
use shared_api::trash::ServerTrash;

use crate::UndoError;
use crate::search::{Basis, Gap, Search, ask};

/// The size limit of what a list takes from the trash, because it travels in one message.
const LIST_BYTES_MAX: usize = 60 << 20;

/// Completes the servers' answer for `query`, which was read with this consistency.
pub fn add_trash<'a>(
    backend: &'a Backend,
    query: &'a HistoryQuery,
    history: History,
    consistency: Consistency,
) -> BoxFuture<'a, Result<History, UndoError>> {
    async move {
        let Some(status) = history.trash.filter(|trash| trash.contents.is_some()) else { return Ok(history) };
        let Some(basis) = Basis::read(backend, consistency).await? else { return Ok(history) };
        let detail = match query.view {
            View::Writes => Detail::Summary,
            View::Versions if matches!(query.keys, Selection::Key(_)) => Detail::Values,
            View::Versions | View::Deleted => Detail::Names,
        };
        let mut search = Search::new(backend, &basis, basis.request(&query.keys, None, detail));
        let found = collect(&mut search).await?;
        let ServerTrash { deletions, bytes, max_bytes, .. } = search.usage.take().unwrap_or_default();
        let trash = Some(TrashStatus { max_bytes, contents: Some(TrashContents { deletions, bytes }), ..status });
        let unknown_deletions = search.gaps().iter().filter(|gap| !gap.is_gone).map(Gap::count).sum();
        if found.is_empty() {
            return Ok(History { trash, unknown_deletions, ..history });
        }
        let call = HistoryWithTrash { query: query.clone(), found: agent_codec::encode(&found).into() };
        drop(found);
        let merged = backend.call(call, ReadOptions { consistency, ..ReadOptions::default() }).await?;
        Ok(History { trash, unknown_deletions, ..merged.answer.ok_or(UndoError::Mismatch)? })
    }
    .boxed()
}

/// Erases the former values of keys. Refused if there are certainly none, so that a mistyped name does not look like
/// an erased secret.
pub fn purge(backend: &Backend, keys: Selection) -> BoxFuture<'_, Result<(), UndoError>> {
    async move {
        if let Some(basis) = Basis::read(backend, Consistency::Default).await?
            && !may_be_in_trash(backend, &basis, &keys).await?
        {
            let query = HistoryQuery { keys: keys.clone(), view: View::Writes, offset: 0, limit: 0 };
            if backend.call(query, ReadOptions::default()).await?.answer.prefixes.is_empty() {
                return Err(HistoryError::NothingToPurge(keys.name().to_owned()).into());
            }
        }
        Ok(backend.apply(HistoryCommand::Purge(keys)).await.map(drop)?)
    }
    .boxed()
}

/// Returns the usage of each server's trash, sorted by node name.
pub fn usage(backend: &Backend) -> BoxFuture<'_, Result<Vec<ServerTrash>, UndoError>> {
    async move {
        let Some(basis) = Basis::read(backend, Consistency::Default).await? else { return Ok(Vec::new()) };
        let of_server = |(id, node)| async move {
            let mut request = basis.request(&Selection::Prefix(String::new()), None, Detail::Summary);
            request.server = Some(id);
            (node, ask(backend, &request).await)
        };
        let failed = |node, error| ServerTrash { node, error: Some(error), ..ServerTrash::default() };
        let mut all = Vec::from_iter(backend.failed_servers().into_iter().map(|it| failed(it, "it has failed".into())));
        for (node, page) in join_all(backend.servers_by_preference().into_iter().map(of_server)).await {
            match page {
                Ok(page) => all.push(ServerTrash { node, ..page.usage }),
                Err(denial) if !basis.is_readable => return Err(denial.into()),
                Err(error) => all.push(failed(node, error.origin().to_string())),
            }
        }
        all.sort_by(|one, other| one.node.cmp(&other.node));
        Ok(all)
    }
    .boxed()
}

async fn may_be_in_trash(backend: &Backend, basis: &Basis, keys: &Selection) -> Result<bool, UndoError> {
    let mut search = Search::new(backend, basis, basis.request(keys, None, Detail::Count));
    while let Some(found) = search.next().await? {
        if !found.is_empty() {
            return Ok(true);
        }
    }
    // A server that is down may have what the others lack.
    Ok(!search.lost.is_empty() || search.gaps().iter().any(|gap| !gap.is_gone))
}

/// All deletions of a search, each in one piece, the oldest first.
async fn collect(search: &mut Search<'_>) -> Result<Vec<Found>, UndoError> {
    let mut all: BTreeMap<u64, Found> = BTreeMap::new();
    let mut bytes = 0;
    while let Some(page) = search.next().await? {
        bytes += agent_codec::encode(&page).len();
        if bytes > LIST_BYTES_MAX {
            return Err(UndoError::TooManyToList);
        }
        for mut part in page {
            let Some(known) = all.get_mut(&part.head.number) else {
                all.insert(part.head.number, part);
                continue;
            };
            part.keys.retain(|deleted| known.keys.last().is_none_or(|last| last.key < deleted.key));
            known.count += part.keys.len() as u64;
            known.keys.append(&mut part.keys);
        }
    }
    all.extend(search.lost.clone());
    Ok(all.into_values().collect())
}
