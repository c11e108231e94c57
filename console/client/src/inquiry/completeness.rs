//! Finds out whether a list that is not marked as filtered is complete.

use console_ui::messages::KindId;
use shared_acl::Resource::{self, Key, Node, Query, Service, Session};
use shared_client::{Client, Error};
use shared_cluster::service_impact::Visibility;

use super::reader::Reader;

/// Consul: these releases send the header with the default policy, but do not mark hidden rows yet.
const WITHOUT_MARKS: [&str; 2] = ["1.9.", "1.10."];

/// Whether ACLs may hide rows of a list from the client's token without a mark in the response, as Consul does before
/// 1.11. `version` is that of the agent's API, if the token may read it.
pub async fn may_hide_rows_silently(client: &Client, list: KindId, version: Option<&str>) -> Result<bool, Error> {
    let resources = resources(list);
    if resources.is_empty() {
        return Ok(false);
    }
    let reader = Reader::new(client);
    if !version.is_some_and(|version| WITHOUT_MARKS.iter().any(|release| version.starts_with(release))) {
        // Any response tells the reader whether the agent marks hidden rows.
        reader.get::<String>("/v1/status/leader").await?;
    }
    Ok(reader.visibility(resources).await != Visibility::Complete)
}

/// The resources whose rules can hide rows of a list. A token reads the other lists completely or not at all.
fn resources(list: KindId) -> &'static [Resource] {
    match list {
        KindId::Members | KindId::CatalogNodes => &[Node],
        KindId::Services | KindId::AllInstances => &[Node, Service],
        KindId::ConfigEntries | KindId::Intentions => &[Service],
        KindId::Sessions | KindId::Locks => &[Session, Key],
        KindId::Queries => &[Query],
        KindId::Changes | KindId::Events => &[Node, Service, Session, Key],
        _ => &[],
    }
}
