//! Sessions and the objects of access control.

pub mod actions;
pub mod auth_methods;
pub mod binding_rules;
mod grants;
pub mod locks;
pub mod policies;
pub mod roles;
pub mod sessions;
pub mod tokens;
pub(crate) mod view;

use crate::messages::{KindId, Screen};
use crate::model::kind::ObjectKind;
use crate::model::kind::resource::Resource;

/// The definition of a list on the Access screen.
const fn definition<R: Resource>(id: KindId, words: fn() -> &'static str) -> ObjectKind {
    let mut kind = ObjectKind::of_resource::<R>(id, Screen::Access, words);
    kind.pane.height = |model| view::height(model, R::kind());
    kind
}
