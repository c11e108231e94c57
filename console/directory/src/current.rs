//! Reads the objects of a scope from a cluster, and finds out whether ACLs hide some.

use std::collections::{BTreeMap, BTreeSet};

use console_client::base::job_error::JobError;
use console_client::inquiry::token_access;
use console_client::plan::keys;
use console_plan::document::ObjectType;
use console_plan::document::secrets::HIDDEN;
use console_plan::object::{Content, Kind, Name, State, Stored};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use shared_acl::Resource;
use shared_api::kv::SEMAPHORE_FLAGS;
use shared_api::query::FILTERED_BY_ACLS;
use shared_client::Client;
use shared_cluster::service_impact::Visibility;

use crate::Error;
use crate::document::{self, InvalidField, Source};
use crate::scope::{Scope, folder_name, is_acl};

/// The most requests in flight. Each takes one of the connections that an agent allows this host.
const IN_FLIGHT_MAX: usize = 4;
/// The prefix of the IDs of Consul's built-in policies. Their rules differ between versions, and cannot change.
const BUILT_IN: &str = "00000000-0000-0000-0000-0000000000";

#[derive(Debug, Default)]
pub(crate) struct Current {
    /// The address of the agent that was read.
    pub(crate) agent: String,
    /// The objects that were read. Roles refer to policies, so both kinds are read if the scope has either.
    pub(crate) state: State,
    /// The objects other than keys as the API has them, with the fields that this release does not know.
    pub(crate) responses: BTreeMap<Name, Value>,
    /// Built-in policies, and queries that end with a session. They are neither exported nor pruned.
    pub(crate) unmanaged: BTreeSet<Name>,
    /// The prepared queries that have a stored token, each with whether the token in use may read that token.
    pub(crate) query_tokens: BTreeMap<Name, bool>,
    /// The names of the auth methods, in lower case.
    pub(crate) auth_methods: BTreeSet<String>,
    /// The kinds of which ACLs hide objects, or may do so.
    pub(crate) partial: BTreeMap<Kind, Visibility>,
}

/// The objects of a kind as the API has them.
pub(crate) struct Listed {
    pub(crate) objects: Vec<Value>,
    is_filtered: bool,
}

impl Current {
    pub(crate) async fn read(client: &Client, scope: &Scope) -> Result<Self, Error> {
        if let Some(kind) = scope.kinds.iter().find(|kind| is_acl(**kind))
            && !token_access::has_acls(client).await?
        {
            return Err(Error::AclsDisabled(*kind));
        }
        let mut kinds = scope.kinds.clone();
        if kinds.contains(&Kind::Policy) || kinds.contains(&Kind::Role) {
            kinds.extend([Kind::Policy, Kind::Role]);
        }
        let mut current = Self { agent: client.address().to_owned(), ..Self::default() };
        for kind in kinds {
            let failed = |cause| Error::of_read(kind, cause);
            let mut is_filtered = false;
            if let Some(object) = kind.object_type() {
                let listed = list_with_rules(client, object).await.map_err(failed)?;
                is_filtered = listed.is_filtered;
                current.add(kind, &listed.objects).map_err(|cause| Error::Response { kind, cause })?;
            } else {
                for folder in &scope.folders {
                    let found = keys::under(client, folder).await.map_err(failed)?;
                    is_filtered |= found.is_filtered;
                    current.state.extend(found.state);
                }
            }
            if kind == Kind::BindingRule {
                let methods = list(client, ObjectType::AuthMethod).await.map_err(failed)?.objects;
                current.auth_methods = methods.iter().map(|it| document::text(it, "Name").to_lowercase()).collect();
            }
            let visibility = match resource(kind) {
                None => Visibility::Complete,
                Some(_) if is_filtered => Visibility::Filtered,
                Some(resource) => token_access::visibility(client, resource).await?,
            };
            if visibility != Visibility::Complete {
                current.partial.insert(kind, visibility);
            }
        }
        Ok(current)
    }

    pub(crate) fn add(&mut self, kind: Kind, objects: &[Value]) -> Result<(), InvalidField> {
        let mut versions = objects.iter().map(|it| Ok((to_stored(kind, it)?, it))).collect::<Result<Vec<_>, _>>()?;
        // Sort by content, because the numbers in the names of binding rules, and so their order in a file, must not
        // depend on IDs.
        versions.sort_by_cached_key(|(stored, _)| document_of(&stored.content).to_string());
        for (stored, fields) in versions {
            let is_used = |text: &str| self.state.contains_key(&Name { kind, text: text.to_owned() });
            let text = match kind {
                Kind::BindingRule => document::rule_name(fields, is_used),
                _ if is_nameless(fields) => continue,
                _ => document::text(fields, "Name").to_owned(),
            };
            let name = Name { kind, text };
            if stored.id.starts_with(BUILT_IN) || !document::text(fields, "Session").is_empty() {
                self.unmanaged.insert(name.clone());
            }
            match document::text(fields, "Token") {
                "" => {}
                token => drop(self.query_tokens.insert(name.clone(), token != HIDDEN)),
            }
            self.responses.insert(name.clone(), fields.clone());
            self.state.insert(name, stored);
        }
        Ok(())
    }

