//! Answers the queries about earlier states of keys, and carries out a previewed restore.

use console_ui::subjects::keys::restore::query::{Method, Origin, Preview, Query, Reply, Selection};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use shared_client::{Client, Error, Settings};
use shared_i18n::t;
use shared_text::format;

use crate::jobs::JobError;
use crate::{backup_comparison, backup_restore, key_history};

pub fn answer<'a>(settings: &'a Settings, query: &'a Query) -> BoxFuture<'a, Reply> {
    try_answer(settings, query).unwrap_or_else(|error| Reply::Failed(error.to_string())).boxed()
}

async fn try_answer(settings: &Settings, query: &Query) -> Result<Reply, JobError> {
    let client = Client::new(settings)?;
    Ok(match query {
        Query::History { keys, view } => Reply::History(key_history::list(&client, keys, *view).await?),
        Query::Live { section, folder } => Reply::Live(backup_comparison::live(&client, *section, folder).await?),
        Query::Preview(origin) => Reply::Preview(Box::new(preview(&client, origin).await?)),
    })
}

async fn preview(client: &Client, origin: &Origin) -> Result<Preview, JobError> {
    let (keys, to_index) = match origin {
        Origin::Backup { backup, keys } => return backup_comparison::preview(client, backup, keys).await,
        Origin::Version { key, to_index } => (Selection::key(key), to_index),
        Origin::Folder { prefix, to_index } => (Selection::prefix(prefix), to_index),
        Origin::Write { write, to_index } => (key_history::folder_of(client, write).await?, to_index),
    };
    key_history::preview(client, keys, *to_index).await
}

pub(crate) async fn run(client: &Client, preview: &Preview) -> Result<String, JobError> {
    let count = match &preview.method {
        Method::History { to_index } => key_history::restore(client, preview, *to_index).await?,
        Method::Writes { writes, .. } => backup_restore::write_all(client, writes).await?,
    };
    Ok(t!("keys restored: {count}", count = format::count(count as u64)))
}

/// Refuses a name with which a read would be redirected to another key.
pub(crate) fn path(endpoint: &str, keys: &Selection) -> Result<String, JobError> {
    let path = format!("{endpoint}{}", keys.name);
    let is_normalized = !path.contains("//") && !path.split('/').any(|part| matches!(part, "." | ".."));
    if !is_normalized {
        return Err(JobError::Refused(t!(
            "Consul's API cannot address {name}: choose a folder above",
            name = keys.name
        )));
    }
    Ok(path)
}

/// Whether a failed write is certain to have changed nothing.
pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::Status { code: 400..500, .. } | Error::Path(_) | Error::NotForwarded { .. })
}
