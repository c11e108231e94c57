//! Reads the dependents of tokens, policies and roles.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use shared_client::{Client, Error, Request};
use shared_cluster::dependents::{ANONYMOUS, AclObject, AclRecords, Dependents};

use super::InquiryError;
use super::reader::{datacenters, within};
use crate::json;

pub(crate) const OWN_TOKEN: &str = "/v1/acl/token/self";
/// A dialog waits for the result.
const TIME_LIMIT: Duration = Duration::from_secs(15);

/// A failed read becomes dependents that are unknown.
pub fn read<'a>(client: &'a Client, changed: &'a [AclObject]) -> BoxFuture<'a, Dependents> {
    let unknown = |error: InquiryError| Dependents { unreadable: Some(error.to_string()), ..Dependents::default() };
    within(TIME_LIMIT, try_read(client, changed)).unwrap_or_else(unknown).boxed()
}

async fn try_read(client: &Client, changed: &[AclObject]) -> Result<Dependents, InquiryError> {
    let records = records(client).await?;
    let own_accessor = own_accessor(client.get(OWN_TOKEN)).await?;
    let can_be_linked = changed.iter().any(|it| !matches!(it, AclObject::Token(_)));
    let has_unseen_local_tokens = can_be_linked && datacenters(client).await?.len() > 1;
    Ok(Dependents { has_unseen_local_tokens, ..Dependents::of(changed, &records, &own_accessor) })
}

/// Sends a request for [`OWN_TOKEN`]. Consul: one without a token is refused.
pub(crate) async fn own_accessor(request: Request<'_>) -> Result<String, Error> {
    match json::token(request).await {
        Err(Error::Status { code: 403, .. }) => Ok(ANONYMOUS.to_owned()),
        token => Ok(token?.accessor_id),
    }
}

pub(super) async fn records(client: &Client) -> Result<AclRecords, Error> {
    Ok(AclRecords {
        tokens: json::tokens(client.get("/v1/acl/tokens")).await?,
        roles: client.get("/v1/acl/roles").json().await?,
        policies: client.get("/v1/acl/policies").json().await?,
        binding_rules: match json::binding_rules(client.get("/v1/acl/binding-rules")).await {
            // Consul: a secondary datacenter without token replication has no logins.
            Err(Error::Status { body, .. }) if body.contains("Local tokens are disabled") => Vec::new(),
            rules => rules?,
        },
    })
}
