//! Creates or changes an object: its text goes through the editor, and the dialog shows the diff.
//!
//! Stored secrets never get here. The client hides them when it reads the object, and puts them back when it writes.

use console_plan::document::{Fields, ObjectType, secrets, template, text, text_of};
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use super::policy::{self, Input};
use super::{check_not_built_in, has_own_action, kind_in_focus, typed_title, writable};
use crate::messages::forecast::{Change, Forecast, Version};
use crate::messages::job::{Job, ObjectWrite};
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::document::{self, Document};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::dialog::Field;
use crate::model::kind::ObjectKind;
use crate::model::kind::writable::Writable;
use crate::subjects::access::policies::POLICIES;
use crate::subjects::members::actions::remove_node::check_ghost;
use crate::text::text_field::TextField;

pub(crate) const CREATE: Definition = Definition {
    marks: Marks::Ignored,
    offered_if: Some(|model| !has_own_action(model, "E") && check_kind(model, kind_in_focus(model)).is_ok()),
    ..Definition::new(|| t!("Create"), |model| open_new(model, kind_in_focus(model)))
};
pub(crate) const EDIT: Definition = Definition {
    offered_if: Some(|model| !has_own_action(model, "e") && (EDIT.open)(model).is_ok()),
    ..Definition::new(|| t!("Edit"), |model| open_selected(model, kind_in_focus(model)))
};
pub(crate) const CREATE_POLICY: Definition = Definition {
    marks: Marks::Ignored,
    offered_if: Some(|model| model.focused() == &POLICIES && check_kind(model, &POLICIES).is_ok()),
    usage: |program, _| Some(format!("{program} acl policy create -name=NAME -rules=@FILE")),
    ..Definition::new(|| t!("New policy"), |model| open_new(model, &POLICIES))
};
pub(crate) const EDIT_POLICY: Definition = Definition {
    usage: |program, _| Some(format!("{program} acl policy update -id=ID -rules=@FILE")),
    ..Definition::new(|| t!("Edit the policy"), |model| open_selected(model, &POLICIES))
};

#[derive(Clone, Debug, PartialEq)]
pub struct WriteObject {
    object: ObjectType,
    /// The object that is changed, or `None` if a new one is created.
    target: Option<Named>,
    /// The stored version on which the edit is based, or the template if the object is new. `None` until it is read.
    base: Option<Version>,
    /// A later version by somebody else that conflicts with the edited text. It is kept until the operator has merged
    /// the two.
    theirs: Option<Version>,
    /// Whether somebody else has changed the object meanwhile, and `base` was moved to that version.
    is_rebased: bool,
    text: String,
    /// The fields that the edited text has, or why it is invalid.
    parsed: Result<Fields, String>,
    /// The text of each [`Input`] of the object's type.
    inputs: Vec<TextField>,
    /// The agent that owns an instance.
    agent: Option<Box<OwnAgent>>,
}

/// Fails if the cluster in use cannot write objects of this kind.
fn check_kind(model: &Model, kind: &ObjectKind) -> Result<Writable, Refusal> {
    let writable = writable(kind)?;
    let agent = model.cluster.agent().ok_or(Refusal::NoCluster)?;
    let needs_acls = kind.request.is_some_and(|request| request.needs_acls);
    match writable.object {
        _ if kind.lacks_mesh(model) => Err(Refusal::NoMesh),
        ObjectType::Node | ObjectType::Instance if agent.is_remote() => Err(Refusal::OtherDatacenter),
        _ if needs_acls && !model.cluster.resources.is_known(kind.id) => Err(Refusal::AclsUnknown),
        _ => Ok(writable),
    }
}

fn open_new(model: &Model, kind: &ObjectKind) -> Result<Opening, Refusal> {
    let object = check_kind(model, kind)?.object;
    let node = model.selected_node().unwrap_or_else(|| model.cluster.agent_node().to_owned());
    let mut action = WriteObject::new(object, None);
    action.follow_version(&Version { fields: template::of(object, &node), index: 0 });
    Ok(Opening::Document(Box::new(action.into())))
}

fn open_selected(model: &Model, kind: &ObjectKind) -> Result<Opening, Refusal> {
    let Writable { object, chosen } = check_kind(model, kind)?;
    let target = chosen(model).pop().ok_or(Refusal::NoObject(object))?;
    match object {
        ObjectType::Session => return Err(Refusal::SessionIsFixed),
        ObjectType::Policy => check_not_built_in(&target)?,
        ObjectType::Node => _ = needs_own_agent(model, object, &target.id)?,
        ObjectType::Instance => match console_plan::document::node_and_id(&target.id) {
            (_, "consul") => return Err(Refusal::ServiceOfServers),
            (node, _) => _ = needs_own_agent(model, object, &node)?,
        },
        _ => {}
    }
    Ok(Opening::Document(Box::new(WriteObject::new(object, Some(target)).into())))
}

