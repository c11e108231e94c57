//! Reads of access control. Lists are ordered by ID, and auth methods by name.

use std::sync::Arc;

use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use super::related;
use crate::Store;
use crate::name::{fold, is_same};
use crate::record::{AclIdentity, AclPolicy, AclRoleRow, AclTokenRow, Secret};

impl Store {
    /// The token with this secret, and what it may do in the datacenter.
    pub fn acl_identity(&self, secret: &Secret, datacenter: &str) -> Option<Arc<AclIdentity>> {
        self.acl.identity(secret, datacenter).map(Arc::new)
    }

    pub fn acl_token(&self, accessor: Uuid) -> Option<AclTokenRow> {
        self.acl.tokens.get(&accessor).map(|token| self.acl.token_row(token))
    }

    pub fn acl_token_with_secret(&self, secret: &Secret) -> Option<AclTokenRow> {
        self.acl.with_secret(secret).map(|token| self.acl.token_row(token))
    }

    /// The tokens that link to this policy and this role. `None` matches any.
    pub fn acl_tokens(&self, policy: Option<Uuid>, role: Option<Uuid>) -> Vec<AclTokenRow> {
        let acl = &self.acl;
        match (policy, role) {
            (None, None) => acl.tokens.values().map(|token| acl.token_row(token)).collect(),
            (Some(policy), None) => related(&acl.policy_tokens, policy).filter_map(|id| self.acl_token(id)).collect(),
            (policy, Some(role)) => {
                let has_policy = |id: &Uuid| policy.is_none_or(|policy| acl.policy_tokens.contains(&(policy, *id)));
                related(&acl.role_tokens, role).filter(has_policy).filter_map(|id| self.acl_token(id)).collect()
            }
        }
    }

    /// The tokens of the logins by an auth method.
    pub fn login_tokens(&self, method: &str) -> Vec<AclTokenRow> {
        let accessors = self.acl.method_tokens.get(&*fold(method)).into_iter().flatten();
        accessors.filter_map(|id| self.acl_token(*id)).collect()
    }

    pub fn auth_method(&self, name: &str) -> Option<Arc<AuthMethod>> {
        self.acl.methods.get(&*fold(name)).cloned()
    }

    pub fn auth_methods(&self) -> Vec<Arc<AuthMethod>> {
        self.acl.methods.values().cloned().collect()
    }

    pub fn binding_rule(&self, id: Uuid) -> Option<Arc<BindingRule>> {
        self.acl.rules.get(&id).cloned()
    }

    /// The binding rules of an auth method, or of all methods if its name is empty.
    pub fn binding_rules(&self, method: &str) -> Vec<Arc<BindingRule>> {
        self.acl
            .rules
            .values()
            .filter(|rule| method.is_empty() || is_same(&rule.auth_method, method))
            .cloned()
            .collect()
    }

    /// The tokens that expire at or before `until`, a time in microseconds, ordered by their expiration time.
    pub fn expiring_acl_tokens(&self, until: i64) -> Vec<AclTokenRow> {
        let expiring = self.acl.expiring.iter().take_while(|(at, _)| *at <= until);
        expiring.filter_map(|(_, id)| self.acl_token(*id)).collect()
    }

    pub fn acl_policy(&self, id: Uuid) -> Option<Arc<AclPolicy>> {
        self.acl.policies.get(&id).cloned()
    }

    pub fn acl_policy_named(&self, name: &str) -> Option<Arc<AclPolicy>> {
        self.acl_policy(*self.acl.policy_names.get(&*fold(name))?)
    }

    pub fn acl_policies(&self) -> Vec<Arc<AclPolicy>> {
        self.acl.policies.values().cloned().collect()
    }

    pub fn acl_role(&self, id: Uuid) -> Option<AclRoleRow> {
        self.acl.roles.get(&id).map(|role| self.acl.role_row(role))
    }

    pub fn acl_role_named(&self, name: &str) -> Option<AclRoleRow> {
        self.acl_role(*self.acl.role_names.get(&*fold(name))?)
    }

    /// The roles that link to this policy, or all roles for `None`.
    pub fn acl_roles(&self, policy: Option<Uuid>) -> Vec<AclRoleRow> {
        match policy {
            None => self.acl.roles.values().map(|role| self.acl.role_row(role)).collect(),
            Some(policy) => related(&self.acl.policy_roles, policy).filter_map(|id| self.acl_role(id)).collect(),
        }
    }
}
