//! Jobs: work that the model hands to the client, as plain data.

use std::fmt;

use console_plan::document::{Fields, ObjectType};
use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;

use super::object::Named;
use super::token_draft::TokenDraft;

/// One step of a task. It may take many requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Fails unless the token may transfer the leadership.
    AuthorizeTransfer,
    /// Checks by new measurements that all servers follow the leader. If that cannot be confirmed, the outcome has a
    /// line with [`Mark::Quiet`].
    #[serde(rename = "RollCall")]
    QuorumCheck,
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
    /// Restores the file if it is still the snapshot with this ID and index.
    RestoreSnapshot {
        file: String,
        id: String,
        index: u64,
    },
    Keyring(KeyringStep),
    Deregister(Vec<InstanceAt>),
    /// Exports keys to a file. `from` is a key, or a folder with a `/` at its end.
    ExportKeys {
        from: String,
        file: String,
    },
    #[serde(skip)]
    WriteObject(Box<ObjectWrite>),
    #[serde(skip)]
    DeleteObjects(ObjectType, Vec<Named>),
    /// Changes the description and the grants of a token, if the token still has this index.
    #[serde(skip)]
    EditToken {
        accessor: String,
        index: u64,
        draft: Box<TokenDraft>,
    },
    /// Asks each datacenter for its state, and for the instances of `service` unless that is empty.
    Datacenters {
        service: String,
    },
    /// Explains why a token has or lacks a permission. `question` names the permission, as in `key:write app/db`.
    ExplainToken {
        accessor: String,
        question: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectWrite {
    pub object: ObjectType,
    /// The ID and the index of the version to replace; `None` creates an object.
    pub replaces: Option<(String, u64)>,
    pub document: Fields,
    /// The HTTP address of the agent that owns an instance.
    pub agent: Option<String>,
}

/// The lines about a finished job. It has failed if one has [`Mark::Failed`].
pub type Outcome = Vec<(Mark, String)>;

/// A progress report from a running migration. The migration decides its own steps; the model only shows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationEvent {
    Step(Mark, String),
    /// The migration is planned, and waits for the operator's confirmation.
    Planned,
    Ended {
        has_failed: bool,
    },
}

/// A step in the rotation of the gossip key. The new key is in no message; only the client has it.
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
    /// The HTTP address of the node's agent, if that agent is alive.
    pub agent: Option<String>,
}

/// The secret of a token that a job has created. It can neither be serialized nor printed by `Debug`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct NewSecret(String);

impl NewSecret {
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for NewSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}
