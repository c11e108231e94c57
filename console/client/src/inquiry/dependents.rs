//! Reads the dependents of tokens, policies and roles.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::{Client, Error};
use shared_cluster::dependents::{AclObject, AclRecords, Dependents};

use super::reader::{datacenters, within};
use crate::base::inquiry_error::InquiryError;
use crate::base::json;
use crate::base::own_token::{OWN_TOKEN, own_accessor};

/// The time limit for reading the dependents, for which a dialog is waiting.
const TIME_LIMIT: Duration = Duration::from_secs(15);

/// The dependents of all objects together. A failed read becomes dependents that are unknown.
pub fn read<'a>(client: &'a Client, changed: &'a [AclObject]) -> BoxFuture<'a, Dependents> {
    async move { read_groups(client, &[changed]).await.pop().unwrap_or_default() }.boxed()
}

/// Reads the dependents of each changed object separately. The ACL lists are read only once for all objects.
pub fn read_each<'a>(client: &'a Client, changed: &'a [AclObject]) -> BoxFuture<'a, Vec<Dependents>> {
    let groups: Vec<&[AclObject]> = changed.chunks(1).collect();
    async move { if groups.is_empty() { Vec::new() } else { read_groups(client, &groups).await } }.boxed()
}

async fn read_groups(client: &Client, groups: &[&[AclObject]]) -> Vec<Dependents> {
    within(TIME_LIMIT, try_read(client, groups)).await.unwrap_or_else(|error| {
        vec![Dependents { unreadable: Some(error.to_string()), ..Dependents::default() }; groups.len()]
    })
}

async fn try_read(client: &Client, groups: &[&[AclObject]]) -> Result<Vec<Dependents>, InquiryError> {
    let records = records(client).await?;
    let own_accessor = own_accessor(client.get(OWN_TOKEN)).await?;
    let can_be_linked = groups.iter().copied().flatten().any(|it| !matches!(it, AclObject::Token(_)));
    let has_unseen_local_tokens = can_be_linked && datacenters(client).await?.len() > 1;
    let of = |changed: &&[AclObject]| Dependents {
        has_unseen_local_tokens,
        ..Dependents::of(changed, &records, &own_accessor)
    };
    Ok(groups.iter().map(of).collect())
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
