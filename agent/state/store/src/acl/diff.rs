//! Finds the tokens, policies and roles that a command has changed. The comparison skips shared parts of the maps.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use shared_api::changes::{Action, Kind, Object};
use uuid::Uuid;

use super::Acl;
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

    pub(super) fn changed_since(&self, before: &Tables) -> impl Iterator<Item = (Object, Action)> {
        let policies = diff(&before.policies, &self.policies, |AclPolicy { fields, .. }| {
            Object::of_acl(Kind::Policy, fields.id.to_string(), &fields.name)
        });
        let roles = diff(&before.roles, &self.roles, |AclRole { fields, .. }| {
            Object::of_acl(Kind::Role, fields.id.to_string(), &fields.name)
        });
        let tokens = diff(&before.tokens, &self.tokens, |AclToken { fields, .. }| {
            Object::of_acl(Kind::Token, spell(fields.accessor, &fields.spelling), &fields.description)
        });
        policies.chain(roles).chain(tokens)
    }
}

fn diff<T: PartialEq>(
    before: &Table<T>,
    after: &Table<T>,
    object: fn(&T) -> Object,
) -> impl Iterator<Item = (Object, Action)> {
    before.diff(after).map(move |item| match item {
        DiffItem::Add(_, row) => (object(row), Action::Created),
        DiffItem::Update { new: (_, row), .. } => (object(row), Action::Updated),
        DiffItem::Remove(_, row) => (object(row), Action::Deleted),
    })
}
