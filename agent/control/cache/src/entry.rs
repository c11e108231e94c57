//! All that an agent has of one query.

use std::sync::Arc;

use agent_backend::rows::RowKey;
use agent_backend::{ETag, Reply};
use agent_runtime::clock;

use crate::readers::{Readers, State};
use crate::renderings::Variants;
use crate::rows::Rows;
use crate::{Answer, Cached, Instances};

/// The approximate memory of an empty entry, with its place in the table.
const ENTRY_BYTES: usize = size_of::<Entry>() + 640;

#[derive(Default)]
pub(crate) struct Entry {
    pub(crate) rows: Rows,
    /// The index of the last answer that was added.
    index: u64,
    pub(crate) readers: Readers,
    pub(crate) variants: Variants,
    pub(crate) instances: Option<(ETag, Arc<Instances>)>,
    pub(crate) instances_bytes: usize,
}

/// An amount of memory, in bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Weight {
    pub(crate) all: usize,
    /// The part that only speeds up reads.
    pub(crate) spare: usize,
}

impl Entry {
    pub(crate) fn weight(&self, key: &[u8]) -> Weight {
        let rendered = self.variants.weight() + self.instances_bytes;
        let all = ENTRY_BYTES + key.len() + self.rows.weight() + self.readers.weight() + rendered;
        Weight { all, spare: if self.readers.is_empty() { all } else { rendered } }
    }

    /// Whether the entry has readers, but no result in which anything was found.
    pub(crate) fn is_miss(&self) -> bool {
        !self.readers.is_empty() && !self.rows.have_content() && !self.readers.have_content()
    }

    /// Keeps an answer with its index and its server's tag, and returns it with this entry's copies of its rows.
    pub(crate) fn add(&mut self, key: RowKey, index: u64, etag: Option<ETag>, answer: &Answer) -> Answer {
        let answer = self.rows.intern(key, answer);
        if let Some(etag) = etag {
            self.rows.tag(etag, index, &answer);
        }
        if std::mem::replace(&mut self.index, index) != index {
            self.rows.sweep(key, self.readers.answer_ids().chain([answer.id]).collect());
        }
        answer
    }

    /// Makes an answer the current one of a subscription.
    pub(crate) fn publish(&mut self, key: RowKey, token: &str, mut cached: Cached<Answer>) -> Answer {
        let answer = self.add(key, cached.reply.index, None, &cached.reply.answer);
        cached.reply = Reply { answer: answer.clone(), etag: Some(ETag(answer.id)), ..cached.reply };
        let since = match self.readers.subscriptions.get(token).map(|it| it.states.borrow()).as_deref() {
            Some(State::Current(_, since)) => *since,
            _ => clock::now(),
        };
        self.readers.publish(token, State::Current(cached, since));
        answer
    }

    pub(crate) fn assert_invariants(&self) {
        self.rows.assert_invariants(self.readers.answer_ids());
        self.readers.assert_invariants();
        self.variants.assert_invariants();
    }

    /// Drops all that no reader needs in an outage.
    pub(crate) fn trim(&mut self, key: RowKey) {
        self.variants = Variants::default();
        self.instances = None;
        self.instances_bytes = 0;
        self.readers.subscriptions.retain(|token, _| self.readers.by_token.contains_key(token));
        self.rows.trim(key, self.readers.answer_ids().collect());
    }
}
