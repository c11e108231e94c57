//! Why a file of registrations in the data directory cannot be restored. The agent logs it, renames the file and starts
//! without it, or with a placeholder for its check.

use std::io;

use agent_config::check_definition::CheckError;
use agent_config::service_definition::WeightError;

#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("{size} bytes are too many, the limit is {limit}")]
    TooLarge { size: u64, limit: u64 },
    #[error("format {format} is not supported, this version reads up to {supported}")]
    NewerFormat { format: u32, supported: u32 },
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Weights(#[from] WeightError),
    #[error("check {id:?} is of type {kind}, which is not built")]
    UnknownCheckType { id: String, kind: String },
    #[error("check {id:?}: {cause}")]
    InvalidCheck { id: String, cause: CheckError },
    #[error("{0:?} is not a check status")]
    InvalidStatus(String),
}

impl FileError {
    /// The text for the catalog. That of a JSON error may quote a secret.
    pub(super) fn public_text(&self) -> String {
        match self {
            Self::Json(_) => "invalid JSON or type of a field".to_owned(),
            other => other.to_string(),
        }
    }
}
