//! The operator's consent to send the token to the members of a cluster, and to log in to them by ssh.
//!
//! Any host may join, so a consent covers the members of its moment, and others only if TLS or ssh proves them.

use std::collections::BTreeMap;

use super::Model;
use crate::cluster::member::Member;
use crate::messages::consent::{Answer, Store};

/// The consents for the datacenters of the cluster in use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Consents {
    /// `trust_members` of the context, which names no members: `true` covers only those with a proof.
    pub configured: Option<bool>,
    /// The answers by datacenter.
    pub answers: BTreeMap<String, Answer>,
    /// `None` if answers are forgotten when the screen closes, as in the demo.
    pub store: Option<Store>,
    /// The datacenter whose answer has changed, and is not saved yet.
    pub unsaved: Option<String>,
}

impl Model {
    /// `None` until the operator has answered for the datacenter in use.
    pub fn consent(&self) -> Option<bool> {
        if self.consents.configured == Some(false) {
            return Some(false);
        }
        self.answer().and_then(|answer| answer.trust_members).or(self.consents.configured)
    }

    /// Whether the operator has yet to answer for the present members.
    pub(crate) fn lacks_answer(&self) -> bool {
        self.consent() != Some(false) && self.covered().is_none()
    }

    /// Whether the consent covers the member at this IP address.
    pub(crate) fn covers(&self, host: &str) -> bool {
        let Some(covered) = self.covered() else { return false };
        self.members_at(host).any(|member| covered.get(&member.state.name).is_some_and(|known| known == host))
    }

    /// The name of the member at this IP address, if it has joined or moved there since the consent.
    pub(crate) fn newcomer_at<'a>(&'a self, host: &'a str) -> Option<&'a str> {
        if self.covered().is_none() || self.covers(host) {
            return None;
        }
        Some(&self.members_at(host).next()?.state.name)
    }

    /// Gives or refuses the consent for the present members.
    pub(crate) fn answer_for_members(&mut self, is_given: bool) {
        let members = is_given.then(|| self.hosts_of(|_| true));
        let answer = self.change_answer();
        answer.trust_members = Some(is_given);
        answer.members = members;
    }

    /// Extends the consent to the member at this IP address, and forgets the members that are gone.
    pub(crate) fn cover(&mut self, host: &str) {
        let Some(covered) = self.covered() else { return };
        let is_covered = |member: &Member| covered.get(&member.state.name) == Some(&member.state.address);
        let members = self.hosts_of(|member| member.state.address == host || is_covered(member));
        self.change_answer().members = Some(members);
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

    fn covered(&self) -> Option<&BTreeMap<String, String>> {
        self.answer()?.members.as_ref().filter(|_| self.consent() == Some(true))
    }

    fn members_at<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Member> {
        self.cluster.members.lan().filter(move |member| member.state.address == host)
    }

    fn hosts_of(&self, is_wanted: impl Fn(&Member) -> bool) -> BTreeMap<String, String> {
        let members = self.cluster.members.lan().filter(|member| is_wanted(member));
        members.map(|member| (member.state.name.clone(), member.state.address.clone())).collect()
    }

    fn server_ids(&self) -> impl Iterator<Item = &str> {
        self.cluster.members.lan().filter(|member| member.is_server()).filter_map(|member| member.id())
    }
}
