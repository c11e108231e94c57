//! The primary datacenter, from which a secondary one has its ACLs.

use agent_store::Store;
use agent_store::command::ANONYMOUS_TOKEN;

/// The WAN gossip tag in which the servers of a secondary datacenter name their primary.
pub const PRIMARY_TAG: &str = "primary";

/// The datacenter that has the policies, the roles and the global tokens.
#[derive(Clone, Debug)]
pub struct Primary {
    pub name: String,
    /// Whether `acl.enable_token_replication` is set.
    pub replicates_tokens: bool,
}

impl Primary {
    /// Whether `view` has a complete copy of the primary's tokens, so that this server can resolve all of them. The
    /// anonymous token shows that, because the first replication copies it last.
    pub(crate) fn is_copied(&self, view: &Store) -> bool {
        self.replicates_tokens && view.acl_token(ANONYMOUS_TOKEN).is_some()
    }
}
