//! Sets the conditions about the requests of programs: those that are refused, fail, or get nothing.

use std::time::Duration;

use agent_backend::Backend;
use agent_runtime::conditions::{self, cut};
use axum::http::{Method, StatusCode};
use shared_acl::Denial;
use shared_api::conditions::Kind;

use super::request_log::{RequestLog, redacted_error};
use crate::endpoints::table::Endpoint;
use crate::handler::error::Error;

/// The URL in the evidence of a condition is cut to this length, which leaves room for the error.
const URL_BYTES_MAX: usize = 120;
/// How long a request for the service mesh keeps its condition set. The time is long because a job that asks for the
/// mesh stays pending, and is seldom tried again.
const MESH_TIME: Duration = Duration::from_secs(300);
/// Only the start of a session's ID is shown, since the whole is a secret.
const SESSION_ID_BYTES_MAX: usize = 8;
const SERVICE_LOOKUPS: [&str; 2] = ["/v1/catalog/service/", "/v1/health/service/"];

pub(super) fn note_error(endpoint: &Endpoint, request: &RequestLog<'_>, error: &Error) {
    if request.is_from_console || is_harmless(request, error) {
        return;
    }
    if matches!(error, Error::Backend(error) if error.report_rate_limit(|| describe(request))) {
        return;
    }
    let evidence = || format!("{}: {}", describe(request), redacted_error(error, request.path));
    if let Some(feature) = error.mesh_feature() {
        conditions::hold(Kind::MeshRequested, &feature, MESH_TIME, evidence);
    } else if error.status() == StatusCode::FORBIDDEN {
        conditions::recur(Kind::CallerRefused, &refused_caller(request, &error.to_string()), evidence);
    } else {
        let subject = format!("{:.16} {}{}", request.method.as_str(), endpoint.path, heartbeat_id(request, error));
        conditions::recur(Kind::RequestsFailing, &subject, evidence);
    }
}

/// The unknown check or session that a heartbeat is meant for. It tells programs apart, so that the last heartbeats of
/// many stopped instances are no repetition. Empty for any other request.
fn heartbeat_id<'a>(request: &RequestLog<'_>, error: &'a Error) -> &'a str {
    match error {
        _ if request.path.contains("/deregister/") => "",
        Error::UnknownCheckId(id) | Error::UnknownTtlCheck { id } => id,
        Error::UnknownSession(id) => cut(id, SESSION_ID_BYTES_MAX),
        _ => "",
    }
}

/// Whether an error sets no condition: programs get it in a healthy cluster too, or another part of the agent reports
/// its cause.
fn is_harmless(request: &RequestLog<'_>, error: &Error) -> bool {
    match error {
        Error::Backend(error) if error.is_outage() => true,
        // These errors are normal with Nomad: it polls `/v1/acl/token/self?stale` until a new token has reached a
        // server, and it may update the check of a task that it has just stopped.
        Error::Backend(error) if matches!(error.origin(), agent_backend::Error::AclNotFound(_)) => {
            request.path == "/v1/acl/token/self" && request.uri.query().is_some_and(|query| query.starts_with("stale"))
        }
        Error::UnknownTtlCheck { id } => id.starts_with("_nomad-check-"),
        // The caller has hung up.
        Error::ReceiveBody(_) => true,
        // The condition `limit` reports this.
        Error::BodyStalled => true,
        // A GET with status 404 or 401 is normal: programs use such reads to find out whether an object exists, and
        // whether ACLs are enabled.
        _ => {
            request.method == Method::GET && matches!(error.status(), StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED)
        }
    }
}

/// A read that has got no rows, and no error.
#[derive(Clone, Copy)]
pub(super) struct EmptyAnswer {
    pub(super) is_filtered: bool,
    /// The read is a blocking query, whose caller waits for rows that may come later.
    pub(super) is_blocking: bool,
}

impl EmptyAnswer {
    pub(super) fn may_be_condition(self, request: &RequestLog<'_>) -> bool {
        self.is_filtered || service_of(request).is_some()
    }

    /// Counts the empty answer towards a condition: ACLs hide the rows, or the service has no instance. `caller` has
    /// the token of the request.
    pub(super) async fn note(self, caller: Backend, request: &RequestLog<'_>) {
        let service = service_of(request);
        let denial = match service {
            Some(service) => caller.lookup_denial(service).await,
            None => None,
        };
        if self.is_filtered || denial.is_some() {
            let cause = denial.as_ref().map_or("its token may read none of the rows", Denial::cause);
            let evidence = || format!("{}: ACLs leave the answer empty: {cause}", describe(request));
            conditions::recur(Kind::CallerRefused, &refused_caller(request, cause), evidence);
        } else if let Some(service) = service
            && !self.is_blocking
        {
            conditions::recur(Kind::EmptyLookup, service, || format!("{}: no instance", describe(request)));
        }
    }
}

/// Tells the refused programs of one host apart by the token and the permission that their denial names. The name of
/// the resource is left out, since one program may be refused thousands of keys.
fn refused_caller(request: &RequestLog<'_>, denial: &str) -> String {
    let without_name = denial.split('"').next().unwrap_or_default();
    let quoted = without_name.split('\'').skip(1).step_by(2);
    quoted.fold(request.peer.ip().to_string(), |subject, word| format!("{subject} {word}"))
}

fn service_of<'a>(request: &RequestLog<'a>) -> Option<&'a str> {
    SERVICE_LOOKUPS.iter().find_map(|path| request.path.strip_prefix(path))
}

fn describe(request: &RequestLog<'_>) -> String {
    let url = request.url();
    format!("{:.16} {} from {}", request.method.as_str(), cut(&url, URL_BYTES_MAX), request.peer.ip())
}
