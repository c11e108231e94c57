//! All that an agent has of one query.

use std::sync::Arc;

use agent_backend::ETag;
use agent_backend::rows::RowKey;

use crate::feed::state::State;
use crate::readers::Readers;
use crate::renderings::Variants;
use crate::rows::Rows;
use crate::{Answer, Instances};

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    pub(crate) all: usize,
    /// The part that only speeds up reads.
    pub(crate) spare: usize,
    /// The part in empty entries.
    pub(crate) empty: usize,
}

/// The worth of an entry's results, by which entries are evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Nothing was found, as for a made-up name.
    Empty,
    /// The first result is on its way.
    Awaited,
    Found,
}

impl Weight {
    /// Returns this sum after one of its parts has changed.
    pub(crate) fn replaced(self, before: Self, after: Self) -> Self {
        Self {
            all: self.all - before.all + after.all,
            spare: self.spare - before.spare + after.spare,
            empty: self.empty - before.empty + after.empty,
        }
    }
}

impl Entry {
    pub(crate) fn weight(&self, key: &[u8], content: Content) -> Weight {
        let rendered = self.variants.weight() + self.instances_bytes;
        let all = ENTRY_BYTES + key.len() + self.rows.weight() + self.readers.weight() + rendered;
        let spare = if self.readers.is_empty() { all } else { rendered };
        Weight { all, spare, empty: if content == Content::Empty { all } else { 0 } }
    }

    pub(crate) fn content(&self) -> Content {
        let has_instances = self.instances.as_ref().is_some_and(|(_, found)| !found.instances.is_empty());
        if self.rows.have_content() || has_instances || self.readers.have_content() {
            return Content::Found;
        }
        // A server renders from its own state, and keeps no rows.
        let rendered = self.variants.content();
        let has_result = self.rows.have_answers() || self.readers.have_results();
        if has_result && rendered != Some(Content::Found) {
            Content::Empty
        } else if let Some(content) = rendered {
            content
        } else if self.readers.is_empty() && self.readers.subscriptions.is_empty() {
            Content::Empty
        } else {
            Content::Awaited
        }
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

    /// Changes the state of a subscription, and keeps the answer of a current one.
    pub(crate) fn publish(&mut self, key: RowKey, token: &str, mut state: State) {
        if let State::Current(cached, _) = &mut state {
            let reply = &mut cached.reply;
            reply.answer = self.add(key, reply.index, None, &reply.answer);
            reply.etag = Some(ETag(reply.answer.id));
        }
        self.readers.publish(token, state);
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
