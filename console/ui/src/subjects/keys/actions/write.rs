//! Writes the text from the editor to a key. The draft stays in the model, so that it outlives a refused write.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;
use shared_text::format;

use super::end_when_accepted;
use crate::cluster::keys::{Draft, VALUE_MAX, value_text};
use crate::messages::key_plan::Record;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::document::{self, Document};
use crate::model::actions::{Definition, DialogAction, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::subjects::keys::{editor, secret};

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|model| model.cluster.private.keys.value.is_some()),
    usage: |program, _| Some(format!("{program} kv put KEY @FILE")),
    ..Definition::new(|| t!("Write"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct WriteKey {
    key: String,
    has_warnings: bool,
}

impl WriteKey {
    pub(crate) fn of(draft: &Draft) -> Self {
        let has_warnings = !draft.warnings.is_empty() && text_error(&draft.text).is_none();
        Self { key: draft.key.clone(), has_warnings }
    }
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let value = model.cluster.private.keys.value.as_ref().ok_or(Refusal::NoValue)?;
    let text = String::from_utf8(value.value.clone()).map_err(|_| Refusal::BinaryValue(value.key.clone()))?;
    let mut draft = Draft {
        key: value.key.clone(),
        text: text.clone(),
        original: text,
        index: value.modify_index,
        flags: value.flags,
        warnings: Vec::new(),
    };
    // Reuse the text of a previous attempt to write this key, if that has failed.
    if let Some(unwritten) = model.cluster.private.keys.draft.as_ref().filter(|unwritten| unwritten.key == draft.key) {
        draft.text = if unwritten.index == draft.index || unwritten.text == draft.original {
            unwritten.text.clone()
        } else {
            document::conflict(&unwritten.text, &draft.original, "key")
        };
    }
    Ok(Opening::Editor(draft))
}

impl DialogAction for WriteKey {
    fn kind(&self) -> OperationKind {
        OperationKind::WriteKey
    }

    fn subject(&self) -> &str {
        &self.key
    }

    fn fields(&self) -> Vec<Field> {
        vec![Field::Edit]
    }

    fn first_focus(&self) -> Field {
        if self.has_warnings { Field::Edit } else { Field::Do }
    }

    fn document(&self, model: &Model) -> Option<Document> {
        model.cluster.private.keys.draft.as_ref().map(editor::document)
    }

    fn set_document(&mut self, model: &mut Model, text: String) {
        if let Some(draft) = &mut model.cluster.private.keys.draft {
            editor::set_text(draft, text);
            *self = Self::of(draft);
        }
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        text_error(&model.cluster.private.keys.draft.as_ref()?.text)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let Some(draft) = &view.model().cluster.private.keys.draft else { return Body::default() };
        let hidden = secret::hidden(view.model());
        let effect = t!("writes the key, unless somebody has changed it meanwhile (check-and-set)");
        let mut effects = view.unless_blocked(vec![marked(Mark::Good, effect)]);
        effects.extend(draft.warnings.iter().map(|warning| marked(Mark::Warning, warning.shown(hidden))));
        Body {
            effects,
            evidence: view.difference_of_values(draft.change(), hidden, value_text::cover()),
            ..Body::default()
        }
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let Draft { key, text, flags, index, .. } = model.cluster.private.keys.draft.clone()?;
        Some(Plan::request(model, ChangeRequest::WriteKey { key, value: text, flags, index }))
    }

    fn begin(&mut self, model: &mut Model) {
        model.cluster.private.keys.attempted = model.cluster.private.keys.draft.as_ref().map(Record::of_write);
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        end_when_accepted(model, operation, t!("written"));
    }
}

fn text_error(text: &str) -> Option<String> {
    let is_too_long = text.len() > VALUE_MAX;
    let size = format::count(text.len() as u64);
    let limit = format::count(VALUE_MAX as u64);
    document::unresolved(text).or_else(|| is_too_long.then(|| t!("{size} bytes; Consul accepts {limit}", size, limit)))
}
