//! Finds out what the token in use may read, and what a change of policies and roles would take from it.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use serde_json::{Value, json};
use shared_acl::{Access, Authorizer, DefaultPolicy, Permission, Resource, Scope};
use shared_api::acl::{Link, Policy, Role};
use shared_client::{Client, Error};
use shared_cluster::service_impact::Visibility;

use super::grants::{Resolver, default_policy};
use super::reader::{self, Reader, are_acls_off, read_all};
use crate::base::inquiry_error::InquiryError;
use crate::base::json;
use crate::base::own_token::{OWN_TOKEN, own_accessor};

/// The most permissions that Consul checks in one request.
const QUESTIONS_MAX: usize = 64;

/// All policies and roles of a cluster. The links from roles to policies need only names, not IDs.
#[derive(Debug)]
pub struct Grants {
    pub policies: Vec<Policy>,
    pub roles: Vec<Role>,
}

impl Grants {
    fn linked_by_name(mut self) -> Self {
        for policy in &mut self.policies {
            policy.id = policy.name.to_lowercase();
        }
        for role in &mut self.roles {
            role.id = role.name.to_lowercase();
            role.policies.iter_mut().for_each(link_by_name);
        }
        self
    }
}

/// The names of all datacenters. The first is the one that the client's requests go to.
pub fn datacenters(client: &Client) -> BoxFuture<'_, Result<Vec<String>, InquiryError>> {
    reader::datacenters(client).err_into().boxed()
}

pub fn has_acls(client: &Client) -> BoxFuture<'_, Result<bool, InquiryError>> {
    async move {
        match client.get(OWN_TOKEN).send().await {
            Err(error) if are_acls_off(&error) => Ok(false),
            Ok(_) | Err(Error::Status { code: 403, .. }) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }
    .boxed()
}

/// Whether a list of this resource can be taken as complete when its response lacks the header
/// `X-Consul-Results-Filtered-By-ACLs`.
pub fn visibility(client: &Client, resource: Resource) -> BoxFuture<'_, Result<Visibility, InquiryError>> {
    async move {
        let reader = Reader::new(client);
        // Read any endpoint first, because each response reveals whether this agent marks hidden rows.
        reader.get::<String>("/v1/status/leader").await?;
        Ok(reader.visibility(&[resource]).await)
    }
    .boxed()
}

/// Whether ACLs have cut the list of the keys in these folders. Without the agent's word on that, the list counts as cut
/// if the token may not read one of the folders.
pub async fn are_keys_cut(client: &Client, visibility: &Visibility, folders: &[String]) -> Result<bool, Error> {
    if *visibility != Visibility::MayBeFiltered {
        return Ok(*visibility != Visibility::Complete);
    }
    let folders: Vec<_> = folders.iter().map(|folder| (Resource::Key, folder.as_str())).collect();
    Ok(may_read(client, &folders).await?.contains(&false))
}

/// Asks the agent whether the token may read each of these resources.
pub fn may_read<'a>(
    client: &'a Client,
    resources: &'a [(Resource, &'a str)],
) -> BoxFuture<'a, Result<Vec<bool>, Error>> {
    let ask = move |chunk: &'a [(Resource, &'a str)]| async move {
        let question = |(resource, name): &(Resource, &str)| json!({ "Resource": resource.name(), "Segment": name, "Access": "read" });
        let questions: Vec<Value> = chunk.iter().map(question).collect();
        let decisions: Vec<Value> = client.post("/v1/internal/acl/authorize").json_body(&questions).json().await?;
        Ok(decisions.iter().map(|decision| decision["Allow"] == true).collect::<Vec<bool>>())
    };
    // Each request is built when it is sent, and only its decisions are kept: a plan may ask about a million keys.
    let requests = resources.chunks(QUESTIONS_MAX).map(|chunk| ask(chunk).boxed());
    read_all(requests.collect()).map_ok(|decisions| decisions.concat()).boxed()
}

