//! The dialogs of the tasks: their subjects, their words and their first jobs.

use shared_cluster::change_request::quoted;
use shared_cluster::member::is_up;
use shared_cluster::operation::Task;
use shared_events::Pool;
use shared_text::t;
use shared_values::key_value::name_error;

use super::{Dialog, node_agent_address, restore};
use crate::job::{InstanceAt, Job, KeyringStep};
use crate::model::Model;
use crate::model::instances::Instance;
use crate::model::panes::Pane;
use crate::model::rollout::{PlanError, RestartOptions, Rollout};

/// The title, the label of the text field if there is one, and the word on the button.
pub fn words(task: Task) -> (&'static str, Option<&'static str>, &'static str) {
    match task {
        Task::Restart => (t!("Rolling restart"), Some(t!("Command")), t!("Begin")),
        Task::Migrate => (t!("Migrate the servers"), None, t!("Begin")),
        Task::Snapshot => (t!("Save a snapshot"), Some(t!("File")), t!("Save")),
        Task::RotateKey => (t!("Rotate the gossip key"), None, t!("Begin")),
        Task::Deregister => (t!("Deregister"), None, t!("Deregister")),
        Task::CopyKeys => (t!("Copy"), Some(t!("To")), t!("Copy")),
        Task::MoveKeys => (t!("Move"), Some(t!("To")), t!("Move")),
        Task::ExportKeys => (t!("Export"), Some(t!("File")), t!("Save")),
        Task::Undo => (t!("Undo"), None, t!("Undo")),
        Task::RestoreKeys | Task::RestoreBefore | Task::RestoreFolder => (t!("Restore"), None, t!("Restore")),
        Task::EndSession => (t!("End the session"), None, t!("End")),
        Task::ExplainToken => (t!("Why is it refused?"), Some(t!("Permission")), t!("Explain")),
        Task::Datacenters => (t!("Datacenters"), Some(t!("Service")), t!("Ask")),
    }
}

/// The subject and the first text of the field, or why the selected row has no such task.
pub fn subject(model: &Model, task: Task) -> Result<(String, String), &'static str> {
    let time = model.now.to_string();
    let time = time.split('.').next().unwrap_or_default().replace(':', "-");
    let key = || model.keys.selected().map(str::to_owned).ok_or(t!("no key or folder is selected"));
    Ok(match task {
        Task::Restart => (String::new(), model.setup.preferences.restart.command.clone().unwrap_or_default()),
        Task::Snapshot => (String::new(), format!("snapshot-{time}Z.snap")),
        Task::Migrate | Task::RotateKey | Task::Datacenters => Default::default(),
        Task::Deregister if instances(model).is_empty() => {
            return Err(t!("no instance is selected: press tab for the instances"));
        }
        Task::Deregister if model.instances.service == "consul" => {
            return Err(t!("the leader registers this service for each server: make the server leave instead"));
        }
        Task::Deregister => (model.instances.service.clone(), String::new()),
        Task::CopyKeys | Task::MoveKeys => (key()?, key()?),
        Task::ExportKeys => (key()?, format!("keys-{time}Z.json")),
        Task::Undo => (model.keys.undo.as_ref().ok_or(t!("no key was changed here"))?.key.clone(), String::new()),
        // The preview names the keys.
        Task::RestoreKeys | Task::RestoreBefore | Task::RestoreFolder => {
            restore::origin(model, task).map(|_| Default::default())?
        }
        Task::EndSession => {
            (model.access.selected_session(model.pane()).ok_or(t!("no session is selected"))?.id.clone(), String::new())
        }
        Task::ExplainToken => (
            model.access.selected_token(model.pane()).ok_or(t!("no token is selected"))?.accessor.clone(),
            String::new(),
        ),
    })
}

/// The marked instances, or else the selected one.
pub fn instances(model: &Model) -> Vec<InstanceAt> {
    let instances = &model.instances;
    let marked = instances.rows().iter().filter(|row| instances.marked.contains(&row.key()));
    let selected = instances.selected().filter(|_| instances.marked.is_empty() && model.pane() == Pane::Instances);
    let at = |row: &Instance| {
        let lives = model.members.find(Pool::Lan, &row.node).is_some_and(|member| is_up(member.state.status));
        InstanceAt {
            node: row.node.clone(),
            id: row.id.clone(),
            agent: lives.then(|| node_agent_address(model, &row.node).0),
        }
    };
    marked.chain(selected).map(at).collect()
}

