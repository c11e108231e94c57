//! Changes of tokens: by request, by expiration, and the first ones of a cluster.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::error::{AclError, Kind};
use super::policies::{MANAGEMENT_NAME, READ_ONLY_NAME};
use super::roles::grant;
use super::{Acl, Change, hash};
use crate::command::{
    ANONYMOUS_TOKEN, AclBuiltin, AclOutcome, AclTokenDraft, AdoptedAcl, MANAGEMENT_POLICY, READ_ONLY_POLICY,
};
use crate::log_position::LogPosition;
use crate::name::fold;
use crate::record::{AclGrants, AclPolicyFields, AclToken, AclTokenFields, AclTokenRow, Secret};

/// The least time until a new token expires.
pub(super) const LIFETIME_MIN: Duration = Duration::from_secs(60);

/// The IDs of built-in policies and tokens begin with this.
pub(super) const RESERVED: &str = "00000000-0000-0000-0000-0000000000";

/// The rules of the policy `global-management`. Consul 1.21 adds `mesh` and `peering`.
const MANAGEMENT_RULES: &str = r#"
acl = "write"
agent_prefix "" {
	policy = "write"
}
event_prefix "" {
	policy = "write"
}
key_prefix "" {
	policy = "write"
}
keyring = "write"
node_prefix "" {
	policy = "write"
}
operator = "write"
query_prefix "" {
	policy = "write"
}
service_prefix "" {
	policy = "write"
	intentions = "write"
}
session_prefix "" {
	policy = "write"
}"#;

impl Acl {
    /// Creates a token. `auth_method` is empty unless a login creates it.
    pub(super) fn create_token(
        &mut self,
        at: LogPosition,
        draft: AclTokenDraft,
        auth_method: String,
    ) -> Result<Change, AclError> {
        let accessor = draft.accessor.to_string();
        for (field, id) in [("AccessorID", &*accessor), ("SecretID", draft.secret.as_str())] {
            match Uuid::try_parse(id) {
                Ok(_) if self.is_used(id) => return Err(AclError::UsedTokenId { field }),
                Ok(_) if id.starts_with(RESERVED) => return Err(AclError::ReservedTokenId),
                Ok(_) if id.len() == accessor.len() => {}
                _ => return Err(AclError::InvalidTokenId { field }),
            }
        }
        let now = draft.now.unwrap_or(at.time);
        let expires_at = expiration(now, &draft)?;
        let fields = self.token_fields(draft, now, expires_at, auth_method)?;
        Ok(self.store_token(at, fields, at.index))
    }

    pub(super) fn update_token(&mut self, at: LogPosition, mut draft: AclTokenDraft) -> Result<Change, AclError> {
        let accessor = draft.accessor;
        let old = self.tokens.get(&accessor).filter(|old| !is_expired(old, draft.now.unwrap_or(at.time))).cloned();
        let Some(old) = old else { return Err(AclError::TokenNotFound(accessor)) };
        if draft.secret.as_str().is_empty() {
            draft.secret = old.fields.secret.clone();
        } else if draft.secret != old.fields.secret {
            return Err(AclError::ChangeSecret);
        }
        // An empty name keeps the old one, so that callers that do not know token names cannot remove one.
        if draft.name.is_empty() {
            draft.name.clone_from(&old.fields.name);
        }
        if draft.is_local != old.fields.is_local {
            return Err(AclError::ChangeLocality(accessor));
        }
        if draft.ttl != 0 || draft.expires_at.is_some() && draft.expires_at != old.fields.expires_at {
            return Err(AclError::ChangeExpiration(accessor));
        }
        let fields =
            self.token_fields(draft, old.fields.create_time, old.fields.expires_at, old.fields.auth_method.clone())?;
        Ok(self.store_token(at, fields, old.create_index))
    }

    pub(super) fn delete_token(&mut self, accessor: Uuid) -> Result<Change, AclError> {
        if accessor == ANONYMOUS_TOKEN {
            return Err(AclError::DeleteAnonymousToken);
        }
        Ok(self.remove_token(&accessor).map_or(Change::None, |_| Change::Removed))
    }

    pub(super) fn expire_tokens(&mut self, at: LogPosition, accessors: &[Uuid]) -> Change {
        let expired =
            accessors.iter().filter(|id| self.tokens.get(*id).is_some_and(|token| is_expired(token, at.time)));
        let expired: Vec<Uuid> = expired.copied().collect();
        for accessor in &expired {
            self.remove_token(accessor);
        }
        if expired.is_empty() { Change::None } else { Change::Removed }
    }

