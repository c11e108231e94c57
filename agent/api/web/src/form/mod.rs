//! The one mechanism of all forms that change something: a change applies to what its user saw, and no text is lost.
//!
//! A page reads the state, makes a [`Form`] with the version of what it would change, and then either makes the change
//! that [`Form::submitted`] returns, or draws. If the change fails, [`receive`] runs the page again, and the form shows
//! the reason and the submitted text.
//!
//! A form that is drawn always has the version that was read with it. If the submitted one differs, the form says so
//! and shows the differences, so that the next submission overwrites only what the user has seen.

mod fields;
mod refusal;
mod repeats;
mod submission;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use maud::{Html, html};
use shared_cluster::mark::Mark;
use shared_cluster::operation::{Confirmation, LOSE_QUORUM};
use shared_i18n::t;
use uuid::Uuid;

use self::fields::{AGENT, CONFIRM, DRAWN, ID, TOKEN, VERSION};
pub(super) use self::fields::{Fields, SECRET};
pub(super) use self::refusal::Refusal;
pub(super) use self::repeats::Repeats;
pub(super) use self::submission::{Submission, Token, receive};
use crate::elements::{marked, text};
use crate::request::PageRequest;
use crate::{Web, diff};

/// The form of a page, with the text that was submitted for it. A page has one at most, directly in its content.
pub(super) struct Form {
    web: Arc<Web>,
    submission: Option<Arc<Submission>>,
    /// The fingerprint of what the form changes, as it is now. Empty if the change depends on no state.
    version: String,
    confirmation: Confirmation,
}

/// A field for text.
#[derive(Clone, Copy, Default)]
pub(super) struct Input<'a> {
    pub(super) name: &'a str,
    pub(super) title: &'a str,
    pub(super) hint: &'a str,
    /// The text that the changed object has now. `None` for a new object.
    pub(super) stored: Option<&'a str>,
    /// The height of a field for several lines; 0 for a single line.
    pub(super) rows: u8,
    /// Whether the field must be filled in. It then has the focus at first.
    pub(super) is_required: bool,
}

impl Form {
    pub(super) fn new(request: &PageRequest) -> Self {
        let web = Arc::clone(&request.web);
        Self { web, submission: request.submission.clone(), version: String::new(), confirmation: Confirmation::Enter }
    }

    /// Sets the state on which the change is based. A submission that was drawn with another state is a conflict.
    pub(super) fn based_on(self, state: impl Hash) -> Self {
        Self { version: fingerprint(state), ..self }
    }

    pub(super) fn confirmed_by(self, confirmation: Confirmation) -> Self {
        Self { confirmation, ..self }
    }

    /// Returns the fields if the page must make its change now, and `None` if it must draw.
    pub(super) fn submitted(&self) -> Result<Option<&Fields>, Refusal> {
        let Some(submission) = self.submission.as_ref().filter(|it| it.may_apply()) else { return Ok(None) };
        if self.is_outdated() {
            return Err(Refusal::Conflict);
        }
        let given = submission.fields.text(CONFIRM);
        let is_confirmed = match &self.confirmation {
            Confirmation::Enter => true,
            Confirmation::Yes => given == "yes",
            // The words may be a name that has blanks at its ends.
            Confirmation::Words(words) => given == words.trim(),
        };
        if is_confirmed { Ok(Some(&submission.fields)) } else { Err(Refusal::Unconfirmed) }
    }

    /// The submitted fields, whether or not they may be applied.
    pub(super) fn returned(&self) -> Option<&Fields> {
        self.submission.as_ref().map(|it| &it.fields)
    }

    /// Whether the submitted form was drawn with another state than the present one.
    pub(super) fn is_outdated(&self) -> bool {
        !self.version.is_empty() && self.returned().is_some_and(|fields| fields.text(VERSION) != self.version)
    }

    /// Whether an edited form is to be applied, but meets another state. If that state has the edited text, this form
    /// has probably been applied before, with an unknown outcome.
    pub(super) fn is_overtaken(&self) -> bool {
        let is_edited = |fields: &Fields| fields.texts().any(|name| !fields.is_as_drawn(name));
        self.is_outdated() && self.submission.as_ref().is_some_and(|it| it.may_apply() && is_edited(&it.fields))
    }

    /// The text of a field: the typed one, or the stored one if the user has left the field as it was drawn. A field
    /// that only somebody else has changed thus keeps that change.
    pub(super) fn value<'a>(&'a self, name: &str, stored: Option<&'a str>) -> &'a str {
        let typed = self.returned().filter(|fields| stored.is_none() || !fields.is_as_drawn(name));
        typed.map(|fields| fields.get(name).unwrap_or_default()).or(stored).unwrap_or_default()
    }

