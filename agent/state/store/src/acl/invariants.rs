//! Asserts that the indexes of the ACL tables agree with their rows.

use std::sync::Arc;

use super::{Acl, hash};
use crate::name::fold;

impl Acl {
    pub(crate) fn assert_invariants(&self) {
        let mut rebuilt = Self::default();
        self.roles.values().for_each(|role| rebuilt.insert_role(Arc::clone(role)));
        self.tokens.values().for_each(|token| rebuilt.insert_token(Arc::clone(token)));
        assert_eq!(self.policy_roles, rebuilt.policy_roles, "the index of roles by policy differs from the roles");
        assert_eq!(self.policy_tokens, rebuilt.policy_tokens, "the index of tokens by policy differs from the tokens");
        assert_eq!(self.role_tokens, rebuilt.role_tokens, "the index of tokens by role differs from the tokens");
        assert_eq!(self.method_tokens, rebuilt.method_tokens, "the index of logins differs from the tokens");
        assert_eq!(self.expiring, rebuilt.expiring, "the index of expirations differs from the tokens");
        for (name, id) in &self.policy_names {
            let actual = self.policies.get(id).map(|policy| fold(&policy.fields.name));
            assert_eq!(actual.as_deref(), Some(&**name), "the index of policy names is wrong about {id}");
        }
        for (name, id) in &self.role_names {
            let actual = self.roles.get(id).map(|role| fold(&role.fields.name));
            assert_eq!(actual.as_deref(), Some(&**name), "the index of role names is wrong about {id}");
        }
        for (secret, id) in &self.by_secret {
            let actual = self.tokens.get(id).map(|token| hash(&token.fields.secret));
            assert!(actual == Some(*secret), "the index of secrets is wrong about {id}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the index of secrets is wrong")]
    fn the_secret_of_a_deleted_token_breaks_an_invariant() {
        let mut acl = Acl::default();
        acl.insert_token(Arc::default());
        acl.tokens.clear();
        acl.assert_invariants();
    }
}
