//! The actions that a dialog confirms. Each is one type with its target, effect, confirmation, request, and the sign
//! that it is done. The dialog holds one action, and adds the focus, the datacenter and the guards against accidental
//! input.
//!
//! A new action needs a [`DialogAction`], a [`Definition`], and a line in both tables of `subjects::actions`.

mod confirmation;
pub(crate) mod dialog_view;
mod distinct_part;
pub(crate) mod document;
pub mod forecast;
pub(crate) mod marks;
pub(crate) mod own_agent;
pub(crate) mod progress;
mod refusal;
mod snapshot_forecast;

use document::Document;
use own_agent::OwnAgent;
use progress::expire;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::operation::OperationKind;

use self::dialog_view::{Body, DialogView};
use crate::cluster::keys::Draft;
use crate::cluster::keys::application::Application;
use crate::messages::change_request::ProbedPort;
use crate::messages::connection::Destination;
use crate::messages::forecast::Change;
use crate::messages::job::Job;
use crate::model::Model;
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::model::rollout::Rollout;
use crate::subjects::actions::{AnyAction, definition};
use crate::text::text_field::TextField;

pub use confirmation::Confirmation;
pub(crate) use confirmation::Stakes;
pub(crate) use marks::Marks;
pub(crate) use refusal::Refusal;

/// The facts about an action that do not depend on its target.
pub(crate) struct Definition {
    pub(crate) name: fn() -> &'static str,
    /// Opens the action for the marked or selected rows, or tells why they have no target for it.
    pub(crate) open: fn(&Model) -> Result<Opening, Refusal>,
    pub(crate) marks: Marks,
    /// Decides whether the footer lists the action's key. Without this function, it is listed whenever `open` would
    /// succeed.
    pub(crate) offered_if: Option<fn(&Model) -> bool>,
    /// Whether the action is refused on a connection through `?dc=`, where the addresses of members may mean other
    /// hosts.
    pub(crate) needs_local_agent: bool,
    /// Builds the equivalent shell command that the palette shows, from the name of the program and the argument that
    /// the operator has typed.
    pub(crate) usage: fn(&str, Option<&str>) -> Option<String>,
    /// Whether the steps of the action's task enter the event log. That log is part of the history, which must have no
    /// names of keys and no ACL rules.
    pub(crate) logs_steps: bool,
}

impl Definition {
    pub(crate) const fn new(name: fn() -> &'static str, open: fn(&Model) -> Result<Opening, Refusal>) -> Self {
        Self {
            name,
            open,
            marks: Marks::REFUSED,
            offered_if: None,
            needs_local_agent: false,
            usage: |_, _| None,
            logs_steps: false,
        }
    }

    pub(crate) fn is_offered(&self, model: &Model) -> bool {
        self.offered_if.map_or_else(|| (self.open)(model).is_ok(), |applies| applies(model))
    }

    /// Opens the action, if the agent in use and the marks permit it.
    pub(crate) fn try_open(&self, model: &Model) -> Result<Opening, Refusal> {
        let agent = model.cluster.agent().ok_or(Refusal::NoCluster)?;
        if agent.is_remote() && self.needs_local_agent {
            return Err(Refusal::OtherDatacenter);
        }
        self.marks.check(model)?;
        (self.open)(model)
    }
}

/// The first thing that the key of an action shows.
pub(crate) enum Opening {
    Dialog(Box<AnyAction>),
    /// The dialog opens the editor as soon as its document is known.
    Document(Box<AnyAction>),
    Editor(Draft),
}

/// The title of a dialog, after the name of the action. Only `target` is ever shortened.
#[derive(Default)]
pub(crate) struct Title {
    pub(crate) target: String,
    pub(crate) rest: String,
}

/// The work of a confirmed action.
pub(crate) enum Plan {
    /// Sends these requests. Each is tracked as an operation until [`DialogAction::follow`] ends it.
    Send(Delivery),
    /// Runs these actions in order. Each sends its request once the previous action has had its effect.
    Sequence(Vec<AnyAction>),
    /// A task that begins with this job.
    Run(Job),
    /// Like [`Self::Run`], with the action that is offered when the task has succeeded.
    RunAndOffer(Job, Box<AnyAction>),
    /// A task that applies a plan of keys.
    Apply(Application),
    Restart(Rollout),
    Migrate,
    Editor(Draft),
}

