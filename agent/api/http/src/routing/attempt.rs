//! Describes a request for the list of the heaviest callers and for the self-test's list of failed, empty or slow
//! requests. Finds the names in the request that ACLs protect.

use std::net::IpAddr;

use agent_backend::traffic::{Attempt, Subject, SubjectKind, Target};
use axum::http::{Method, Uri};
use shared_api::self_test::SELECTORS;

use super::request_log::{RequestLog, secret_in};
use crate::endpoints::table::Endpoint;
use crate::handler::params::{self, OPTIONS, Params, Unread};

const EVENT_LIST: &str = "/v1/event/list";
/// The most ACL-protected names that are recorded for one query string. A query string with more is protected as if it
/// could contain any name.
const SUBJECTS_MAX: usize = 16;

/// Describes a request that has reached an endpoint. With `ignored`, the query has only the names of the parameters
/// that the endpoint has not read.
pub(super) fn routed(endpoint: &Endpoint, request: &RequestLog<'_>, ignored: Option<&Unread>) -> Attempt {
    let query = request.uri.query().unwrap_or_default();
    let mut subjects = subjects_in_path(endpoint, request.path);
    let (query, names) = match ignored {
        Some(unread) => {
            let names = unread.names(query).collect::<Vec<_>>().join("&");
            (names.clone(), names)
        }
        None => {
            subjects.extend(subjects_in_query(endpoint, query));
            (describe_query(query, Values::Shown), describe_query(query, Values::Hidden))
        }
    };
    let path = match secret_in(request.path) {
        Some(secret) => &request.path.replacen(secret, "*", 1),
        None => request.path,
    };
    let cut_mark = if request.path == endpoint.path { "" } else { "*" };
    Attempt {
        method: method_name(&request.method),
        client: request.peer.ip(),
        target: Target::new(path, &query),
        subjects,
        outline: Target::new(&[endpoint.path, cut_mark].concat(), &names),
    }
}

/// Describes a request that has reached no endpoint. Its path may name anything, so it is protected like all kinds of
/// names.
pub(super) fn unrouted(method: &Method, uri: &Uri, client: IpAddr) -> Attempt {
    Attempt {
        method: method_name(method),
        client,
        target: Target::new(&unrouted_path(uri), &describe_query(uri.query().unwrap_or_default(), Values::Shown)),
        subjects: SubjectKind::ALL.map(Subject::any).into(),
        outline: Target::new("/*", ""),
    }
}

/// Returns the method for a description, with a limit on its length, since a caller may invent any method.
fn method_name(method: &Method) -> String {
    format!("{:.16}", method.as_str())
}

/// Whether a parameter selects what a request is about. `name` selects user events.
fn is_selector(name: &str) -> bool {
    SELECTORS.contains(&name) || name == "name"
}

#[derive(Clone, Copy)]
enum Values {
    Shown,
    Hidden,
}

/// Lists the selectors with their values, and only the names of other parameters.
fn describe_query(query: &str, values: Values) -> String {
    let show = |(name, value): (&str, &str)| match values {
        _ if value.is_empty() || !is_selector(name) => name.to_owned(),
        Values::Shown => format!("{name}={value}"),
        Values::Hidden => format!("{name}=*"),
    };
    params::split(query).filter(|(name, _)| !OPTIONS.contains(name)).map(show).collect::<Vec<_>>().join("&")
}

fn subjects_in_path(endpoint: &Endpoint, path: &str) -> Vec<Subject> {
    use SubjectKind::{Acl, Node, Service};
    if let Some(subject) = subject_in_path(endpoint, path) {
        return vec![subject];
    }
    let kinds: &[SubjectKind] = match endpoint.path {
        _ if path == endpoint.path => &[],
        family if family.starts_with("/v1/acl/") => &[Acl],
        // The IDs of instances, checks and mesh objects usually contain names of services or nodes, so they are
        // protected like those.
        _ => &[Service, Node],
    };
    kinds.iter().copied().map(Subject::any).collect()
}

