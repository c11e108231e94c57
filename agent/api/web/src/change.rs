//! Changes: the requests that dialogs send through the HTTP API, and the parts that dialogs share.
//!
//! The API checks the permissions of the client, so that `allow_write_http_from` and `block_endpoints` hold here too.

use std::fmt;

use axum::body::Body;
use axum::extract::Request;
use maud::{Html, html};
use shared_api::query;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{Confirmation, LOSE_QUORUM};
use shared_i18n::t;

use super::elements::{marked, text};
use super::failure::Failure;
use super::request::PageRequest;

/// The most bytes read from the API's answer to a change. The limit is ample, since error texts are short.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// How many services, locks or tokens a dialog lists by name. The rest are only counted.
const NAMED_MAX: usize = 20;
/// The most objects that a dialog names outside its folded details.
const NAMED_FIRST_MAX: usize = 3;

/// The result of a change.
pub(super) enum Outcome {
    /// The change was made. The text is the agent's warning, if it gave one.
    Done(Option<String>),
    /// The change was refused, because somebody else changed the key first.
    Conflict,
    /// The change was refused for this reason.
    Refused(String),
}

impl Outcome {
    /// Returns the refusal for a form whose typed words are not those that the dialog asks for.
    pub(super) fn unconfirmed(request: &PageRequest) -> Self {
        Self::Refused(unconfirmed(request))
    }
}

pub(super) fn unconfirmed(request: &PageRequest) -> String {
    request.say(|| t!("Nothing was changed: type the words that the dialog asks for.")).to_owned()
}

/// The answer to a request that succeeded.
pub(super) struct Answer {
    pub(super) body: String,
    warning: Option<String>,
}

/// Why a call of the API changed nothing. Displayed in the current language: see [`PageRequest::say`].
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    InvalidRequest { line: String },
    Refused { status: u16, text: String },
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::InvalidRequest { line } => t!("{line} is no valid request", line),
            Self::Refused { status, text } => t!("refused: {status} {text}", status, text),
        })
    }
}

/// Sends a change through the API.
pub(super) async fn send(request: &PageRequest, change: &ChangeRequest) -> Outcome {
    // The API judges only the path of the folder.
    if matches!(change, ChangeRequest::DeleteFolder { prefix } if request.web.blocked.any_key_below(prefix)) {
        return Outcome::Refused(request.say(|| Failure::Blocked.words().1));
    }
    let line = change.line();
    let (method, target) = line.split_once(' ').unwrap_or(("PUT", &line));
    match call(request, method, target, change.body().to_owned()).await {
        Ok(answer) if answer.body.trim() == "false" => Outcome::Conflict,
        Ok(answer) => Outcome::Done(answer.warning),
        Err(error) => Outcome::Refused(request.say(|| error.to_string())),
    }
}

/// Calls an endpoint of the HTTP API with the signed-in user's token.
pub(super) async fn call(request: &PageRequest, method: &str, target: &str, body: String) -> Result<Answer, CallError> {
    let mut call = Request::builder().method(method).uri(target);
    if request.reader.is_signed_in() {
        call = call.header(query::TOKEN, request.reader.secret());
    }
    let Ok(call) = call.body(Body::from(body)) else {
        return Err(CallError::InvalidRequest { line: format!("{method} {target}") });
    };
    let response = request.api.call(call).await;
    let status = response.status();
    let headers = response.headers().clone();
    let body = axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.unwrap_or_default();
    let body = String::from_utf8_lossy(&body).into_owned();
    if !status.is_success() {
        let text = body.split_whitespace().collect::<Vec<_>>().join(" ");
        return Err(CallError::Refused { status: status.as_u16(), text });
    }
    Ok(Answer { body, warning: headers.get(query::WARNING).and_then(|value| value.to_str().ok()).map(str::to_owned) })
}

/// Draws the lines of a dialog that describe what the change would break: a summary, and then the folded details.
/// `lines` takes the most objects of a kind to name.
pub(super) fn effects(lines: impl Fn(usize) -> Vec<(Mark, String)>) -> Html {
    let draw = |lines: &[(Mark, String)]| html! { @for (mark, line) in lines { p { (marked(*mark, line)) } } };
    let short = lines(NAMED_FIRST_MAX);
    let long = lines(NAMED_MAX);
    html! {
        (draw(&short))
        @if long != short { details { summary { (t!("in detail")) } (draw(&long)) } }
    }
}

/// The input field for the words that a user must type to confirm an operation.
pub(super) fn words_field(words: &str) -> Html {
    html! {
        div .field {
            label for="confirm" { (t!("To confirm, type")) " " strong .(if words == LOSE_QUORUM { "failed" } else { "" }) { (text(words)) } }
            input #confirm name="confirm" required autocomplete="off" autocapitalize="off" spellcheck="false";
        }
    }
}

/// The input that an operation needs before its button works.
pub(super) fn confirmation(required: &Confirmation) -> Html {
    html! {
        @match required {
            Confirmation::Enter => {},
            Confirmation::Yes => label { input type="checkbox" name="confirm" value="yes" required; " " (t!("Yes, do this")) },
            Confirmation::Words(words) => (words_field(words)),
        }
    }
}

/// Whether the user has given the confirmation that the operation currently requires.
pub(super) fn is_confirmed(required: &Confirmation, given: &str) -> bool {
    match required {
        Confirmation::Enter => true,
        Confirmation::Yes => given == "yes",
        Confirmation::Words(words) => given == words,
    }
}

/// The buttons of a dialog. Cancel comes first, so that it gets the focus before the button that changes something.
pub(super) fn buttons(action: &str, back: &str) -> Html {
    html! {
        div .actions {
            a .button href=(back) { (t!("Cancel")) }
            button .danger { (action) }
        }
    }
}