pub(crate) struct Delivery {
    pub(crate) to: Destination,
    /// The node whose own agent must receive the requests, or `None` if any agent will do.
    pub(crate) node: Option<String>,
    pub(crate) requests: Vec<ChangeRequest>,
}

impl Plan {
    /// One request to the agent in use.
    pub(crate) fn request(model: &Model, request: ChangeRequest) -> Self {
        let to = Destination { agent: model.cluster.active, address: None };
        Self::Send(Delivery { to, node: None, requests: vec![request] })
    }
}

/// An action with its target. The methods are in the order of its life: input, effect, request, result.
pub(crate) trait DialogAction {
    fn kind(&self) -> OperationKind;

    /// The name of the target; empty if that is the cluster.
    fn subject(&self) -> &str {
        ""
    }

    fn title(&self, _model: &Model) -> Title {
        Title { target: self.subject().to_owned(), rest: String::new() }
    }

    fn button(&self) -> &'static str {
        (definition(self.kind()).name)()
    }

    /// The action's input fields in tab order, with [`Field::Edit`] last if it has a [`Self::document`]. The buttons
    /// follow them.
    fn fields(&self) -> Vec<Field> {
        Vec::new()
    }

    fn first_focus(&self) -> Field {
        self.fields().first().copied().filter(|field| field.is_text()).unwrap_or(Field::Cancel)
    }

    /// The content of one of the action's text fields.
    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        None
    }

    /// Selects the next option of the action's choice field, or toggles its checkbox.
    fn next_choice(&mut self, _model: &Model) {}

    /// The text for the editor, once it is known.
    fn document(&self, _model: &Model) -> Option<Document> {
        None
    }

    /// Takes the text from the editor.
    fn set_document(&mut self, _model: &mut Model, _text: String) {}

    /// The agents that must receive the action's requests. The dialog finds them, and stays locked until it has.
    fn own_agents(&self) -> Vec<&OwnAgent> {
        Vec::new()
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        Vec::new()
    }

    /// The entered addresses whose ports the dialog probes whenever they change.
    fn probe(&self) -> Vec<String> {
        Vec::new()
    }

    fn set_probed_ports(&mut self, _ports: Vec<ProbedPort>) {}

    /// Whether the action applies to several rows. Their commands would fill the dialog, so it only offers to copy them.
    fn has_several_targets(&self) -> bool {
        false
    }

    /// Whether the input names a valid target.
    fn has_target(&self) -> bool {
        true
    }

    /// Updates the action from the cluster or from its forecast, before each frame. Returns whether the question of the
    /// dialog has changed.
    fn refresh(&mut self, _model: &Model) -> bool {
        false
    }

    /// Why the action cannot be carried out now, if it cannot.
    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        None
    }

    /// The change whose forecast the dialog reads and shows. A single key confirms the action only if the forecast is
    /// known and harmless.
    fn change(&self, _model: &Model) -> Option<Change> {
        None
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(self.subject())
    }

    fn body(&self, view: &DialogView<'_>) -> Body;

    /// The shell command that has the same effect as the action.
    fn command(&self, model: &Model) -> Option<String> {
        let Plan::Send(delivery) = self.plan(model)? else { return None };
        delivery.requests.first()?.shell(model.cluster.shell())
    }

    /// The action that the dialog advises to take first. `ctrl-t` opens it instead.
    fn advised(&self) -> Option<AnyAction> {
        None
    }

    /// The work that carries out the action; `None` if something that it needs is missing.
    fn plan(&self, model: &Model) -> Option<Plan>;

    /// Called when the action is confirmed, to note the state with which its result is compared.
    fn begin(&mut self, _model: &mut Model) {}

    /// Ends the operation of a request when the cluster shows its effect. A task ends with its last job instead.
    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        expire(model, operation, false);
    }
}

/// The time as part of a file's name.
pub(crate) fn file_time(model: &Model) -> String {
    let time = model.cluster.now.to_string();
    time.split('.').next().unwrap_or_default().replace(':', "-")
}
