//! Tokens, policies and roles: the methods that begin with `ACL.`.
//!
//! A client with access control decides itself what its users may do there. For that it reads the token of each request
//! with `TokenRead`, and its rules with `PolicyResolve` and `RoleResolve`.

use std::collections::BTreeSet;

use agent_acl::Rules;
use agent_archive::{from_policy, from_role, from_token, record, to_micros};
use agent_backend::{Backend, Error, ReadOptions, Reply};
use agent_http::server_methods::id;
use agent_rpc::document::{EMPTY, decode, encode};
use agent_store::command::{
    AclCommand, AclDraft, AclOutcome, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft, NodeIdentity,
    Outcome, Secret, ServiceIdentity, upper_case_spelling,
};
use agent_store::query::{AclLink, AclPolicy, AclQuery, AclRoleRow, AclTokenRow, Answer, Query};
use serde::Deserialize;
use uuid::Uuid;

use super::answer::Meta;
use super::question::Question;
use super::request::{text, write, wrong_answer};
use super::{Context, legacy_policy};

/// The arguments of the methods that name something. Each uses some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Names {
    #[serde(rename = "TokenID")]
    token_id: Secret,
    /// `secret`, or `accessor`.
    #[serde(rename = "TokenIDType")]
    token_id_type: String,
    #[serde(rename = "PolicyID")]
    policy_id: String,
    #[serde(rename = "PolicyName")]
    policy_name: String,
    #[serde(rename = "PolicyIDs")]
    policy_ids: Option<Vec<String>>,
    #[serde(rename = "RoleID")]
    role_id: String,
    #[serde(rename = "RoleName")]
    role_name: String,
    #[serde(rename = "RoleIDs")]
    role_ids: Option<Vec<String>>,
}

/// Lists have those with this policy and this role.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Filters {
    policy: String,
    role: String,
    auth_method: String,
}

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

pub(super) async fn call(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
    arguments: &[u8],
) -> Result<Vec<u8>, String> {
    if !context.backend.has_access_control() {
        return Err("ACL support disabled".to_owned());
    }
    match method {
        "TokenSet" | "TokenClone" | "PolicySet" | "RoleSet" => return set(backend, method, decode(arguments)?).await,
        "TokenList" | "PolicyList" | "RoleList" => return list(backend, method, question, decode(arguments)?).await,
        "BootstrapTokens" => return bootstrap(backend).await,
        "GetPolicy" => return legacy_policy::get_policy(backend, arguments).await,
        // There are none.
        "AuthMethodList" | "BindingRuleList" => {
            let meta = Meta::new(&read(backend, question.options(), AclQuery::Policies).await?);
            let name = if method == "AuthMethodList" { "AuthMethods" } else { "BindingRules" };
            return Ok(meta.write().field(name, &[(); 0]).finish());
        }
        // Nothing is replicated: all fields are zero.
        "ReplicationStatus" => return Ok(EMPTY.to_vec()),
        _ => {}
    }
    let names: Names = decode(arguments)?;
    match method {
        "TokenRead" => {
            let query = match &*names.token_id_type {
                "secret" => AclQuery::TokenWithSecret { secret: names.token_id },
                _ => AclQuery::Token { accessor: id(names.token_id.as_str(), "acl token")? },
            };
            let (meta, tokens) = tokens(backend, question.options(), query).await?;
            // Consul: a token that does not exist is no error.
            let out = meta.write().field("Token", &tokens.first().map(from_token)).field("Redacted", &false);
            Ok(out.field("SourceDatacenter", &context.datacenter).finish())
        }
        "PolicyResolve" | "RoleResolve" => resolve(context, backend, method, question, names).await,
        "PolicyRead" => {
            let query = match &*names.policy_id {
                "" => AclQuery::PolicyNamed { name: names.policy_name },
                text => AclQuery::Policy { id: id(text, "acl policy")? },
            };
            let reply = read(backend, question.options(), query).await?;
            let meta = Meta::new(&reply);
            let Answer::AclPolicies(found) = reply.answer else { return Err(wrong_answer()) };
            Ok(meta.write().field("Policy", &found.first().map(|policy| from_policy(policy))).finish())
        }
        "RoleRead" => {
            let query = match &*names.role_id {
                "" => AclQuery::RoleNamed { name: names.role_name },
                text => AclQuery::Role { id: id(text, "acl role")? },
            };
            let (meta, found) = roles(backend, question.options(), query).await?;
            Ok(meta.write().field("Role", &found.first().map(from_role)).finish())
        }
        "TokenDelete" => delete_token(backend, question, &names).await,
        "PolicyDelete" => delete(backend, AclCommand::DeletePolicy { id: id(&names.policy_id, "acl policy")? }).await,
        "RoleDelete" => delete(backend, AclCommand::DeleteRole { id: id(&names.role_id, "acl role")? }).await,
        _ => Err(format!("rpc: can't find method ACL.{method}")),
    }
}

async fn read(backend: &Backend, options: ReadOptions, query: AclQuery) -> Result<Reply, String> {
    backend.read(Query::Acl(query), options).await.map_err(text)
}

