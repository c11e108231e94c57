//! Deletes the marked or selected objects.

use console_plan::document::ObjectType;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::service_impact::Disruption;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use super::{acl_object, check_not_built_in, has_own_action, kind_in_focus, typed_title, writable};
use crate::messages::forecast::Change;
use crate::messages::job::Job;
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::kind::ObjectKind;
use crate::model::kind::writable::Writable;
use crate::subjects::access::policies::POLICIES;
use crate::subjects::access::sessions::SESSIONS;
use crate::subjects::access::tokens::{self, TOKENS};
use crate::subjects::instances::actions::deregister;
use crate::subjects::members::actions::remove_node;

pub(crate) const ANY: Definition = Definition {
    marks: Marks::Of(|kind| kind.writable.is_some()),
    offered_if: Some(|model| !has_own_action(model, "X") && (ANY.open)(model).is_ok()),
    ..Definition::new(|| t!("Delete"), |model| open(model, kind_in_focus(model)))
};
pub(crate) const TOKEN: Definition = Definition {
    marks: Marks::Of(|kind| kind == &TOKENS),
    usage: |program, _| Some(format!("{program} acl token delete -accessor-id=ID")),
    ..Definition::new(|| t!("Delete the token"), |model| open(model, &TOKENS))
};
pub(crate) const POLICY: Definition = Definition {
    marks: Marks::Of(|kind| kind == &POLICIES),
    usage: |program, _| Some(format!("{program} acl policy delete -id=ID")),
    ..Definition::new(|| t!("Delete the policy"), |model| open(model, &POLICIES))
};
pub(crate) const SESSION: Definition = Definition {
    marks: Marks::Of(|kind| kind == &SESSIONS),
    ..Definition::new(|| t!("End the session"), |model| open(model, &SESSIONS))
};

#[derive(Clone, Debug, PartialEq)]
pub struct DeleteObjects {
    pub(crate) object: ObjectType,
    pub(crate) targets: Vec<Named>,
}

fn open(model: &Model, kind: &ObjectKind) -> Result<Opening, Refusal> {
    let Writable { object, chosen } = writable(kind)?;
    let targets = chosen(model);
    match object {
        // Nodes and instances have actions of their own, because their removal depends on the agents that own them.
        ObjectType::Node => return remove_node::DEFINITION.try_open(model),
        ObjectType::Instance => return deregister::DEFINITION.try_open(model),
        ObjectType::Token if targets.iter().any(|it| tokens::is_in_use(model, &it.id)) => {
            return Err(Refusal::OwnToken);
        }
        _ => targets.iter().try_for_each(check_not_built_in)?,
    }
    if targets.is_empty() { Err(Refusal::NoObject(object)) } else { Ok(DeleteObjects { object, targets }.into()) }
}

impl DialogAction for DeleteObjects {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(match self.object {
            ObjectType::Token => Task::DeleteToken,
            ObjectType::Policy => Task::DeletePolicy,
            ObjectType::Session => Task::EndSession,
            _ => Task::DeleteObject,
        })
    }

    fn subject(&self) -> &str {
        if let [target] = &self.targets[..] { &target.label } else { "" }
    }

    fn title(&self, _model: &Model) -> Title {
        if self.kind() == OperationKind::Task(Task::DeleteObject) {
            return typed_title(self.object, self.subject());
        }
        Title { target: self.subject().to_owned(), rest: String::new() }
    }

    fn button(&self) -> &'static str {
        if self.object == ObjectType::Session { t!("End") } else { t!("Delete") }
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        let ids = self.targets.iter().map(|target| &target.id);
        if self.object == ObjectType::Session {
            return Some(Change::Disrupt(ids.cloned().map(Disruption::SessionEnd).collect()));
        }
        ids.map(|id| acl_object(self.object, id)).collect::<Option<_>>().map(Change::Access)
    }

    fn stakes(&self, model: &Model) -> Stakes {
        match &self.targets[..] {
            [target] => Stakes::named(&target.word),
            // Deleting several objects is grave, unless there is a forecast that can show that it is harmless.
            several => Stakes::named(format!("all {}", several.len())).grave_if(self.change(model).is_none()),
        }
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let warning = match self.object {
            ObjectType::Session => t!("The application that uses it loses its locks, maybe without noticing."),
            ObjectType::AuthMethod => t!("Its binding rules and its tokens are deleted too. There is no undo."),
            _ => t!("There is no undo."),
        };
        let mut body = Body::default();
        // The forecast is the verdict. Only a type without one begins with the warning.
        if self.change(view.model()).is_some() {
            body.evidence = view.marked(Mark::Warning, warning);
        } else {
            body.effects.push(marked(Mark::Warning, warning));
        }
        body.evidence.extend(self.targets.iter().map(|target| vec![view.text(format!("- {}", target.label))]));
        body
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::DeleteObjects(self.object, self.targets.clone())))
    }
}
