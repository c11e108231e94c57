//! The white space of JSON bodies: compact, or indented for `?pretty` and `-dev`.

use serde::Serialize;
use shared_go::json as encode;

/// The white space of a JSON body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    #[default]
    Compact,
    /// Indented, as with `-dev`. There is no final newline, because clients compare a response body with the exact text
    /// `true`.
    Indented,
    /// With `?pretty`: indented, and with a final newline.
    Pretty,
}

impl Layout {
    pub(crate) fn encode<T: Serialize + ?Sized>(self, value: &T) -> serde_json::Result<Vec<u8>> {
        let mut json = encode::encode(value, self != Self::Compact)?;
        if self == Self::Indented {
            json.pop();
        }
        Ok(json)
    }

    /// The bytes after the last element of a list.
    pub(crate) fn list_end(self) -> &'static [u8] {
        match self {
            Self::Compact => b"]",
            Self::Indented => b"\n]",
            Self::Pretty => b"\n]\n",
        }
    }
}
