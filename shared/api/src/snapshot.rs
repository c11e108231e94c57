//! Not in Consul: the result of a restore, which travels in the headers of the HTTP response, and in a further field of
//! the reply by Consul's RPC.

use serde::{Deserialize, Serialize};

/// The header with [`KeptState::server`].
pub const KEPT_SERVER: &str = "x-quorate-kept-server";
/// The header with [`KeptState::file`].
pub const KEPT_FILE: &str = "x-quorate-kept-file";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Restored {
    /// Without a kept state, one of the warnings has the reason.
    pub kept: Option<KeptState>,
    pub warnings: Vec<String>,
}

/// The snapshot of the state that a restore has replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeptState {
    /// The node name of a server that has the file on its disk.
    pub server: String,
    /// The absolute path on that server.
    pub file: String,
}

impl KeptState {
    /// Reads the headers of the response to a restore.
    pub fn from_headers<'a>(header: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        Some(Self { server: header(KEPT_SERVER)?.to_owned(), file: header(KEPT_FILE)?.to_owned() })
    }
}
