//! Decides which writes the operator gives up by destroying a server's data. The evidence is what the disks hold.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::judge::Exemption;
use crate::perform::Run;
use crate::programs::{Key, Seen};
use crate::site::{Role, cluster_of, data_dir, keys_on_disk};
use crate::steps::{datacenter_of, is_server};

/// Returns the size of a quorum in the Raft configuration that a server last had, or is about to get.
fn quorum_at(server: &str) -> usize {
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
        forfeits.periods.push((now..Duration::MAX, exemption));
        self.may_need_advice = true;
    }

    /// Gives up the keys of a replaced server whose data the operator discards, unless the new ones start from them.
    pub(crate) fn forfeit_replaced(&mut self, host: &str) {
        let (earlier, later) = self.keys_of_replaced(host);
        let exemptions = if self.left_out.contains(host) {
            [Exemption::PeersFile, Exemption::SetAside]
        } else {
            [Exemption::ReplacedCluster, Exemption::ReplacedWhileRunning]
        };
        for (exemption, keys) in exemptions.into_iter().zip([earlier, later]) {
            self.forfeit(datacenter_of(host), exemption, keys);
        }
    }

    /// Gives up the keys that stay behind on a replaced server. A `peers.json` discards none that came after it.
    pub(crate) fn forfeit_abandoned(&mut self, host: &str) {
        if self.left_out.remove(host) {
            let (earlier, _) = self.keys_of_replaced(host);
            self.forfeit(datacenter_of(host), Exemption::PeersFile, earlier);
        } else {
            self.forfeit_replaced(host);
        }
    }

    /// Returns the keys that only a replaced server may have: those from before the operator's command, and the rest.
    fn keys_of_replaced(&self, host: &str) -> (BTreeSet<Key>, BTreeSet<Key>) {
        let mut keys = &keys_on_disk(&data_dir(host)) - &self.restored;
        if !self.restored.is_empty() {
            keys = &keys - &self.keys_after_following(datacenter_of(host));
        }
        let history = self.programs.history();
        keys.into_iter().partition(|key| history.acknowledged.get(key).is_none_or(|seen| seen.at <= self.replaced_at))
    }

    /// Returns each client's writes from the first one that restored or recovered servers have taken. It must not go
    /// back to the former servers after that.
    fn keys_after_following(&self, datacenter: &str) -> BTreeSet<Key> {
        let former = self.site.with_role(Role::Replaced);
        let is_new = |server: &String| former.iter().all(|it| cluster_of(it) != cluster_of(server));
        let new_servers = self.site.servers(datacenter).into_iter().filter(is_new);
        let taken: BTreeSet<Key> = new_servers.flat_map(|server| keys_on_disk(&data_dir(&server))).collect();
        let mut followers = BTreeSet::new();
        let mut keys = BTreeSet::new();
        for (key, Seen { client, at, .. }) in &self.programs.history().acknowledged {
            if *at > self.replaced_at && taken.contains(key) && !self.restored.contains(key) {
                followers.insert(client.clone());
            }
            keys.extend(followers.contains(client).then_some(*key));
        }
        keys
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