    pub(super) fn bootstrap(
        &mut self,
        at: LogPosition,
        accessor: Uuid,
        secret: Secret,
        reset_index: u64,
    ) -> Result<Change, AclError> {
        if !self.policies.contains_key(&MANAGEMENT_POLICY) {
            return Err(AclError::BootstrapTooEarly);
        }
        if self.bootstrap_index != reset_index {
            return Ok(Change::Unchanged(AclOutcome::Bootstrapped { reset_index: self.bootstrap_index }));
        }
        if self.is_used(&accessor.to_string()) || self.is_used(secret.as_str()) {
            return Err(AclError::UsedBootstrapId);
        }
        self.bootstrap_index = at.index;
        let fields = management_token(accessor, secret, "Bootstrap Token (Global Management)", at.time);
        Ok(self.store_token(at, fields, at.index))
    }

    pub(super) fn add_builtin(&mut self, at: LogPosition, builtin: AclBuiltin) -> Result<Change, AclError> {
        match builtin {
            AclBuiltin::ManagementPolicy if self.policies.contains_key(&MANAGEMENT_POLICY) => Ok(Change::None),
            AclBuiltin::ManagementPolicy => {
                let fields = AclPolicyFields {
                    id: MANAGEMENT_POLICY,
                    name: MANAGEMENT_NAME.to_owned(),
                    description: "Builtin Policy that grants unlimited access".to_owned(),
                    rules: MANAGEMENT_RULES.to_owned(),
                    datacenters: Vec::new(),
                };
                self.create_policy(at, fields)
            }
            AclBuiltin::ReadOnlyPolicy if self.policies.contains_key(&READ_ONLY_POLICY) => Ok(Change::None),
            AclBuiltin::ReadOnlyPolicy => {
                let fields = AclPolicyFields {
                    id: READ_ONLY_POLICY,
                    name: READ_ONLY_NAME.to_owned(),
                    description: "Builtin Policy that grants unlimited read-only access to all components".to_owned(),
                    rules: MANAGEMENT_RULES.replace("write", "read"),
                    datacenters: Vec::new(),
                };
                Ok(self.store_policy(at, fields, at.index))
            }
            AclBuiltin::AnonymousToken if self.tokens.contains_key(&ANONYMOUS_TOKEN) => Ok(Change::None),
            AclBuiltin::AnonymousToken => {
                let fields = AclTokenFields {
                    accessor: ANONYMOUS_TOKEN,
                    secret: "anonymous".into(),
                    description: "Anonymous Token".to_owned(),
                    create_time: at.time,
                    ..AclTokenFields::default()
                };
                Ok(self.store_token(at, fields, at.index))
            }
            AclBuiltin::MasterToken { accessor, secret } => {
                if self.tokens.contains_key(&accessor) || self.by_secret.contains_key(&hash(&secret)) {
                    return Ok(Change::None);
                }
                if self.bootstrap_index == 0 {
                    self.bootstrap_index = at.index;
                }
                let fields = management_token(accessor, secret, "Master Token", at.time);
                Ok(self.store_token(at, fields, at.index))
            }
        }
    }

    /// Adds the ACL entries of a restored archive. An entry is skipped if one with the same ID, name or secret was
    /// created since the restore.
    pub(super) fn adopt(&mut self, adopted: AdoptedAcl) -> Change {
        for policy in adopted.policies {
            let is_named = self.policy_names.contains_key(&*fold(&policy.fields.name));
            if !is_named && !self.policies.contains_key(&policy.fields.id) {
                self.insert_policy(Arc::new(policy));
            }
        }
        for role in adopted.roles {
            let is_named = self.role_names.contains_key(&*fold(&role.fields.name));
            if !is_named && !self.roles.contains_key(&role.fields.id) {
                self.insert_role(Arc::new(role));
            }
        }
        for token in adopted.tokens {
            let fields = &token.fields;
            if !self.tokens.contains_key(&fields.accessor) && !self.by_secret.contains_key(&hash(&fields.secret)) {
                self.insert_token(Arc::new(token));
            }
        }
        self.adopt_logins(adopted.auth_methods, adopted.binding_rules);
        self.bootstrap_index = self.bootstrap_index.max(adopted.bootstrap_index);
        Change::Removed
    }

