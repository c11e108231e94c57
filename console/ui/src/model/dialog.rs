//! The open dialog: first the form of an [action](crate::model::actions), then its progress.

use std::ops::Range;

use shared_cluster::operation::OperationKind;
use shared_i18n::t;
use shared_time::WallTime;

use super::Model;
use super::actions::own_agent::{ADDRESS, OwnAgent};
use super::actions::{Confirmation, DialogAction};
use crate::messages::job::NewSecret;
use crate::messages::node_agent::NodeAgent;
use crate::subjects::actions::AnyAction;
use crate::text::text_field::{Edit, TextField};

/// Confirmations within this time after a change of the dialog are ignored, because the user cannot have read it. Such
/// keys may have been meant for the screen below, or be pasted text for another window.
const UNREAD_US: i64 = 300_000;

#[derive(Clone, Debug, PartialEq)]
pub enum Dialog {
    Asking(Box<Form>),
    /// Shows the operations with these IDs: one for each request.
    Sent(Range<u64>),
    /// Shows the steps of [`Activity::task`](super::activity::Activity::task).
    Running(TaskDialog),
}

/// The state of the dialog that shows a task. Unlike the task itself, it is lost when the dialog closes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskDialog {
    /// The action that has started the task; `None` if the dialog was closed and opened again.
    pub(crate) action: Option<Box<AnyAction>>,
    pub(crate) secret: Option<(NewSecret, Disclosure)>,
    /// The action that is offered when the task has succeeded.
    pub(crate) offered: Option<Box<AnyAction>>,
    /// Whether the operator has already been warned that closing would lose a secret or an edited text.
    pub(crate) was_warned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disclosure {
    Hidden,
    Copied,
    Shown,
}

impl TaskDialog {
    /// The action to offer again after a failure, if it has input that must not be lost.
    pub(crate) fn retry(&self) -> Option<&AnyAction> {
        self.action.as_deref().filter(|action| !action.get().fields().is_empty())
    }

    pub(crate) fn has_unread_secret(&self) -> bool {
        matches!(self.secret, Some((_, Disclosure::Hidden)))
    }

    /// The follow-up action, whose dialog replaces this one. It is withheld until the operator has seen the secret of a
    /// new token.
    pub(crate) fn sequel(&self) -> Option<AnyAction> {
        if self.has_unread_secret() { None } else { self.offered.as_deref().cloned() }
    }
}

impl Model {
    /// The open dialog, until it is confirmed.
    pub fn form(&self) -> Option<&Form> {
        if let Some(Dialog::Asking(form)) = &self.activity.dialog { Some(form) } else { None }
    }

    pub fn form_mut(&mut self) -> Option<&mut Form> {
        if let Some(Dialog::Asking(form)) = &mut self.activity.dialog { Some(form) } else { None }
    }
}

/// A field or button of a dialog that can have the focus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// A text field. The name tells the text fields of one action apart.
    Text(&'static str),
    /// An optional text, such as a reason. It also receives the letters that are typed outside of any text field.
    Remark,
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
        matches!(self, Self::Text(_) | Self::Remark)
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
    pub(crate) datacenter: Option<String>,
    /// Why the request cannot be sent, as of the last refresh.
    pub blocked_reason: Option<String>,
    /// Confirmation words typed so far.
    pub typed_confirmation: TextField,
    pub focus: Field,
    /// Required confirmation, as of the last refresh.
    pub confirmation: Confirmation,
    /// The count that also confirms the action when it is typed, as of the last refresh.
    count: Option<String>,
    /// The whole name, which confirms like the part of it that the dialog asks for.
    name: String,
    /// Whether the required confirmation has become stronger while the dialog was open.
    pub is_worse: bool,
    awaits_forecast: bool,
    /// Whether the editor opens as soon as the document is known.
    pub(crate) is_editor_due: bool,
    /// Whether the last key tried to close the dialog, and was refused because an edited text would have been lost.
    pub(crate) was_warned: bool,
    /// Whether the operator is typing, or the remark field awaits text. Tab or Enter clears this flag.
    is_typing: bool,
    /// Time of the last letter, or of the enter that ended a text.
    typed_at: WallTime,
}

impl Form {
    pub fn new(model: &Model, action: AnyAction) -> Self {
        Self {
            unread_since: model.cluster.now,
            datacenter: model.cluster.datacenter.clone(),
            blocked_reason: action.get().blocked_reason(model),
            typed_confirmation: TextField::short(""),
            focus: action.get().first_focus(),
            confirmation: Confirmation::of(model, action.get()),
            awaits_forecast: awaits_forecast(model, action.get()),
            is_editor_due: false,
            was_warned: false,
            is_typing: action.get().fields().contains(&Field::Remark),
            typed_at: WallTime::default(),
            is_worse: false,
            count: None,
            name: action.get().stakes(model).name,
            action,
        }
    }

