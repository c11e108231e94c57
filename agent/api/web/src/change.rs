//! Changes: the requests that dialogs send through the HTTP API, and the parts that dialogs share.
//!
//! The API checks the permissions of the client, so that `allow_write_http_from` and `block_endpoints` hold here too.

use agent_http::OutcomeUnknown;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use maud::{Html, html};
use shared_api::query;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::elements::marked;
use super::failure::Failure;
use super::form::Refusal;
use super::request::PageRequest;

/// The most bytes read from an answer of the API. The largest answer is a policy, which no form can make this long.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// How many services, locks or tokens a dialog lists by name. The rest are only counted.
const NAMED_MAX: usize = 20;
/// The most objects that a dialog names outside its folded details.
const NAMED_FIRST_MAX: usize = 3;

/// The answer to a request that succeeded.
pub(super) struct Answer {
    pub(super) body: String,
    pub(super) warning: Option<String>,
}

/// Sends a change through the API.
pub(super) async fn send(request: &PageRequest, change: &ChangeRequest) -> Result<Answer, Refusal> {
    // The API judges only the path of the folder.
    if matches!(change, ChangeRequest::DeleteFolder { prefix } if request.web.blocked.any_key_below(prefix)) {
        return Err(Refusal::Api { status: StatusCode::FORBIDDEN, cause: request.say(|| Failure::Blocked.words().1) });
    }
    let line = change.line();
    let (method, target) = line.split_once(' ').unwrap_or(("PUT", &line));
    let answer = call(request, method, target, change.body().to_owned()).await?;
    if answer.body.trim() == "false" { Err(Refusal::Conflict) } else { Ok(answer) }
}

/// Calls an endpoint of the HTTP API with the signed-in user's token.
pub(super) async fn call(request: &PageRequest, method: &str, target: &str, body: String) -> Result<Answer, Refusal> {
    let mut call = Request::builder().method(method).uri(target);
    if request.reader.is_signed_in() {
        call = call.header(query::TOKEN, request.reader.secret());
    }
    let call = call.body(Body::from(body)).map_err(|_| Refusal::Unaddressable)?;
    let (head, body) = request.api.call(call).await.into_parts();
    let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap_or_default();
    let body = String::from_utf8_lossy(&body).into_owned();
    if head.status.is_success() {
        let warning = head.headers.get(query::WARNING).and_then(|value| value.to_str().ok()).map(str::to_owned);
        return Ok(Answer { body, warning });
    }
    let cause = body.replace("rpc error making call: ", "").split_whitespace().collect::<Vec<_>>().join(" ");
    Err(match head.status {
        _ if head.extensions.get::<OutcomeUnknown>().is_some() => Refusal::Unknown { cause },
        // The router redirects a path that is not clean, and refuses an unprintable one without a text.
        StatusCode::MOVED_PERMANENTLY | StatusCode::BAD_REQUEST if cause.is_empty() => Refusal::Unaddressable,
        status => Refusal::Api { status, cause },
    })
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

/// The buttons of a dialog. Cancel comes first, so that it gets the focus before the button that changes something.
pub(super) fn buttons(action: &str, back: &str) -> Html {
    html! {
        div .actions {
            a .button href=(back) { (t!("Cancel")) }
            button .danger { (action) }
        }
    }
}
