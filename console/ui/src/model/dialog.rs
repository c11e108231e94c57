//! The open dialog: first the form of an [action](crate::actions), then its progress.

use std::ops::Range;

use shared_cluster::operation::{Confirmation, OperationKind};
use shared_i18n::t;
use shared_time::WallTime;

use super::Model;
use crate::actions::forecast::Forecast;
use crate::actions::{AnyAction, DialogAction};
use crate::change_request::AddressProbe;
use crate::job::NewSecret;
use crate::text_field::{Edit, TextField};

/// Confirmations within this time after a change of the dialog are ignored, because the user cannot have read it.
/// The keys may have been meant for the screen below, pasted text for another window.
const UNREAD_US: i64 = 300_000;

#[derive(Clone, Debug, PartialEq)]
pub enum Dialog {
    Asking(Box<Form>),
    /// Shows the operations with these IDs: one for each request.
    Sent(Range<u64>),
    /// Shows the steps of [`Private::task`](super::private::Private::task).
    Running(TaskDialog),
}

impl Dialog {
    /// Names what closing would lose, the first time that it is tried.
    pub(crate) fn take_warning(&mut self, has_task_failed: bool) -> Option<&'static str> {
        let edit = t!("your edit is not written: esc again discards it");
        let (warning, was_warned) = match self {
            Self::Asking(form) if form.action.get().has_edit() => (edit, &mut form.was_warned),
            Self::Running(task) if task.has_unread_secret() => {
                (t!("you have not seen the secret: esc again forgets it"), &mut task.was_warned)
            }
            Self::Running(task) if has_task_failed && task.retry().is_some_and(|it| it.get().has_edit()) => {
                (edit, &mut task.was_warned)
            }
            _ => return None,
        };
        (!std::mem::replace(was_warned, true)).then_some(warning)
    }
}

/// The part of a task that ends with its dialog.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskDialog {
    /// `None` if the dialog was opened again.
    pub(crate) action: Option<Box<AnyAction>>,
    pub(crate) secret: Option<(NewSecret, Disclosure)>,
    pub(crate) was_warned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disclosure {
    Hidden,
    Copied,
    Shown,
}

impl TaskDialog {
    /// The action, if it has input that a failure must not lose.
    pub(crate) fn retry(&self) -> Option<&AnyAction> {
        self.action.as_deref().filter(|action| !action.get().fields().is_empty())
    }

    pub(crate) fn has_unread_secret(&self) -> bool {
        matches!(self.secret, Some((_, Disclosure::Hidden)))
    }

    /// The next action, once the operator has the secret: its dialog replaces this one.
    pub(crate) fn sequel(&self) -> Option<AnyAction> {
        self.action.as_ref().filter(|_| !self.has_unread_secret())?.get().sequel()
    }
}

impl Model {
    /// The open dialog, until it is confirmed.
    pub fn form(&self) -> Option<&Form> {
        if let Some(Dialog::Asking(form)) = &self.cluster.private.dialog { Some(form) } else { None }
    }

    pub fn form_mut(&mut self) -> Option<&mut Form> {
        if let Some(Dialog::Asking(form)) = &mut self.cluster.private.dialog { Some(form) } else { None }
    }
}

/// A place for the focus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// The name tells the text fields of one action apart.
    Text(&'static str),
    /// Radio buttons.
    Choice,
    Checkbox,
    /// The button that opens the editor.
    Edit,
    Cancel,
    Do,
}

impl Field {
    pub fn is_text(self) -> bool {
        matches!(self, Self::Text(_))
    }

    fn is_button(self) -> bool {
        matches!(self, Self::Edit | Self::Cancel | Self::Do)
    }
}

/// Result of inserting text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InsertResult {
    Accepted,
    /// No text field has the focus.
    NoTextField,
    TooLong,
}