fn subjects_in_query(endpoint: &Endpoint, query: &str) -> Vec<Subject> {
    use SubjectKind::{Event, Key, Node, Service};
    let is_about_service = subject_kind(endpoint) == Some(Service);
    let mut subjects = Vec::new();
    for (name, value) in Params::parse(query).unwrap_or_default().pairs().iter().filter(|(_, it)| !it.is_empty()) {
        let kinds: &[SubjectKind] = match name.as_str() {
            "name" if endpoint.path == EVENT_LIST => {
                subjects.push(Subject::new(Event, value));
                continue;
            }
            "tag" if is_about_service => &[],
            "filter" | "node-meta" if is_about_service => &[Node],
            "name" | "tag" | "filter" | "node-meta" => &[Service, Node],
            // These parameters are switches, but people mistakenly give them a key prefix as their value.
            "keys" | "recurse" if !matches!(value.as_str(), "1" | "true") => &[Key],
            _ => &[],
        };
        subjects.extend(kinds.iter().copied().map(Subject::any));
    }
    if subjects.len() > SUBJECTS_MAX { SubjectKind::ALL.map(Subject::any).into() } else { subjects }
}

pub(super) fn subject_in_path(endpoint: &Endpoint, path: &str) -> Option<Subject> {
    let kind = subject_kind(endpoint)?;
    let tail = path.strip_prefix(endpoint.path)?;
    Some(Subject::new(kind, if kind == SubjectKind::Query { tail.split('/').next()? } else { tail }))
}

/// Returns the kind of ACL-protected name, such as a key or a service, that follows this endpoint's path. `None` for
/// endpoints where the rest of the path is no such name and may be a secret.
pub(super) fn subject_kind(endpoint: &Endpoint) -> Option<SubjectKind> {
    Some(match endpoint.path.strip_prefix("/v1/")? {
        "kv/" | "kv-history/" | "kv-purge/" | "kv-restore/" => SubjectKind::Key,
        "agent/connect/ca/leaf/"
        | "agent/health/service/name/"
        | "catalog/connect/"
        | "catalog/service/"
        | "health/checks/"
        | "health/connect/"
        | "health/service/" => SubjectKind::Service,
        "catalog/node/"
        | "catalog/node-services/"
        | "coordinate/node/"
        | "health/node/"
        | "internal/ui/node/"
        | "session/node/" => SubjectKind::Node,
        "query/" => SubjectKind::Query,
        "event/fire/" => SubjectKind::Event,
        _ => return None,
    })
}

/// Returns the decoded path of a request that has reached no endpoint, cut off where a secret may begin. A misspelt
/// path of the ACL API may contain a secret of any form, and a path that lacks its `?` may contain a token.
fn unrouted_path(uri: &Uri) -> String {
    let decoded = params::unescape_path(uri.path()).and_then(Result::ok);
    let path = decoded.as_deref().unwrap_or(uri.path());
    let lower = path.to_ascii_lowercase();
    let secret_start = ["acl", "token"].iter().filter_map(|word| {
        let word_start = lower.find(word)?;
        Some(word_start + lower[word_start..].find(['/', '='])? + 1)
    });
    // The fourth segment is hidden, because in `/v1/acl/info/SECRET` it is a secret however the path is misspelt. Below
    // `/kv/` it is only the name of a key.
    let fourth_segment = path.match_indices('/').nth(3).map(|(at, _)| at + 1);
    let fourth_segment = fourth_segment.filter(|at| *at < path.len() && !lower[..*at].contains("/kv/"));
    match secret_start.chain(fourth_segment).min() {
        Some(start) => format!("{}*", &path[..start]),
        None => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_path_keeps_no_secret() {
        for (path, kept) in [
            ("/v1/catalog/servics", "/v1/catalog/servics"),
            ("/v1/acl/tokn/s3cret", "/v1/acl/*"),
            ("//V1/%41CLs/info/s3cret", "//V1/ACLs/*"),
            ("/v1/tokens/s3cret/clone", "/v1/tokens/*"),
            ("/v1/status/leadr&token=s3cret", "/v1/status/leadr&token=*"),
            ("/v1/kv//app/name", "/v1/kv//app/name"),
            ("/v1/alc/info/s3cret", "/v1/alc/info/*"),
            ("/v1/catalog/nodes/", "/v1/catalog/nodes/"),
            ("/v1/acl/%ff/s3cret", "/v1/acl/*"),
        ] {
            assert_eq!(unrouted_path(&path.parse().expect("a path")), kept);
        }
    }
}
