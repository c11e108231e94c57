//! Writes the text from the editor to a key. The draft stays in the model, so that it outlives a refused write.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_text::{format, t};
use shared_values::diff::hunks;

use super::{end_when_accepted, index_note, is_conflict};
use crate::actions::{Definition, DialogAction, Opening, Plan};
use crate::change_request::Response;
use crate::job::KeyChange;
use crate::model::Model;
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::model::place::StatusMessage;
use crate::subjects::keys::state::{Draft, VALUE_MAX};
use crate::theme::Part;
use crate::view::dialog::{DialogView, Line};
use crate::widget::piece;

/// Lines around the two texts when somebody else changed a key that was being edited, as in Git.
const MARKERS: [&str; 3] = ["<<<<<<< your text", "=======", ">>>>>>> text of the key now"];
/// Changed lines shown; a larger change is summed up.
const LINES_MAX: usize = 200;

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|model| model.cluster.keys.value.is_some()),
    usage: |program, _| Some(format!("{program} kv put KEY @FILE")),
    ..Definition::new(|| t!("Write"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct WriteKey {
    pub(crate) key: String,
}

fn open(model: &Model) -> Result<Opening, String> {
    let value = model.cluster.keys.value.as_ref().ok_or(t!("no key is selected, or its value has not arrived"))?;
    let text = String::from_utf8(value.value.clone())
        .map_err(|_| t!("the value of {key} is not text: use `kv put {key} @FILE`", key = value.key))?;
    let mut draft = Draft {
        key: value.key.clone(),
        text: text.clone(),
        original: text,
        index: value.modify_index,
        flags: value.flags,
        warning: None,
    };
    // The previous attempt to write this key failed.
    if let Some(unwritten) = model.cluster.keys.draft.as_ref().filter(|unwritten| unwritten.key == draft.key) {
        draft.text = if unwritten.index == draft.index || unwritten.text == draft.original {
            unwritten.text.clone()
        } else {
            let [mine, middle, theirs] = MARKERS;
            let ended = |text: &str| {
                if text.is_empty() { String::new() } else { format!("{}\n", text.trim_end_matches('\n')) }
            };
            format!("{mine}\n{}{middle}\n{}{theirs}\n", ended(&unwritten.text), ended(&draft.original))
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

    fn first_focus(&self) -> Field {
        Field::Do
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        text_error(&model.cluster.keys.draft.as_ref()?.text)
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let mut lines = difference(view);
        lines.extend(index_note(view));
        lines
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let Draft { key, text, flags, index, .. } = model.cluster.keys.draft.clone()?;
        Some(Plan::request(model, ChangeRequest::WriteKey { key, value: text, flags, index }))
    }

    fn cancel(&self, model: &mut Model) {
        model.cluster.keys.draft = None;
        let text = t!("not written: your text was discarded").to_owned();
        model.place.status_message = Some(StatusMessage { at: model.now, mark: Mark::Quiet, text });
    }

    fn begin(&mut self, model: &mut Model) {
        model.cluster.keys.attempted = model.cluster.keys.draft.clone().map(|draft| KeyChange {
            key: draft.key,
            flags: draft.flags,
            before: (draft.index != 0).then(|| draft.original.into()),
            after: Some(draft.text.into()),
        });
    }

    fn operation_title(&self, _operation: &Operation) -> String {
        t!("write of {subject}", subject = self.key)
    }

    fn refusal(&self, request: &ChangeRequest, response: &Response) -> Option<&'static str> {
        is_conflict(response).then(|| match request {
            ChangeRequest::WriteKey { index: 0, .. } => t!("not created: a key with this name exists already"),
            _ => t!("not written: somebody else changed the key meanwhile; press e to see both texts"),
        })
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        end_when_accepted(model, operation, t!("written"));
    }
}

fn text_error(text: &str) -> Option<String> {
    if text.lines().any(|line| line == MARKERS[0] || line == MARKERS[2]) {
        return Some(t!("both texts are still in it: press esc and e, and keep one of them").to_owned());
    }
    let is_too_long = text.len() > VALUE_MAX;
    let size = format::count(text.len() as u64);
    let limit = format::count(VALUE_MAX as u64);
    is_too_long.then(|| t!("{size} bytes; Consul accepts {limit}", size, limit))
}

/// The lines that the draft removes and adds.
fn difference(view: &DialogView<'_>) -> Vec<Line> {
    let Some(draft) = &view.model().cluster.keys.draft else { return Vec::new() };
    let hunks = hunks(&draft.original, &draft.text);
    let theme = view.theme();
    let mut lines = draft.warning.as_ref().map_or(Vec::new(), |warning| view.marked(Mark::Warning, warning));
    let mut sides = [("-", Mark::Failed, 0), ("+", Mark::Good, 0)];
    for hunk in &hunks {
        let mut separator = hunk.separator();
        for ((sign, mark, count), changed) in sides.iter_mut().zip([&hunk.removed, &hunk.added]) {
            for text in changed.iter().take(LINES_MAX.saturating_sub(*count)) {
                lines.extend(separator.take().map(|text| vec![view.faint(text)]));
                let text = format::clean(text).into_owned();
                lines.push(vec![piece(format!("{sign} "), theme.mark(*mark)), piece(text, theme.part(Part::Text))]);
            }
            *count += changed.len();
        }
    }
    for (sign, _, count) in sides.into_iter().filter(|(.., count)| *count > LINES_MAX) {
        let count = format::count((count - LINES_MAX) as u64);
        lines.push(vec![view.faint(t!("{sign} and {count} more", sign, count))]);
    }
    if hunks.is_empty() {
        lines.push(vec![view.faint(t!("only the end of the last line differs"))]);
    }
    lines.push(Vec::new());
    lines
}
