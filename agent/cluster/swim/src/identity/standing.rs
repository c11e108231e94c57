//! A server's report about itself, and the tags that carry it in the ack of a liveness check. No member has these tags.

use std::collections::BTreeMap;

use shared_events::WritePosition;

const FLAG_TAGS: [&str; 3] = ["has_leader", "restored", "survivor"];
const LAST_WRITE_TAG: &str = "last_write";
/// Precedes a cluster ID.
const INHERITED_PREFIX: &str = "inherited:";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub has_leader: bool,
    /// The state of its cluster comes from a snapshot archive.
    pub is_restored: bool,
    /// Its own data has been recovered with `peers.json`.
    pub is_survivor: bool,
    /// The last write of a user that it has applied.
    pub last_write: WritePosition,
    /// The last such write that it has from each cluster that its own was recovered from, by that cluster's ID.
    pub inherited: BTreeMap<String, WritePosition>,
}

impl Standing {
    pub(crate) fn to_tags(&self) -> BTreeMap<String, String> {
        let flags = FLAG_TAGS.into_iter().zip([self.has_leader, self.is_restored, self.is_survivor]);
        let flags = flags.filter(|(_, is_set)| *is_set).map(|(name, _)| (name.to_owned(), String::new()));
        let inherited = self.inherited.iter().map(|(id, write)| (format!("{INHERITED_PREFIX}{id}"), write.to_string()));
        flags.chain(inherited).chain([(LAST_WRITE_TAG.to_owned(), self.last_write.to_string())]).collect()
    }

    pub(crate) fn from_tags(tags: &BTreeMap<String, String>) -> Self {
        let [has_leader, is_restored, is_survivor] = FLAG_TAGS.map(|name| tags.contains_key(name));
        let last_write = tags.get(LAST_WRITE_TAG).and_then(|text| WritePosition::parse(text)).unwrap_or_default();
        let fork = |(name, text): (&String, &String)| {
            Some((name.strip_prefix(INHERITED_PREFIX)?.to_owned(), WritePosition::parse(text)?))
        };
        Self { has_leader, is_restored, is_survivor, last_write, inherited: tags.iter().filter_map(fork).collect() }
    }
}