/// A restart that has stopped goes on with its remaining servers.
pub fn rollout(model: &Model, dialog: &Dialog) -> Result<Rollout, PlanError> {
    let remaining = model.task.as_ref().and_then(|run| run.rollout.as_ref()).map(Rollout::remaining);
    let command = Some(dialog.address.trim().to_owned()).filter(|command| !command.is_empty());
    Rollout::plan(model, &remaining.unwrap_or_default(), RestartOptions { command, ..model.setup.preferences.restart })
}

pub fn blocked_reason(model: &Model, dialog: &Dialog, task: Task) -> Option<String> {
    let from = dialog.subject.as_str();
    let text = dialog.address.trim();
    let reason = match task {
        Task::Restart => return rollout(model, dialog).err().map(|error| error.to_string()),
        Task::RestoreKeys | Task::RestoreBefore | Task::RestoreFolder => return model.keys.restore.blocked_reason(),
        Task::CopyKeys | Task::MoveKeys if text == from || from.ends_with('/') && text.starts_with(from) => {
            t!("give a name outside of the original")
        }
        Task::CopyKeys | Task::MoveKeys => {
            name_error(text.strip_suffix('/').filter(|_| from.ends_with('/')).unwrap_or(text))?
        }
        Task::Snapshot | Task::ExportKeys if text.is_empty() => t!("give the name of a file"),
        Task::ExplainToken if text.is_empty() => t!("type a permission such as key:write app/db, or paste the error"),
        _ => return None,
    };
    Some(reason.to_owned())
}

/// The job that a confirmed dialog begins with. A restart and a migration have none: they look at the cluster first.
pub fn first_job(model: &Model, dialog: &Dialog, task: Task) -> Option<Job> {
    let from = dialog.subject.clone();
    let text = dialog.address.trim().to_owned();
    Some(match task {
        Task::Restart | Task::Migrate => return None,
        Task::Snapshot => Job::Snapshot { file: text },
        Task::RotateKey => Job::Keyring(KeyringStep::Install),
        Task::Deregister => Job::Deregister(dialog.instances.clone()),
        Task::CopyKeys | Task::MoveKeys => {
            let to = if from.ends_with('/') && !text.ends_with('/') { text + "/" } else { text };
            Job::CopyKeys { from, to, removes: task == Task::MoveKeys }
        }
        Task::ExportKeys => Job::ExportKeys { from, file: text },
        Task::Undo => Job::Undo(model.keys.undo.clone()?),
        Task::RestoreKeys | Task::RestoreBefore | Task::RestoreFolder => {
            Job::Restore(Box::new(model.keys.restore.preview()?.clone()))
        }
        Task::EndSession => Job::EndSession { id: from },
        Task::ExplainToken => Job::ExplainToken { accessor: from, question: text },
        Task::Datacenters => Job::Datacenters { service: text },
    })
}

/// The shell command that does the same, if there is one.
pub fn shell(task: Task, program: &str, subject: &str, text: &str) -> Option<String> {
    let subject = quoted(subject);
    let text = quoted(text);
    Some(match task {
        Task::Restart if text == "''" => "console restart".to_owned(),
        Task::Restart => format!("console restart --exec {text}"),
        Task::Migrate => "console migrate".to_owned(),
        Task::Snapshot => format!("{program} snapshot save {text}"),
        Task::RotateKey => format!("{program} keyring -install NEW, -use NEW, -remove OLD"),
        Task::Deregister => format!("{program} services deregister -id=ID"),
        Task::ExportKeys => format!("{program} kv export {subject} >{text}"),
        Task::Datacenters => format!("console datacenters {text}").replace(" ''", ""),
        Task::ExplainToken => format!("console why {subject} {text}"),
        // The command depends on the preview.
        Task::RestoreKeys | Task::RestoreBefore | Task::RestoreFolder => return None,
        Task::CopyKeys | Task::MoveKeys | Task::Undo | Task::EndSession => return None,
    })
}
