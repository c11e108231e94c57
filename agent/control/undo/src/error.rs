//! The errors of lists and restores.

use agent_store::history::HistoryError;
use shared_api::trash::Missing;

/// Nothing has changed, unless the outcome of a write is unknown.
#[derive(Debug, thiserror::Error)]
pub enum UndoError {
    #[error(transparent)]
    Backend(#[from] agent_backend::Error),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error("the trash is off: restore from the history with -index or -at, or open a backup")]
    Off,
    #[error("nothing can be restored: {0}")]
    Lost(Box<Missing>),
    #[error("the trash has too many of these keys for one list: choose a longer prefix, or list the writes")]
    TooManyToList,
    #[error("this agent has too little memory for the names of these keys: restore a part, or ask a server")]
    TooManyToRestore,
    #[error("the server cannot read the request for the trash: upgrade all agents to one release")]
    Mismatch,
}
