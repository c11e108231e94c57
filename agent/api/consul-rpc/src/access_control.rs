//! The RPC methods `ACL.*` other than plain reads.
//!
//! A Consul client with ACLs enabled authorizes its users' requests itself. For that it reads the token of each request
//! with `TokenRead`, and the token's rules with `PolicyResolve` and `RoleResolve`.

use std::collections::BTreeSet;

use agent_backend::calls::acl::{PolicyRead, RoleRead, TokenRead};
use agent_backend::writes::acl::{AclSet, Bootstrap};
use agent_backend::{Error, ReadOptions, id};
use agent_definitions::acl;
use agent_rpc::msgpack::encode;
use agent_store::command::{AclCommand, LoginCommand};
use agent_store::query::{AclRoleRow, AclTokenRow};
use serde::Deserialize;
use shared_api::acl::{Policy, Role, Token};
use shared_api::login::{AuthMethod, BindingRule, Login};
use uuid::Uuid;

use super::Context;
use super::request::{apply, edit, write_edit};
use crate::incoming::{Answered, Incoming, Meta, MethodError};
use crate::reads::acl::AclArgs;

/// The arguments of the methods that create or change something.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Entries {
    #[serde(rename = "ACLToken")]
    token: Token,
    policy: Policy,
    role: Role,
    auth_method: AuthMethod,
    binding_rule: BindingRule,
    auth: Option<Login>,
    /// Creates a new token with the given accessor ID, instead of updating one.
    create: bool,
}

/// Returns the caller's token with its roles. A token needs no permission to read its own roles and their policies.
async fn own_token(context: &Context, incoming: &Incoming) -> Result<(Meta, AclTokenRow, Vec<AclRoleRow>), Error> {
    let options = incoming.args.without_blocking();
    let reply = incoming.backend.call(TokenRead::Secret(incoming.args.token.clone()), options).await?;
    let meta = Meta::new(&reply);
    let own = reply.answer.ok_or(Error::UNKNOWN_TOKEN)?;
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
    Ok(meta.with("Roles", &roles.iter().map(Role::from).collect::<Vec<_>>()))
}

pub(super) async fn resolve_policies(context: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy_ids, .. } = incoming.take_arguments()?;
    let (meta, own, roles) = own_token(context, &incoming).await?;
    let links = own.policies.iter().chain(roles.iter().flat_map(|role| &role.policies));
    let ids: BTreeSet<Uuid> = links.map(|link| link.id).filter(|id| is_wanted(policy_ids.as_ref(), *id)).collect();
    let mut policies = Vec::new();
    for id in ids {
        let found = context.backend.call(PolicyRead::Id(id), incoming.args.without_blocking()).await?.answer;
        policies.extend(found.as_deref().map(Policy::from));
    }
    Ok(meta.with("Policies", &policies))
}

async fn delete(incoming: &Incoming, command: AclCommand) -> Answered {
    write_edit(incoming, command.into()).await?;
    // Consul replies with the name of the deleted object. Clients ignore it, so an empty string is enough.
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

pub(super) async fn bootstrap(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Args {
        bootstrap_secret: String,
    }
    let write = Bootstrap::new(&incoming.take_arguments::<Args>()?.bootstrap_secret).map_err(MethodError::rejected)?;
    let token = apply(&incoming.backend, write).await?;
    Ok(encode(&Token::from(&token.map_err(MethodError::rejected)?)))
}

pub(super) async fn set_token(_: &Context, mut incoming: Incoming) -> Answered {
    let Entries { token, create, .. } = incoming.take_arguments()?;
    let write = acl::token(token, create).map_err(MethodError::rejected)?;
    Ok(encode(&Token::from(&edit(&incoming, write).await?)))
}

pub(super) async fn clone_token(_: &Context, mut incoming: Incoming) -> Answered {
    let Entries { token, .. } = incoming.take_arguments()?;
    let accessor = acl::accessor(&token.accessor_id).map_err(MethodError::rejected)?;
    let draft = incoming.backend.draft_of_clone(accessor, token.description).await?;
    Ok(encode(&Token::from(&apply(&incoming.backend, AclSet::Create(draft)).await?)))
}

pub(super) async fn set_policy(_: &Context, mut incoming: Incoming) -> Answered {
    let write = acl::policy(incoming.take_arguments::<Entries>()?.policy).map_err(MethodError::rejected)?;
    Ok(encode(&Policy::from(&*edit(&incoming, write).await?)))
}

pub(super) async fn set_role(_: &Context, mut incoming: Incoming) -> Answered {
    let write = acl::role(incoming.take_arguments::<Entries>()?.role).map_err(MethodError::rejected)?;
    Ok(encode(&Role::from(&edit(&incoming, write).await?)))
}

pub(super) async fn set_auth_method(_: &Context, mut incoming: Incoming) -> Answered {
    let method = incoming.take_arguments::<Entries>()?.auth_method;
    Ok(encode(&edit(&incoming, method).await?))
}

pub(super) async fn delete_auth_method(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { auth_method_name: name, .. } = incoming.take_arguments()?;
    write_edit(&incoming, LoginCommand::DeleteMethod { name }.into()).await?;
    Ok(encode(&true))
}

pub(super) async fn set_binding_rule(_: &Context, mut incoming: Incoming) -> Answered {
    let write = acl::binding_rule(incoming.take_arguments::<Entries>()?.binding_rule).map_err(MethodError::rejected)?;
    Ok(encode(&edit(&incoming, write).await?))
}

pub(super) async fn delete_binding_rule(_: &Context, mut incoming: Incoming) -> Answered {
    let id = id::parse(&incoming.take_arguments::<AclArgs>()?.binding_rule_id, "acl binding rule")?;
    write_edit(&incoming, LoginCommand::DeleteRule { id }.into()).await?;
    Ok(encode(&true))
}

pub(super) async fn login(_: &Context, mut incoming: Incoming) -> Answered {
    let login = incoming.take_arguments::<Entries>()?.auth;
    let login = login.ok_or_else(|| MethodError::rejected("Invalid Login request: Missing auth parameters"))?;
    Ok(encode(&Token::from(&agent_login::login(&incoming.backend, login).await?)))
}

pub(super) async fn logout(_: &Context, incoming: Incoming) -> Answered {
    agent_login::logout(&incoming.backend).await?;
    Ok(encode(&true))
}

pub(super) async fn replication(_: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&incoming.backend.replication_status().await?))
}
