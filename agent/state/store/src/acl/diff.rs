//! Finds the tokens, policies and roles that a command has changed. The comparison skips shared parts of the maps.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use shared_api::acl::{Policy, Role};
use shared_api::changes::{Action, Kind, Object};
use uuid::Uuid;

use super::Acl;
use crate::changes::{Changes, difference};
use crate::log_position::LogPosition;
use crate::record::{AclPolicy, AclRole, AclToken, spell};

type Table<T> = OrdMap<Uuid, Arc<T>>;

pub(super) struct Tables {
    policies: Table<AclPolicy>,
    roles: Table<AclRole>,
    tokens: Table<AclToken>,
}

impl Acl {
    pub(super) fn tables(&self) -> Tables {
        Tables { policies: self.policies.clone(), roles: self.roles.clone(), tokens: self.tokens.clone() }
    }

    pub(super) fn record_changes(&self, before: &Tables, at: LogPosition, changes: &mut Changes) {
        for (action, old, policy) in diff(&before.policies, &self.policies) {
            changes.record(at, Object::of_acl(Kind::Policy, policy.fields.id.to_string(), &policy.fields.name), action);
            changes.describe_update(old.and_then(|old| difference(&Policy::from(&**old), &Policy::from(&**policy))));
        }
        let of_api = |role: &Arc<AclRole>| Role::from(&self.role_row(role));
        for (action, old, role) in diff(&before.roles, &self.roles) {
            changes.record(at, Object::of_acl(Kind::Role, role.fields.id.to_string(), &role.fields.name), action);
            changes.describe_update(old.and_then(|old| difference(&of_api(old), &of_api(role))));
        }
        for (action, _, token) in diff(&before.tokens, &self.tokens) {
            let accessor = spell(token.fields.accessor, &token.fields.spelling);
            changes.record(at, Object::of_acl(Kind::Token, accessor, &token.fields.description), action);
        }
    }
}

/// The changed rows, each with its action, and for an update with its previous version.
fn diff<'a, T: PartialEq>(
    before: &'a Table<T>,
    after: &'a Table<T>,
) -> impl Iterator<Item = (Action, Option<&'a Arc<T>>, &'a Arc<T>)> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(_, row) => (Action::Created, None, row),
        DiffItem::Update { old: (_, old), new: (_, row) } => (Action::Updated, Some(old), row),
        DiffItem::Remove(_, row) => (Action::Deleted, None, row),
    })
}
