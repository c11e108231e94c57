//! Turns the history of keys on, where the console has said that it is off.

use std::sync::Arc;

use console_plan::object::has_plain_path;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use crate::messages::Screen;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::progress::expire;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::model::operation::Operation;

pub(crate) const DEFINITION: Definition = Definition {
    usage: |_, _| Some("agent kv history -enable FOLDER".to_owned()),
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Enable history"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct EnableHistory {
    /// The folder as it is shown, with a `/` in front.
    subject: String,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let keys = &model.cluster.private.keys;
    let folder = if model.place.screen == Screen::KeyHistory {
        keys.history.folder_without_history()
    } else {
        keys.undo.as_ref().and_then(|record| record.history_note.as_ref()?.unrecorded_folder.clone())
    };
    Ok(EnableHistory::of(&folder.ok_or(Refusal::HistoryNotOff)?).into())
}

impl EnableHistory {
    pub(crate) fn of(folder: &str) -> Self {
        Self { subject: format!("/{folder}") }
    }

    fn prefix(&self) -> &str {
        &self.subject[1..]
    }
}

impl DialogAction for EnableHistory {
    fn kind(&self) -> OperationKind {
        OperationKind::EnableHistory
    }

    fn subject(&self) -> &str {
        &self.subject
    }

    fn first_focus(&self) -> Field {
        Field::Do
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        let is_addressable = self.prefix().is_empty() || has_plain_path(self.prefix());
        (!is_addressable).then(|| t!("Consul's API cannot address {name}: choose a folder above", name = self.prefix()))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let effects = vec![
            marked(Mark::Good, t!("The servers keep each version of these keys from now on, for up to 30 days.")),
            marked(Mark::Warning, t!("Old values stay readable, also secrets. Leave it off for the keys of Vault.")),
        ];
        Body { effects: view.unless_blocked(effects), ..Body::default() }
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, ChangeRequest::EnableHistory { prefix: self.prefix().to_owned() }))
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        if operation.accepted.is_none() {
            return expire(model, operation, false);
        }
        let keys = &mut model.cluster.private.keys;
        keys.reading = None;
        if let Some(record) = &mut keys.undo {
            let folder = record.history_note.as_ref().and_then(|note| note.unrecorded_folder.as_ref());
            if folder.is_some_and(|folder| folder.starts_with(self.prefix())) {
                Arc::make_mut(record).history_note = None;
            }
        }
        operation.end(model.cluster.now, Mark::Good, t!("on from now").to_owned());
    }
}
