//! Creates, clones, rotates or changes a token.
//!
//! A clone is a new token whose form is filled in, so that the operator sees and can change what it grants.

use console_plan::document::ObjectType;
use shared_api::acl::PolicyStub;
use shared_cluster::deletion::short_id;
use shared_cluster::dependents::AclObject;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::consequences::marked;
use shared_go::duration;
use shared_i18n::t;

use super::{check_acls_known, split_words};
use crate::messages::forecast::Change;
use crate::messages::job::{Job, ObjectWrite};
use crate::messages::token_draft::{Grants, TokenDraft};
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes};
use crate::model::dialog::Field;
use crate::model::kind::resource::{self, Resource};
use crate::subjects::access::grants::UnknownGrant;
use crate::subjects::access::tokens::{TOKENS, TokenRow};
use crate::subjects::object::check_not_built_in;
use crate::subjects::object::delete::DeleteObjects;
use crate::text::text_field::TextField;

const DESCRIPTION: Field = Field::Text("description");
const GRANTS: Field = Field::Text("grants");
const LIFETIME: Field = Field::Text("lifetime");
/// The most names of policies that are suggested; more do not fit into the line.
const SUGGESTIONS_MAX: usize = 40;

pub(crate) const CREATE: Definition = Definition {
    marks: Marks::Ignored,
    offered_if: Some(|model| model.focused() == &TOKENS && check_acls_known(model).is_ok()),
    usage: |program, _| Some(format!("{program} acl token create -policy-name=NAME")),
    ..Definition::new(|| t!("New token"), |model| open(model, Task::CreateToken, &TokenRow::default()))
};
pub(crate) const CLONE: Definition = Definition {
    usage: |program, _| Some(format!("{program} acl token clone -accessor-id=ID")),
    ..Definition::new(|| t!("Clone the token"), |model| open_copy(model, Task::CloneToken))
};
pub(crate) const ROTATE: Definition =
    Definition::new(|| t!("Rotate the token"), |model| open_copy(model, Task::RotateToken));
pub(crate) const EDIT: Definition = Definition {
    usage: |program, _| Some(format!("{program} acl token update -accessor-id=ID")),
    ..Definition::new(|| t!("Edit the token"), |model| open(model, Task::EditToken, selected(model)?))
};

#[derive(Debug, thiserror::Error)]
enum DraftError {
    #[error(transparent)]
    Grant(#[from] UnknownGrant),
    #[error("{}", t!("give a lifetime such as 30m or 24h, or none"))]
    Lifetime,
    #[error("{}", t!("nothing is changed yet"))]
    Unchanged,
}

#[derive(Clone, Debug, PartialEq)]
pub struct WriteToken {
    task: Task,
    /// The selected token, from which the form is filled in. It is empty when a new token is created from scratch.
    original: Box<TokenRow>,
    description: TextField,
    grants: TextField,
    lifetime: TextField,
    is_local: bool,
}

fn selected(model: &Model) -> Result<&TokenRow, Refusal> {
    let token = resource::selected::<TokenRow>(model).ok_or(Refusal::NoToken)?;
    if token.legacy { Err(Refusal::LegacyToken) } else { Ok(token) }
}

fn open_copy(model: &Model, task: Task) -> Result<Opening, Refusal> {
    let token = selected(model)?;
    if !token.auth_method.is_empty() {
        return Err(Refusal::LoginToken);
    }
    if task == Task::RotateToken {
        check_not_built_in(&token.named())?;
    }
    open(model, task, token)
}

fn open(model: &Model, task: Task, original: &TokenRow) -> Result<Opening, Refusal> {
    check_acls_known(model)?;
    let lifetime = if task == Task::EditToken { None } else { original.lifetime().map(duration::format) };
    let action = WriteToken {
        task,
        description: TextField::long(&original.description),
        grants: TextField::long(original.grants.text()),
        lifetime: TextField::short(lifetime.unwrap_or_default()),
        is_local: original.local,
        original: Box::new(original.clone()),
    };
    Ok(action.into())
}

impl DialogAction for WriteToken {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(self.task)
    }

    fn subject(&self) -> &str {
        &self.original.accessor
    }

