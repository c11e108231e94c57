//! Lookups: data that the client reads once, for an overlay.

use serde::{Deserialize, Serialize};
use shared_cluster::inquiry::Question;

use super::KindId;
use super::json_request::JsonRequest;

/// Data that only the open overlay or answer shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    /// More fields of an object, by the request of its kind.
    Object { kind: KindId, id: String },
    /// The JSON of an object, which arrives as a single field.
    Json(JsonRequest),
    /// A question of the operator, such as `who-may`. The result is a [`Msg::Inquired`](crate::messages::Msg::Inquired).
    Question { question: Question, argument: String },
    /// The names of all keys, for the palette.
    Keys,
    /// The name and the summary of each datacenter, for the palette.
    Datacenters,
    /// The status changes of these checks in the recording of this machine.
    CheckHistory { node: String, checks: Vec<String> },
}
