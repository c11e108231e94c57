//! Changes of roles.

use std::sync::Arc;

use uuid::Uuid;

use super::error::{AclError, Kind};
use super::{Acl, Change, validate};
use crate::command::{AclDraft, AclOutcome, AclReference, AclRoleDraft};
use crate::log_position::LogPosition;
use crate::name::fold;
use crate::record::{AclGrants, AclRole, AclRoleFields, AclRoleRow};

impl Acl {
    pub(super) fn create_role(&mut self, at: LogPosition, draft: AclRoleDraft) -> Result<Change, AclError> {
        validate::name(Kind::Role, &draft.name)?;
        if self.role_names.contains_key(&*fold(&draft.name)) {
            return Err(AclError::CreateWithUsedName { kind: Kind::Role, name: draft.name });
        }
        if self.roles.contains_key(&draft.id) {
            return Err(AclError::Exists { kind: Kind::Role, id: draft.id });
        }
        self.store_role(at, draft, at.index)
    }

    pub(super) fn update_role(&mut self, at: LogPosition, draft: AclRoleDraft) -> Result<Change, AclError> {
        validate::name(Kind::Role, &draft.name)?;
        let Some(old) = self.roles.get(&draft.id) else {
            return Err(AclError::NotFound { kind: Kind::Role, id: draft.id });
        };
        if self.role_names.get(&*fold(&draft.name)).is_some_and(|holder| *holder != draft.id) {
            return Err(AclError::RenameToUsedName { kind: Kind::Role, name: draft.name });
        }
        let create_index = old.create_index;
        self.store_role(at, draft, create_index)
    }

    fn store_role(&mut self, at: LogPosition, draft: AclRoleDraft, create_index: u64) -> Result<Change, AclError> {
        let AclRoleDraft { id, name, grants } = draft;
        let description = grants.description.clone();
        let is_missing = |id: &Uuid| !self.policies.contains_key(id);
        if let Some(AclReference::Id(id)) =
            grants.policies.iter().find(|one| matches!(one, AclReference::Id(id) if is_missing(id)))
        {
            return Err(AclError::RoleLinksToUnknownPolicy(*id));
        }
        let policies = self.resolve_policies(&grants.policies)?;
        let grants = grant(grants, policies, Kind::Role, false)?;
        let fields = AclRoleFields { id, name, description, grants };
        if let Some(same) = self.roles.get(&fields.id).filter(|old| old.fields == fields) {
            return Ok(Change::Unchanged(AclOutcome::Role(self.role_row(same))));
        }
        let role = Arc::new(AclRole { fields, create_index, modify_index: at.index });
        self.insert_role(Arc::clone(&role));
        Ok(Change::Stored(AclOutcome::Role(self.role_row(&role))))
    }

    pub(super) fn role_row(&self, role: &Arc<AclRole>) -> AclRoleRow {
        AclRoleRow { role: Arc::clone(role), policies: self.policy_links(&role.fields.grants.policies) }
    }

    pub(crate) fn insert_role(&mut self, role: Arc<AclRole>) {
        let id = role.fields.id;
        self.remove_role(&id);
        self.role_names.insert(fold(&role.fields.name).into(), id);
        for policy in &role.fields.grants.policies {
            self.policy_roles.insert((*policy, id));
        }
        self.roles.insert(id, role);
    }

    pub(super) fn remove_role(&mut self, id: &Uuid) -> Option<Arc<AclRole>> {
        let role = self.roles.remove(id)?;
        self.role_names.remove(&*fold(&role.fields.name));
        for policy in &role.fields.grants.policies {
            self.policy_roles.remove(&(*policy, *id));
        }
        Some(role)
    }
}

/// Builds the grants of a token or role from its draft and the IDs of its policies. Validates its identities and
/// templated policies.
pub(super) fn grant(draft: AclDraft, policies: Vec<Uuid>, of: Kind, is_local: bool) -> Result<AclGrants, AclError> {
    let AclDraft { service_identities, node_identities, templated_policies, .. } = draft;
    Ok(AclGrants {
        policies,
        service_identities: validate::service_identities(service_identities, of, is_local)?,
        node_identities: validate::node_identities(node_identities, of)?,
        templated_policies: validate::templated_policies(templated_policies)?,
    })
}
