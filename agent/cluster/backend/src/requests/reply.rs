//! The options and the reply of a read.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A state that is older than this is outdated. The time is longer than an election, which must not make all clients
/// change their server.
pub const STATE_AGE_MAX: Duration = Duration::from_secs(3);

/// Consul's consistency modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    #[default]
    Default,
    Consistent,
    Stale,
}

/// A blocking query waits until the index of its answer is greater than `min_index`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    pub consistency: Consistency,
    /// The index that a blocking query has seen. 0: do not block.
    pub min_index: u64,
    /// How long a blocking query waits. 0 stands for [`super::Options::default_query_time`].
    pub wait: Duration,
}

impl ReadOptions {
    /// The options of a stale read that does not block: any server answers from its current state.
    pub const STALE: Self = Self { consistency: Consistency::Stale, min_index: 0, wait: Duration::ZERO };
}

/// Identifies one among the answers to a call, as an entity tag does in HTTP: equal tags mean equal rows.
///
/// The server tags an answer after it has applied the token. A cache may therefore serve its copy to any token whose
/// reply has the same tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ETag(pub u64);

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Reply<T> {
    /// The index of the answer, which is at least 1.
    pub index: u64,
    pub answer: T,
    pub known_leader: bool,
    /// The time since the answering server's state was known to have all of the leader's commits.
    pub last_contact_ms: u64,
    /// Rows that the token may not read were left out.
    pub is_filtered: bool,
    /// The tag of the answer. Only Quorate servers of this datacenter tag answers, and only those with rows of the
    /// catalog or sessions.
    pub etag: Option<ETag>,
}

impl<T> Reply<T> {
    /// Whether the answering server's state is so old that the other servers may have gone on without it.
    pub fn is_outdated(&self) -> bool {
        Duration::from_millis(self.last_contact_ms) > STATE_AGE_MAX
    }

    /// Whether the answering server knows a leader, and its state is less than a second old.
    pub fn is_in_touch(&self) -> bool {
        is_in_touch(self.known_leader, self.last_contact_ms)
    }

    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered, etag } = self;
        Reply { index, answer: convert(answer), known_leader, last_contact_ms, is_filtered, etag }
    }

    pub fn try_map<U, E>(self, convert: impl FnOnce(T) -> Result<U, E>) -> Result<Reply<U>, E> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered, etag } = self;
        Ok(Reply { index, answer: convert(answer)?, known_leader, last_contact_ms, is_filtered, etag })
    }

    /// A reply without Consul's `QueryMeta`.
    pub fn without_index(answer: T) -> Self {
        Self { index: 1, answer, known_leader: true, last_contact_ms: 0, is_filtered: false, etag: None }
    }
}

pub(crate) fn is_in_touch(knows_leader: bool, last_contact_ms: u64) -> bool {
    knows_leader && last_contact_ms < 1_000
}
