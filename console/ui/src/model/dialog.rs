//! The open dialog: first the form of an [action](crate::actions), then its progress.

use std::ops::Range;

use shared_cluster::operation::{Confirmation, OperationKind};
use shared_text::t;
use shared_time::WallTime;

use super::Model;
use crate::actions::AnyAction;
use crate::change_request::AddressProbe;
use crate::text_field::{Edit, TextField};

/// Confirmations within this time after a change of the dialog are ignored, because the user cannot have read it.
/// The keys may have been meant for the screen below, pasted text for another window.
const UNREAD_US: i64 = 300_000;

#[derive(Clone, Debug, PartialEq)]
pub enum Dialog {
    Asking(Box<Form>),
    /// Shows the operations with these IDs: one for each request.
    Sent(Range<u64>),
    /// Shows the steps of [`Cluster::task`].
    Running {
        subject: String,
    },
}

impl Model {
    /// The open dialog, until it is confirmed.
    pub fn form(&self) -> Option<&Form> {
        if let Some(Dialog::Asking(form)) = &self.place.dialog { Some(form) } else { None }
    }

    pub fn form_mut(&mut self) -> Option<&mut Form> {
        if let Some(Dialog::Asking(form)) = &mut self.place.dialog { Some(form) } else { None }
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
    Cancel,
    Do,
}

impl Field {
    pub fn is_text(self) -> bool {
        matches!(self, Self::Text(_))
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
}

impl Form {
    pub fn new(model: &Model, action: AnyAction) -> Self {
        Self {
            unread_since: model.now,
            datacenter: model.cluster.datacenter.clone(),
            blocked_reason: action.get().blocked_reason(model),
            typed_confirmation: TextField::short(""),
            focus: action.get().first_focus(),
            confirmation: action.get().confirmation(model),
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
        self.action.get().probe(self.focus)
    }

    pub fn move_focus(&mut self, by: isize) {
        let mut fields = self.action.get().fields();
        fields.extend([Field::Cancel, Field::Do]);
        let at = fields.iter().position(|field| *field == self.focus).unwrap_or(0);
        let step = by + isize::try_from(fields.len()).unwrap_or(1);
        self.focus = fields[at.saturating_add_signed(step) % fields.len()];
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
        is_confirmed && self.blocked_reason.is_none() && self.action.get().has_target()
    }

    /// Moves the focus to the action once the words are complete, and away from it while they are not.
    pub fn follow_typed_words(&mut self, focus_before: Field) {
        let has_chosen_cancel = self.focus == Field::Cancel && focus_before != Field::Cancel;
        if has_chosen_cancel {
            return;
        }
        if matches!(self.confirmation, Confirmation::Words(_)) && matches!(self.focus, Field::Cancel | Field::Do) {
            self.focus = if self.is_unlocked() { Field::Do } else { Field::Cancel };
        }
    }

    /// Re-evaluates what blocks the operation and required confirmation. A changed question must be read again.
    pub fn refresh(&mut self, model: &Model) {
        self.blocked_reason = self.action.get().blocked_reason(model);
        if self.action.get_mut().retarget(model) {
            self.unread_since = model.now;
        }
        let confirmation = self.action.get().confirmation(model);
        if self.confirmation != confirmation {
            self.unread_since = model.now;
            self.require(confirmation);
        }
    }

    /// Sets the required confirmation. A stronger one clears the input.
    fn require(&mut self, confirmation: Confirmation) {
        let had = std::mem::replace(&mut self.confirmation, confirmation);
        if had != Confirmation::Enter {
            self.is_worse = self.confirmation.level() > had.level();
            self.typed_confirmation.edit(Edit::Clear);
            self.focus = Field::Cancel;
        }
    }
}
