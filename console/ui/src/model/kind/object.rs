//! Where an object is: its list, its node, and the links that have led to it.

use serde::Serialize;

use super::ObjectKind;
use crate::messages::object::{ObjectRef, RowId};
use crate::model::Model;

/// A link that was followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    pub from: ObjectRef,
    pub to: ObjectRef,
    /// The name of `from` in the trail of followed links.
    pub label: String,
    /// Whether the link was followed from the details of `from`, instead of from its list.
    pub is_from_details: bool,
}

/// The target of a link, which is selected as soon as its row has arrived. No other row is selected in the meantime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub target: ObjectRef,
    pub opens_details: bool,
}

impl ObjectKind {
    /// The object with this key.
    pub(crate) fn object(&'static self, key: impl Serialize) -> ObjectRef {
        ObjectRef { id: Some(RowId::new(key)), ..self.whole_list() }
    }

    pub(crate) fn whole_list(&'static self) -> ObjectRef {
        ObjectRef { kind: self.id, scope: String::new(), id: None }
    }

    /// The object on the selected row.
    pub fn selected(&'static self, model: &Model) -> ObjectRef {
        let id = self.list.and_then(|list| list.selected_id(model));
        ObjectRef { kind: self.id, scope: (self.scope.name)(model).to_owned(), id }
    }

    /// The node of the selected row.
    pub(crate) fn node(&self, model: &Model) -> Option<String> {
        (self.location)(model).map(|location| location.node)
    }
}

/// The part of a kind's objects that is listed: a folder, a pool, the instances of one service.
#[derive(Clone, Copy)]
pub(crate) struct Scope {
    pub(crate) name: fn(&Model) -> &str,
    /// Lists the part with this name.
    pub(crate) open: fn(&mut Model, &str),
    /// Whether the client is keeping the rows current. It is false while they are left over from the last time that
    /// their screen was open.
    pub(crate) is_watched: fn(&Model) -> bool,
}

impl Scope {
    pub(crate) const WHOLE: Self = Self::new(|_| "", |_, _| {});

    pub(crate) const fn new(name: fn(&Model) -> &str, open: fn(&mut Model, &str)) -> Self {
        Self { name, open, is_watched: |_| true }
    }
}

/// A node, or a service instance on it.
pub(crate) struct Location {
    pub(crate) node: String,
    pub(crate) instance: Option<ServiceInstance>,
}

impl Location {
    pub(crate) fn of_node(node: &str) -> Option<Self> {
        (!node.is_empty()).then(|| Self { node: node.to_owned(), instance: None })
    }

    /// The location of an instance, or of the node alone if `id` is empty.
    pub(crate) fn of_instance(node: &str, id: &str, service: &str) -> Option<Self> {
        let instance = (!id.is_empty()).then(|| ServiceInstance { id: id.to_owned(), name: service.to_owned() });
        Some(Self { instance, ..Self::of_node(node)? })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ServiceInstance {
    pub(crate) id: String,
    pub(crate) name: String,
}