    /// The objects of the scope that an export writes to files, and that a plan may change or prune.
    pub(crate) fn managed<'a>(&'a self, scope: &'a Scope) -> impl Iterator<Item = (&'a Name, &'a Stored)> {
        self.state.iter().filter(|(name, _)| scope.has(name) && !self.unmanaged.contains(name) && !self.is_locked(name))
    }

    /// Whether a key belongs to the programs that lock it: a session holds it, or it lists the holders of a semaphore.
    pub(crate) fn is_locked(&self, name: &Name) -> bool {
        let is_semaphore = |stored: &Stored| matches!(stored.content, Content::Value { flags: SEMAPHORE_FLAGS, .. });
        self.state.get(name).is_some_and(|stored| stored.is_locked || is_semaphore(stored))
    }

    /// Whether the file of an object lacks a field other than a query's token.
    pub(crate) fn has_unknown_fields(&self, name: &Name) -> bool {
        let Some(stored) = self.state.get(name) else { return false };
        let Some(mut response) = self.responses.get(name).cloned() else { return false };
        response["Token"].take();
        let document = document_of(&stored.content);
        !document::with_unknown_fields(name.kind, document, &response).is_ok_and(|whole| whole == *document)
    }

    /// Whether an object was not read although it may exist.
    pub(crate) fn may_hide(&self, name: &Name) -> bool {
        self.partial.contains_key(&name.kind) && !self.state.contains_key(name)
    }

    /// A sentence for each kind that may be incomplete.
    pub(crate) fn hidden_kinds(&self) -> impl Iterator<Item = String> {
        self.partial.iter().map(|(kind, visibility)| {
            let verb = if *visibility == Visibility::Filtered { "hide" } else { "may hide" };
            format!("ACLs {verb} {} from this token", folder_name(*kind))
        })
    }
}

/// Whether the token may read each of these keys and queries. The result is empty if the agent does not answer that.
///
/// A client agent answers from its cache, so a "yes" may be outdated. It must not be used to allow a step that loses
/// data.
pub(crate) async fn may_read(client: &Client, names: Vec<Name>) -> BTreeMap<Name, bool> {
    let names: Vec<(Resource, Name)> = names.into_iter().filter_map(|it| Some((resource(it.kind)?, it))).collect();
    let questions: Vec<(Resource, &str)> = names.iter().map(|(resource, it)| (*resource, it.text.as_str())).collect();
    let answers = token_access::may_read(client, &questions).await.unwrap_or_default();
    names.into_iter().map(|(_, name)| name).zip(answers).collect()
}

/// The size limit of a value at the agent. `None` if the token may not read the agent's configuration.
pub(crate) async fn value_limit(client: &Client) -> Option<usize> {
    let agent: Value = client.gateway().get("/v1/agent/self").json().await.ok()?;
    usize::try_from(agent["DebugConfig"]["KVMaxValueSize"].as_u64()?).ok()
}

pub(crate) fn to_stored(kind: Kind, fields: &Value) -> Result<Stored, InvalidField> {
    let content = Content::Document(document::normalize(kind, fields, Source::Api)?);
    let index = fields.as_object().map_or(0, console_plan::document::index);
    Ok(Stored { id: document::text(fields, "ID").to_owned(), ..Stored::new(content, index) })
}

/// The document of an object, or `Null` for the value of a key.
pub(crate) fn document_of(content: &Content) -> &Value {
    match content {
        Content::Document(document) => document,
        Content::Value { .. } | Content::Recorded => &Value::Null,
    }
}

/// Whether a prepared query can be found only by its ID. A template without a name is not nameless, because it matches
/// every name.
fn is_nameless(fields: &Value) -> bool {
    document::text(fields, "Name").is_empty() && document::text(&fields["Template"], "Type").is_empty()
}

/// Lists the objects of a type. Consul: the list of policies lacks their rules, so those are read separately.
pub(crate) async fn list_with_rules(client: &Client, object: ObjectType) -> Result<Listed, JobError> {
    let mut listed = list(client, object).await?;
    if object == ObjectType::Policy {
        let read = |stub| console_client::objects::read(client, object, document::text(stub, "ID"));
        let reads: Vec<_> = listed.objects.iter().map(read).collect();
        let policies: Vec<_> = stream::iter(reads).buffered(IN_FLIGHT_MAX).try_collect().await?;
        listed.objects = policies.into_iter().flatten().map(Value::Object).collect();
    }
    Ok(listed)
}

async fn list(client: &Client, object: ObjectType) -> Result<Listed, JobError> {
    match client.get(object.list_path()).query("consistent", "").send().await {
        Ok(answer) => {
            let is_filtered = answer.header(FILTERED_BY_ACLS) == Some("true");
            Ok(Listed { objects: answer.json().await?, is_filtered })
        }
        // Consul: a secondary datacenter without token replication has no logins.
        Err(shared_client::Error::Status { body, .. }) if body.contains("Local tokens are disabled") => {
            Ok(Listed { objects: Vec::new(), is_filtered: false })
        }
        Err(error) => Err(error.into()),
    }
}

/// The ACL resource whose rules can hide objects of this kind. `None` for the kinds of ACLs, which a token reads
/// completely or not at all.
fn resource(kind: Kind) -> Option<Resource> {
    match kind {
        Kind::Key => Some(Resource::Key),
        Kind::PreparedQuery => Some(Resource::Query),
        Kind::Policy | Kind::Role | Kind::BindingRule | Kind::ById(_) => None,
    }
}
