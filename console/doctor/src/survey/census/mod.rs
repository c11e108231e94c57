//! Counts each kind of record. Those that may be growing are counted again after a few seconds, and followed meanwhile.

mod activity;
pub(super) mod catalog;
mod instance_churn;
mod key_churn;
mod keys;
mod tally;

use std::time::Duration;

use futures_util::future::join_all;
use serde::Deserialize;
use shared_api::top::{Caller, Rate};
use shared_client::{Error, Request};
use shared_diagnosis::{Census, Record, ValueSize};
use shared_i18n::t;
use tokio::time::{Instant, sleep_until};

pub(super) use self::activity::Activity;
use self::tally::Tally;
use super::AgentApi;
use super::agent::Contact;

/// The time between the two counts of each kind of record.
const PAUSE: Duration = Duration::from_secs(3);
/// A list with more rows than this is read only once, so its growth is not measured.
const REREAD_ROWS_MAX: usize = 20_000;
const REREAD_KEYS_MAX: usize = 300_000;
const WHAT: &str = "numbers of records";
const RATES: &str = "rates of changes";

type Churn = (Record, Caller);

/// The lists of records that have a name: the kind of record, the path of its list, and the permission to read it.
const LISTS: [(Record, &str, &str); 5] = [
    (Record::Session, "/v1/session/list", "session:read"),
    (Record::Query, "/v1/query", "query:read"),
    (Record::Token, "/v1/acl/tokens", "acl:read"),
    (Record::Policy, "/v1/acl/policies", "acl:read"),
    (Record::Role, "/v1/acl/roles", "acl:read"),
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Row {
    name: String,
    description: String,
    auth_method: String,
    node: String,
}

/// Counts the records, and samples the sizes of values. Keys are followed only if the servers do not list their
/// writers.
pub(super) async fn take(here: &Contact<'_>, activity: Activity<'_>) -> (Census, Vec<ValueSize>) {
    let api = &here.api;
    let lists = LISTS.iter().filter(|(_, _, permission)| here.may_have_acls() || *permission != "acl:read");
    let lists = lists.map(async |(record, path, permission)| {
        let read = async || list(api, *record, path, permission).await;
        Some(with_growth(api, activity.may_grow(*record), read().await?, REREAD_ROWS_MAX, read).await)
    });
    let catalog = async {
        let nodes = catalog::shared(api).await?;
        let read = async || Some(catalog::tally(&catalog::read(api).await?));
        let tally = with_growth(api, activity.may_grow(Record::Node), catalog::tally(nodes), REREAD_ROWS_MAX, read);
        let churn = async { if activity.may_churn() { instance_churn::follow(api, nodes).await } else { Vec::new() } };
        Some(tokio::join!(tally, churn))
    };
    let mut sizes = Vec::new();
    let keys = async {
        let first = keys::list(api).await?;
        let read = async || Some(keys::tally(&keys::list(api).await?.names));
        let churn = async { if activity.top.is_some() { Vec::new() } else { key_churn::follow(api, &first).await } };
        let (tally, churn, measured) = tokio::join!(
            with_growth(api, activity.may_grow(Record::Key), keys::tally(&first.names), REREAD_KEYS_MAX, read),
            churn,
            keys::sizes(api, &first.names)
        );
        sizes = measured;
        Some((tally, churn))
    };
    let (lists, catalog, keys) = tokio::join!(join_all(lists), catalog, keys);
    let mut census = Census { seconds: PAUSE.as_secs() as usize, ..Census::default() };
    for (tally, churn) in catalog.into_iter().chain(keys) {
        tally.add_to(&mut census);
        census.churn.extend(churn);
    }
    lists.into_iter().flatten().for_each(|tally| tally.add_to(&mut census));
    keys::estimate_bytes(&mut census, &sizes);
    (census, sizes)
}

/// Finds the records that change often, without counting the records.
pub(super) async fn churn(api: &AgentApi<'_>) -> Vec<Churn> {
    let keys = async { Some(key_churn::follow(api, &keys::list(api).await?).await) };
    let instances = async { Some(instance_churn::follow(api, catalog::shared(api).await?).await) };
    let (keys, instances) = tokio::join!(keys, instances);
    keys.into_iter().chain(instances).flatten().collect()
}

fn churn_of(record: Record, subject: String, rate: Rate) -> Churn {
    let operation = if record == Record::Key { "changes of keys" } else { "changes in the catalog" };
    (record, Caller { is_write: true, operation: operation.to_owned(), subject, rate, ..Caller::default() })
}

/// Counts the records again after [`PAUSE`] and adds their growth, unless the list is long or the time is short.
async fn with_growth(
    api: &AgentApi<'_>,
    may_grow: bool,
    first: Tally,
    rows_max: usize,
    read: impl AsyncFn() -> Option<Tally>,
) -> Tally {
    if !may_grow {
        return first;
    }
    let again = Instant::now() + PAUSE;
    if first.rows() > rows_max || again >= api.run.end {
        let fix = t!("compare the numbers of two runs");
        api.run.omit("growth of records", t!("long or slow lists are read only once"), "", fix);
        return first;
    }
    sleep_until(again).await;
    match read().await {
        Some(second) => second.since(&first),
        None => first,
    }
}

async fn list(api: &AgentApi<'_>, record: Record, path: &str, permission: &str) -> Option<Tally> {
    let rows = async { api.read(path).send().await?.large_json::<Option<Vec<Row>>>().await };
    let mut tally = Tally::default();
    for row in api.or_omit(WHAT, permission, rows.await)?.unwrap_or_default() {
        let name = [&row.name, &row.auth_method].into_iter().find(|name| !name.is_empty());
        tally.add_shaped(record, name.unwrap_or(&row.description), &row.node);
    }
    Some(tally)
}

/// Returns the index and the body of a response. A record that was deleted meanwhile is not reported as an omission.
async fn read_if_found(api: &AgentApi<'_>, request: Request<'_>) -> Option<(u64, Vec<u8>)> {
    let response = async {
        let answer = request.send().await?;
        Ok::<_, Error>((answer.index().unwrap_or(0), answer.bytes().await?.into()))
    };
    match response.await {
        Err(error) if error.status() == Some(404) => None,
        response => api.or_omit(RATES, "read access", response),
    }
}
