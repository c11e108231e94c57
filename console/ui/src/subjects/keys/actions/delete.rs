//! Deletes one key.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_i18n::t;

use super::delete_many::DeleteKeys;
use super::{end_when_accepted, index_note};
use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, marks};
use crate::job::KeyChange;
use crate::model::Model;
use crate::model::operation::Operation;
use crate::subjects::keys::kind::KEYS;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition = Definition {
    usage: |program, _| Some(format!("{program} kv delete KEY")),
    marks: Marks::Of(|kind| kind == &KEYS),
    ..Definition::new(|| t!("Delete"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct DeleteKey {
    key: String,
    /// The index that was on screen when the dialog opened.
    index: u64,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let marked: Vec<String> = marks::keys(model, &KEYS);
    if !marked.is_empty() {
        return Ok(DeleteKeys::new(marked).into());
    }
    if let Some(folder) = model.cluster.private.keys.selected_folder() {
        return Ok(DeleteKeys::new(vec![folder.to_owned()]).into());
    }
    let value = model.cluster.private.keys.value.as_ref().ok_or(Refusal::NoValue)?;
    Ok(DeleteKey { key: value.key.clone(), index: value.modify_index }.into())
}

impl DialogAction for DeleteKey {
    fn kind(&self) -> OperationKind {
        OperationKind::DeleteKey
    }

    fn subject(&self) -> &str {
        &self.key
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let text = t!("Without a history (v), U restores it only until your next change, in this console.");
        [view.marked(Mark::Warning, text), index_note(view)].concat()
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, ChangeRequest::DeleteKey { key: self.key.clone(), index: self.index }))
    }

    fn begin(&mut self, model: &mut Model) {
        let value = model
            .cluster
            .private
            .keys
            .value
            .clone()
            .filter(|value| value.key == self.key && value.modify_index == self.index);
        model.cluster.private.keys.attempted =
            value.map(|value| KeyChange { key: value.key, flags: value.flags, before: Some(value.value), after: None });
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        end_when_accepted(model, operation, t!("deleted"));
    }
}
