//! Applies the ACL rows that were replicated from the primary datacenter. They get the indexes of this datacenter's
//! log.

use std::sync::Arc;

use super::{Acl, Change, hash};
use crate::command::{ANONYMOUS_TOKEN, Replicated};
use crate::name::fold;
use crate::record::{AclPolicy, AclRole, AclToken};

impl Acl {
    /// Replaces the policies, roles and global tokens of these restored tables by those from before the restore. Does
    /// nothing if there was no replicated copy yet, or if the archive is from another primary, which shows in the
    /// creation time of the anonymous token.
    pub(crate) fn keep_replicated(&mut self, before: &Self) {
        let origin = |acl: &Self| acl.tokens.get(&ANONYMOUS_TOKEN).map(|token| token.fields.create_time);
        let Some(copied) = origin(before) else { return };
        if origin(self).is_some_and(|restored| restored != copied) {
            return;
        }
        let restored = std::mem::replace(self, before.clone());
        self.methods = restored.methods;
        self.rules = restored.rules;
        for token in before.tokens.values().filter(|token| token.fields.is_local) {
            self.remove_token(&token.fields.accessor);
        }
        for token in restored.tokens.values().filter(|token| token.fields.is_local) {
            let is_taken =
                self.tokens.contains_key(&token.fields.accessor) || self.with_secret(&token.fields.secret).is_some();
            if !is_taken {
                self.insert_token(Arc::clone(token));
            }
        }
    }

    /// Applies rows from the primary datacenter. An old row that has the name or the secret of a new one is removed,
    /// since the primary must have changed or deleted it too.
    pub(super) fn replicate(&mut self, index: u64, rows: Replicated) -> Change {
        let mut is_changed = false;
        match rows {
            Replicated::Policies(rows) => {
                for fields in rows {
                    let old = self.policies.get(&fields.id).cloned();
                    if old.as_ref().is_none_or(|old| old.fields != fields) {
                        if let Some(id) = self.policy_names.get(&*fold(&fields.name)).copied() {
                            self.remove_policy(&id);
                        }
                        let create_index = old.map_or(index, |old| old.create_index);
                        self.insert_policy(Arc::new(AclPolicy { fields, create_index, modify_index: index }));
                        is_changed = true;
                    }
                }
            }
            Replicated::Roles(rows) => {
                for fields in rows {
                    let old = self.roles.get(&fields.id).cloned();
                    if old.as_ref().is_none_or(|old| old.fields != fields) {
                        if let Some(id) = self.role_names.get(&*fold(&fields.name)).copied() {
                            self.remove_role(&id);
                        }
                        let create_index = old.map_or(index, |old| old.create_index);
                        self.insert_role(Arc::new(AclRole { fields, create_index, modify_index: index }));
                        is_changed = true;
                    }
                }
            }
            Replicated::Tokens(rows) => {
                for fields in rows {
                    let old = self.tokens.get(&fields.accessor).cloned();
                    if old.as_ref().is_none_or(|old| old.fields != fields) {
                        if let Some(id) = self.by_secret.get(&hash(&fields.secret)).copied() {
                            self.remove_token(&id);
                        }
                        let create_index = old.map_or(index, |old| old.create_index);
                        // A replicated token counts as an ACL bootstrap. Otherwise anybody could bootstrap the ACLs of
                        // this datacenter once it becomes the primary.
                        self.bootstrap_index = if self.bootstrap_index == 0 { index } else { self.bootstrap_index };
                        self.insert_token(Arc::new(AclToken { fields, create_index, modify_index: index }));
                        is_changed = true;
                    }
                }
            }
            Replicated::RemovedPolicies(ids) => {
                is_changed = ids.iter().filter_map(|id| self.remove_policy(id)).count() > 0
            }
            Replicated::RemovedRoles(ids) => is_changed = ids.iter().filter_map(|id| self.remove_role(id)).count() > 0,
            Replicated::RemovedTokens(ids) => {
                is_changed = ids.iter().filter_map(|id| self.remove_token(id)).count() > 0
            }
        }
        if is_changed { Change::Removed } else { Change::None }
    }
}
