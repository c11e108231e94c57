//! Converts the token, policy, role or binding rule of a request into the command that writes it. An object without an
//! ID is new. The store performs the remaining checks.

use agent_backend::id::{self, InvalidId};
use agent_backend::writes::acl::AclSet;
use agent_store::command::{AclDraft, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft, upper_case_spelling};
use shared_acl::{Rules, RulesError};
use shared_api::acl::{Link, Policy, Role, Token};
use shared_api::login::BindingRule;
use uuid::Uuid;

/// Why an ACL object is refused. The texts are those of Consul's servers.
#[derive(Debug, thiserror::Error)]
pub enum AclError {
    #[error("Failed acl token lookup by accessor: {0}")]
    Accessor(InvalidId),
    #[error("{0} ID invalid UUID")]
    Id(&'static str),
    #[error("Error looking up {kind} for id {id:?}: {cause}")]
    Link { kind: &'static str, id: String, cause: InvalidId },
    #[error(transparent)]
    Rules(#[from] RulesError),
    #[error("Rules cannot be specified for this token")]
    TokenRules,
    #[error("AuthMethod field is disallowed outside of Login")]
    AuthMethod,
}

pub fn accessor(text: &str) -> Result<Uuid, AclError> {
    id::parse(text, "acl token").map_err(AclError::Accessor)
}

/// Converts a token to its write. With `is_new`, the token is created even if it already has an accessor ID.
pub fn token(token: Token, is_new: bool) -> Result<AclSet<AclTokenDraft>, AclError> {
    let Token { accessor_id, description, service_identities, node_identities, templated_policies, .. } = token;
    let is_new = is_new || accessor_id.is_empty();
    let accessor = if accessor_id.is_empty() { Uuid::new_v4() } else { accessor(&accessor_id)? };
    if !token.rules.is_empty() {
        return Err(AclError::TokenRules);
    }
    // `AuthMethod` is refused only for a new token. An update may send back what it has read, and the token keeps its
    // auth method.
    if is_new && !token.auth_method.is_empty() {
        return Err(AclError::AuthMethod);
    }
    let secret = token.secret_id.unwrap_or_default();
    let draft = AclTokenDraft {
        accessor,
        spelling: upper_case_spelling(&accessor_id),
        secret: if is_new && secret.is_empty() { Uuid::new_v4().to_string() } else { secret }.into(),
        grants: AclDraft {
            description,
            policies: references(token.policies, "policy")?,
            service_identities,
            node_identities,
            templated_policies,
        },
        roles: references(token.roles, "role")?,
        is_local: token.local,
        ttl: token.expiration_ttl,
        expires_at: token.expiration_time.and_then(|time| time.micros()),
        now: None,
        name: token.name,
    };
    Ok(set(draft, is_new))
}

pub fn policy(policy: Policy) -> Result<AclSet<AclPolicyFields>, AclError> {
    let Policy { id: given, name, description, rules, datacenters, .. } = policy;
    let id = id_or_new(&given, "Policy")?;
    // The rules are checked here and not in the state machine, where servers of different versions could disagree about
    // them.
    Rules::parse(&rules)?;
    Ok(set(AclPolicyFields { id, name, description, rules, datacenters }, given.is_empty()))
}

pub fn role(role: Role) -> Result<AclSet<AclRoleDraft>, AclError> {
    let Role {
        id: given, name, description, policies, service_identities, node_identities, templated_policies, ..
    } = role;
    let id = id_or_new(&given, "Role")?;
    let grants = AclDraft {
        description,
        policies: references(policies, "policy")?,
        service_identities,
        node_identities,
        templated_policies,
    };
    Ok(set(AclRoleDraft { id, name, grants }, given.is_empty()))
}

pub fn binding_rule(rule: BindingRule) -> Result<AclSet<BindingRule>, AclError> {
    let is_new = rule.id.is_empty();
    Ok(set(BindingRule { id: id_or_new(&rule.id, "Binding Rule")?.to_string(), ..rule }, is_new))
}

fn set<T>(entry: T, is_new: bool) -> AclSet<T> {
    if is_new { AclSet::Create(entry) } else { AclSet::Update(entry) }
}

fn id_or_new(text: &str, kind: &'static str) -> Result<Uuid, AclError> {
    if text.is_empty() { Ok(Uuid::new_v4()) } else { id::parse(text, kind).map_err(|_| AclError::Id(kind)) }
}

/// Converts links to references. Consul: if a link has both an ID and a name, the ID is used.
fn references(links: Vec<Link>, kind: &'static str) -> Result<Vec<AclReference>, AclError> {
    let reference = |Link { id, name }| match id::parse(&id, &format!("acl {kind}")) {
        _ if id.is_empty() => Ok(AclReference::Name(name)),
        Ok(id) => Ok(AclReference::Id(id)),
        Err(cause) => Err(AclError::Link { kind, id, cause }),
    };
    links.into_iter().map(reference).collect()
}
