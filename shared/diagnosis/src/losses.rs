//! The losses that fixes cause. Each fix that deletes, removes or replaces something ends with one.

use shared_i18n::t;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Node,
    Instance,
    Tag,
    Key,
    Session,
    Token,
    Grant,
    BindingRule,
    Query,
    ScriptChecks,
    GossipKey,
    SavedKeyring,
    Vote,
    WanMember,
    DataDirectory,
    Cluster,
    Recovery,
    Restore,
}

impl Loss {
    /// Adds this loss to the fix that causes it.
    pub(super) fn after(self, fix: impl AsRef<str>) -> String {
        format!("{}; {}", fix.as_ref(), self.text())
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Node => t!("a removed node loses its services, its checks, and its sessions with their locks"),
            Self::Instance => t!("a removed instance or check ends the sessions that depend on it, with their locks"),
            Self::Tag => t!("lookups by a removed tag find nothing"),
            Self::Key => t!("a deleted key loses its value and its lock"),
            Self::Session => t!("a destroyed session releases or deletes the keys that it has locked"),
            Self::Token => t!("applications that still use a deleted token are refused"),
            Self::Grant => t!("tokens lose the permissions of a deleted policy or role"),
            Self::BindingRule => t!("later logins get nothing from a deleted rule"),
            Self::Query => t!("a deleted query loses its definition and its DNS name"),
            Self::ScriptChecks => t!("script checks that were registered over HTTP then no longer run"),
            Self::GossipKey => t!("agents that have only a removed key drop out of the pool"),
            Self::SavedKeyring => t!("it loses the gossip keys in those files"),
            Self::Vote => t!("a removed server loses its vote, and no data"),
            Self::WanMember => t!("that removes only the member from the WAN pool, and no data"),
            Self::DataDirectory => {
                t!("it loses the services and tokens that were set over HTTP, and a server its copy of the state")
            }
            Self::Cluster => t!("the keys, ACLs and sessions of the cluster that is given up are not carried over"),
            Self::Recovery => t!("a recovery loses the writes that only the lost servers have"),
            Self::Restore => t!("a restore drops all writes that its snapshot lacks"),
        }
    }
}