/// An action and the state of its confirmation, which is re-evaluated while the dialog is open.
#[derive(Clone, Debug, PartialEq)]
pub struct Form {
    pub action: AnyAction,
    /// Time when the dialog opened, changed its question, or received a letter that it does not understand.
    pub unread_since: WallTime,
    /// Datacenter in which the dialog was opened, if known.
    datacenter: Option<String>,
    /// Why the request cannot be sent, as of the last refresh.
    pub blocked_reason: Option<String>,
    /// Confirmation words typed so far.
    pub typed_confirmation: TextField,
    pub focus: Field,
    /// Required confirmation, as of the last refresh.
    pub confirmation: Confirmation,
    /// The required confirmation became stronger while the dialog was open.
    pub is_worse: bool,
    /// The addresses of its probe that wait for the operator to accept them.
    pub(crate) withheld: Vec<String>,
    awaits_forecast: bool,
    /// The editor opens as soon as the document is known.
    pub(crate) is_editor_due: bool,
    was_warned: bool,
}

impl Form {
    pub fn new(model: &Model, action: AnyAction) -> Self {
        Self {
            unread_since: model.now,
            datacenter: model.cluster.datacenter.clone(),
            blocked_reason: action.get().blocked_reason(model),
            typed_confirmation: TextField::short(""),
            focus: action.get().first_focus(),
            confirmation: required(model, action.get()),
            awaits_forecast: awaits_forecast(model, action.get()),
            withheld: Vec::new(),
            is_editor_due: false,
            was_warned: false,
            is_worse: false,
            action,
        }
    }

    pub fn kind(&self) -> OperationKind {
        self.action.get().kind()
    }

    pub fn subject(&self) -> &str {
        self.action.get().subject()
    }

    pub fn probe(&self) -> Option<AddressProbe> {
        self.action.get().probe()
    }

    pub fn move_focus(&mut self, by: isize) {
        self.focus = self.neighbour(by);
    }

    /// The next or the previous field in tab order.
    pub(crate) fn neighbour(&self, by: isize) -> Field {
        let mut fields = self.action.get().fields();
        fields.extend(self.action.get().is_editable().then_some(Field::Edit));
        fields.push(Field::Cancel);
        let is_out_of_reach = self.needs_words() && !self.is_unlocked() && self.focus != Field::Do;
        fields.extend((!is_out_of_reach).then_some(Field::Do));
        let at = fields.iter().position(|field| *field == self.focus).unwrap_or(0);
        let step = by + isize::try_from(fields.len()).unwrap_or(1);
        fields[at.saturating_add_signed(step) % fields.len()]
    }

    pub(crate) fn needs_words(&self) -> bool {
        matches!(self.confirmation, Confirmation::Words(_))
    }

    /// Whether the key of the confirmation, `y` or enter, sends an unlocked action with the focus there.
    pub(crate) fn is_sent_from(&self, focus: Field) -> bool {
        if self.confirmation == Confirmation::Yes {
            return !focus.is_text();
        }
        if focus.is_button() {
            return focus == Field::Do;
        }
        let is_harmless_task = matches!(self.kind(), OperationKind::Task(_)) && !self.needs_words();
        self.action.get().is_sent_from_fields() || is_harmless_task && focus.is_text()
    }

    /// Whether `e` opens the editor, and is no letter of a text.
    pub(crate) fn is_edited_by_letter(&self) -> bool {
        self.action.get().is_editable() && !self.focus.is_text() && !self.needs_words()
    }

    /// Why a confirmation should be rejected once, although the dialog is unlocked.
    pub fn rejection(&self, model: &Model) -> Option<String> {
        if let Some(dc) = self.datacenter.as_ref().filter(|dc| model.cluster.datacenter.as_ref() != Some(dc)) {
            let text = t!("this dialog was opened in {dc}, but the active agent is now in another datacenter", dc);
            return Some(text);
        }
        // Ignore clocks that were set back.
        let is_unread = (0..UNREAD_US).contains(&(model.now.micros() - self.unread_since.micros()));
        is_unread.then(|| t!("the dialog has just changed: read it and press again").to_owned())
    }