async fn tokens(backend: &Backend, options: ReadOptions, query: AclQuery) -> Result<(Meta, Vec<AclTokenRow>), String> {
    let reply = read(backend, options, query).await?;
    let meta = Meta::new(&reply);
    match reply.answer {
        Answer::AclTokens(tokens) => Ok((meta, tokens)),
        _ => Err(wrong_answer()),
    }
}

async fn roles(backend: &Backend, options: ReadOptions, query: AclQuery) -> Result<(Meta, Vec<AclRoleRow>), String> {
    let reply = read(backend, options, query).await?;
    let meta = Meta::new(&reply);
    match reply.answer {
        Answer::AclRoles(roles) => Ok((meta, roles)),
        _ => Err(wrong_answer()),
    }
}

/// The policies or roles of a token that a client asks for by their IDs. The token needs no rights for that.
async fn resolve(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
    names: Names,
) -> Result<Vec<u8>, String> {
    let options = ReadOptions { min_index: 0, ..question.options() };
    let own = AclQuery::TokenWithSecret { secret: question.token.clone() };
    let (meta, own) = tokens(backend, options, own).await?;
    let own = own.first().ok_or_else(|| Error::AclNotFound.to_string())?;
    let mut of_token = Vec::new();
    for role in &own.roles {
        of_token.extend(roles(&context.backend, options, AclQuery::Role { id: role.id }).await?.1);
    }
    let is_wanted = |wanted: &Option<Vec<String>>, id: Uuid| {
        wanted.iter().flatten().any(|wanted| Uuid::try_parse(wanted).is_ok_and(|wanted| wanted == id))
    };
    if method == "RoleResolve" {
        of_token.retain(|role| is_wanted(&names.role_ids, role.role.fields.id));
        return Ok(meta.write().field("Roles", &of_token.iter().map(from_role).collect::<Vec<_>>()).finish());
    }
    let links = own.policies.iter().chain(of_token.iter().flat_map(|role| &role.policies));
    let ids: BTreeSet<Uuid> = links.map(|link| link.id).filter(|id| is_wanted(&names.policy_ids, *id)).collect();
    let mut policies = Vec::new();
    for id in ids {
        match read(&context.backend, options, AclQuery::Policy { id }).await?.answer {
            Answer::AclPolicies(found) => policies.extend(found.iter().map(|policy| from_policy(policy))),
            _ => return Err(wrong_answer()),
        }
    }
    Ok(meta.write().field("Policies", &policies).finish())
}

async fn list(backend: &Backend, method: &str, question: &Question, filters: Filters) -> Result<Vec<u8>, String> {
    // Consul: a filter with an invalid ID matches nothing.
    let filter = |text: &str| (!text.is_empty()).then(|| Uuid::try_parse(text).unwrap_or_default());
    let (policy, role, options) = (filter(&filters.policy), filter(&filters.role), question.options());
    match method {
        "TokenList" => {
            // Authentication methods do not exist, so no token belongs to one.
            let auth_method = (!filters.auth_method.is_empty()).then(Uuid::nil);
            if [policy, role, auth_method].iter().flatten().count() > 1 {
                return Err("can only filter by one of policy, role, or methodName at a time".to_owned());
            }
            let policy = policy.or(auth_method);
            let (meta, tokens) = tokens(backend, options, AclQuery::Tokens { policy, role }).await?;
            // A list has no secrets.
            let stub = |row: &AclTokenRow| record::AclToken { secret_id: Secret::default(), ..from_token(row) };
            Ok(meta.write().field("Tokens", &tokens.iter().map(stub).collect::<Vec<_>>()).finish())
        }
        "RoleList" => {
            let (meta, roles) = roles(backend, options, AclQuery::Roles { policy }).await?;
            Ok(meta.write().field("Roles", &roles.iter().map(from_role).collect::<Vec<_>>()).finish())
        }
        _ => {
            let reply = read(backend, options, AclQuery::Policies).await?;
            let meta = Meta::new(&reply);
            let Answer::AclPolicies(policies) = reply.answer else { return Err(wrong_answer()) };
            let stub = |policy: &AclPolicy| record::AclPolicy { rules: String::new(), ..from_policy(policy) };
            let policies: Vec<_> = policies.iter().map(|policy| stub(policy)).collect();
            Ok(meta.write().field("Policies", &policies).finish())
        }
    }
}

async fn change(backend: &Backend, command: AclCommand) -> Result<AclOutcome, String> {
    match write(backend, command.into()).await? {
        Outcome::Acl(outcome) => Ok(*outcome),
        _ => Err(wrong_answer()),
    }
}

async fn delete(backend: &Backend, command: AclCommand) -> Result<Vec<u8>, String> {
    write(backend, command.into()).await?;
    // Consul: the name of what was deleted, which clients ignore.
    Ok(encode(""))
}

