//! The record of one member. It has SWIM's [`State`] (does it answer?) and serf's [`MemberStatus`] (did it mean to
//! leave?).
//!
//! `transitions` changes the state, and both `intent` and `transitions` change the status.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use shared_events::{MemberState, MemberStatus, Pool};
use shared_time::Moment;

use super::codec::{Alive, State};
use super::coordinate::PeerCoordinate;
use super::msgpack::{Reader, Writer};
use super::name::Name;
use super::suspicion::Suspicion;

/// First byte of metadata that encodes tags.
const TAGS_MAGIC: u8 = 0xff;
/// Limit on the tags of one member; 512 bytes cannot hold more.
const TAGS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub struct Member {
    pub name: Name,
    pub address: SocketAddr,
    pub meta: Arc<[u8]>,
    pub versions: [u8; 6],
    pub incarnation: u32,
    pub state: State,
    /// When `state` last changed.
    pub state_changed: Moment,
    /// Serf's status: alive, leaving, left or failed, but never suspect.
    pub status: MemberStatus,
    /// Lamport time of the intent that led to `status`.
    pub status_ltime: u64,
    /// Removed from SWIM after the gossip-to-the-dead time: neither probed, nor gossiped to, nor part of a push/pull.
    /// Serf still lists the member until it is reaped.
    pub is_tombstone: bool,
    /// A server of another cluster, which is neither published nor reported in events.
    pub(super) is_hidden: bool,
    pub(super) suspicion: Option<Box<Suspicion>>,
    pub(super) coordinate: Option<Box<PeerCoordinate>>,
}

impl Member {
    pub(super) fn new(alive: &Alive<'_>, now: Moment) -> Self {
        Self {
            name: Arc::from(alive.node),
            address: alive.address,
            meta: Arc::from(alive.meta),
            versions: alive.versions,
            incarnation: alive.incarnation,
            state: State::Alive,
            state_changed: now,
            status: MemberStatus::Alive,
            status_ltime: 0,
            is_tombstone: false,
            is_hidden: false,
            suspicion: None,
            coordinate: None,
        }
    }

    pub(super) fn has_left(&self) -> bool {
        self.status == MemberStatus::Left
    }

    pub fn is_dead_or_left(&self) -> bool {
        matches!(self.state, State::Dead | State::Left)
    }

    /// The alive message that describes this member.
    pub(super) fn to_alive(&self) -> Alive<'_> {
        Alive {
            incarnation: self.incarnation,
            node: &self.name,
            address: self.address,
            meta: &self.meta,
            versions: self.versions,
        }
    }

    /// The status for users: serf's, with suspects told apart from alive members.
    pub fn shown_status(&self) -> MemberStatus {
        match (self.status, self.state) {
            (MemberStatus::Alive, State::Suspect) => MemberStatus::Suspect,
            (status, _) => status,
        }
    }

    pub fn to_state(&self, pool: Pool) -> MemberState {
        MemberState {
            pool,
            name: self.name.to_string(),
            address: self.address.ip().to_string(),
            port: self.address.port(),
            status: self.shown_status(),
            incarnation: self.incarnation,
            protocol: self.versions[2],
            versions: self.versions,
            tags: to_tags(&self.meta),
        }
    }
}

/// Encodes tags as the metadata of an alive message.
pub fn to_meta(tags: &BTreeMap<String, String>) -> Vec<u8> {
    let mut out = vec![TAGS_MAGIC];
    let mut writer = Writer(&mut out);
    writer.map(tags.len());
    for (key, value) in tags {
        writer.field(key, |w| w.text(value));
    }
    out
}

/// Decodes the tags from a member's metadata. As in serf, metadata without the magic byte is the value of the `role`
/// tag.
pub fn to_tags(meta: &[u8]) -> BTreeMap<String, String> {
    let mut tags = BTreeMap::new();
    match meta.split_first() {
        None => {}
        Some((&TAGS_MAGIC, body)) => {
            let outcome = Reader::new(body).fields(|r, key| {
                let value = r.bytes()?;
                if tags.len() < TAGS_MAX {
                    tags.insert(String::from_utf8_lossy(key).into_owned(), String::from_utf8_lossy(value).into_owned());
                }
                Ok(())
            });
            // After an error, the tags decoded so far remain.
            let _ = outcome;
        }
        Some(_) => {
            tags.insert("role".to_owned(), String::from_utf8_lossy(meta).into_owned());
        }
    }
    tags
}
