//! Progress of a change of maintenance mode.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_text::{format, t};

use super::FOLLOW_US;
use crate::model::Model;
use crate::model::operation::Operation;

/// The operation ends when the maintenance check appears in the catalog or disappears from it.
pub(super) fn follow(model: &Model, operation: &mut Operation) {
    let ChangeRequest::Maintain { service, enable, .. } = &operation.request else { return };
    let now = model.now;
    let node = operation.subject.clone();
    let enable = *enable;
    let what = service.as_ref().map_or(node.clone(), |service| t!("{service} on {node}", service, node));
    let is_on = model.checks.is_in_maintenance(&node, service.as_deref());
    let waited = now.micros_since(operation.started);
    if is_on == enable {
        let after = format::millis(waited / 1_000);
        let text = if enable {
            t!("{what} is in maintenance: DNS no longer returns it, after {after}", what, after)
        } else {
            t!("{what} is out of maintenance, after {after}", what, after)
        };
        return operation.end(now, Mark::Good, text);
    }
    if waited > FOLLOW_US {
        let asked = super::asked(operation);
        let text = if enable {
            t!("no effect within a minute: {asked}, but {what} is not in maintenance", asked, what)
        } else {
            t!("no effect within a minute: {asked}, but {what} is still in maintenance", asked, what)
        };
        operation.end(now, Mark::Warning, text);
    }
}
