//! The groups of keys that a screen or a kind of object supports.

/// Groups of keys that work on some screens only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySet {
    Filter,
    Sort,
    /// Tab to the next pane, or to the other gossip pool.
    Tab,
    /// Zoom of a pane.
    Zoom,
    /// Operations on nodes, and faults in demo nodes.
    Nodes,
    /// The impact of losing nodes, which need no agent for that.
    Impact,
    Maintenance,
    Timeline,
    /// Follow, freeze, level and kinds of the event log.
    EventLog,
    /// Editing keys, and the format of their values.
    KeyValues,
    /// Undoing the last change of keys.
    Undo,
    /// Deleting the rows of a search.
    Found,
    /// Deregistering service instances.
    Instances,
    /// Removing nodes from the catalog.
    CatalogNodes,
    Sessions,
    Tokens,
    Policies,
    /// Creating, editing and deleting objects as documents. Every writable kind has these keys.
    Objects,
    /// Restoring the whole of the open backup.
    Backup,
    /// Opening the history of a folder.
    FolderHistory,
    /// The rows of the history of keys.
    Versions,
    /// The lists from which keys are restored.
    Restore,
}
