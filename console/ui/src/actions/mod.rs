//! The actions that a dialog confirms. Each is one type with its target, effect, confirmation, request, and the sign
//! that it is done. The dialog holds one action, and adds the focus, the datacenter and the guards against accidental
//! input.
//!
//! A new action needs a [`DialogAction`], a [`Definition`], and a line in each of the two tables here.

pub mod batch;
pub mod cluster;
mod confirmation;
mod distinct_part;
pub(crate) mod document;
pub mod forecast;
pub(crate) mod marks;
pub mod object;
pub(crate) mod own_agent;
pub(crate) mod progress;
mod refusal;
pub(crate) mod target;

use batch::Batch;
pub use confirmation::Confirmation;
pub(crate) use confirmation::Stakes;
use document::Document;
use forecast::Change;
pub(crate) use marks::Marks;
use own_agent::OwnAgent;
use progress::expire;
pub(crate) use refusal::Refusal;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::operation::{OperationKind, Task};

use crate::change_request::ProbedPort;
use crate::connection::Destination;
use crate::job::Job;
use crate::model::Model;
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::model::rollout::Rollout;
use crate::subjects::keys::plan::Application;
use crate::subjects::keys::state::Draft;
use crate::subjects::{access, instances, keys, members, raft};
use crate::text_field::TextField;
use crate::view::dialog::{Body, DialogView};

macro_rules! any_action {
    ($($variant:ident($action:ty),)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum AnyAction {
            $($variant($action),)*
        }

        impl AnyAction {
            pub(crate) fn get(&self) -> &dyn DialogAction {
                match self {
                    $(Self::$variant(action) => action,)*
                }
            }

            pub(crate) fn get_mut(&mut self) -> &mut dyn DialogAction {
                match self {
                    $(Self::$variant(action) => action,)*
                }
            }
        }

        $(impl From<$action> for AnyAction {
            fn from(action: $action) -> Self {
                Self::$variant(action)
            }
        })*

        $(impl From<$action> for Opening {
            fn from(action: $action) -> Self {
                Self::Dialog(Box::new(AnyAction::$variant(action)))
            }
        })*
    };
}

any_action! {
    Join(members::actions::join::Join),
    Leave(members::actions::leave::Leave),
    ForceLeave(members::actions::force_leave::ForceLeave),
    Prune(members::actions::prune::Prune),
    Maintain(members::actions::maintain::Maintain),
    LeaveBatch(Batch<members::actions::leave::Leave>),
    ForceLeaveBatch(Batch<members::actions::force_leave::ForceLeave>),
    PruneBatch(Batch<members::actions::prune::Prune>),
    MaintainBatch(Batch<members::actions::maintain::Maintain>),
    RemoveNode(members::actions::remove_node::RemoveNode),
    Transfer(raft::actions::transfer::Transfer),
    RemovePeer(raft::actions::remove_peer::RemovePeer),
    CreateKey(keys::actions::create::CreateKey),
    WriteKey(keys::actions::write::WriteKey),
    ChangeKeys(keys::actions::change::ChangeKeys),
    ExportKeys(keys::actions::export::ExportKeys),
    Deregister(instances::actions::deregister::Deregister),
    ExplainToken(access::actions::explain_token::ExplainToken),
    WriteToken(access::actions::write_token::WriteToken),
    WriteObject(object::write::WriteObject),
    DeleteObjects(object::delete::DeleteObjects),
    Restart(cluster::restart::Restart),
    Migrate(cluster::migrate::Migrate),
    Snapshot(cluster::snapshot::Snapshot),
    RestoreSnapshot(cluster::restore_snapshot::RestoreSnapshot),
    RotateKey(cluster::rotate_key::RotateKey),
    Datacenters(cluster::datacenters::Datacenters),
}

impl AnyAction {
    pub(crate) fn is_batch(&self) -> bool {
        matches!(self, Self::LeaveBatch(_) | Self::ForceLeaveBatch(_) | Self::PruneBatch(_) | Self::MaintainBatch(_))
    }
}

pub(crate) fn definition(kind: OperationKind) -> Definition {
    match kind {
        OperationKind::Join => members::actions::join::DEFINITION,
        OperationKind::Leave => members::actions::leave::DEFINITION,
        OperationKind::ForceLeave => members::actions::force_leave::DEFINITION,
        OperationKind::Prune => members::actions::prune::DEFINITION,
        OperationKind::Maintain => members::actions::maintain::DEFINITION,
        OperationKind::Transfer => raft::actions::transfer::DEFINITION,
        OperationKind::RemovePeer => raft::actions::remove_peer::DEFINITION,
        OperationKind::CreateKey => keys::actions::create::DEFINITION,
        OperationKind::WriteKey => keys::actions::write::DEFINITION,
        OperationKind::DeleteKey | OperationKind::Task(Task::DeleteKeys) => keys::actions::change::DELETE,
        OperationKind::Task(Task::CopyKeys) => keys::actions::change::COPY,
        OperationKind::Task(Task::MoveKeys) => keys::actions::change::MOVE,
        OperationKind::Task(Task::Import) => keys::actions::change::IMPORT,
        OperationKind::Task(Task::ExportKeys) => keys::actions::export::DEFINITION,
        OperationKind::Task(Task::Undo) => keys::actions::change::UNDO,
        OperationKind::Task(Task::RestoreKeys) => keys::actions::change::RESTORE,
        OperationKind::Task(Task::RestoreBefore) => keys::actions::change::RESTORE_BEFORE,
        OperationKind::Task(Task::RestoreFolder) => keys::actions::change::RESTORE_FOLDER,
        OperationKind::Task(Task::Deregister) => instances::actions::deregister::DEFINITION,
        OperationKind::Task(Task::EndSession) => object::delete::SESSION,
        OperationKind::Task(Task::ExplainToken) => access::actions::explain_token::DEFINITION,
        OperationKind::Task(Task::RemoveNode) => members::actions::remove_node::DEFINITION,
        OperationKind::Task(Task::CreatePolicy) => object::write::CREATE_POLICY,
        OperationKind::Task(Task::EditPolicy) => object::write::EDIT_POLICY,
        OperationKind::Task(Task::CreateToken) => access::actions::write_token::CREATE,
        OperationKind::Task(Task::CloneToken) => access::actions::write_token::CLONE,
        OperationKind::Task(Task::RotateToken) => access::actions::write_token::ROTATE,
        OperationKind::Task(Task::EditToken) => access::actions::write_token::EDIT,
        OperationKind::Task(Task::DeletePolicy) => object::delete::POLICY,
        OperationKind::Task(Task::DeleteToken) => object::delete::TOKEN,
        OperationKind::Task(Task::CreateObject) => object::write::CREATE,
        OperationKind::Task(Task::EditObject) => object::write::EDIT,
        OperationKind::Task(Task::DeleteObject) => object::delete::ANY,
        OperationKind::Task(Task::RestoreSnapshot) => cluster::restore_snapshot::DEFINITION,
        OperationKind::Task(Task::Restart) => cluster::restart::DEFINITION,
        OperationKind::Task(Task::Migrate) => cluster::migrate::DEFINITION,
        OperationKind::Task(Task::Snapshot) => cluster::snapshot::DEFINITION,
        OperationKind::Task(Task::RotateKey) => cluster::rotate_key::DEFINITION,
        OperationKind::Task(Task::Datacenters) => cluster::datacenters::DEFINITION,
    }
}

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
