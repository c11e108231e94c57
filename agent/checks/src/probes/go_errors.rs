//! Errors in the words of Go's network packages, because Consul shows them in the output of a check.

use std::error::Error as _;
use std::time::Duration;

use shared_go::os;

/// Why a request to `address` failed. The caller adds what was requested.
pub(super) fn request_error(problem: &reqwest::Error, address: &str) -> String {
    if problem.is_timeout() {
        return "context deadline exceeded (Client.Timeout exceeded while awaiting headers)".to_owned();
    }
    let mut source = problem.source();
    while let Some(cause) = source {
        if let Some(io) = cause.downcast_ref::<std::io::Error>()
            && problem.is_connect()
            && io.raw_os_error().is_some()
        {
            return format!("dial tcp {address}: connect: {}", os::error_text(io));
        }
        source = cause.source();
    }
    let text = cause_chain(problem);
    match text.contains("dns error") {
        true => {
            format!("dial tcp: lookup {}: no such host", address.rsplit_once(':').map_or(address, |(host, _)| host))
        }
        false => text,
    }
}

pub(super) fn deadline_exceeded(limit: Duration) -> String {
    format!("context deadline exceeded after {}", shared_go::duration::format(limit))
}

/// The causes of the error, innermost last, without reqwest's own text, which repeats the URL.
pub(super) fn cause_chain(problem: &reqwest::Error) -> String {
    let mut texts: Vec<String> = Vec::new();
    let mut source = problem.source();
    while let Some(cause) = source {
        let text = cause.to_string();
        if texts.last().is_none_or(|last| !last.contains(&text)) {
            texts.push(text);
        }
        source = cause.source();
    }
    if texts.is_empty() { problem.to_string() } else { texts.join(": ") }
}
