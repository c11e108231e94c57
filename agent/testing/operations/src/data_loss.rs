//! Decides which writes the operator gives up by destroying a server's data. The evidence is what the disks hold.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::judge::Exemption;
use crate::perform::Run;
use crate::programs::Key;
use crate::site::{Role, data_dir, keys_on_disk};
use crate::steps::{datacenter_of, is_server};

const CLIENTS_PATIENCE: Duration = Duration::from_secs(60);

/// Returns the size of a quorum in the Raft configuration that a server last had, or is about to get.
pub(crate) fn quorum_at(server: &str) -> usize {
    let read = |name| fs::read_to_string(data_dir(server).join("raft").join(name));
    let text = read("peers.json").or_else(|_| read("peers.info.json")).unwrap_or_default();
    let peers: Vec<Value> = serde_json::from_str(&text).unwrap_or_default();
    peers.iter().filter(|peer| peer["non_voter"] != true).count() / 2 + 1
}

impl Run {
    /// Records that the operator has chosen a state without these keys.
    pub(crate) fn forfeit(
        &mut self,
        datacenter: &'static str,
        exemption: Exemption,
        keys: impl IntoIterator<Item = Key>,
    ) {
        let now = self.programs.now();
        let forfeits = self.forfeits.get_mut(datacenter).expect("a datacenter");
        for key in keys {
            forfeits.keys.entry(key).or_insert(exemption);
        }
        forfeits.periods.push(now..Duration::MAX);
        self.may_need_advice = true;
    }

    /// Gives up the keys of a replaced server that the new ones do not start from.
    pub(crate) fn forfeit_replaced(&mut self, host: &str) {
        let keys = &keys_on_disk(&data_dir(host)) - &self.restored;
        self.forfeit(datacenter_of(host), Exemption::ReplacedServers, keys);
    }

    /// Notes from when the clients may follow empty servers, while all that have data are down or out of reach: at once
    /// if their cluster may be as large as the clients' own, and otherwise after a minute. Consul's would do so at once.
    pub(crate) fn note_empty_servers(&mut self, datacenter: &'static str) {
        let now = self.programs.now();
        if self.followed_from.get(datacenter).is_some_and(|from| *from <= now) {
            return;
        }
        let has_data = |server: &String| !keys_on_disk(&data_dir(server)).is_empty();
        let (with_data, mut empty): (Vec<_>, Vec<_>) = self.site.servers(datacenter).into_iter().partition(has_data);
        let mut runs = |server: &String| self.site.is_running(server) && !self.site.machine(server).is_stopping;
        empty.retain(&mut runs);
        let is_data_served = with_data.iter().any(|server| runs(server) && !self.out_of_reach.contains(server));
        if empty.is_empty() || with_data.is_empty() || is_data_served {
            self.followed_from.remove(datacenter);
            return;
        }
        let expected = self.site.machine(&empty[0]).settings["bootstrap_expect"].as_u64().filter(|count| *count > 1);
        let are_enough = expected.is_some_and(|count| empty.len() as u64 >= count);
        let replaces_only_server = with_data.iter().all(|server| quorum_at(server) == 1);
        let has_outsiders = self.site.with_role(Role::Outsider).iter().any(|host| self.site.is_running(host));
        let takes_any_cluster = self.site.form.has("no-join") && has_outsiders;
        let from = if are_enough || replaces_only_server || takes_any_cluster { now } else { now + CLIENTS_PATIENCE };
        self.followed_from.entry(datacenter).and_modify(|known| *known = from.min(*known)).or_insert(from);
    }

    /// Gives up the writes since the clients were free to follow empty servers.
    pub(crate) fn forfeit_followed(&mut self) {
        let now = self.programs.now();
        for (datacenter, from) in self.followed_from.iter().filter(|(_, from)| **from <= now) {
            let history = self.programs.history();
            let forfeits = self.forfeits.get_mut(datacenter).expect("a datacenter");
            for (key, _) in history.acknowledged.iter().filter(|(_, seen)| seen.at >= *from) {
                forfeits.keys.entry(*key).or_insert(Exemption::EmptyServers);
            }
            forfeits.periods.push(*from..Duration::MAX);
            self.may_need_advice = true;
        }
    }

    /// Counts a server whose data is about to be lost. Returns the keys on the disk of each other member, or none if
    /// the cluster does not depend on this host.
    fn lose_disk(&mut self, host: &str) -> Option<Vec<BTreeSet<Key>>> {
        if !is_server(host) || self.site.machine(host).role == Role::Outsider {
            return None;
        }
        self.disks_lost += 1;
        self.may_need_advice = true;
        let others = self.site.servers(datacenter_of(host)).into_iter().filter(|other| other != host);
        Some(others.map(|other| keys_on_disk(&data_dir(&other))).collect())
    }

    /// Gives up the keys whose last copy is on this host, but only once a whole quorum has lost its data: until then,
    /// another server must have every acknowledged write.
    pub(crate) fn before_destroying(&mut self, host: &str) {
        let Some(others) = self.lose_disk(host) else { return };
        let kept: BTreeSet<Key> = others.into_iter().flatten().collect();
        let last_copies = &keys_on_disk(&data_dir(host)) - &kept;
        if self.disks_lost >= quorum_at(host) && (kept.is_empty() || !last_copies.is_empty()) {
            self.forfeit(datacenter_of(host), Exemption::DestroyedQuorum, last_copies);
        }
    }

    /// Gives up the keys that an older image takes from a quorum. Unlike a wiped server, this one still votes.
    pub(crate) fn before_rolling_back(&mut self, host: &str, in_image: &BTreeSet<Key>) {
        let Some(others) = self.lose_disk(host) else { return };
        let quorum = quorum_at(host);
        let mut outvoted = &keys_on_disk(&data_dir(host)) - in_image;
        outvoted.retain(|key| 1 + others.iter().filter(|keys| !keys.contains(key)).count() >= quorum);
        if !outvoted.is_empty() {
            self.forfeit(datacenter_of(host), Exemption::OlderImage, outvoted);
        }
    }
}