    pub fn kind(&self) -> OperationKind {
        self.action.get().kind()
    }

    pub fn subject(&self) -> &str {
        self.action.get().subject()
    }

    /// The own agents that the action needs.
    pub fn node_agents(&self) -> Vec<&NodeAgent> {
        self.action.get().own_agents().into_iter().map(OwnAgent::target).collect()
    }

    /// The only own agent of the action, if no way leads to it and the dialog therefore has a field for its address.
    pub(crate) fn agent_with_field(&self) -> Option<&OwnAgent> {
        let [agent] = self.action.get().own_agents()[..] else { return None };
        agent.has_field().then_some(agent)
    }

    /// The input fields in tab order.
    fn fields(&self) -> Vec<Field> {
        let mut fields = self.action.get().fields();
        let edit = fields.pop_if(|field| *field == Field::Edit);
        fields.extend(self.agent_with_field().map(|_| ADDRESS));
        fields.extend(edit);
        fields
    }

    /// Moves the focus away from an address field that has disappeared.
    pub(crate) fn keep_focus_on_a_field(&mut self) {
        if self.focus == ADDRESS && !self.has_field(ADDRESS) {
            self.focus = self.harmless_button();
        }
    }

    pub fn move_focus(&mut self, by: isize) {
        self.focus = self.neighbour(by);
        self.is_typing = false;
    }

    /// Ends the input of the focused text field, as enter does.
    pub(crate) fn leave_field(&mut self, now: WallTime) {
        // Enter in the remark field moves to a harmless button, not to the action's button. Text that was meant for
        // another window lands in the remark, and its line breaks must not confirm the action.
        self.focus = match self.neighbour(1) {
            _ if self.focus == Field::Remark => self.harmless_button(),
            // The text is already edited, so one enter too many must not open the editor again.
            Field::Edit if !self.needs_words() => Field::Do,
            next => next,
        };
        self.is_typing = false;
        self.typed_at = now;
    }

