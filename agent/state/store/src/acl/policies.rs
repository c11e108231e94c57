//! Changes of policies.

use std::sync::Arc;

use uuid::Uuid;

use super::error::{AclError, Kind};
use super::{Acl, Change, validate};
use crate::command::{AclOutcome, MANAGEMENT_POLICY, READ_ONLY_POLICY};
use crate::log_position::LogPosition;
use crate::name::fold;
use crate::record::{AclPolicy, AclPolicyFields};

pub(super) const MANAGEMENT_NAME: &str = "global-management";
pub(super) const READ_ONLY_NAME: &str = "builtin/global-read-only";

/// The initial name of the built-in policy with this ID.
fn builtin_name(id: Uuid) -> Option<&'static str> {
    match id {
        MANAGEMENT_POLICY => Some(MANAGEMENT_NAME),
        READ_ONLY_POLICY => Some(READ_ONLY_NAME),
        _ => None,
    }
}

impl Acl {
    pub(super) fn create_policy(&mut self, at: LogPosition, fields: AclPolicyFields) -> Result<Change, AclError> {
        validate::name(Kind::Policy, &fields.name)?;
        if self.policy_names.contains_key(&*fold(&fields.name)) {
            return Err(AclError::CreateWithUsedName { kind: Kind::Policy, name: fields.name });
        }
        if self.policies.contains_key(&fields.id) {
            return Err(AclError::Exists { kind: Kind::Policy, id: fields.id });
        }
        Ok(self.store_policy(at, fields, at.index))
    }

    pub(super) fn update_policy(&mut self, at: LogPosition, fields: AclPolicyFields) -> Result<Change, AclError> {
        if builtin_name(fields.id) != Some(&fields.name) {
            validate::name(Kind::Policy, &fields.name)?;
        }
        let Some(old) = self.policies.get(&fields.id).cloned() else {
            return Err(AclError::NotFound { kind: Kind::Policy, id: fields.id });
        };
        if self.policy_names.get(&*fold(&fields.name)).is_some_and(|holder| *holder != fields.id) {
            return Err(AclError::RenameToUsedName { kind: Kind::Policy, name: fields.name });
        }
        if let Some(name) = builtin_name(fields.id) {
            if !fields.datacenters.is_empty() {
                return Err(AclError::ChangeBuiltinDatacenters(name));
            }
            if fields.rules != old.fields.rules {
                return Err(AclError::ChangeBuiltinRules(name));
            }
        }
        Ok(self.store_policy(at, fields, old.create_index))
    }

    pub(super) fn delete_policy(&mut self, id: Uuid) -> Result<Change, AclError> {
        if let Some(name) = builtin_name(id) {
            return Err(AclError::DeleteBuiltinPolicy(name));
        }
        Ok(self.remove_policy(&id).map_or(Change::None, |_| Change::Removed))
    }

    pub(super) fn store_policy(&mut self, at: LogPosition, fields: AclPolicyFields, create_index: u64) -> Change {
        if let Some(same) = self.policies.get(&fields.id).filter(|old| old.fields == fields) {
            return Change::Unchanged(AclOutcome::Policy(Arc::clone(same)));
        }
        let policy = Arc::new(AclPolicy { fields, create_index, modify_index: at.index });
        self.insert_policy(Arc::clone(&policy));
        Change::Stored(AclOutcome::Policy(policy))
    }

    pub(crate) fn insert_policy(&mut self, policy: Arc<AclPolicy>) {
        let id = policy.fields.id;
        self.remove_policy(&id);
        self.policy_names.insert(fold(&policy.fields.name).into(), id);
        self.policies.insert(id, policy);
    }

    pub(super) fn remove_policy(&mut self, id: &Uuid) -> Option<Arc<AclPolicy>> {
        let policy = self.policies.remove(id)?;
        self.policy_names.remove(&*fold(&policy.fields.name));
        Some(policy)
    }
}
