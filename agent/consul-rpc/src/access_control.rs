//! Tokens, policies and roles: the methods that begin with `ACL.` and are no plain reads.
//!
//! A client with access control decides itself what its users may do there. For that it reads the token of each request
//! with `TokenRead`, and its rules with `PolicyResolve` and `RoleResolve`.

use std::collections::BTreeSet;

use agent_acl::Rules;
use agent_archive::{from_policy, from_role, from_token, record, to_micros};
use agent_backend::calls::acl::{AclArgs, PolicyList, PolicyRead, RoleRead, TokenRead};
use agent_backend::id::{self, InvalidId};
use agent_backend::incoming::{Answered, Incoming, Meta, MethodError};
use agent_backend::writes::{AclSet, Bootstrap};
use agent_backend::{Error, ReadOptions};
use agent_rpc::msgpack::encode;
use agent_store::command::{
    AclCommand, AclDraft, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft, NodeIdentity, ServiceIdentity,
    upper_case_spelling,
};
use agent_store::query::{AclRoleRow, AclTokenRow};
use serde::Deserialize;
use uuid::Uuid;

use super::Context;
use super::request::{apply, write};

/// The arguments of the methods that create or change something.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Entries {
    #[serde(rename = "ACLToken")]
    token: record::AclToken,
    policy: record::AclPolicy,
    role: record::AclRole,
    /// Creates the token with the accessor that it has.
    create: bool,
}

/// Lists authentication methods or binding rules, of which there are none.
pub(super) async fn none(incoming: Incoming, field: &str) -> Answered {
    Ok(incoming.read(PolicyList).await?.0.with(field, &[(); 0]))
}

/// The token of a call with its roles. It needs no permission to read these, or their policies.
async fn own_token(context: &Context, incoming: &Incoming) -> Result<(Meta, AclTokenRow, Vec<AclRoleRow>), Error> {
    let options = incoming.args.without_blocking();
    let reply = incoming.backend.call(TokenRead::Secret(incoming.args.token.clone()), options).await?;
    let (meta, own) = (Meta::new(&reply), reply.answer.ok_or(Error::AclNotFound)?);
    let mut roles = Vec::new();
    for role in &own.roles {
        roles.extend(context.backend.call(RoleRead::Id(role.id), options).await?.answer);
    }
    Ok((meta, own, roles))
}

fn is_wanted(wanted: Option<&Vec<String>>, id: Uuid) -> bool {
    wanted.into_iter().flatten().any(|wanted| Uuid::try_parse(wanted).is_ok_and(|wanted| wanted == id))
}

pub(super) async fn resolve_roles(context: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { role_ids, .. } = incoming.take_arguments()?;
    let (meta, _, mut roles) = own_token(context, &incoming).await?;
    roles.retain(|role| is_wanted(role_ids.as_ref(), role.role.fields.id));
    Ok(meta.with("Roles", &roles.iter().map(from_role).collect::<Vec<_>>()))
}

pub(super) async fn resolve_policies(context: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy_ids, .. } = incoming.take_arguments()?;
    let (meta, own, roles) = own_token(context, &incoming).await?;
    let links = own.policies.iter().chain(roles.iter().flat_map(|role| &role.policies));
    let ids: BTreeSet<Uuid> = links.map(|link| link.id).filter(|id| is_wanted(policy_ids.as_ref(), *id)).collect();
    let mut policies = Vec::new();
    for id in ids {
        let found = context.backend.call(PolicyRead::Id(id), incoming.args.without_blocking()).await?.answer;
        policies.extend(found.as_deref().map(from_policy));
    }
    Ok(meta.with("Policies", &policies))
}

async fn delete(incoming: &Incoming, command: AclCommand) -> Answered {
    write(&incoming.backend, command.into()).await?;
    // Consul: the name of what was deleted, which clients ignore.
    Ok(encode(""))
}

pub(super) async fn delete_token(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { token_id, .. } = incoming.take_arguments()?;
    let accessor = Uuid::try_parse(token_id.as_str());
    let accessor = accessor.map_err(|_| MethodError::rejected("Accessor ID is missing or an invalid UUID"))?;
    let own = incoming.backend.call(TokenRead::Secret(incoming.args.token.clone()), ReadOptions::default()).await?;
    if own.answer.is_some_and(|own| own.token.fields.accessor == accessor) {
        return Err(MethodError::rejected("Deletion of the request's authorization token is not permitted"));
    }
    delete(&incoming, AclCommand::DeleteToken { accessor }).await
}

pub(super) async fn delete_policy(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy_id, .. } = incoming.take_arguments()?;
    delete(&incoming, AclCommand::DeletePolicy { id: id::parse(&policy_id, "acl policy")? }).await
}

