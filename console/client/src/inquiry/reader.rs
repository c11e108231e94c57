//! Reads lists from the leader, and finds out whether ACLs have hidden rows of them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::de::DeserializeOwned;
use shared_acl::Resource;
use shared_api::query::{DEFAULT_ACL_POLICY, FILTERED_BY_ACLS};
use shared_client::{Client, Error, Request};
use shared_cluster::dependents::ANONYMOUS;
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;

use super::grants;
use crate::base::inquiry_error::InquiryError;
use crate::base::json;

/// The most requests in flight. Each takes one of the connections that an agent allows this host.
const IN_FLIGHT_MAX: usize = 4;

pub(super) struct Reader<'a> {
    pub(super) client: &'a Client,
    /// The datacenter to read from, or `None` for that of the client.
    datacenter: Option<&'a str>,
    is_filtered: AtomicBool,
    /// Whether the agent marks responses in which ACLs have hidden rows. Consul: the versions that do so always send
    /// the header with the default policy, and 1.8 sends neither.
    reports_filtering: AtomicBool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(client: &'a Client) -> Self {
        Self {
            client,
            datacenter: None,
            is_filtered: AtomicBool::new(false),
            reports_filtering: AtomicBool::new(false),
        }
    }

    pub(super) fn in_datacenter(self, datacenter: Option<&'a str>) -> Self {
        Self { datacenter, ..self }
    }

    pub(super) async fn get<T: DeserializeOwned + Default + Send + 'static>(&self, path: &str) -> Result<T, Error> {
        self.send(self.client.get(path)).await
    }

    pub(super) async fn send<T: DeserializeOwned + Default + Send + 'static>(
        &self,
        request: Request<'_>,
    ) -> Result<T, Error> {
        let answer = request.query_some("dc", self.datacenter).send_any().await?;
        self.is_filtered.fetch_or(answer.header(FILTERED_BY_ACLS) == Some("true"), Ordering::Relaxed);
        self.reports_filtering.fetch_or(answer.header(DEFAULT_ACL_POLICY).is_some(), Ordering::Relaxed);
        match answer.status() {
            200 => answer.large_json().await,
            // Consul: 404 with an index is a folder without keys. A proxy that does not know the path also answers 404,
            // but without an index.
            404 if answer.index().is_some() => Ok(T::default()),
            _ => Err(answer.into_error().await),
        }
    }

    /// Whether ACLs have hidden rows, or may have, in the responses that this reader has received so far. `resources`
    /// are the types of the objects in those responses.
    pub(super) async fn visibility(&self, resources: &[Resource]) -> Visibility {
        if self.is_filtered.load(Ordering::Relaxed) {
            return Visibility::Filtered;
        }
        let is_complete = match json::token(self.client.get("/v1/acl/token/self")).await {
            // Consul: other datacenters treat a local token as the anonymous token, so their lists may be filtered.
            Ok(token) if token.local && self.datacenter.is_some() => false,
            // Consul: requests without a token never get the header for hidden rows.
            Ok(token) if token.accessor_id != ANONYMOUS && self.reports_filtering.load(Ordering::Relaxed) => true,
            Ok(token) => grants::reads_all(self.client, &token, resources, self.datacenter).await.unwrap_or(false),
            Err(error) => are_acls_off(&error),
        };
        if is_complete { Visibility::Complete } else { Visibility::MayBeFiltered }
    }
}

/// The warning in a summary that ACLs hide rows or may do so. `None` if the list is complete.
pub(super) fn hidden_rows(visibility: &Visibility) -> Option<(Mark, String)> {
    let text = match visibility {
        Visibility::Complete => return None,
        Visibility::Filtered => t!("ACLs hide rows from this token"),
        Visibility::MayBeFiltered | Visibility::Unreadable(_) => t!("ACLs may hide rows from this token"),
    };
    Some((Mark::Unknown, text.to_owned()))
}

/// Whether the error says that ACLs are disabled. Consul: the ACL endpoints then answer 401 with a text that a proxy's
/// 401 lacks.
pub(super) fn are_acls_off(error: &Error) -> bool {
    matches!(error, Error::Status { code: 401, body } if body.contains("disabled"))
}

/// Runs a few of the reads at a time, and returns their results in order.
pub(super) async fn read_all<T>(reads: Vec<impl Future<Output = Result<T, Error>>>) -> Result<Vec<T>, Error> {
    stream::iter(reads).buffered(IN_FLIGHT_MAX).try_collect().await
}

pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, InquiryError>>,
) -> Result<T, InquiryError> {
    tokio::time::timeout(limit, work).await.unwrap_or(Err(InquiryError::TimedOut(limit)))
}

/// The names of all datacenters. The first is the one that the client's requests go to.
pub(super) async fn datacenters(client: &Client) -> Result<Vec<String>, Error> {
    let mut names: Vec<String> = client.gateway().get("/v1/catalog/datacenters").json().await?;
    let chosen = shared_api::address::datacenter(client.address());
    names.sort_by_key(|name| Some(name.as_str()) != chosen);
    Ok(names)
}

pub(super) async fn own_datacenter(client: &Client) -> Result<String, Error> {
    Ok(datacenters(client).await?.into_iter().next().unwrap_or_default())
}
