//! Answers the queries about earlier states of keys.

use console_ui::messages::key_query::{Query, Reply, Selection};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use shared_client::{Client, Settings};
use shared_i18n::t;

use super::{backup_comparison, key_history};
use crate::base::job_error::JobError;

pub fn answer<'a>(settings: &'a Settings, query: &'a Query) -> BoxFuture<'a, Reply> {
    try_answer(settings, query).unwrap_or_else(|error| Reply::Failed(error.to_string())).boxed()
}

async fn try_answer(settings: &Settings, query: &Query) -> Result<Reply, JobError> {
    let client = Client::new(settings)?;
    Ok(match query {
        Query::History { keys, view } => Reply::History(key_history::list(&client, keys, *view).await?),
        Query::Live { section, folder } => Reply::Live(backup_comparison::live(&client, *section, folder).await?),
    })
}

/// The path of an endpoint for these keys. Fails for a name with which the agent would redirect the read to another
/// key.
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
