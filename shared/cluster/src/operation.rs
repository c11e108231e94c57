//! Operations that change the cluster: the members to which they apply, and the confirmation that they need.

use serde::{Deserialize, Serialize};

use super::impact::QuorumImpact;

/// Operations that change the cluster. Each has its own dialog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    Join,
    Leave,
    ForceLeave,
    Prune,
    /// Transfers the Raft leadership to another server.
    Transfer,
    /// Removes a server from the Raft configuration.
    RemovePeer,
    /// Turns maintenance mode of a node or a service instance on or off.
    Maintain,
    /// Asks for the name of a new key, and then for its value in an editor.
    CreateKey,
    /// Edits the value of a key, and writes it if nobody else changed it meanwhile.
    WriteKey,
    DeleteKey,
    /// Turns the history of keys on for a folder.
    EnableHistory,
    Task(Task),
}

/// Work of the console that takes several requests. Each has a dialog that shows its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    /// Restarts the servers one by one.
    Restart,
    /// Replaces the servers of one program by those of the other.
    Migrate,
    /// Saves a snapshot and verifies it.
    Snapshot,
    /// Replaces the gossip key.
    RotateKey,
    /// Deregisters service instances, each at its agent or else in the catalog.
    Deregister,
    CopyKeys,
    MoveKeys,
    ExportKeys,
    /// Undoes the last change of keys that was made in this console.
    Undo,
    EndSession,
    /// Tells why a token has or lacks a permission.
    ExplainToken,
    Datacenters,
    /// Restores keys to a version of their history, or from a backup.
    RestoreKeys,
    /// Restores keys to the state just before a write.
    RestoreBefore,
    /// Restores a whole folder to the state just before a write, also if that wrote only one key.
    RestoreFolder,
    /// Deletes keys or folders.
    DeleteKeys,
    /// Deletes rows of a search, whatever their kinds.
    DeleteFound,
    /// Writes the keys of a file of `kv export`.
    Import,
    /// Removes nodes without a living agent from the catalog.
    RemoveNode,
    CreatePolicy,
    EditPolicy,
    DeletePolicy,
    CreateToken,
    CloneToken,
    /// Creates a copy of a token, and then offers to delete the old token.
    RotateToken,
    EditToken,
    DeleteToken,
    /// Creates an object of the kind that the focused list shows, from a text in the editor.
    CreateObject,
    EditObject,
    DeleteObject,
    /// Replaces the whole state of the datacenter.
    RestoreSnapshot,
}

impl OperationKind {
    /// Whether the operation removes nothing, so that pressing its button is confirmation enough.
    pub fn is_harmless(self) -> bool {
        matches!(
            self,
            Self::Join
                | Self::Transfer
                | Self::Maintain
                | Self::CreateKey
                | Self::WriteKey
                | Self::EnableHistory
                | Self::Task(
                    Task::Snapshot | Task::CopyKeys | Task::ExportKeys | Task::ExplainToken | Task::Datacenters
                )
        )
    }
}

/// The input that unlocks an operation, weakest first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Confirmation {
    /// The operator presses Enter on the action's button.
    Enter,
    /// The operator presses the key `y`.
    Yes,
    /// The operator must type these words in full.
    Words(String),
}

/// Confirmation for operations that lose the quorum.
pub const LOSE_QUORUM: &str = "lose quorum";

/// The affected member, and the effect of its removal.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub name: &'a str,
    pub is_server: bool,
    /// The effect of the removal on the quorum. `None` if the member is not in the Raft configuration.
    pub impact: Option<&'a QuorumImpact>,
    pub has_leader: bool,
}

impl Confirmation {
    /// The confirmation that an operation needs.
    pub fn required(kind: OperationKind, target: Target<'_>) -> Self {
        if kind.is_harmless() {
            return Self::Enter;
        }
        let removes_member = matches!(
            kind,
            OperationKind::Leave | OperationKind::ForceLeave | OperationKind::Prune | OperationKind::RemovePeer
        );
        if !removes_member {
            return Self::Yes;
        }
        let is_server = kind == OperationKind::RemovePeer || target.impact.is_some() || target.is_server;
        let is_fatal = target.impact.is_some_and(|impact| impact.is_fatal(target.has_leader));
        if is_fatal {
            Self::Words(LOSE_QUORUM.to_owned())
        } else if is_server {
            Self::Words(target.name.to_owned())
        } else {
            Self::Yes
        }
    }

    /// Asks for `words` if the effect is severe, unless this confirmation has words already.
    #[must_use]
    pub fn or_words_if(self, is_severe: bool, words: &str) -> Self {
        match self {
            Self::Enter | Self::Yes if is_severe => Self::Words(words.to_owned()),
            usual => usual,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::Quorum;

    #[track_caller]
    fn check(kind: OperationKind, is_server: bool, is_lost: Option<bool>, has_leader: bool, expected: &Confirmation) {
        let quorum = Quorum { voters: 3, up: 3, ..Quorum::default() };
        let impact =
            |is_lost| QuorumImpact { now: quorum, after: quorum, later: None, is_lost, is_hidden: false, leads: false };
        let impact = is_lost.map(impact);
        let target = Target { name: "srv-1", is_server, impact: impact.as_ref(), has_leader };
        assert_eq!(Confirmation::required(kind, target), *expected, "{kind:?}");
    }

    #[test]
    fn the_confirmation_grows_with_the_damage() {
        let name = Confirmation::Words("srv-1".to_owned());
        let lose_quorum = Confirmation::Words(LOSE_QUORUM.to_owned());
        check(OperationKind::Join, false, None, true, &Confirmation::Enter);
        check(OperationKind::Transfer, true, None, true, &Confirmation::Enter);
        check(OperationKind::DeleteKey, false, None, false, &Confirmation::Yes);
        check(OperationKind::ForceLeave, false, None, true, &Confirmation::Yes);
        check(OperationKind::ForceLeave, true, None, true, &name);
        check(OperationKind::Leave, true, Some(false), true, &name);
        check(OperationKind::RemovePeer, false, None, true, &name);
        check(OperationKind::Leave, true, Some(true), true, &lose_quorum);
        check(OperationKind::Leave, true, Some(false), false, &lose_quorum);
    }
}
