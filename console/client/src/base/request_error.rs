//! Classifies errors of the HTTP client: either a single endpoint failed ([`PollError`]), or the connection to the
//! agent ([`ConnectionError`]).

use console_ui::messages::PollError;
use console_ui::messages::connection::{ConnectionError, UNRESOLVED_TOKEN};
use shared_client::{Client, Error, Failure};
use shared_i18n::t;

/// The most characters that are kept of an agent's explanation for an unknown token.
const REASON_MAX: usize = 200;

/// Why a request returned no data.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// Only the requested endpoint has failed. Other endpoints of the agent may work.
    Endpoint(PollError),
    /// The whole connection has failed: there was no response, or this console could not keep up with the data.
    Connection(ConnectionError),
}

impl From<Error> for RequestError {
    fn from(error: Error) -> Self {
        match &error {
            Error::Status { code, .. } => Self::Endpoint(poll_error(*code)),
            Error::NotForwarded { .. } => Self::Endpoint(PollError::NotOffered),
            Error::Decode { .. } => Self::Endpoint(PollError::Failed),
            _ => Self::Connection(classify(&error)),
        }
    }
}

impl From<ConnectionError> for RequestError {
    fn from(reason: ConnectionError) -> Self {
        Self::Connection(reason)
    }
}

pub(crate) fn poll_error(status: u16) -> PollError {
    match status {
        401 | 403 => PollError::Forbidden,
        404 | 405 | 501 => PollError::NotOffered,
        _ => PollError::Failed,
    }
}

/// The cause of a failed connection, as the banner and the dialogs show it.
pub fn classify(error: &Error) -> ConnectionError {
    match error {
        Error::Request { failure, .. } => match failure {
            Failure::Refused { .. } => ConnectionError::Refused,
            Failure::Unreachable { reason, .. } => ConnectionError::Unreachable(reason.clone()),
            Failure::NoSuchHost { .. } => ConnectionError::Unresolved,
            Failure::TimedOut => ConnectionError::TimedOut,
            Failure::NotTls => ConnectionError::TlsFailed("the server answered in plain HTTP".to_owned()),
            Failure::Certificate(reason) => {
                ConnectionError::TlsFailed(format!("{reason}: set CONSUL_CACERT, or CONSUL_HTTP_SSL_VERIFY=false"))
            }
            Failure::Alert(reason) => ConnectionError::TlsFailed(reason.clone()),
            Failure::NoClientCertificate => ConnectionError::NoClientCertificate,
            Failure::Ssh(_) => ConnectionError::Unreachable(failure.to_string()),
            Failure::Closed => ConnectionError::Ended,
            Failure::NotHttp(_) => ConnectionError::NotAnAgent("it does not speak HTTP".to_owned()),
            Failure::Broken(reason) => ConnectionError::Other(format!("connection failed: {reason}")),
        },
        Error::Status { code: 401 | 403, .. } => unknown_token(error).unwrap_or(ConnectionError::Forbidden),
        Error::Status { .. } => {
            unknown_token(error).unwrap_or_else(|| ConnectionError::Other(format!("returned {}", summary(error))))
        }
        Error::LoginWithheld => ConnectionError::Unreachable(error.to_string()),
        other => ConnectionError::Other(other.to_string()),
    }
}

/// Corrects the error of a 403 if this client has withheld the token, so that the operator does not blame the token.
pub(crate) fn explain_denial(client: &Client, error: ConnectionError) -> ConnectionError {
    match error {
        ConnectionError::Forbidden if client.withholds_secrets() => ConnectionError::Withheld,
        error => error,
    }
}

/// The error for a response that says that the token does not exist, or that no server resolves it.
///
/// Consul: only the text tells it from missing permissions. Later versions put `token does not exist: ` in front.
pub(crate) fn unknown_token(error: &Error) -> Option<ConnectionError> {
    let (body, mark) = match error {
        Error::Status { code: 401 | 403, body } => (body, "ACL not found"),
        Error::Status { code: 500, body } => (body, UNRESOLVED_TOKEN),
        _ => return None,
    };
    let line = body.lines().find(|line| line.contains(mark))?;
    Some(ConnectionError::UnknownToken(line.trim().chars().filter(|c| !c.is_control()).take(REASON_MAX).collect()))
}

/// The status code and the first line of the body, such as `404 page not found`.
pub fn summary(error: &Error) -> String {
    let Error::Status { code, body } = error else { return error.to_string() };
    let line = body.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    let line = line.strip_prefix(&code.to_string()).unwrap_or(line).trim();
    let line: String = line.chars().filter(|c| !c.is_control()).take(60).collect();
    if line.is_empty() || line.starts_with('<') { code.to_string() } else { format!("{code} {line}") }
}

pub(crate) fn decode_error(path: &str, error: &serde_json::Error) -> Error {
    Error::Decode { url: path.to_owned(), cause: error.to_string() }
}

pub(crate) fn describe(error: &shared_client::Error) -> String {
    match error {
        shared_client::Error::Status { code, body } => {
            let text = body.split_whitespace().take(60).collect::<Vec<_>>().join(" ");
            t!("refused: {status} {text}", status = code, text)
        }
        shared_client::Error::Request { url, .. } => format!("{url} {}", classify(error).text()),
        _ => summary(error),
    }
}

/// Whether this status of a request for the event stream is temporary, and so does not tell whether the agent has a
/// stream.
pub(crate) fn is_temporary(status: u16) -> bool {
    matches!(status, 421 | 429 | 502..=504)
}