/// Whether the node's own agent must receive the write of an object on it.
///
/// If the node has an agent, the write must go to it, because its anti-entropy would undo a write to the catalog.
fn needs_own_agent(model: &Model, object: ObjectType, node: &str) -> Result<bool, Refusal> {
    if !matches!(object, ObjectType::Node | ObjectType::Instance) {
        return Ok(false);
    }
    match check_ghost(model, node) {
        Ok(()) => Ok(false),
        Err(Refusal::AgentLives(node) | Refusal::FailedMember(node)) if object == ObjectType::Node => {
            Err(Refusal::NodeOfAgent(node))
        }
        Err(Refusal::AgentLives(_)) => Ok(true),
        Err(Refusal::FailedMember(node)) => Err(Refusal::OwnerFailed(node)),
        Err(refusal) => Err(refusal),
    }
}

impl DialogAction for WriteObject {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(match (self.object, &self.target) {
            (ObjectType::Policy, None) => Task::CreatePolicy,
            (ObjectType::Policy, Some(_)) => Task::EditPolicy,
            (_, None) => Task::CreateObject,
            (_, Some(_)) => Task::EditObject,
        })
    }

    fn subject(&self) -> &str {
        self.target.as_ref().map_or("", |target| &target.label)
    }

    fn title(&self, _model: &Model) -> Title {
        if self.object == ObjectType::Policy {
            return Title { target: self.subject().to_owned(), rest: String::new() };
        }
        typed_title(self.object, self.subject())
    }

    fn button(&self) -> &'static str {
        t!("Write")
    }

    fn fields(&self) -> Vec<Field> {
        Input::all(self.object).iter().map(|input| Field::Text(input.field)).chain([Field::Edit]).collect()
    }

    fn first_focus(&self) -> Field {
        let lacks_name = self.inputs.first().is_some_and(|name| name.value().is_empty());
        if lacks_name && self.parsed.is_ok() { self.fields()[0] } else { Field::Edit }
    }

    fn text_field(&mut self, field: Field) -> Option<&mut TextField> {
        let at = Input::all(self.object).iter().position(|input| Field::Text(input.field) == field)?;
        self.inputs.get_mut(at)
    }

    fn document(&self, _model: &Model) -> Option<Document> {
        let original = self.render(self.base.as_ref()?);
        let text = match &self.theirs {
            Some(theirs) => document::conflict(&self.text, &self.render(theirs), self.object.word()),
            None => self.text.clone(),
        };
        let is_edited = self.text != original || self.after() != self.before();
        Some(Document { name: text::file_name(self.object), text, is_edited })
    }

    fn set_document(&mut self, _model: &mut Model, text: String) {
        if let Some(theirs) = self.theirs.take() {
            self.rebase(theirs);
        }
        self.set_text(text);
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        Vec::from_iter(self.agent.as_deref())
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        Vec::from_iter(self.agent.as_deref_mut())
    }

    fn has_target(&self) -> bool {
        self.base.is_some()
    }

    fn refresh(&mut self, model: &Model) -> bool {
        let was_changed = match self.change(model).and_then(|change| model.forecast_of(&change)) {
            Some(Forecast::Object { current, .. }) => self.follow_version(current),
            _ => false,
        };
        let owner = self.node().filter(|node| needs_own_agent(model, self.object, node) == Ok(true));
        let has_other_owner = owner != self.agent.as_deref().map(OwnAgent::node);
        if has_other_owner {
            self.agent = owner.map(|node| Box::new(OwnAgent::of(model, node)));
        }
        was_changed || has_other_owner
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        if self.theirs.is_some() {
            return Some(t!("somebody else changed it meanwhile: edit again to see both versions").to_owned());
        }
        let draft = match self.draft() {
            Ok(draft) => draft,
            Err(objection) => return Some(objection),
        };
        self.identity_objection(model, &draft)
            .or_else(|| Some(needs_own_agent(model, self.object, self.node()?).err()?.to_string()))
            .or_else(|| (self.after() == self.before()).then(|| t!("nothing is changed yet").to_owned()))
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::Object(self.object, self.target.as_ref()?.id.clone()))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(self.target.as_ref().map_or("", |target| &target.word))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let Some(before) = self.before() else { return Body::default() };
        let inputs = Input::all(self.object).iter().zip(&self.inputs);
        let fields = inputs.map(|(input, text)| view.field((input.label)(), text, Field::Text(input.field))).collect();
        let (mark, note) = self.note();
        let mut effects = view.unless_blocked(vec![marked(mark, note)]);
        if self.is_rebased && self.theirs.is_none() {
            let text = t!("Somebody else changed it meanwhile. The diff is against their version.");
            effects.push(marked(Mark::Warning, text));
        }
        let before = if self.target.is_some() { before.as_str() } else { "" };
        let evidence = self.after().map(|after| view.difference(before, &after)).unwrap_or_default();
        Body { effects, fields, evidence, ..Body::default() }
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        let index = self.base.as_ref()?.index;
        let agent = match &self.agent {
            Some(agent) => Some(agent.address()?.to_owned()),
            None => None,
        };
        Some(Plan::Run(Job::WriteObject(Box::new(ObjectWrite {
            object: self.object,
            replaces: self.target.as_ref().map(|target| (target.id.clone(), index)),
            document: self.draft().ok()?,
            agent,
        }))))
    }
}

