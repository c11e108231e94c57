//! Reads of tokens, policies and roles.

use std::fmt::Debug;
use std::sync::Arc;

use agent_backend::calls::acl::{
    PolicyList, PolicyRead, RoleList, RoleRead, TokenList, TokenRead, has_service_identity,
};
use agent_backend::id;
use agent_store::command::Secret;
use agent_store::query::{AclPolicy, AclRoleRow, AclTokenRow};
use serde::Deserialize;
use shared_api::acl::{Policy, PolicyStub, Role, Token};

use crate::Context;
use crate::incoming::{Answered, Incoming};

pub(crate) async fn token_read(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { token_id, token_id_type, expanded, .. } = incoming.take_arguments()?;
    let call = match &*token_id_type {
        "secret" => TokenRead::Secret(token_id),
        _ => TokenRead::Accessor(id::parse(token_id.as_str(), "acl token")?),
    };
    let is_foreign = matches!(call, TokenRead::Secret(_)) && incoming.backend.lacks_tokens();
    let (meta, mut token) = incoming.read(call).await?;
    // A secondary datacenter without token replication reads tokens from the primary. The primary's local tokens are
    // not valid here, so they are reported as missing.
    token.take_if(|row| is_foreign && row.token.fields.is_local);
    // Consul: a token that does not exist is no error before 1.15, and later clients still understand that.
    let out = meta.write().field("Token", &token.as_ref().map(Token::from)).field("Redacted", &false);
    let out = out.field("SourceDatacenter", incoming.backend.datacenter());
    let token = match token {
        Some(token) if expanded => token,
        _ => return Ok(out.finish()),
    };
    let it = incoming.backend.expand(&token, incoming.args.without_blocking()).await?;
    let out = out.field("ExpandedPolicies", &it.expanded_policies).field("ExpandedRoles", &it.expanded_roles);
    let out = out.field("AgentACLDefaultPolicy", &it.default_policy).field("AgentACLDownPolicy", &it.down_policy);
    Ok(out.field("ResolvedByAgent", &it.resolved_by_agent).finish())
}

pub(crate) async fn token_list(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy, role, auth_method, include_local, include_global, service_name, .. } =
        incoming.take_arguments()?;
    let is_local = (include_local != include_global).then_some(include_local);
    let (meta, tokens) =
        incoming.read_current(TokenList { is_local, ..TokenList::with_filters(&policy, &role, &auth_method)? }).await?;
    let restored = incoming.unseen_restore_index().await?;
    let stub = |row: &AclTokenRow| Token { modify_index: row.token.modify_index.max(restored), ..row.into() };
    let is_wanted = |token: &Token| service_name.is_empty() || has_service_identity(token, &service_name);
    Ok(meta.with("Tokens", &tokens.iter().map(stub).filter(is_wanted).collect::<Vec<_>>()))
}

pub(crate) async fn policy_read(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy_id, policy_name, .. } = incoming.take_arguments()?;
    let call = match &*policy_id {
        "" => PolicyRead::Name(policy_name),
        text => PolicyRead::Id(id::parse(text, "acl policy")?),
    };
    let (meta, policy) = incoming.read(call).await?;
    Ok(meta.with("Policy", &policy.as_deref().map(Policy::from)))
}

pub(crate) async fn policy_list(_: &Context, incoming: Incoming) -> Answered {
    let (meta, policies) = incoming.read_current(PolicyList).await?;
    let restored = incoming.unseen_restore_index().await?;
    let stub = |policy: &Arc<AclPolicy>| {
        PolicyStub::from(Policy { modify_index: policy.modify_index.max(restored), ..Policy::from(&**policy) })
    };
    Ok(meta.with("Policies", &policies.iter().map(stub).collect::<Vec<_>>()))
}

pub(crate) async fn role_read(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { role_id, role_name, .. } = incoming.take_arguments()?;
    let call = match &*role_id {
        "" => RoleRead::Name(role_name),
        text => RoleRead::Id(id::parse(text, "acl role")?),
    };
    let (meta, role) = incoming.read(call).await?;
    Ok(meta.with("Role", &role.as_ref().map(Role::from)))
}

pub(crate) async fn role_list(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { policy, .. } = incoming.take_arguments()?;
    let (meta, roles) = incoming.read_current(RoleList { policy: id::filter(&policy) }).await?;
    let restored = incoming.unseen_restore_index().await?;
    let role = |row: &AclRoleRow| Role { modify_index: row.role.modify_index.max(restored), ..row.into() };
    Ok(meta.with("Roles", &roles.iter().map(role).collect::<Vec<_>>()))
}

/// The arguments of Consul's methods that select ACL objects. Each method uses only some of the fields.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct AclArgs {
    #[serde(rename = "TokenID")]
    pub(crate) token_id: Secret,
    /// Whether the token is selected by its `secret` or by its `accessor` ID.
    #[serde(rename = "TokenIDType")]
    token_id_type: String,
    #[serde(rename = "PolicyID")]
    pub(crate) policy_id: String,
    policy_name: String,
    #[serde(rename = "PolicyIDs")]
    pub(crate) policy_ids: Option<Vec<String>>,
    #[serde(rename = "RoleID")]
    pub(crate) role_id: String,
    role_name: String,
    #[serde(rename = "RoleIDs")]
    pub(crate) role_ids: Option<Vec<String>>,
    #[serde(rename = "AccessorIDs")]
    pub(super) accessor_ids: Option<Vec<String>>,
    include_local: bool,
    include_global: bool,
    pub(crate) auth_method_name: String,
    #[serde(rename = "BindingRuleID")]
    pub(crate) binding_rule_id: String,
    /// Adds the policies and roles to a token.
    expanded: bool,
    /// Restricts a list to the objects that are linked to this policy. The next fields are list filters too.
    policy: String,
    role: String,
    service_name: String,
    pub(super) auth_method: String,
}
