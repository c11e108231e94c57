//! Finds out whether a list that is not marked as filtered is complete.

use shared_acl::Resource;
use shared_client::{Client, Error};
use shared_cluster::service_impact::Visibility;

use super::reader::Reader;

/// The types of the objects that lists leave out, instead of refusing the request.
const FILTERED: [Resource; 5] = [Resource::Node, Resource::Service, Resource::Session, Resource::Key, Resource::Query];

/// Whether ACLs may hide rows from the client's token without a mark in the response, as in Consul before 1.11.
pub async fn may_hide_rows_silently(client: &Client) -> Result<bool, Error> {
    let reader = Reader::new(client);
    // Any response shows whether the agent marks hidden rows.
    reader.get::<String>("/v1/status/leader").await?;
    Ok(reader.visibility(&FILTERED).await != Visibility::Complete)
}
