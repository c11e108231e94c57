//! The operator's answer about the members of a cluster, and the file that remembers it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub trust_members: Option<bool>,
    /// The IP address of each member that the consent covers, by name. `None` without a consent, and in one of 0.7.0.
    pub members: Option<BTreeMap<String, String>>,
    /// The last `ssh://` address that the operator has typed, and that has worked.
    pub ssh: Option<String>,
    /// The node IDs of the servers at the time of the answer. It counts only while one of them is a member, since the
    /// same address, such as a port of `ssh -L`, may lead to another cluster next time.
    #[serde(default)]
    pub servers: BTreeSet<String>,
}

/// The file that remembers the answers, and the cluster's entry in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Store {
    pub file: PathBuf,
    pub context: Option<String>,
    /// The addresses that the operator has given, without users and passwords.
    pub addresses: Vec<String>,
}
