//! The data that the client must keep current for the displayed screen, beyond its regular polling.

use serde::{Deserialize, Serialize};

use super::KindId;
use super::node_agent::NodeAgent;
use super::node_log::LogWatch;

/// Catalog data that the current screen needs beyond the regular polling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogWatch {
    /// Service whose instances are watched with a blocking query.
    pub service: Option<String>,
    /// Set while the instances of all services are needed. They are read again for each new value.
    #[serde(default)]
    pub all_instances: Option<u64>,
    /// Agent that knows the check definitions of the selected instance.
    pub agent: Option<Box<NodeAgent>>,
    pub keys: Option<KeyWatch>,
    #[serde(default)]
    pub log: Option<Box<LogWatch>>,
    /// The kinds of objects whose lists the client keeps current.
    #[serde(default)]
    pub lists: Vec<KindId>,
    /// Set to watch for clients that have not registered in the catalog. The value is the program that the servers run.
    #[serde(default)]
    pub registrations_at: Option<ServerKind>,
    #[serde(default)]
    pub purpose: CatalogPurpose,
    /// Whether lists need consistent reads. Otherwise any server answers, also one that lags or is cut off.
    #[serde(default)]
    pub is_consistent: bool,
    /// The servers are HashiCorp's, so an event stream has nothing about Raft.
    #[serde(default)]
    pub has_foreign_servers: bool,
}

/// The purpose for which services and checks are requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogPurpose {
    /// Services and checks are not requested at all, since both lists can be large.
    None,
    /// Only the services are read, once, with their instances and checks.
    ServicesOnce,
    #[default]
    Display,
    /// Services and checks are requested for a recording, so checks keep even the fields that no screen shows.
    Recording,
}

/// The program that the servers of a datacenter run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerKind {
    Quorate,
    HashiCorp,
}

/// The part of the key-value store on screen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWatch {
    /// The folder whose names are listed.
    pub folder: String,
    /// Whether the keys of all levels below the folder are listed, so that a filter can search them.
    #[serde(default)]
    pub is_deep: bool,
    /// The key whose value is shown.
    pub key: Option<String>,
    /// The ID of the session that holds the lock of `key`, as long as its details still have to be read.
    #[serde(default)]
    pub session: Option<String>,
}
