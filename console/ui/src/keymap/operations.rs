//! The keys and commands that open dialogs, and those of the demo.

use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use super::commands::{Command, Run, name, takes};
use super::table::c;
use super::{Binding, Group, Valid};
use crate::messages::{Action, DemoAction};
use crate::model::Model;
use crate::model::kind::key_set::KeySet;

pub(super) const OPERATIONS: &[Binding] = &[
    Binding {
        keys: "J",
        presses: &[c('J', Action::OpenDialog(OperationKind::Join))],
        help: "join another agent",
        footer: Some("join"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Join, KeySet::Nodes),
    },
    Binding {
        keys: "L",
        presses: &[c('L', Action::OpenDialog(OperationKind::Leave))],
        help: "make the node leave and stop its agent",
        footer: Some("leave"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Leave, KeySet::Nodes),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::ForceLeave))],
        help: "force-leave a failed member",
        footer: Some("force-leave"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::ForceLeave, KeySet::Nodes),
    },
    Binding {
        keys: "P",
        presses: &[c('P', Action::OpenDialog(OperationKind::Prune))],
        help: "remove a left or failed member from the list",
        footer: Some("prune"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Prune, KeySet::Nodes),
    },
    Binding {
        keys: "T",
        presses: &[c('T', Action::OpenDialog(OperationKind::Transfer))],
        help: "transfer the leadership",
        footer: Some("transfer"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Transfer, KeySet::Nodes),
    },
    Binding {
        keys: "R",
        presses: &[c('R', Action::OpenDialog(OperationKind::RemovePeer))],
        help: "remove a server from Raft",
        footer: Some("remove peer"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::RemovePeer, KeySet::Nodes),
    },
    Binding {
        keys: "e",
        presses: &[c('e', Action::OpenDialog(OperationKind::WriteKey))],
        help: "edit the value in $EDITOR",
        footer: Some("edit"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::WriteKey, KeySet::KeyValues),
    },
    Binding {
        keys: "E",
        presses: &[c('E', Action::OpenDialog(OperationKind::CreateKey))],
        help: "new key",
        footer: Some("new"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::CreateKey, KeySet::KeyValues),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::DeleteKey))],
        help: "delete the key or folder",
        footer: Some("delete"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::DeleteKey, KeySet::KeyValues),
    },
    Binding {
        keys: "U",
        presses: &[c('U', Action::OpenDialog(OperationKind::Task(Task::Undo)))],
        help: "undo your last change of a key",
        footer: Some("undo"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::Undo), KeySet::Undo),
    },
    Binding {
        keys: "C",
        presses: &[c('C', Action::OpenDialog(OperationKind::Task(Task::CopyKeys)))],
        help: "copy the key or folder",
        footer: None,
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::CopyKeys), KeySet::KeyValues),
    },
    Binding {
        keys: "V",
        presses: &[c('V', Action::OpenDialog(OperationKind::Task(Task::MoveKeys)))],
        help: "move the key or folder",
        footer: None,
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::MoveKeys), KeySet::KeyValues),
    },
    Binding {
        keys: "O",
        presses: &[c('O', Action::OpenDialog(OperationKind::Task(Task::ExportKeys)))],
        help: "save the key or folder with its values",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::KeyValues),
    },
    Binding {
        keys: "m *",
        presses: &[c('m', Action::Mark), c('*', Action::MarkAll)],
        help: "mark the row for the next action, mark all shown rows",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::Filter),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::DeleteFound)))],
        help: "delete the marked or selected objects",
        footer: Some("delete"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::DeleteFound), KeySet::Found),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::Deregister)))],
        help: "deregister the marked or selected instances",
        footer: Some("deregister"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::Deregister), KeySet::Instances),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::EndSession)))],
        help: "end the session",
        footer: Some("end session"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::EndSession), KeySet::Sessions),
    },
    Binding {
        keys: "P",
        presses: &[c('P', Action::OpenDialog(OperationKind::Task(Task::RemoveNode)))],
        help: "deregister a node that has no agent",
        footer: Some("remove node"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RemoveNode), KeySet::CatalogNodes),
    },
    Binding {
        keys: "E",
        presses: &[c('E', Action::OpenDialog(OperationKind::Task(Task::CreateToken)))],
        help: "new token",
        footer: Some("new"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::CreateToken), KeySet::Tokens),
    },
    Binding {
        keys: "e",
        presses: &[c('e', Action::OpenDialog(OperationKind::Task(Task::EditToken)))],
        help: "edit the token",
        footer: Some("edit"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::EditToken), KeySet::Tokens),
    },
    Binding {
        keys: "C",
        presses: &[c('C', Action::OpenDialog(OperationKind::Task(Task::CloneToken)))],
        help: "clone the token",
        footer: None,
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::CloneToken), KeySet::Tokens),
    },
    Binding {
        keys: "R",
        presses: &[c('R', Action::OpenDialog(OperationKind::Task(Task::RotateToken)))],
        help: "rotate the token",
        footer: Some("rotate"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RotateToken), KeySet::Tokens),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::DeleteToken)))],
        help: "delete the token",
        footer: Some("delete"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::DeleteToken), KeySet::Tokens),
    },
    Binding {
        keys: "E",
        presses: &[c('E', Action::OpenDialog(OperationKind::Task(Task::CreatePolicy)))],
        help: "new policy",
        footer: Some("new"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::CreatePolicy), KeySet::Policies),
    },
    Binding {
        keys: "e",
        presses: &[c('e', Action::OpenDialog(OperationKind::Task(Task::EditPolicy)))],
        help: "edit the policy in $EDITOR",
        footer: Some("edit"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::EditPolicy), KeySet::Policies),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::DeletePolicy)))],
        help: "delete the policy",
        footer: Some("delete"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::DeletePolicy), KeySet::Policies),
    },
    // The following three generic bindings come after those that a kind has of its own, which take precedence.
    Binding {
        keys: "E",
        presses: &[c('E', Action::OpenDialog(OperationKind::Task(Task::CreateObject)))],
        help: "new object in $EDITOR",
        footer: Some("new"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::CreateObject), KeySet::Objects),
    },
    Binding {
        keys: "e",
        presses: &[c('e', Action::OpenDialog(OperationKind::Task(Task::EditObject)))],
        help: "edit the object in $EDITOR",
        footer: Some("edit"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::EditObject), KeySet::Objects),
    },
    Binding {
        keys: "X",
        presses: &[c('X', Action::OpenDialog(OperationKind::Task(Task::DeleteObject)))],
        help: "delete the object",
        footer: Some("delete"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::DeleteObject), KeySet::Objects),
    },
    Binding {
        keys: "W",
        presses: &[c('W', Action::OpenDialog(OperationKind::Task(Task::ExplainToken)))],
        help: "why the token is refused",
        footer: Some("why refused"),
        group: Group::View,
        valid: Valid::Reading(KeySet::Tokens),
    },
    Binding {
        keys: "M",
        presses: &[c('M', Action::OpenDialog(OperationKind::Maintain))],
        help: "maintenance on or off",
        footer: Some("maintenance"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Maintain, KeySet::Maintenance),
    },
    Binding {
        keys: "K",
        presses: &[c('K', Action::Demo(DemoAction::Kill))],
        help: "kill the process",
        footer: Some("kill"),
        group: Group::Demo,
        valid: Valid::Demo,
    },
    Binding {
        keys: "H",
        presses: &[c('H', Action::Demo(DemoAction::Pause))],
        help: "pause or resume the process",
        footer: Some("pause"),
        group: Group::Demo,
        valid: Valid::Demo,
    },
    Binding {
        keys: "B",
        presses: &[c('B', Action::Demo(DemoAction::Start))],
        help: "restart the process",
        footer: Some("start"),
        group: Group::Demo,
        valid: Valid::Demo,
    },
    Binding {
        keys: "C",
        presses: &[c('C', Action::Demo(DemoAction::Isolate))],
        help: "isolate from the network, or reconnect",
        footer: Some("isolate"),
        group: Group::Demo,
        valid: Valid::Demo,
    },
    Binding {
        keys: "R",
        presses: &[c('R', Action::OpenDialog(OperationKind::Task(Task::RestoreKeys)))],
        help: "restore the state of this row",
        footer: Some("restore"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RestoreKeys), KeySet::Restore),
    },
    Binding {
        keys: "U",
        presses: &[c('U', Action::OpenDialog(OperationKind::Task(Task::RestoreBefore)))],
        help: "restore the state before this write",
        footer: Some("undo"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RestoreBefore), KeySet::Versions),
    },
    Binding {
        keys: "F",
        presses: &[c('F', Action::OpenDialog(OperationKind::Task(Task::RestoreFolder)))],
        help: "restore the folder to before this write",
        footer: None,
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RestoreFolder), KeySet::Versions),
    },
    Binding {
        keys: "W",
        presses: &[c('W', Action::OpenDialog(OperationKind::Task(Task::RestoreSnapshot)))],
        help: "restore the whole backup",
        footer: Some("restore all"),
        group: Group::Change,
        valid: Valid::Change(OperationKind::Task(Task::RestoreSnapshot), KeySet::Backup),
    },
];

/// The palette's commands for the tasks that are too rare to have a key.
pub(super) fn without_keys(model: &Model) -> impl Iterator<Item = Command> {
    let tasks = [
        (Task::Restart, t!("restart or upgrade the servers one by one")),
        (Task::Migrate, t!("migrate the servers from Consul to Quorate, or back")),
        (Task::Snapshot, t!("save a snapshot and verify it")),
        (Task::Import, t!("import keys from a `kv export` file")),
        (Task::RestoreSnapshot, t!("restore a snapshot, which replaces all state")),
        (Task::RotateKey, t!("rotate the gossip key, step by step")),
        (Task::Datacenters, t!("show all datacenters, and find a service in them")),
    ];
    let works = |(task, _): &(Task, &str)| {
        model.playhead.is_none() && (matches!(task, Task::Snapshot | Task::Datacenters) || !model.setup.read_only)
    };
    tasks.into_iter().filter(works).map(|(task, help)| {
        let action = Action::OpenDialog(OperationKind::Task(task));
        let name = name(action);
        let help = help.to_owned();
        Command { name, run: Run::Action(action), takes: takes(action), argument: None, help, key: String::new() }
    })
}