/// The permissions that the token has with the grants `before`, and lacks with those `after`. Needs `acl:read`.
pub fn losses<'a>(
    client: &'a Client,
    datacenter: &'a str,
    before: Grants,
    after: Grants,
) -> BoxFuture<'a, Result<Vec<Permission>, InquiryError>> {
    async move {
        let accessor = own_accessor(client.get(OWN_TOKEN)).await?;
        let mut token = json::token(client.get(&format!("/v1/acl/token/{accessor}"))).await?;
        token.policies.iter_mut().chain(&mut token.roles).for_each(link_by_name);
        let grants = [before, after].map(Grants::linked_by_name);
        let lost_with = |default| {
            let [before, after] = grants.each_ref().map(|Grants { policies, roles }| {
                Resolver::new(datacenter.to_owned(), default, roles.clone()).with_policies(policies).authorizer(&token)
            });
            Ok::<_, InquiryError>(lost_permissions(&before?, &after?))
        };
        let error = match default_policy(client).await {
            Ok(default) => return lost_with(default),
            Err(error) => error,
        };
        // Consul: before 1.12, reading the default policy needs `agent:read`. Most losses do not depend on the default,
        // so they are computed without it first.
        let if_denying = lost_with(DefaultPolicy::Deny)?;
        let if_allowing = lost_with(DefaultPolicy::Allow)?;
        let certain: Vec<Permission> = if_denying.iter().filter(|it| if_allowing.contains(it)).cloned().collect();
        let is_undecided = certain.is_empty() && if_denying != if_allowing;
        if is_undecided { Err(error.into()) } else { Ok(certain) }
    }
    .boxed()
}

/// Uses a link's name as its ID, because a policy that does not exist yet has no ID.
fn link_by_name(link: &mut Link) {
    link.id = link.name.to_lowercase();
}

/// The permissions that `before` grants and `after` does not, each with its lowest lost access. Only the names in the
/// rules of both authorizers are tested, because any other name is decided like one of them.
fn lost_permissions(before: &Authorizer, after: &Authorizer) -> Vec<Permission> {
    const ACCESSES: [Access; 2] = [Access::Read, Access::Write];
    let of_scope = |scope| {
        let is_lost = |access: &Access| before.allows_scope(scope, *access) && !after.allows_scope(scope, *access);
        ACCESSES.into_iter().find(is_lost).map(|access| Permission::Scope(scope, access))
    };
    let mut lost: Vec<Permission> = Scope::ALL.into_iter().filter_map(of_scope).collect();
    for resource in Resource::ALL {
        let of_name = |name: String| {
            let is_lost =
                |access: &Access| before.allows(resource, &name, *access) && !after.allows(resource, &name, *access);
            let access = ACCESSES.into_iter().find(is_lost)?;
            Some(Permission::Named(resource, name, access))
        };
        let names: BTreeSet<&str> =
            [before, after].iter().flat_map(|it| it.as_prefixes(resource).into_keys()).collect();
        // Test each rule's own name, and then that name with `…`, which stands for all names below the prefix.
        lost.extend(
            names.iter().filter_map(|name| of_name((*name).to_owned()).or_else(|| of_name(format!("{name}…")))),
        );
    }
    lost
}

#[cfg(test)]
mod tests {
    use shared_acl::Rules;

    use super::*;

    #[track_caller]
    fn check(before: &str, after: &str, expected: &[&str]) {
        let authorizer = |text| Authorizer::new([&Rules::parse(text).unwrap()], DefaultPolicy::Deny);
        let lost = lost_permissions(&authorizer(before), &authorizer(after));
        assert_eq!(lost.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn narrowed_and_denying_rules_are_losses() {
        let folder = r#"key_prefix "a/" { policy = "write" }"#;
        check(r#"acl = "write""#, r#"acl = "read""#, &["acl:write"]);
        check(folder, r#"key_prefix "" { policy = "write" }"#, &[]);
        check(folder, r#"key "a/" { policy = "write" }"#, &[r#"key:read "a/…""#]);
        check(folder, &format!(r#"{folder} key "a/b" {{ policy = "deny" }}"#), &[r#"key:read "a/b""#]);
    }
}
