//! Creates or changes a policy: its rules in the editor, and its other fields in the dialog that shows the diff.

use shared_api::acl::{Policy, PolicyStub};
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use super::{check_acls_known, check_not_built_in, split_words};
use crate::actions::document::{self, Document};
use crate::actions::forecast::{Change, Forecast};
use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal};
use crate::job::Job;
use crate::kind::resource;
use crate::model::Model;
use crate::model::dialog::Field;
use crate::subjects::access::policies::POLICIES;
use crate::text_field::TextField;
use crate::view::dialog::{DialogView, Line};

const NAME: Field = Field::Text("name");
const DESCRIPTION: Field = Field::Text("description");
const DATACENTERS: Field = Field::Text("datacenters");

/// The editor's text for a policy without rules. It is not stored.
const EXAMPLE: &str = r#"# key_prefix "app/" { policy = "read" }
# service "web" { policy = "write" }
# node_prefix "" { policy = "read" }
"#;

pub(crate) const CREATE: Definition = Definition {
    marks: Marks::Ignored,
    offered_if: Some(|model| model.focused() == &POLICIES && check_acls_known(model).is_ok()),
    usage: |program, _| Some(format!("{program} acl policy create -name=NAME -rules=@FILE")),
    ..Definition::new(|| t!("New policy"), open_new)
};
pub(crate) const EDIT: Definition = Definition {
    usage: |program, _| Some(format!("{program} acl policy update -id=ID -rules=@FILE")),
    ..Definition::new(|| t!("Edit the policy"), open_selected)
};

#[derive(Clone, Debug, PartialEq)]
pub struct WritePolicy {
    /// The version that is edited. A new policy has no ID, and an unread one no index.
    base: Box<Policy>,
    /// A later version with other rules, until the operator has merged them.
    theirs: Option<Box<Policy>>,
    name: TextField,
    description: TextField,
    datacenters: TextField,
    rules: String,
    rules_error: Option<String>,
}

fn open_new(model: &Model) -> Result<Opening, Refusal> {
    check_acls_known(model)?;
    Ok(opening(Policy::default()))
}

fn open_selected(model: &Model) -> Result<Opening, Refusal> {
    let policy = resource::selected::<PolicyStub>(model).ok_or(Refusal::NoPolicy)?;
    check_not_built_in(&policy.id, &policy.name)?;
    Ok(opening(Policy { id: policy.id.clone(), name: policy.name.clone(), ..Policy::default() }))
}

fn opening(base: Policy) -> Opening {
    let action = WritePolicy {
        name: TextField::short(&base.name),
        base: Box::new(base),
        theirs: None,
        description: TextField::long(""),
        datacenters: TextField::long(""),
        rules: String::new(),
        rules_error: None,
    };
    Opening::Document(Box::new(action.into()))
}

