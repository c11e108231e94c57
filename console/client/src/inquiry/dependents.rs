//! Reads the dependents of tokens, policies and roles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::acl::Token;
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

/// The dependents of each deleted object that outlive the deletion of them all. A token has only its identities.
pub(crate) async fn remaining(
    client: &Client,
    deleted: &[AclObject],
    deleted_rules: &BTreeSet<&str>,
) -> Result<Vec<Dependents>, InquiryError> {
    let mut records = records(client).await?;
    records.binding_rules.retain(|rule| !deleted_rules.contains(rule.id.as_str()));
    let own_accessor = own_accessor(client.get(OWN_TOKEN)).await?;
    let has_unseen_local_tokens = datacenters(client).await?.len() > 1;
    let all: BTreeSet<&AclObject> = deleted.iter().collect();
    let is_deleted = |token: &mut Token| all.contains(&AclObject::Token(token.accessor_id.clone()));
    let tokens = records.tokens.extract_if(.., is_deleted).map(|token| (token.accessor_id.clone(), token));
    let mut tokens: BTreeMap<String, Token> = tokens.collect();
    let roles = records.roles.iter().filter(|role| all.contains(&AclObject::Role(role.id.clone())));
    let roles: BTreeSet<&String> = roles.map(|role| &role.name).collect();
    let mut of_token = AclRecords { roles: records.roles.clone(), ..AclRecords::default() };
    let of = |object: &AclObject| {
        let changed = std::slice::from_ref(object);
        if let AclObject::Token(accessor) = object {
            of_token.tokens = Vec::from_iter(tokens.remove(accessor));
            return Dependents { tokens: Vec::new(), ..Dependents::of(changed, &of_token, &own_accessor) };
        }
        let mut dependents = Dependents::of(changed, &records, &own_accessor);
        dependents.roles.retain(|name| !roles.contains(name));
        Dependents { has_unseen_local_tokens, ..dependents }
    };
    Ok(deleted.iter().map(of).collect())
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
