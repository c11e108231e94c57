//! Creates, edits and deletes the objects of any kind that is [`Writable`].

pub mod delete;
mod policy;
pub mod write;

use console_plan::document::ObjectType;
use shared_cluster::dependents::AclObject;

use crate::keymap::{Binding, TABLE, Valid};
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::{Refusal, Title};
use crate::model::kind::ObjectKind;
use crate::model::kind::writable::Writable;

/// The ACL object to read dependents for, if an object of this type can have any.
pub fn acl_object(object: ObjectType, id: &str) -> Option<AclObject> {
    let id = id.to_owned();
    Some(match object {
        ObjectType::Token => AclObject::Token(id),
        ObjectType::Policy => AclObject::Policy(id),
        ObjectType::Role => AclObject::Role(id),
        ObjectType::AuthMethod => AclObject::AuthMethod(id),
        _ => return None,
    })
}

/// Fails for the anonymous token and for the policies that the servers create.
pub(crate) fn check_not_built_in(target: &Named) -> Result<(), Refusal> {
    // Consul reserves the IDs with this prefix for built-in objects.
    let is_built_in = target.id.starts_with("00000000-0000-0000-0000-0000000000");
    if is_built_in { Err(Refusal::BuiltIn(target.label.clone())) } else { Ok(()) }
}

/// The focused kind if it is writable, or else the first writable kind on its screen.
fn kind_in_focus(model: &Model) -> &'static ObjectKind {
    let focused = model.focused();
    let mut kinds = std::iter::once(focused).chain(ObjectKind::on(model.place.screen));
    kinds.find(|kind| kind.writable.is_some()).unwrap_or(focused)
}

fn writable(kind: &ObjectKind) -> Result<Writable, Refusal> {
    kind.writable.ok_or(Refusal::NotWritable)
}

/// Whether the kind in focus has an action of its own for this key, which takes precedence.
fn has_own_action(model: &Model, key: &str) -> bool {
    let kind = kind_in_focus(model);
    let is_own = |binding: &Binding| matches!(binding.valid, Valid::Change(_, keys) if kind.actions.contains(&keys));
    TABLE.iter().any(|binding| binding.keys == key && is_own(binding))
}

/// A title that names the object's type, such as `role ops`, for an action whose name does not tell the type.
fn typed_title(object: ObjectType, label: &str) -> Title {
    Title { target: format!("{} {label}", object.word()).trim_end().to_owned(), rest: String::new() }
}
