//! Why a page cannot be shown, and the words for it.

use axum::http::StatusCode;
use shared_i18n::t;

use super::form::Refusal;

/// Why a page cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    NotFound(String),
    #[error("invalid parameter {0}")]
    InvalidParameter(&'static str),
    /// The token may not see anything of the page.
    #[error("Permission denied")]
    Denied(Hidden),
    /// The token was deleted or has expired.
    #[error("ACL not found")]
    TokenEnded,
    /// No server could be asked what the token may do.
    #[error("no server resolves the token")]
    TokenUnresolved,
    /// `block_endpoints` covers what the page shows.
    #[error("blocked by the agent's configuration")]
    Blocked,
    /// This server has no state yet, or this client knows no server.
    #[error("no state yet")]
    NoState,
    #[error("no answer in time")]
    TimedOut,
    /// A submitted form has not made its change.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Backend(agent_backend::Error),
}

impl From<agent_backend::Error> for Failure {
    fn from(error: agent_backend::Error) -> Self {
        match error.origin() {
            origin if origin.is_token_unresolved() => Self::TokenUnresolved,
            agent_backend::Error::AclNotFound(_) => Self::TokenEnded,
            _ => Self::Backend(error),
        }
    }
}

impl From<agent_undo::UndoError> for Failure {
    fn from(error: agent_undo::UndoError) -> Self {
        match error {
            agent_undo::UndoError::Backend(error) => error.into(),
            refusal => Self::Backend(agent_backend::Error::Refused(refusal.to_string())),
        }
    }
}

/// A kind of data that a token may be denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hidden {
    /// Leader, elections and events, as the agent observes them.
    Servers,
    /// Tokens, policies and roles.
    AccessControl,
}

impl Hidden {
    fn words(self) -> &'static str {
        match self {
            Self::Servers => t!("Your token may not read the state of the servers (agent read)."),
            Self::AccessControl => t!("Your token may not read tokens, policies and roles (acl read)."),
        }
    }
}

impl Failure {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::Refused(_) => StatusCode::CONFLICT,
            Self::InvalidParameter(_) => StatusCode::BAD_REQUEST,
            Self::Denied(_) | Self::TokenEnded | Self::Blocked => StatusCode::FORBIDDEN,
            Self::Backend(error) if error.is_denied() => StatusCode::FORBIDDEN,
            Self::TokenUnresolved | Self::NoState | Self::TimedOut | Self::Backend(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
    }

    /// Heading and explanation, in the reader's language.
    pub(super) fn words(&self) -> (&'static str, String) {
        match self {
            Self::NotFound(text) => (t!("Not found"), text.clone()),
            Self::Refused(refusal) => (t!("Not available"), refusal.to_string()),
            Self::InvalidParameter(name) => {
                (t!("Invalid address"), t!("The parameter {name} is missing or invalid.", name))
            }
            Self::Denied(hidden) => (t!("Not allowed"), hidden.words().to_owned()),
            Self::Blocked => {
                (t!("Not allowed"), t!("This agent blocks this with http_config.block_endpoints.").to_owned())
            }
            Self::TokenUnresolved => {
                (t!("No answer"), t!("No server answers, so the permissions are not known yet.").to_owned())
            }
            Self::TokenEnded => {
                (t!("Not allowed"), t!("Nobody knows your token: it was deleted or has expired.").to_owned())
            }
            Self::Backend(error) if error.is_denied() => {
                (t!("Not allowed"), t!("Your token may not read this.").to_owned())
            }
            Self::Backend(error) if matches!(error.origin(), agent_backend::Error::Refused(_)) => {
                (t!("Not available"), error.origin().to_string())
            }
            Self::NoState => {
                let text = t!("This server has no data yet. It gets them when the cluster has a leader.");
                (t!("No data yet"), text.to_owned())
            }
            Self::TimedOut => {
                let text = t!("The servers did not answer in time: they are busy or out of reach.");
                (t!("No answer"), text.to_owned())
            }
            Self::Backend(error) => (t!("No answer"), t!("The servers did not answer: {error}.", error)),
        }
    }
}
