//! Gives up an operation whose effect does not show in the cluster.

use shared_cluster::mark::Mark;
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::rows::node::status_word;

use crate::model::Model;
use crate::model::operation::Operation;

/// Time after which an accepted operation without visible effect is given up. The slowest change takes a HashiCorp
/// agent some seconds.
pub(crate) const FOLLOW_US: u64 = 60_000_000;

/// Gives up the operation after [`FOLLOW_US`]. `has_seat` means that its subject should have left the Raft
/// configuration, and has not.
pub(crate) fn expire(model: &Model, operation: &mut Operation, has_seat: bool) {
    let now = model.cluster.now;
    if now.micros_since(operation.started) < FOLLOW_US {
        return;
    }
    let status =
        model.cluster.members.find(Pool::Lan, &operation.subject).map(|member| status_word(member.state.status));
    let asked = asked(operation);
    let name = &operation.subject;
    let text = match status {
        None => t!("no effect within a minute: {asked}, but {name} is not listed", asked, name),
        Some(status) if has_seat => t!(
            "no effect within a minute: {asked}, but {name} is {status} and still in the Raft configuration",
            asked,
            name,
            status
        ),
        Some(status) => t!("no effect within a minute: {asked}, but {name} is {status}", asked, name, status),
    };
    operation.end(now, Mark::Warning, text);
}

/// Says whether the operation's request got a successful response, for the message that the operation had no effect.
pub(crate) fn asked(operation: &Operation) -> &'static str {
    if operation.accepted.is_some() { t!("the request succeeded") } else { t!("there was no response") }
}
