//! The IDs by which messages name the kinds of objects.

use std::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! kind_ids {
    ($($variant:ident = $name:literal,)*) => {
        /// Identifies a kind of object. It is serialized as its name.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum KindId {
            $($variant,)*
        }

        impl KindId {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name of the kind in `console.toml`, in recordings and in exported files.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

kind_ids! {
    Servers = "servers",
    Attention = "attention",
    RecentEvents = "recent-events",
    Members = "members",
    Replication = "replication",
    Elections = "elections",
    Services = "services",
    Instances = "instances",
    Checks = "checks",
    Events = "events",
    Log = "log",
    Changes = "changes",
    Suspicions = "suspicions",
    RoundTrips = "round-trips",
    Compare = "compare",
    Findings = "findings",
    Keys = "keys",
    Value = "value",
    Versions = "versions",
    Diff = "diff",
    Backup = "backup",
    BackupDiff = "backup-diff",
    Metrics = "metrics",
    Sessions = "sessions",
    Tokens = "tokens",
    Policies = "policies",
    AuthMethods = "auth-methods",
    Roles = "roles",
    BindingRules = "binding-rules",
    Locks = "locks",
    CatalogNodes = "catalog-nodes",
    AllInstances = "all-instances",
    Queries = "queries",
    Intentions = "intentions",
    ConfigEntries = "config-entries",
    Answer = "answer",
}

impl fmt::Debug for KindId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for KindId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for KindId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let id = Self::ALL.iter().find(|id| id.name() == name);
        id.copied().ok_or_else(|| Error::custom(format!("unknown kind of object {name:?}")))
    }
}