    /// The next or the previous field in tab order.
    fn neighbour(&self, by: isize) -> Field {
        let mut fields = self.fields();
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

    pub(crate) fn has_field(&self, field: Field) -> bool {
        self.fields().contains(&field)
    }

    /// Whether the key `y` confirms now, instead of being typed into a text.
    pub(crate) fn is_sent_by_key(&self) -> bool {
        let continues_text = self.is_harmless() && self.is_typing;
        !self.needs_words() && !self.focus.is_text() && !continues_text
    }

    /// Whether Enter confirms the action now. It does so only if words or a count have to be typed first, or if the
    /// action is harmless.
    pub(crate) fn is_sent_by_enter(&self) -> bool {
        if self.focus.is_button() {
            return self.focus == Field::Do && (self.needs_words() || self.is_harmless() || self.has_typed_count());
        }
        let is_prompt = self.action.get().first_focus().is_text();
        is_prompt && self.is_harmless() && !self.needs_words()
    }

    fn has_typed_count(&self) -> bool {
        self.count.as_deref() == Some(self.typed_confirmation.value())
    }

    fn is_harmless(&self) -> bool {
        self.kind().is_harmless() && !self.action.is_batch()
    }

    /// Treats a `y` that directly follows other text as a part of that text, so that the Enter after it cannot confirm
    /// either.
    pub(crate) fn note_key(&mut self, now: WallTime) {
        let follows_text = is_recent(self.typed_at, now) || is_recent(self.unread_since, now);
        if follows_text && self.is_harmless() {
            self.unread_since = now;
        }
    }

    /// Notes that closing was refused once, and moves the focus to Cancel, so that keys that were meant for the screen
    /// below do not send the edit.
    pub(crate) fn warn(&mut self) {
        self.was_warned = true;
        if self.is_harmless() {
            self.focus = Field::Cancel;
            self.is_typing = true;
        }
    }

    /// The text field that shows the cursor, if it is one of the action's own fields.
    pub(crate) fn field_with_cursor(&self) -> Option<Field> {
        if self.focus.is_text() {
            return Some(self.focus);
        }
        (self.is_typing && self.takes_remark()).then_some(Field::Remark)
    }

    fn takes_remark(&self) -> bool {
        !self.focus.is_text() && !self.needs_words() && self.has_field(Field::Remark)
    }

    /// Whether other words than the required ones were typed.
    pub(crate) fn is_mistyped(&self) -> bool {
        self.needs_words() && !self.typed_confirmation.value().is_empty() && !self.is_confirmed()
    }

    fn is_confirmed(&self) -> bool {
        let Confirmation::Words(words) = &self.confirmation else { return true };
        let typed = self.typed_confirmation.value();
        typed == words || typed == self.name || self.has_typed_count()
    }

    /// Whether the operator has typed digits that are not the count of the lost keys, in a dialog that asks only for
    /// the key `y` and so has no field for them.
    pub(crate) fn has_mistyped_count(&self) -> bool {
        let has_digits = self.count.is_some() && !self.typed_confirmation.value().is_empty();
        has_digits && !self.needs_words() && !self.has_typed_count()
    }

    /// Whether the key `Y` copies the commands of several rows, instead of being typed into a text.
    pub(crate) fn is_copied_by_letter(&self) -> bool {
        let is_typed = self.field_with_cursor().is_some() || (self.needs_words() && self.name.contains('Y'));
        self.action.get().has_several_targets() && !is_typed
    }

    /// Whether the key `e` opens the editor, instead of being typed into a text.
    pub(crate) fn is_edited_by_letter(&self) -> bool {
        self.has_field(Field::Edit) && !self.focus.is_text() && !self.needs_words()
    }

    /// Why a confirmation is rejected now although the dialog is unlocked: the dialog has only just changed, or the
    /// agent in use is in another datacenter than when it opened.
    pub fn rejection(&self, model: &Model) -> Option<String> {
        if let Some(dc) = self.datacenter.as_ref().filter(|dc| model.cluster.datacenter.as_ref() != Some(dc)) {
            let text = t!("this dialog was opened in {dc}, but the active agent is now in another datacenter", dc);
            return Some(text);
        }
        let is_unread = is_recent(self.unread_since, model.cluster.now);
        is_unread.then(|| t!("the dialog has just changed: read it and press again").to_owned())
    }

    /// The text field that receives letters, if any.
    pub fn text_field(&mut self) -> Option<&mut TextField> {
        match (self.focus, &self.confirmation) {
            (focus, _) if focus == ADDRESS => self.action.get_mut().own_agents_mut().pop()?.field_mut(),
            (Field::Text(_) | Field::Remark, _) => self.action.get_mut().text_field(self.focus),
            (_, Confirmation::Words(_)) => Some(&mut self.typed_confirmation),
            _ => None,
        }
    }

    /// Inserts text at the cursor, or nothing if it does not fit.
    pub fn insert(&mut self, text: &str, now: WallTime) -> InsertResult {
        if self.takes_remark() {
            self.focus = Field::Remark;
        }
        self.is_typing = true;
        self.typed_at = now;
        let is_count = self.count.is_some() && !self.focus.is_text() && text.bytes().all(|byte| byte.is_ascii_digit());
        let field = if is_count { Some(&mut self.typed_confirmation) } else { self.text_field() };
        match field.map(|field| field.insert(text)) {
            None => InsertResult::NoTextField,
            Some(false) => InsertResult::TooLong,
            Some(true) => InsertResult::Accepted,
        }
    }

    /// Whether the required confirmation was given and the target is valid. With [`Confirmation::Key`], the key `y`
    /// itself sends the request.
    pub fn is_unlocked(&self) -> bool {
        let action = self.action.get();
        let has_target = action.has_target() && action.own_agents().iter().all(|agent| agent.address().is_some());
        self.is_confirmed() && !self.awaits_forecast && self.blocked_reason.is_none() && has_target
    }

    /// Moves the focus to the action's button once the confirmation words are typed in full, and away from that button
    /// while they are not.
    pub fn follow_typed_words(&mut self, focus_before: Field) {
        // Cancel follows the last field, so the operator has chosen it only when coming from another button.
        let has_chosen_focus = self.focus != focus_before && (focus_before.is_button() || !self.focus.is_button());
        let is_typed = self.needs_words() || self.has_typed_count();
        // Also move the focus away from a choice, where Enter would change the option instead of confirming.
        let leaves_choice = self.focus == Field::Choice && self.count.is_some();
        if has_chosen_focus || !is_typed || !(self.focus.is_button() || leaves_choice) {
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
        if self.has_field(Field::Edit) { Field::Edit } else { Field::Cancel }
    }

    /// Re-evaluates what blocks the operation, and which confirmation it requires. If the question has changed, the
    /// operator must read it again.
    pub fn refresh(&mut self, model: &Model) {
        if self.action.get_mut().refresh(model) {
            self.unread_since = model.cluster.now;
        }
        self.keep_focus_on_a_field();
        self.blocked_reason = self.action.get().blocked_reason(model);
        let stakes = self.action.get().stakes(model);
        self.count = stakes.count;
        self.name = stakes.name;
        let confirmation = Confirmation::of(model, self.action.get());
        if self.confirmation != confirmation {
            self.unread_since = model.cluster.now;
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
        self.is_worse = confirmation.is_stronger_than(&self.confirmation) && !is_first_forecast;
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

/// Whether `at` was only a moment before `now`. If the clock was set back, nothing counts as recent.
fn is_recent(at: WallTime, now: WallTime) -> bool {
    (0..UNREAD_US).contains(&(now.micros() - at.micros()))
}