async fn delete_token(backend: &Backend, question: &Question, names: &Names) -> Result<Vec<u8>, String> {
    let accessor = Uuid::try_parse(names.token_id.as_str());
    let accessor = accessor.map_err(|_| "Accessor ID is missing or an invalid UUID".to_owned())?;
    let own = AclQuery::TokenWithSecret { secret: question.token.clone() };
    let (_, own) = tokens(backend, ReadOptions::default(), own).await?;
    if own.iter().any(|own| own.token.fields.accessor == accessor) {
        return Err("Deletion of the request's authorization token is not permitted".to_owned());
    }
    delete(backend, AclCommand::DeleteToken { accessor }).await
}

async fn bootstrap(backend: &Backend) -> Result<Vec<u8>, String> {
    let secret = Uuid::new_v4().to_string().into();
    match change(backend, AclCommand::Bootstrap { accessor: Uuid::new_v4(), secret, reset_index: 0 }).await? {
        AclOutcome::Token(token) => Ok(encode(&from_token(&token))),
        AclOutcome::Bootstrapped { reset_index } => {
            Err(format!("ACL bootstrap no longer allowed (reset index: {reset_index})"))
        }
        _ => Err(wrong_answer()),
    }
}

async fn set(backend: &Backend, method: &str, entries: Entries) -> Result<Vec<u8>, String> {
    let command = match method {
        "TokenSet" => {
            let is_new = entries.create || entries.token.accessor_id.is_empty();
            let draft = token_draft(entries.token, is_new)?;
            if is_new { AclCommand::CreateToken(draft) } else { AclCommand::UpdateToken(draft) }
        }
        "TokenClone" => AclCommand::CreateToken(clone(backend, entries.token).await?),
        "PolicySet" => {
            let record::AclPolicy { id: given, name, description, rules, datacenters, .. } = entries.policy;
            // Not in the state: servers of different versions could disagree about a text.
            Rules::parse(&rules).map_err(|error| error.to_string())?;
            let id = id_or_new(&given, "acl policy")?;
            let fields = AclPolicyFields { id, name, description, rules, datacenters: datacenters.unwrap_or_default() };
            if given.is_empty() { AclCommand::CreatePolicy(fields) } else { AclCommand::UpdatePolicy(fields) }
        }
        _ => {
            let record::AclRole { id: given, name, description, policies, service_identities, node_identities, .. } =
                entries.role;
            let grants = draft(description, policies, service_identities, node_identities)?;
            let draft = AclRoleDraft { id: id_or_new(&given, "acl role")?, name, grants };
            if given.is_empty() { AclCommand::CreateRole(draft) } else { AclCommand::UpdateRole(draft) }
        }
    };
    Ok(match change(backend, command).await? {
        AclOutcome::Token(token) => encode(&from_token(&token)),
        AclOutcome::Policy(policy) => encode(&from_policy(&policy)),
        AclOutcome::Role(role) => encode(&from_role(&role)),
        AclOutcome::Bootstrapped { .. } => return Err(wrong_answer()),
    })
}

fn id_or_new(text: &str, what: &str) -> Result<Uuid, String> {
    if text.is_empty() { Ok(Uuid::new_v4()) } else { id(text, what) }
}

/// Consul: an ID counts before a name.
fn references(links: Option<Vec<record::AclLink>>, what: &str) -> Result<Vec<AclReference>, String> {
    let reference = |link: record::AclLink| match &*link.id {
        "" => Ok(AclReference::Name(link.name)),
        text => id(text, what).map(AclReference::Id),
    };
    links.unwrap_or_default().into_iter().map(reference).collect()
}

fn draft(
    description: String,
    policies: Option<Vec<record::AclLink>>,
    services: Option<Vec<record::ServiceIdentity>>,
    nodes: Option<Vec<record::NodeIdentity>>,
) -> Result<AclDraft, String> {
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

fn token_draft(token: record::AclToken, is_new: bool) -> Result<AclTokenDraft, String> {
    if !token.rules.is_empty() {
        return Err("Rules cannot be specified for this token".to_owned());
    }
    if !token.auth_method.is_empty() {
        return Err("AuthMethod field is disallowed outside of Login".to_owned());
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
        expires_at: token.expiration_time.as_deref().map(to_micros).transpose()?,
    })
}

/// A new token with everything that the named one has, except the IDs.
async fn clone(backend: &Backend, given: record::AclToken) -> Result<AclTokenDraft, String> {
    let query = AclQuery::Token { accessor: id(&given.accessor_id, "acl token")? };
    let (_, found) = tokens(backend, ReadOptions::default(), query).await?;
    let original = found.first().ok_or_else(|| Error::AclNotFound.to_string())?;
    let of = &original.token.fields;
    let ids = |links: &[AclLink]| links.iter().map(|link| AclReference::Id(link.id)).collect();
    let grants = AclDraft {
        description: if given.description.is_empty() { of.description.clone() } else { given.description },
        policies: ids(&original.policies),
        service_identities: of.grants.service_identities.clone(),
        node_identities: of.grants.node_identities.clone(),
    };
    Ok(AclTokenDraft {
        accessor: Uuid::new_v4(),
        spelling: String::new(),
        secret: Uuid::new_v4().to_string().into(),
        grants,
        roles: ids(&original.roles),
        is_local: of.is_local,
        ttl: 0,
        expires_at: of.expires_at,
    })
}
