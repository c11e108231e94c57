//! Deletes tokens or policies.

use shared_api::acl::PolicyStub;
use shared_cluster::dependents::AclObject;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use super::{check_not_built_in, short_id};
use crate::actions::forecast::Change;
use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, marks};
use crate::job::Job;
use crate::model::Model;
use crate::subjects::access::policies::POLICIES;
use crate::subjects::access::tokens::{TOKENS, TokenRow};
use crate::view::dialog::{DialogView, Line};

pub(crate) const TOKEN: Definition = Definition {
    marks: Marks::Of(|kind| kind == &TOKENS),
    usage: |program, _| Some(format!("{program} acl token delete -accessor-id=ID")),
    ..Definition::new(|| t!("Delete the token"), open_tokens)
};
pub(crate) const POLICY: Definition = Definition {
    marks: Marks::Of(|kind| kind == &POLICIES),
    usage: |program, _| Some(format!("{program} acl policy delete -id=ID")),
    ..Definition::new(|| t!("Delete the policy"), open_policies)
};

#[derive(Clone, Debug, PartialEq)]
pub struct DeleteAccess {
    task: Task,
    /// Each object with its label.
    objects: Vec<(AclObject, String)>,
}

fn open_tokens(model: &Model) -> Result<Opening, Refusal> {
    let tokens = marks::resources::<TokenRow>(model);
    tokens.iter().try_for_each(|token| check_not_built_in(&token.accessor, &token.description))?;
    if tokens.iter().any(|token| token.is_in_use) {
        return Err(Refusal::OwnToken);
    }
    if tokens.is_empty() { Err(Refusal::NoToken) } else { Ok(DeleteAccess::of_tokens(&tokens).into()) }
}

fn open_policies(model: &Model) -> Result<Opening, Refusal> {
    let policies = marks::resources::<PolicyStub>(model);
    if policies.is_empty() {
        return Err(Refusal::NoPolicy);
    }
    policies.iter().try_for_each(|policy| check_not_built_in(&policy.id, &policy.name))?;
    let objects = policies.iter().map(|policy| (AclObject::Policy(policy.id.clone()), policy.name.clone())).collect();
    Ok(DeleteAccess { task: Task::DeletePolicy, objects }.into())
}

impl DeleteAccess {
    pub(super) fn of_tokens(tokens: &[&TokenRow]) -> Self {
        let label = |token: &TokenRow| format!("{} {}", short_id(&token.accessor), token.description);
        let objects = tokens.iter().map(|token| (AclObject::Token(token.accessor.clone()), label(token))).collect();
        Self { task: Task::DeleteToken, objects }
    }
}

impl DialogAction for DeleteAccess {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(self.task)
    }

    fn subject(&self) -> &str {
        if let [(_, label)] = &self.objects[..] { label } else { "" }
    }

    fn button(&self) -> &'static str {
        t!("Delete")
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::Access(self.objects.iter().map(|(object, _)| object.clone()).collect()))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(match &self.objects[..] {
            [(AclObject::Token(accessor), _)] => short_id(accessor).to_owned(),
            [(_, name)] => name.clone(),
            several => format!("all {}", several.len()),
        })
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let mut lines = view.marked(Mark::Warning, t!("There is no undo."));
        lines.extend(self.objects.iter().map(|(_, label)| vec![view.text(format!("- {label}"))]));
        lines
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::DeleteAccess(self.objects.clone())))
    }
}
