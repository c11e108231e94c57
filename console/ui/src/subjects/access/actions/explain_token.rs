//! Tells why a token has or lacks a permission.

use shared_cluster::change_request::quoted;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::messages::job::Job;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::model::kind::resource;
use crate::subjects::access::tokens::TokenRow;
use crate::text::text_field::TextField;

const PERMISSION: Field = Field::Text("permission");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |_, _| Some("console why ACCESSOR PERMISSION".to_owned()),
    ..Definition::new(|| t!("Why is it refused?"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct ExplainToken {
    accessor: String,
    permission: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let token = resource::selected::<TokenRow>(model).ok_or(Refusal::NoToken)?;
    Ok(ExplainToken { accessor: token.accessor.clone(), permission: TextField::long("") }.into())
}

impl DialogAction for ExplainToken {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::ExplainToken)
    }

    fn subject(&self) -> &str {
        &self.accessor
    }

    fn button(&self) -> &'static str {
        t!("Explain")
    }

    fn fields(&self) -> Vec<Field> {
        vec![PERMISSION]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.permission)
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        let hint = t!("type a permission such as key:write app/db, or paste the error");
        self.permission.value().is_empty().then(|| hint.to_owned())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let effect = t!("Reads the policies of the token, and changes nothing.");
        view.prompt(t!("Permission"), &self.permission, PERMISSION, effect)
    }

    fn command(&self, model: &Model) -> Option<String> {
        let arguments = format!("{} {}", quoted(&self.accessor), quoted(self.permission.value()));
        Some(model.cluster.shell().verb("why", &arguments))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        let question = self.permission.value().to_owned();
        Some(Plan::Run(Job::ExplainToken { accessor: self.accessor.clone(), question }))
    }
}
