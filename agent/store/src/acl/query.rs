//! Answers of the queries that administer access control.

use uuid::Uuid;

use super::{Acl, related};
use crate::name::fold;
use crate::query::{AclQuery, Answer};
use crate::record::{AclRoleRow, AclTokenRow};

impl Acl {
    pub(crate) fn query(&self, query: &AclQuery) -> Answer {
        let token = |id: Uuid| self.tokens.get(&id).map(|token| self.token_row(token));
        match query {
            AclQuery::Tokens { policy, role } => Answer::AclTokens(self.token_rows(*policy, *role)),
            AclQuery::Token { accessor } => Answer::AclTokens(token(*accessor).into_iter().collect()),
            AclQuery::TokenWithSecret { secret } => {
                let found = self.with_secret(secret).map(|token| self.token_row(token));
                Answer::AclTokens(found.into_iter().collect())
            }
            AclQuery::ExpiringTokens { until } => {
                let expiring = self.expiring.iter().take_while(|(at, _)| at <= until);
                Answer::AclTokens(expiring.filter_map(|(_, id)| token(*id)).collect())
            }
            AclQuery::Policies => Answer::AclPolicies(self.policies.values().cloned().collect()),
            AclQuery::Policy { id } => Answer::AclPolicies(self.policies.get(id).cloned().into_iter().collect()),
            AclQuery::PolicyNamed { name } => {
                let found = self.policy_names.get(&*fold(name)).and_then(|id| self.policies.get(id));
                Answer::AclPolicies(found.cloned().into_iter().collect())
            }
            AclQuery::Roles { policy } => Answer::AclRoles(self.role_rows(*policy)),
            AclQuery::Role { id } => {
                Answer::AclRoles(self.roles.get(id).map(|role| self.role_row(role)).into_iter().collect())
            }
            AclQuery::RoleNamed { name } => {
                let found = self.role_names.get(&*fold(name)).and_then(|id| self.roles.get(id));
                Answer::AclRoles(found.map(|role| self.role_row(role)).into_iter().collect())
            }
        }
    }

    fn token_rows(&self, policy: Option<Uuid>, role: Option<Uuid>) -> Vec<AclTokenRow> {
        let with = |pairs, id| related(pairs, id).filter_map(|id| self.tokens.get(&id));
        match (policy, role) {
            (None, None) => self.tokens.values().map(|token| self.token_row(token)).collect(),
            (Some(policy), None) => with(&self.policy_tokens, policy).map(|token| self.token_row(token)).collect(),
            (policy, Some(role)) => {
                let tokens = with(&self.role_tokens, role);
                let has_policy = |id: Uuid| policy.is_none_or(|policy| self.policy_tokens.contains(&(policy, id)));
                tokens.filter(|token| has_policy(token.fields.accessor)).map(|token| self.token_row(token)).collect()
            }
        }
    }

    fn role_rows(&self, policy: Option<Uuid>) -> Vec<AclRoleRow> {
        match policy {
            None => self.roles.values().map(|role| self.role_row(role)).collect(),
            Some(policy) => {
                let roles = related(&self.policy_roles, policy).filter_map(|id| self.roles.get(&id));
                roles.map(|role| self.role_row(role)).collect()
            }
        }
    }
}