    fn token_fields(
        &self,
        draft: AclTokenDraft,
        create_time: i64,
        expires_at: Option<i64>,
        auth_method: String,
    ) -> Result<AclTokenFields, AclError> {
        let AclTokenDraft { accessor, spelling, secret, grants, roles, is_local, name, .. } = draft;
        let description = grants.description.clone();
        let policies = self.resolve_policies(&grants.policies)?;
        let roles = self.resolve_roles(&roles)?;
        let grants = grant(grants, policies, Kind::Token, is_local)?;
        Ok(AclTokenFields {
            accessor,
            spelling,
            secret,
            description,
            grants,
            roles,
            is_local,
            create_time,
            expires_at,
            auth_method,
            name,
        })
    }

    fn store_token(&mut self, at: LogPosition, fields: AclTokenFields, create_index: u64) -> Change {
        if let Some(same) = self.tokens.get(&fields.accessor).filter(|old| old.fields == fields) {
            return Change::Unchanged(AclOutcome::Token(self.token_row(same)));
        }
        let token = Arc::new(AclToken { fields, create_index, modify_index: at.index });
        self.insert_token(Arc::clone(&token));
        Change::Stored(AclOutcome::Token(self.token_row(&token)))
    }

    pub(super) fn token_row(&self, token: &Arc<AclToken>) -> AclTokenRow {
        AclTokenRow {
            token: Arc::clone(token),
            policies: self.policy_links(&token.fields.grants.policies),
            roles: self.role_links(&token.fields.roles),
        }
    }

    pub(crate) fn insert_token(&mut self, token: Arc<AclToken>) {
        let id = token.fields.accessor;
        self.remove_token(&id);
        self.by_secret.insert(hash(&token.fields.secret), id);
        for policy in &token.fields.grants.policies {
            self.policy_tokens.insert((*policy, id));
        }
        for role in &token.fields.roles {
            self.role_tokens.insert((*role, id));
        }
        if let Some(at) = token.fields.expires_at {
            self.expiring.insert((at, id));
        }
        if !token.fields.auth_method.is_empty() {
            self.method_tokens.entry(fold(&token.fields.auth_method).into()).or_default().insert(id);
        }
        self.tokens.insert(id, token);
    }

    pub(super) fn remove_token(&mut self, id: &Uuid) -> Option<Arc<AclToken>> {
        let token = self.tokens.remove(id)?;
        self.by_secret.remove(&hash(&token.fields.secret));
        for policy in &token.fields.grants.policies {
            self.policy_tokens.remove(&(*policy, *id));
        }
        for role in &token.fields.roles {
            self.role_tokens.remove(&(*role, *id));
        }
        if let Some(at) = token.fields.expires_at {
            self.expiring.remove(&(at, *id));
        }
        let method = fold(&token.fields.auth_method);
        if let Some(others) = self.method_tokens.get_mut(&*method) {
            others.remove(id);
            if others.is_empty() {
                self.method_tokens.remove(&*method);
            }
        }
        Some(token)
    }
}

fn is_expired(token: &AclToken, now: i64) -> bool {
    token.fields.expires_at.is_some_and(|at| at <= now)
}

fn management_token(accessor: Uuid, secret: Secret, description: &str, create_time: i64) -> AclTokenFields {
    let grants = AclGrants { policies: vec![MANAGEMENT_POLICY], ..AclGrants::default() };
    let description = description.to_owned();
    AclTokenFields { accessor, secret, description, grants, create_time, ..AclTokenFields::default() }
}

/// The expiration time of a new token.
fn expiration(now: i64, draft: &AclTokenDraft) -> Result<Option<i64>, AclError> {
    if draft.ttl < 0 {
        return Err(AclError::NegativeTtl(Duration::from_nanos(draft.ttl.unsigned_abs())));
    }
    let at = match (draft.ttl, draft.expires_at) {
        (0, None) => return Ok(None),
        (0, Some(at)) => at,
        (_, Some(_)) => return Err(AclError::TtlAndExpiration),
        (ttl, None) => now.saturating_add(ttl / 1_000),
    };
    let Ok(lifetime) = u64::try_from(at.saturating_sub(now)).map(Duration::from_micros) else {
        return Err(AclError::ExpirationInThePast);
    };
    if lifetime < LIFETIME_MIN {
        return Err(AclError::LifetimeTooShort(lifetime));
    }
    Ok(Some(at))
}
