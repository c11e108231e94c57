//! Asks for the name of a new key. The editor and [`super::write`] follow.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::operation::OperationKind;
use shared_i18n::t;
use shared_values::key_value::name_error;

use crate::cluster::keys::Draft;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::text::text_field::TextField;

const NAME: Field = Field::Text("name");

pub(crate) const DEFINITION: Definition = Definition {
    usage: super::write::DEFINITION.usage,
    marks: Marks::Ignored,
    ..Definition::new(|| t!("New key"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct CreateKey {
    name: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    Ok(CreateKey { name: TextField::short(&model.cluster.private.keys.folder) }.into())
}

impl DialogAction for CreateKey {
    fn kind(&self) -> OperationKind {
        OperationKind::CreateKey
    }

    fn button(&self) -> &'static str {
        t!("Edit")
    }

    fn fields(&self) -> Vec<Field> {
        vec![NAME]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.name)
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        name_error(self.name.value()).map(str::to_owned)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        view.prompt(t!("Name"), &self.name, NAME, t!("Creates a key; your editor opens for its value."))
    }

    fn command(&self, model: &Model) -> Option<String> {
        let key = self.name.value().to_owned();
        let request = ChangeRequest::WriteKey { key, value: String::new(), flags: 0, index: 0 };
        request.shell(model.cluster.shell())
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let name = self.name.value();
        // Reuse the text of a previous attempt to create this key, if that has failed.
        let unwritten = model.cluster.private.keys.draft.clone().filter(|draft| draft.key == name && draft.index == 0);
        Some(Plan::Editor(unwritten.unwrap_or_else(|| Draft { key: name.to_owned(), ..Draft::default() })))
    }
}