    /// Draws a field for text. After a conflict, it is followed by the change that its text would make.
    pub(super) fn input(&self, input: Input<'_>) -> Html {
        let value = self.value(input.name, input.stored);
        let replaced = input.stored.filter(|stored| self.is_outdated() && *stored != value);
        html! {
            (self.input_without_diff(input))
            @if let Some(stored) = replaced {
                div .conflict {
                    p { (marked(Mark::Warning, t!("Your text would replace the present one:"))) }
                    (diff::draw(stored.as_bytes(), value.as_bytes()))
                }
            }
        }
    }

    /// Like [`Self::input`], for a page that always shows the diff itself.
    pub(super) fn input_without_diff(&self, input: Input<'_>) -> Html {
        let Input { name, title, hint, stored, rows, is_required } = input;
        let value = self.value(name, stored);
        // Browsers drop the line ends in a field for a single line.
        let line_end = if rows == 0 { "" } else { "\n" };
        let as_submitted = |text: &str| text.replace("\r\n", "\n").replace(['\r', '\n'], line_end);
        let drawn = stored.map(|stored| fingerprint(as_submitted(stored))).unwrap_or_default();
        html! {
            div .field {
                label for=(name) { (title) }
                @if rows == 0 {
                    input id=(name) name=(name) value=(value) required[is_required] autofocus[is_required] spellcheck="false";
                } @else { (area(name, value, rows)) }
                (hidden(&format!("{DRAWN}{name}"), &drawn))
                @if !hint.is_empty() { span .faint { (hint) } }
            }
        }
    }

    /// Draws the form: the reason of a refusal, `content`, the confirmation, and `buttons`.
    pub(super) fn draw(&self, content: &Html, buttons: &Html) -> Html {
        // The ID outlasts a refusal, since the outcome of the refused change may be unknown.
        let id = self.returned().and_then(Fields::id).unwrap_or_else(Uuid::new_v4);
        frame(&html! {
            (hidden(TOKEN, self.web.token.secret()))
            (hidden(AGENT, &self.web.agent.node_name))
            (hidden(ID, &id.to_string()))
            (hidden(VERSION, &self.version))
            @if let Some(submission) = &self.submission { (submission.show()) }
            @if self.is_outdated() {
                p { (marked(Mark::Warning, t!("The form now shows the present state. Check it before you send it."))) }
            }
            (content)
            (self.draw_confirmation())
            (buttons)
        })
    }

    fn draw_confirmation(&self) -> Html {
        // A confirmation of another state must be given again.
        let typed = self.returned().filter(|_| !self.is_outdated()).and_then(|fields| fields.get(CONFIRM));
        html! {
            @match &self.confirmation {
                Confirmation::Enter => {},
                Confirmation::Yes => label { input type="checkbox" name=(CONFIRM) value="yes" required; " " (t!("Yes, do this")) },
                Confirmation::Words(words) => div .field {
                    label for=(CONFIRM) { (t!("To confirm, type")) " " strong .failed[words == LOSE_QUORUM] { (text(words)) } }
                    input id=(CONFIRM) name=(CONFIRM) value=[typed] required autocapitalize="off" spellcheck="false";
                },
            }
        }
    }
}

/// Returns a short text that differs for different values, and is the same on all agents of a release.
pub(super) fn fingerprint(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

pub(super) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

fn area(name: &str, value: &str, rows: u8) -> Html {
    // Browsers drop one newline at the start of a `textarea`, so add one to preserve the value's own.
    html! { textarea id=(name) name=(name) spellcheck="false" rows=(rows) { "\n" (value) } }
}

/// Draws the element of a form, with the notes that `forms.js` reveals.
///
/// Without `autocomplete="off"`, Back would fetch the page with a new version, and fill it with the old text.
fn frame(content: &Html) -> Html {
    html! {
        form #form .dialog method="post" autocomplete="off" tabindex="-1" data-kept {
            (content)
            div role="status" {
                p .notice .warning data-note="outdated" hidden {
                    (marked(Mark::Warning, t!("This has been changed or deleted since you opened the form.")))
                    " " a href="" { (t!("Show the present state")) }
                }
                p .notice .failed data-note="unanswered" hidden {
                    (marked(Mark::Failed, t!("The agent has not answered, so it is unknown whether the change was made. You can send the form again.")))
                }
                p .notice .failed data-note="refused" hidden { (marked(Mark::Failed, t!("Nothing was changed."))) " " samp {} }
            }
        }
    }
}
