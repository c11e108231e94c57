//! Changes of auth methods and binding rules, and the tokens of logins.

use std::sync::Arc;

use imbl::OrdSet;
use shared_api::login::{AuthMethod, BindingRule};
use shared_go::duration::from_nanos;
use uuid::Uuid;

use super::error::{AclError, Kind};
use super::tokens::LIFETIME_MIN;
use super::{Acl, Change, validate};
use crate::command::{AclOutcome, LoginCommand};
use crate::log_position::LogPosition;
use crate::name::{fold, is_same};
use crate::record::AclToken;

/// The limit per auth method. Nomad logs in for each instance of a service, and a large cluster has 170,000.
pub(super) const LOGIN_TOKENS_MAX: usize = if cfg!(test) { 3 } else { 500_000 };

impl Acl {
    pub(super) fn apply_login(&mut self, at: LogPosition, command: LoginCommand) -> Result<Change, AclError> {
        match command {
            LoginCommand::SetMethod(method) => self.set_method(at, method),
            LoginCommand::DeleteMethod { name } => Ok(self.delete_method(&name, |_| true)),
            LoginCommand::DeleteMethodInSecondary { name } => {
                Ok(self.delete_method(&name, |token| token.fields.is_local))
            }
            LoginCommand::CreateRule(rule) => self.store_rule(at, rule, at.index),
            LoginCommand::UpdateRule(rule) => {
                let id = id_of(&rule);
                let old = self.rules.get(&id).ok_or(AclError::NotFound { kind: Kind::BindingRule, id })?;
                if !is_same(&old.auth_method, &rule.auth_method) {
                    return Err(AclError::ChangeMethodOfRule);
                }
                self.store_rule(at, rule, old.create_index)
            }
            LoginCommand::DeleteRule { id } => Ok(self.rules.remove(&id).map_or(Change::None, |_| Change::Removed)),
            LoginCommand::CreateToken { method, index, draft } => {
                if self.methods.get(&*fold(&method)).is_none_or(|method| method.modify_index != index) {
                    return Err(AclError::MethodChanged(method));
                }
                if self.method_tokens.get(&*fold(&method)).map_or(0, OrdSet::len) >= LOGIN_TOKENS_MAX {
                    return Err(AclError::TooManyLogins(method));
                }
                self.create_token(at, draft, method)
            }
            LoginCommand::Logout { secret } => {
                let token = self.with_secret(&secret).filter(|token| !token.fields.auth_method.is_empty());
                token.map(|token| token.fields.accessor).map_or(Ok(Change::None), |id| self.delete_token(id))
            }
        }
    }

    fn set_method(&mut self, at: LogPosition, method: AuthMethod) -> Result<Change, AclError> {
        validate::name(Kind::AuthMethod, &method.name)?;
        let old = self.methods.get(&*fold(&method.name));
        if old.is_some_and(|old| old.kind != method.kind) {
            return Err(AclError::ChangeMethodType);
        }
        let ttl = from_nanos(method.max_token_ttl);
        if method.max_token_ttl != 0 && ttl < LIFETIME_MIN {
            return Err(AclError::MethodTtlTooShort(ttl));
        }
        if !["", "local", "global"].contains(&&*method.token_locality) {
            return Err(AclError::TokenLocality);
        }
        let create_index = old.map_or(at.index, |old| old.create_index);
        let method = Arc::new(AuthMethod { create_index, modify_index: at.index, ..method });
        self.insert_method(Arc::clone(&method));
        Ok(Change::Stored(AclOutcome::AuthMethod(method)))
    }

    fn delete_method(&mut self, name: &str, is_its_token: fn(&AclToken) -> bool) -> Change {
        if self.methods.remove(&*fold(name)).is_none() {
            return Change::None;
        }
        self.rules =
            std::mem::take(&mut self.rules).into_iter().filter(|(_, it)| !is_same(&it.auth_method, name)).collect();
        for accessor in self.method_tokens.get(&*fold(name)).cloned().unwrap_or_default() {
            if self.tokens.get(&accessor).is_some_and(|token| is_its_token(token)) {
                self.remove_token(&accessor);
            }
        }
        Change::Removed
    }

    fn store_rule(&mut self, at: LogPosition, rule: BindingRule, create_index: u64) -> Result<Change, AclError> {
        if !self.methods.contains_key(&*fold(&rule.auth_method)) {
            return Err(AclError::MethodChanged(rule.auth_method));
        }
        let rule = Arc::new(BindingRule { create_index, modify_index: at.index, ..rule });
        self.insert_rule(Arc::clone(&rule));
        Ok(Change::Stored(AclOutcome::BindingRule(rule)))
    }

    pub(crate) fn insert_method(&mut self, method: Arc<AuthMethod>) {
        self.methods.insert(fold(&method.name).into(), method);
    }

    pub(crate) fn insert_rule(&mut self, rule: Arc<BindingRule>) {
        self.rules.insert(id_of(&rule), rule);
    }

    /// Adds the auth methods of an archive with their binding rules. A method is skipped if one with its name was
    /// created since the restore.
    pub(super) fn adopt_logins(&mut self, mut methods: Vec<AuthMethod>, mut rules: Vec<BindingRule>) {
        methods.retain(|method| !self.methods.contains_key(&*fold(&method.name)));
        rules.retain(|rule| methods.iter().any(|method| is_same(&method.name, &rule.auth_method)));
        methods.into_iter().for_each(|method| self.insert_method(Arc::new(method)));
        rules.into_iter().for_each(|rule| self.insert_rule(Arc::new(rule)));
    }
}

fn id_of(rule: &BindingRule) -> Uuid {
    Uuid::try_parse(&rule.id).unwrap_or_default()
}