impl DialogAction for WritePolicy {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(if self.is_new() { Task::CreatePolicy } else { Task::EditPolicy })
    }

    fn subject(&self) -> &str {
        &self.base.name
    }

    fn button(&self) -> &'static str {
        t!("Write")
    }

    fn fields(&self) -> Vec<Field> {
        vec![NAME, DESCRIPTION, DATACENTERS, Field::Edit]
    }

    fn first_focus(&self) -> Field {
        if self.name.value().is_empty() && self.rules_error.is_none() { NAME } else { Field::Edit }
    }

    fn text_field(&mut self, field: Field) -> Option<&mut TextField> {
        Some(match field {
            NAME => &mut self.name,
            DESCRIPTION => &mut self.description,
            _ => &mut self.datacenters,
        })
    }

    fn document(&self, _model: &Model) -> Option<Document> {
        let text = match &self.theirs {
            Some(theirs) => document::conflict(&self.rules, &theirs.rules, "policy"),
            None if self.rules.is_empty() => EXAMPLE.to_owned(),
            None => self.rules.clone(),
        };
        self.has_target().then(|| Document {
            name: "policy.hcl".to_owned(),
            text,
            is_edited: self.rules != self.base.rules,
        })
    }

    fn set_document(&mut self, _model: &mut Model, text: String) {
        if let Some(theirs) = self.theirs.take() {
            self.rebase(&theirs);
        }
        self.rules = text.replace(EXAMPLE, "");
        let invalid = shared_acl::validate(&self.rules).err().map(|error| t!("invalid rules: {error}", error));
        self.rules_error = document::unresolved(&self.rules).or(invalid);
    }

    fn has_target(&self) -> bool {
        self.is_new() || self.base.modify_index > 0
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        let name = self.name.value();
        let mut others = model.cluster.resources.rows::<PolicyStub>().iter().filter(|it| it.id != self.base.id);
        if self.theirs.is_some() {
            Some(t!("somebody else changed the rules meanwhile: edit again to see both texts").to_owned())
        } else if self.rules_error.is_some() {
            self.rules_error.clone()
        } else if !shared_acl::is_policy_name(name) {
            Some(t!("give a name of letters, digits, - and _").to_owned())
        } else if others.any(|other| other.name.eq_ignore_ascii_case(name)) {
            Some(t!("a policy named {name} exists already", name))
        } else {
            (self.policy() == *self.base).then(|| t!("nothing is changed yet").to_owned())
        }
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        (!self.is_new()).then(|| Change::Policy(self.base.id.clone()))
    }

    fn refresh(&mut self, model: &Model) -> bool {
        let forecast = self.change(model).and_then(|change| model.forecast_of(&change));
        let Some(Forecast::Policy { current, .. }) = forecast else { return false };
        if self.rules == self.base.rules {
            self.rules.clone_from(&current.rules);
        }
        let is_conflict = current.rules != self.base.rules && current.rules != self.rules;
        self.theirs = is_conflict.then(|| current.clone());
        if !is_conflict {
            self.rebase(current);
        }
        false
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        if !self.has_target() {
            return Vec::new();
        }
        let mut lines = vec![
            view.field(t!("Name"), &self.name, NAME),
            view.field(t!("Description"), &self.description, DESCRIPTION),
            view.field(t!("Only in the datacenters"), &self.datacenters, DATACENTERS),
            Vec::new(),
        ];
        lines.extend(view.note_unless_blocked(Mark::Good, t!("the rules are valid")));
        lines.extend(if self.is_new() {
            view.difference("", &self.rules)
        } else {
            view.difference(&as_text(&self.base), &as_text(&self.policy()))
        });
        lines
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::WritePolicy(Box::new(self.policy()))))
    }
}

impl WritePolicy {
    fn is_new(&self) -> bool {
        self.base.id.is_empty()
    }

    fn policy(&self) -> Policy {
        Policy {
            name: self.name.value().to_owned(),
            description: self.description.text().to_owned(),
            datacenters: split_words(self.datacenters.value()).map(str::to_owned).collect(),
            rules: self.rules.clone(),
            ..(*self.base).clone()
        }
    }

    /// Continues from a later version. The fields that the operator has not changed take its values.
    fn rebase(&mut self, later: &Policy) {
        let follow = |field: &mut TextField, old: &str, new: &str| {
            if field.text() == old && old != new {
                *field = TextField::long(new);
            }
        };
        follow(&mut self.name, &self.base.name, &later.name);
        follow(&mut self.description, &self.base.description, &later.description);
        follow(&mut self.datacenters, &self.base.datacenters.join(" "), &later.datacenters.join(" "));
        later.clone_into(&mut self.base);
    }
}

/// All fields, for the diff. The rules come first and so keep their line numbers.
fn as_text(policy: &Policy) -> String {
    let Policy { name, description, datacenters, rules, .. } = policy;
    format!("{}\n(name {name})\n(description {description})\n(datacenters {})", rules.trim_end(), datacenters.join(" "))
}
