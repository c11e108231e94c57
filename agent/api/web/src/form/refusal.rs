//! Why a submitted form has not made its change, and the words for it.

use std::fmt;

use axum::http::StatusCode;
use shared_i18n::t;

/// Why a submitted form has not made its change. Displayed in the current language: see `PageRequest::say`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// The state differs from the one with which the form was drawn.
    Conflict,
    Unconfirmed,
    /// The form lacks the anti-forgery token of this process.
    Stale,
    /// A load balancer has passed the form of the agent `node` to this one.
    Misdirected {
        node: String,
        own: String,
    },
    /// The page has found a mistake in the input. Has the whole message.
    Invalid(String),
    /// The API's router takes no path with this name.
    Unaddressable,
    Api {
        status: StatusCode,
        cause: String,
    },
    /// The change may or may not have been made.
    Unknown {
        cause: String,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Conflict => t!("Nothing was changed: somebody else has changed this meanwhile.").to_owned(),
            Self::Unconfirmed => t!("Nothing was changed: type the words that the dialog asks for.").to_owned(),
            Self::Stale => {
                t!("Nothing was changed: this form is from before the agent's last start. Check it and send it again.")
                    .to_owned()
            }
            Self::Misdirected { node, own } => t!(
                "Nothing was changed: this form is from {node}, but {own} received it. Use the address of {node}, or sticky sessions in the load balancer.",
                node,
                own
            ),
            Self::Invalid(text) => text.clone(),
            Self::Unaddressable => t!(
                "Nothing was changed: Consul's API cannot address a name with an unprintable character, or with a part that is empty, . or .."
            )
            .to_owned(),
            Self::Api { cause, .. } => t!("The change was refused: {cause}", cause),
            Self::Unknown { cause } => {
                t!("It is unknown whether the change was made: {cause}. You can send the form again.", cause)
            }
        })
    }
}
