//! Jobs: work that the model hands to the client, as plain data.

use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;

use crate::subjects::keys::restore::query::Preview;

/// One step of a [task](crate::model::task). It may take many requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Fails unless the token may transfer the leadership.
    AuthorizeTransfer,
    /// Looks for new evidence that all servers follow the leader. Without it, the outcome has [`Mark::Quiet`].
    RollCall,
    /// Transfers the leadership to the voter with this Raft ID.
    Transfer {
        to: String,
    },
    /// Runs the operator's command for a server. With `is_attached`, it gets the terminal.
    Exec {
        command: String,
        node: String,
        address: String,
        limit_us: u64,
        is_attached: bool,
    },
    Snapshot {
        file: String,
    },
    Keyring(KeyringStep),
    Deregister(Vec<InstanceAt>),
    /// `from` is a key, or a folder with a `/` at its end. With `removes`, the originals are deleted afterwards.
    CopyKeys {
        from: String,
        to: String,
        removes: bool,
    },
    ExportKeys {
        from: String,
        file: String,
    },
    Undo(KeyChange),
    #[serde(skip)]
    Restore(Box<Preview>),
    EndSession {
        id: String,
    },
    /// `service` may be empty.
    Datacenters {
        service: String,
    },
    /// `question` names a permission, as in `key:write app/db`.
    ExplainToken {
        accessor: String,
        question: String,
    },
}

/// The lines about a finished job. It has failed if one has [`Mark::Failed`].
pub type Outcome = Vec<(Mark, String)>;

/// The news of a migration, which decides its steps itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationEvent {
    Step(Mark, String),
    /// It waits for the operator to confirm the steps so far.
    Planned,
    Ended {
        has_failed: bool,
    },
}

/// The new key is in no message: only the client has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyringStep {
    Install,
    Use,
    RemoveOthers,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceAt {
    pub node: String,
    pub id: String,
    /// The HTTP address of the node's agent, if that lives.
    pub agent: Option<String>,
}

/// A change of a key. `None` is no key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    pub key: String,
    pub flags: u64,
    pub before: Option<Vec<u8>>,
    pub after: Option<Vec<u8>>,
}