impl WriteObject {
    fn new(object: ObjectType, target: Option<Named>) -> Self {
        Self {
            object,
            target,
            base: None,
            theirs: None,
            is_rebased: false,
            text: String::new(),
            parsed: Err(String::new()),
            inputs: Input::all(object).iter().map(|_| TextField::long("")).collect(),
            agent: None,
        }
    }

    fn render(&self, version: &Version) -> String {
        text::render(self.object, &version.fields)
    }

    fn set_text(&mut self, text: String) {
        self.parsed = match document::unresolved(&text) {
            Some(objection) => Err(objection),
            None => text::parse(self.object, &text).map_err(|error| error.to_string()),
        };
        self.text = text;
    }

    /// Continues from the current version, unless that conflicts with the text. Returns whether somebody else has
    /// changed the object since the last call.
    fn follow_version(&mut self, current: &Version) -> bool {
        let Some(base) = &self.base else {
            self.set_text(self.render(current));
            self.rebase(current.clone());
            return false;
        };
        if self.theirs.as_ref().unwrap_or(base) == current {
            return false;
        }
        self.theirs = match text::merge(self.object, &self.render(base), &self.text, &self.render(current)) {
            Some(merged) => {
                self.set_text(merged);
                self.rebase(current.clone());
                None
            }
            None => Some(current.clone()),
        };
        self.is_rebased = true;
        true
    }

    /// Moves the base to a later version. The inputs that the operator has not changed take its values.
    fn rebase(&mut self, later: Version) {
        for (input, typed) in Input::all(self.object).iter().zip(&mut self.inputs) {
            let old = self.base.as_ref().map(|base| input.text(&base.fields)).unwrap_or_default();
            let new = input.text(&later.fields);
            if typed.text() == old && old != new {
                *typed = TextField::long(new);
            }
        }
        self.base = Some(later);
    }

    /// The document to write, or the objection to the text.
    fn draft(&self) -> Result<Fields, String> {
        let mut draft = self.parsed.clone()?;
        let inputs = Input::all(self.object).iter().zip(&self.inputs);
        draft.extend(inputs.map(|(input, typed)| (input.field.to_owned(), input.value(typed.text()))));
        Ok(draft)
    }

    fn node(&self) -> Option<&str> {
        self.parsed.as_ref().ok().map(|fields| text_of(fields, "Node"))
    }

    fn identity_objection(&self, model: &Model, draft: &Fields) -> Option<String> {
        let old = self.target.as_ref().map(|target| target.id.as_str());
        if self.object == ObjectType::Policy {
            return policy::name_objection(model, old.unwrap_or_default(), text_of(draft, "Name"));
        }
        let old = old?;
        let new = self.object.id_in(draft)?;
        (old != new).then(|| t!("{old} cannot be renamed to {new}: E creates a new one", old, new))
    }

    fn note(&self) -> (Mark, String) {
        let node = self.node().unwrap_or_default();
        match (self.object, &self.agent) {
            (ObjectType::Policy, _) => (Mark::Good, t!("the rules are valid").to_owned()),
            (ObjectType::Instance, Some(_)) => {
                let text = t!(
                    "At the agent of {node}, which keeps your token to sync it. Existing checks stay. If a file defines it, the next reload undoes this.",
                    node
                );
                (Mark::Warning, text)
            }
            (ObjectType::Instance, None) => {
                (Mark::Good, t!("In the catalog, since no agent runs on {node}. Nothing runs its checks.", node))
            }
            _ => (Mark::Good, t!("The JSON is valid. The servers check its fields.").to_owned()),
        }
    }

    /// The old side of the diff.
    fn before(&self) -> Option<String> {
        let base = self.base.as_ref()?;
        let inputs = Input::all(self.object).iter().map(|input| input.text(&base.fields));
        Some(self.with_inputs(&self.render(base), inputs))
    }

    /// The new side of the diff. `None` for invalid JSON, in which secrets cannot be found and hidden.
    fn after(&self) -> Option<String> {
        let text = match self.parsed.clone() {
            Ok(mut fields) => {
                secrets::hide_new(&mut fields);
                text::render(self.object, &fields)
            }
            Err(_) if self.object == ObjectType::Policy => self.text.clone(),
            Err(_) => return None,
        };
        Some(self.with_inputs(&text, self.inputs.iter().map(|typed| typed.text().to_owned())))
    }

    /// Appends the values of the dialog's inputs to a text, for the diff. The text comes first, so that it keeps its
    /// line numbers.
    fn with_inputs(&self, text: &str, values: impl Iterator<Item = String>) -> String {
        let inputs = Input::all(self.object).iter().zip(values).filter(|(_, value)| !value.is_empty());
        let inputs = inputs.map(|(input, value)| format!("({} {value})", input.field.to_lowercase()));
        std::iter::once(text.trim_end().to_owned()).chain(inputs).collect::<Vec<_>>().join("\n")
    }
}
