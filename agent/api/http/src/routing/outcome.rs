//! Classifies a response as a success, a failure or an empty answer, for the field `Misses` of the self-test.

use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use shared_api::query::FILTERED_BY_ACLS;
use shared_api::self_test::{CONSOLE_USER_AGENT, Outcome};

use crate::handler::response::{self, Unreadable};

/// The paths at which a caller expects rows. At other paths, such as the list of critical checks, an empty answer is
/// usual.
const LOOKUPS: [&str; 9] = [
    "/v1/catalog/",
    "/v1/health/service/",
    "/v1/health/checks/",
    "/v1/health/node/",
    "/v1/agent/members",
    "/v1/agent/health/service/",
    "/v1/internal/ui/",
    "/v1/session/info/",
    "/v1/status/peers",
];

/// Marks a response whose error has already been logged, and has been checked for whether it sets a condition.
#[derive(Clone, Copy)]
pub(super) struct Logged;

pub(super) fn is_from_console(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|name| name == CONSOLE_USER_AGENT)
}

/// Whether a read that expects rows has got none.
pub(super) fn lacks_rows(path: &str, response: &mut Response) -> bool {
    let is_lookup = || LOOKUPS.iter().any(|start| path.starts_with(start));
    response.status() == StatusCode::NOT_FOUND || response::is_one_of(response, &["[]", "{}", "null"]) && is_lookup()
}

/// Classifies a response that has failed or is empty. `None` for a success. `path` is the decoded one.
pub(super) fn of(is_read: bool, path: &str, response: &mut Response) -> Option<Outcome> {
    let status = response.status();
    if response.headers().contains_key(FILTERED_BY_ACLS) || response.extensions().get::<Unreadable>().is_some() {
        Some(Outcome::Filtered)
    } else if status == StatusCode::NOT_FOUND && is_read {
        Some(Outcome::Empty)
    } else if !status.is_success() {
        Some(Outcome::Failed)
    } else if is_read {
        lacks_rows(path, response).then_some(Outcome::Empty)
    } else {
        response::is_one_of(response, &["false"]).then_some(Outcome::NoEffect)
    }
}
