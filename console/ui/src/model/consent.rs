//! The operator's consent to send the token to the members of a cluster, and to log in to them by ssh.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Model;

/// The consents for the datacenters of the cluster in use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Consents {
    /// `trust_members` of the context, which overrides the answers.
    pub configured: Option<bool>,
    /// The answers by datacenter.
    pub answers: BTreeMap<String, Answer>,
    /// `None` if answers are forgotten when the screen closes, as in the demo.
    pub store: Option<Store>,
    /// The datacenter whose answer has changed, and is not saved yet.
    pub unsaved: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub trust_members: Option<bool>,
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

impl Model {
    /// `None` until the operator has answered for the datacenter in use.
    pub fn consent(&self) -> Option<bool> {
        self.consents.configured.or_else(|| self.answer()?.trust_members)
    }

    pub(crate) fn remembered_ssh(&self) -> Option<&str> {
        self.answer()?.ssh.as_deref()
    }

    /// The answer for the datacenter in use, which is saved after this change.
    pub(crate) fn change_answer(&mut self) -> &mut Answer {
        let datacenter = self.cluster.datacenter.clone().unwrap_or_default();
        let servers = self.server_ids().map(str::to_owned).collect();
        let answer = Answer { servers, ..self.answer().cloned().unwrap_or_default() };
        self.consents.unsaved = Some(datacenter.clone());
        let entry = self.consents.answers.entry(datacenter).or_default();
        *entry = answer;
        entry
    }

    fn answer(&self) -> Option<&Answer> {
        let answer = self.consents.answers.get(self.cluster.datacenter.as_deref().unwrap_or_default())?;
        // ACLs may hide all servers.
        let sees_no_servers = answer.servers.is_empty() && self.server_ids().next().is_none();
        let is_same_cluster = sees_no_servers || self.server_ids().any(|id| answer.servers.contains(id));
        is_same_cluster.then_some(answer)
    }

    fn server_ids(&self) -> impl Iterator<Item = &str> {
        self.cluster.members.lan().filter(|member| member.is_server()).filter_map(|member| member.id())
    }
}
