//! The maintenance mode dialog: which node or service instance it changes, whether that is in maintenance mode, and why
//! a change is impossible.

use shared_cluster::member::status_word;
use shared_cluster::operation::OperationKind;
use shared_events::Pool;
use shared_text::t;

use super::{Dialog, selected_member};
use crate::model::Model;
use crate::model::panes::Pane;

/// A service instance of the selected node.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ServiceInstance {
    pub id: String,
    pub name: String,
}

/// Node of the selected row, and the service instance if the row shows one.
pub fn target(model: &Model) -> Option<(String, Option<ServiceInstance>)> {
    match model.pane() {
        Pane::Instances => {
            let row = model.instances.selected()?;
            Some((
                row.node.clone(),
                Some(ServiceInstance { id: row.id.clone(), name: model.instances.service.clone() }),
            ))
        }
        Pane::Checks => {
            let check = model.checks.selected()?;
            let service = ServiceInstance { id: check.service_id.clone(), name: check.service.clone() };
            Some((check.node.clone(), Some(service).filter(|service| !service.id.is_empty())))
        }
        _ => selected_member(model).map(|node| (node, None)),
    }
}

/// Why maintenance mode is unavailable for this node, if it is.
pub fn unavailable_reason(model: &Model, node: &str) -> Option<String> {
    match model.members.find(Pool::Lan, node).map(|member| member.state.status) {
        Some(status) if OperationKind::Maintain.applies_to(status) => None,
        Some(status) => {
            let word = status_word(status);
            Some(t!("{node} is {word}: maintenance mode needs its running agent", node, word))
        }
        None => Some(t!("{node} is not a member: it has no agent that can set maintenance mode", node)),
    }
}

/// The service instance that the request names; `None` for the whole node.
pub fn scope(dialog: &Dialog) -> Option<&ServiceInstance> {
    dialog.service.as_ref().filter(|_| !dialog.is_whole_node)
}

/// Whether the selected scope is in maintenance mode now.
pub fn is_on(model: &Model, dialog: &Dialog) -> bool {
    model.checks.is_in_maintenance(&dialog.subject, scope(dialog).map(|service| service.id.as_str()))
}

/// Why the open dialog cannot send its request now.
pub fn blocked_reason(model: &Model, dialog: &Dialog) -> Option<String> {
    let what = scope(dialog).map_or(dialog.subject.as_str(), |service| &service.name);
    match (dialog.enables, is_on(model, dialog)) {
        (true, true) => Some(t!("{what} is already in maintenance", what)),
        (false, false) => Some(t!("{what} is no longer in maintenance", what)),
        _ => None,
    }
}
