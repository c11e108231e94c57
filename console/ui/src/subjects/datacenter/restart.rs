//! Restarts the servers one by one. [`Rollout`] decides the steps, also for `console restart`.

use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::service_impact::Disruption;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes};
use crate::model::dialog::Field;
use crate::model::rollout::{PlanError, RestartOptions, Rollout};
use crate::text::text_field::TextField;

const COMMAND: Field = Field::Text("command");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |_, _| Some("console restart --exec COMMAND".to_owned()),
    logs_steps: true,
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Rolling restart"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Restart {
    /// The shell command that restarts one server. If it is empty, the operator restarts the servers by hand.
    command: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let command = model.setup.preferences.restart.command.clone().unwrap_or_default();
    Ok(Restart { command: TextField::long(command) }.into())
}

impl DialogAction for Restart {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Restart)
    }

    fn button(&self) -> &'static str {
        t!("Begin")
    }

    fn fields(&self) -> Vec<Field> {
        vec![COMMAND]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.command)
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.rollout(model).err().map(|error| error.to_string())
    }

    fn change(&self, model: &Model) -> Option<Change> {
        let servers = self.rollout(model).ok()?.remaining();
        Some(Change::Disrupt(servers.into_iter().map(Disruption::NodeRestart).collect()))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named("restart")
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let fields = vec![view.field(t!("Command"), &self.command, COMMAND)];
        let rollout = match self.rollout(view.model()) {
            Ok(rollout) => rollout,
            Err(error) => {
                return Body { effects: vec![marked(Mark::Failed, error.to_string())], fields, ..Body::default() };
            }
        };
        let effects = rollout.trust_warning().map(|text| marked(Mark::Warning, text)).into_iter().collect();
        let evidence = notes(&rollout).iter().flat_map(|text| view.marked(Mark::Quiet, text)).collect();
        Body { effects, fields, evidence, ..Body::default() }
    }

    fn command(&self, model: &Model) -> Option<String> {
        let command = self.command.value();
        let exec = if command.is_empty() { String::new() } else { format!("--exec {}", quoted(command)) };
        Some(model.cluster.shell().verb("restart", &exec))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        self.rollout(model).ok().map(Plan::Restart)
    }
}

impl Restart {
    /// Plans the rolling restart. One that has stopped earlier goes on with its remaining servers.
    fn rollout(&self, model: &Model) -> Result<Rollout, PlanError> {
        let remaining = model.activity.task.as_ref().and_then(|run| run.rollout.as_ref()).map(Rollout::remaining);
        let command = Some(self.command.value().to_owned()).filter(|command| !command.is_empty());
        Rollout::plan(
            model,
            &remaining.unwrap_or_default(),
            RestartOptions { command, ..model.setup.preferences.restart },
        )
    }
}

fn notes(rollout: &Rollout) -> [String; 3] {
    let order = t!(
        "In this order, each once the quorum has a spare voter: {servers}",
        servers = rollout.remaining().join(", ")
    );
    let how = match rollout.options.command {
        Some(_) => t!("The command runs here for each server, without a terminal."),
        None => t!("Without a command, you restart each server by hand when asked."),
    };
    let example = format!("{} ssh {{node}} sudo systemctl restart consul", t!("For example:"));
    [order, how.to_owned(), example]
}