    fn button(&self) -> &'static str {
        if self.creates() { t!("Create") } else { t!("Write") }
    }

    /// The fields of the form. Consul: the expiry and the scope of a token cannot change, so an edit lacks those
    /// fields.
    fn fields(&self) -> Vec<Field> {
        if self.creates() { vec![DESCRIPTION, GRANTS, LIFETIME, Field::Checkbox] } else { vec![DESCRIPTION, GRANTS] }
    }

    fn first_focus(&self) -> Field {
        match self.task {
            Task::RotateToken => Field::Cancel,
            Task::EditToken => GRANTS,
            _ => DESCRIPTION,
        }
    }

    fn text_field(&mut self, field: Field) -> Option<&mut TextField> {
        Some(match field {
            DESCRIPTION => &mut self.description,
            GRANTS => &mut self.grants,
            _ => &mut self.lifetime,
        })
    }

    fn next_choice(&mut self, _model: &Model) {
        self.is_local = !self.is_local;
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.draft(model).err().map(|error| error.to_string())
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        (!self.creates()).then(|| Change::Access(vec![AclObject::Token(self.original.accessor.clone())]))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(short_id(&self.original.accessor))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let mut fields = vec![
            view.field(t!("Description"), &self.description, DESCRIPTION),
            view.field(t!("Grants"), &self.grants, GRANTS),
            vec![view.faint("  POLICY  role:NAME  service:NAME  node:NAME  builtin/dns")],
            vec![view.faint(format!("  {}: {}", t!("policies"), self.suggestions(view.model())))],
        ];
        if self.creates() {
            fields.push(view.field(t!("Expires after"), &self.lifetime, LIFETIME));
            fields.extend(view.checkbox(self.is_local, t!("local: valid in this datacenter only")));
        }
        let effect = match self.task {
            Task::EditToken => t!("Changes the token; its secret stays the same."),
            Task::RotateToken => t!("Creates the new token. The old one works until you confirm its deletion too."),
            _ => t!("Creates a token, whose secret is shown once, when you ask for it."),
        };
        let list = |grants: &Grants| grants.text().replace(' ', "\n");
        let draft = self.draft(view.model());
        let evidence = draft.map(|draft| view.difference(&list(&self.original.grants), &list(&draft.grants)));
        let effects = view.unless_blocked(vec![marked(Mark::Good, effect)]);
        Body { effects, fields, evidence: evidence.unwrap_or_default(), ..Body::default() }
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let draft = Box::new(self.draft(model).ok()?);
        let job = if self.creates() {
            let write =
                ObjectWrite { object: ObjectType::Token, replaces: None, document: draft.fields(), agent: None };
            Job::WriteObject(Box::new(write))
        } else {
            Job::EditToken { accessor: self.original.accessor.clone(), index: self.original.modify_index, draft }
        };
        // After a rotation, offer to delete the old token, unless it is the token in use, which the servers refuse to
        // delete.
        if self.task == Task::RotateToken && !self.original.is_in_use {
            let deletion = DeleteObjects { object: ObjectType::Token, targets: vec![self.original.named()] };
            return Some(Plan::RunAndOffer(job, Box::new(deletion.into())));
        }
        Some(Plan::Run(job))
    }
}

impl WriteToken {
    fn creates(&self) -> bool {
        self.task != Task::EditToken
    }

    fn draft(&self, model: &Model) -> Result<TokenDraft, DraftError> {
        let labels: Vec<&str> = split_words(self.grants.value()).collect();
        let grants = self.original.grants.changed_to(model, &labels)?;
        let description = self.description.text().to_owned();
        let lifetime = self.lifetime.value().to_owned();
        if !lifetime.is_empty() && !duration::parse(&lifetime).is_ok_and(|it| !it.is_zero()) {
            return Err(DraftError::Lifetime);
        }
        let is_copy = matches!(self.task, Task::CloneToken | Task::RotateToken);
        if !is_copy && grants == self.original.grants && description == self.original.description {
            return Err(DraftError::Unchanged);
        }
        Ok(TokenDraft { name: self.original.name.clone(), description, grants, local: self.is_local, lifetime })
    }

    /// The policies whose names contain the word that is being typed.
    fn suggestions(&self, model: &Model) -> String {
        let word = self.grants.text().rsplit([' ', ',']).next().unwrap_or_default();
        let names = model.cluster.resources.rows::<PolicyStub>().iter().map(|policy| policy.name.as_str());
        let mut names: Vec<&str> = names.filter(|name| name.contains(word)).take(SUGGESTIONS_MAX).collect();
        names.sort_unstable();
        names.join(" ")
    }
}