pub(super) async fn delete_role(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { role_id, .. } = incoming.take_arguments()?;
    delete(&incoming, AclCommand::DeleteRole { id: id::parse(&role_id, "acl role")? }).await
}

pub(super) async fn bootstrap(_: &Context, incoming: Incoming) -> Answered {
    let token = apply(&incoming.backend, Bootstrap { accessor: Uuid::new_v4(), secret: Uuid::new_v4() }).await?;
    Ok(encode(&from_token(&token.map_err(MethodError::rejected)?)))
}

pub(super) async fn set_token(_: &Context, mut incoming: Incoming) -> Answered {
    let Entries { token, create, .. } = incoming.take_arguments()?;
    let is_new = create || token.accessor_id.is_empty();
    Ok(encode(&from_token(&apply(&incoming.backend, AclSet::new(token_draft(token, is_new)?, is_new)).await?)))
}

pub(super) async fn clone_token(_: &Context, mut incoming: Incoming) -> Answered {
    let Entries { token, .. } = incoming.take_arguments()?;
    let accessor = id::parse(&token.accessor_id, "acl token")?;
    let draft = incoming.backend.draft_of_clone(accessor, token.description).await?;
    Ok(encode(&from_token(&apply(&incoming.backend, AclSet::Create(draft)).await?)))
}

pub(super) async fn set_policy(_: &Context, mut incoming: Incoming) -> Answered {
    let record::AclPolicy { id: given, name, description, rules, datacenters, .. } =
        incoming.take_arguments::<Entries>()?.policy;
    // Not in the state: servers of different versions could disagree about a text.
    Rules::parse(&rules).map_err(MethodError::rejected)?;
    let id = id_or_new(&given, "acl policy")?;
    let fields = AclPolicyFields { id, name, description, rules, datacenters: datacenters.unwrap_or_default() };
    Ok(encode(&from_policy(&*apply(&incoming.backend, AclSet::new(fields, given.is_empty())).await?)))
}

pub(super) async fn set_role(_: &Context, mut incoming: Incoming) -> Answered {
    let record::AclRole { id: given, name, description, policies, service_identities, node_identities, .. } =
        incoming.take_arguments::<Entries>()?.role;
    let grants = draft(description, policies, service_identities, node_identities)?;
    let draft = AclRoleDraft { id: id_or_new(&given, "acl role")?, name, grants };
    Ok(encode(&from_role(&apply(&incoming.backend, AclSet::new(draft, given.is_empty())).await?)))
}

fn id_or_new(text: &str, what: &str) -> Result<Uuid, InvalidId> {
    if text.is_empty() { Ok(Uuid::new_v4()) } else { id::parse(text, what) }
}

/// Consul: an ID counts before a name.
fn references(links: Option<Vec<record::AclLink>>, what: &str) -> Result<Vec<AclReference>, InvalidId> {
    let reference = |link: record::AclLink| match &*link.id {
        "" => Ok(AclReference::Name(link.name)),
        text => id::parse(text, what).map(AclReference::Id),
    };
    links.unwrap_or_default().into_iter().map(reference).collect()
}

fn draft(
    description: String,
    policies: Option<Vec<record::AclLink>>,
    services: Option<Vec<record::ServiceIdentity>>,
    nodes: Option<Vec<record::NodeIdentity>>,
) -> Result<AclDraft, InvalidId> {
    let service = |of: record::ServiceIdentity| ServiceIdentity {
        service: of.service_name,
        datacenters: of.datacenters.unwrap_or_default(),
    };
    let node = |of: record::NodeIdentity| NodeIdentity { node: of.node_name, datacenter: of.datacenter };
    Ok(AclDraft {
        description,
        policies: references(policies, "acl policy")?,
        service_identities: services.unwrap_or_default().into_iter().map(service).collect(),
        node_identities: nodes.unwrap_or_default().into_iter().map(node).collect(),
    })
}

fn token_draft(token: record::AclToken, is_new: bool) -> Result<AclTokenDraft, MethodError> {
    if !token.rules.is_empty() {
        return Err(MethodError::rejected("Rules cannot be specified for this token"));
    }
    if !token.auth_method.is_empty() {
        return Err(MethodError::rejected("AuthMethod field is disallowed outside of Login"));
    }
    let secret = if is_new && token.secret_id.is_empty() { Uuid::new_v4().to_string().into() } else { token.secret_id };
    Ok(AclTokenDraft {
        accessor: id_or_new(&token.accessor_id, "acl token")?,
        spelling: upper_case_spelling(&token.accessor_id),
        secret,
        grants: draft(token.description, token.policies, token.service_identities, token.node_identities)?,
        roles: references(token.roles, "acl role")?,
        is_local: token.local,
        ttl: token.expiration_ttl,
        expires_at: token.expiration_time.as_deref().map(to_micros).transpose().map_err(MethodError::rejected)?,
        now: None,
    })
}