    /// The text field that receives letters, if any.
    pub fn text_field(&mut self) -> Option<&mut TextField> {
        match (self.focus, &self.confirmation) {
            (Field::Text(_), _) => self.action.get_mut().text_field(self.focus),
            (_, Confirmation::Words(_)) => Some(&mut self.typed_confirmation),
            _ => None,
        }
    }

    /// Inserts text at the cursor, or nothing if it does not fit.
    pub fn insert(&mut self, text: &str) -> InsertResult {
        if !self.focus.is_text()
            && !self.needs_words()
            && let Some(field) = self.action.get().default_text_field()
        {
            self.focus = field;
        }
        match self.text_field().map(|field| field.insert(text)) {
            None => InsertResult::NoTextField,
            Some(false) => InsertResult::TooLong,
            Some(true) => InsertResult::Accepted,
        }
    }

    /// The required confirmation was given and the target is valid. With [`Confirmation::Yes`], the key `y` itself
    /// sends the request.
    pub fn is_unlocked(&self) -> bool {
        let is_confirmed = match &self.confirmation {
            Confirmation::Enter | Confirmation::Yes => true,
            Confirmation::Words(words) => self.typed_confirmation.value() == words,
        };
        is_confirmed && !self.awaits_forecast && self.blocked_reason.is_none() && self.action.get().has_target()
    }

    /// Moves the focus to the action once the words are complete, and away from it while they are not.
    pub fn follow_typed_words(&mut self, focus_before: Field) {
        let has_chosen_focus = self.focus != focus_before;
        if has_chosen_focus || !self.needs_words() || !self.focus.is_button() {
            return;
        }
        if self.is_unlocked() {
            self.focus = Field::Do;
        } else if self.focus == Field::Do {
            self.focus = self.harmless_button();
        }
    }

    /// The button on which enter changes nothing in the cluster, and loses no edit.
    pub(crate) fn harmless_button(&self) -> Field {
        if self.action.get().is_editable() { Field::Edit } else { Field::Cancel }
    }

    /// Re-evaluates what blocks the operation and required confirmation. A changed question must be read again.
    pub fn refresh(&mut self, model: &Model) {
        self.blocked_reason = self.action.get().blocked_reason(model);
        if self.action.get_mut().retarget(model) {
            self.unread_since = model.now;
        }
        let confirmation = required(model, self.action.get());
        if self.confirmation != confirmation {
            self.unread_since = model.now;
            self.require(confirmation);
        }
        let was_waiting = std::mem::replace(&mut self.awaits_forecast, awaits_forecast(model, self.action.get()));
        if was_waiting && !self.awaits_forecast {
            self.follow_typed_words(self.focus);
        }
    }

    /// Sets the required confirmation, and clears the input.
    fn require(&mut self, confirmation: Confirmation) {
        let is_first_forecast = self.awaits_forecast && !self.needs_words();
        self.is_worse = confirmation.level() > self.confirmation.level() && !is_first_forecast;
        self.confirmation = confirmation;
        self.typed_confirmation.edit(Edit::Clear);
        if self.focus == Field::Do {
            self.focus = self.harmless_button();
        }
    }
}

fn awaits_forecast(model: &Model, action: &dyn DialogAction) -> bool {
    action.change(model).is_some_and(|change| model.forecast_of(&change).is_none())
}

/// The confirmation of an action, raised to typed words by a severe forecast.
fn required(model: &Model, action: &dyn DialogAction) -> Confirmation {
    let is_severe = action.change(model).and_then(|change| model.forecast_of(&change)).is_some_and(Forecast::is_severe);
    match action.confirmation(model) {
        Confirmation::Enter | Confirmation::Yes if is_severe => Confirmation::Words(action.words()),
        usual => usual,
    }
}
