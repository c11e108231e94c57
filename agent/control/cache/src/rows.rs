//! The rows of a query, each once for all its tokens, and the reads for which a server sends only the missing ones.
//!
//! Nothing here decides that an answer is current, or which rows a token may see.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use agent_backend::calls::Read;
use agent_backend::rows::{self, KnownRows, RowKey};
use agent_backend::{ETag, Error, LazyAnswer, Reply, Reuse};
use agent_runtime::bulk;
use bytes::Bytes;

use crate::{Answer, Query, Row};

/// The most tags of one query, for tokens that see different rows and for different servers.
const TAGS_MAX: usize = 64;
/// The approximate memory that a row and an answer take in addition to their content.
const ROW_BYTES: usize = 64;
const ANSWER_BYTES: usize = 192;

#[derive(Default)]
pub(crate) struct Rows {
    known: Arc<Known>,
    /// The answers by their IDs. A row lives as long as one of them has it.
    answers: HashMap<u64, Answer>,
    rows_bytes: usize,
    answers_bytes: usize,
}

/// All that a conditional read names. A read keeps its version until the reply is there.
#[derive(Clone, Default)]
struct Known {
    /// The rows, in the order of their IDs.
    rows: Arc<[Arc<Row>]>,
    ids: Option<KnownRows>,
    /// The servers' tags, the newest first, and at the same positions their indexes and answers.
    etags: Vec<ETag>,
    tagged: Vec<(u64, Answer)>,
}

impl Known {
    fn position(&self, row: &Row) -> Option<usize> {
        self.rows.binary_search_by_key(&row.id, |it| it.id).ok()
    }

    fn set_rows(&mut self, key: RowKey, mut rows: Vec<Arc<Row>>) {
        rows.sort_by_key(|row| row.id);
        rows.dedup_by_key(|row| row.id);
        self.ids = (!rows.is_empty()).then(|| KnownRows::new(key, rows.iter().map(|row| row.id)));
        self.rows = rows.into();
    }

    fn retain_tags(&mut self, keeps: impl Fn(ETag, &(u64, Answer)) -> bool) {
        let all = self.etags.drain(..).zip(self.tagged.drain(..));
        (self.etags, self.tagged) = all.filter(|(etag, it)| keeps(*etag, it)).take(TAGS_MAX - 1).unzip();
    }
}

impl Rows {
    pub(crate) fn weight(&self) -> usize {
        self.rows_bytes + self.answers_bytes
    }

    pub(crate) fn have_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Whether an answer is more than an empty list, which has no row, or an empty map, which is a row of one byte.
    pub(crate) fn have_content(&self) -> bool {
        self.known.rows.iter().any(|row| row.bytes.len() > 1)
    }

    /// Keeps an answer, and returns it with this entry's copies of its rows.
    pub(crate) fn intern(&mut self, key: RowKey, answer: &Answer) -> Answer {
        if let Some(same) = self.answers.get(&answer.id) {
            return same.clone();
        }
        let mut new_rows = Vec::new();
        let share = |row: &Arc<Row>| {
            let known = self.known.position(row).map(|at| &self.known.rows[at]);
            new_rows.extend(known.is_none().then(|| Arc::clone(row)));
            Arc::clone(known.unwrap_or(row))
        };
        let answer = Answer { rows: answer.rows.iter().map(share).collect(), ..*answer };
        if !new_rows.is_empty() {
            self.set_rows(key, [&self.known.rows[..], &new_rows[..]].concat());
        }
        self.answers_bytes += list_weight(&answer);
        self.answers.insert(answer.id, answer.clone());
        answer
    }

    /// Notes a server's tag for an interned answer, and forgets the tags of lower indexes.
    pub(crate) fn tag(&mut self, etag: ETag, index: u64, answer: &Answer) {
        let known = Arc::make_mut(&mut self.known);
        known.retain_tags(|other, (other_index, _)| *other_index >= index && other != etag);
        known.etags.insert(0, etag);
        known.tagged.insert(0, (index, answer.clone()));
    }

    /// Drops the answers that are neither `used` nor tagged, and the rows that only they had.
    pub(crate) fn sweep(&mut self, key: RowKey, mut used: HashSet<u64>) {
        used.extend(self.known.tagged.iter().map(|(_, answer)| answer.id));
        if self.answers.extract_if(|id, _| !used.contains(id)).count() == 0 {
            return;
        }
        self.answers.shrink_to_fit();
        self.answers_bytes = self.answers.values().map(list_weight).sum();
        let mut marked = vec![None; self.known.rows.len()];
        let rows = self.answers.values().flat_map(|answer| answer.rows.iter());
        rows.filter_map(|row| self.known.position(row)).for_each(|at| marked[at] = Some(&self.known.rows[at]));
        self.set_rows(key, marked.into_iter().flatten().cloned().collect());
    }

    /// Drops all but the answers that are `used`.
    pub(crate) fn trim(&mut self, key: RowKey, used: HashSet<u64>) {
        Arc::make_mut(&mut self.known).retain_tags(|_, (_, answer)| used.contains(&answer.id));
        self.sweep(key, used);
    }

    /// `used` are the answers of the readers, whose memory only this counts.
    pub(crate) fn assert_invariants(&self, used: impl Iterator<Item = u64>) {
        let Known { rows, etags, tagged, .. } = &*self.known;
        let in_answers: BTreeSet<_> = self.answers.values().flat_map(|it| it.rows.iter().map(|row| row.id)).collect();
        assert!(rows.iter().map(|row| row.id).eq(in_answers), "the rows differ from those of the answers");
        for id in used.chain(tagged.iter().map(|(_, answer)| answer.id)) {
            assert!(self.answers.contains_key(&id), "an answer in use is not kept");
        }
        assert_eq!(etags.len(), tagged.len(), "the tags differ from their answers");
        assert!(etags.len() <= TAGS_MAX, "the tags exceed their limit");
        let rows_bytes: usize = rows.iter().map(|row| ROW_BYTES + row.bytes.len()).sum();
        let answers_bytes: usize = self.answers.values().map(list_weight).sum();
        assert_eq!(self.weight(), rows_bytes + answers_bytes, "the weight of the rows differs from its sum");
    }

    fn set_rows(&mut self, key: RowKey, rows: Vec<Arc<Row>>) {
        Arc::make_mut(&mut self.known).set_rows(key, rows);
        self.rows_bytes = self.known.rows.iter().map(|row| ROW_BYTES + row.bytes.len()).sum();
    }
}

fn list_weight(answer: &Answer) -> usize {
    ANSWER_BYTES + size_of_val(&*answer.rows)
}

/// A read from the servers that names the answers and rows which the agent has.
pub struct ConditionalRead<'a> {
    query: &'a Query,
    known: Option<Arc<Known>>,
}

impl Query {
    pub fn begin_read(&self) -> ConditionalRead<'_> {
        ConditionalRead { query: self, known: self.inspect(|entry| Arc::clone(&entry.rows.known)) }
    }

    /// Begins a read that names only this answer, so that it keeps no other in memory while it waits.
    pub(crate) fn begin_read_after(&self, last: &Answer) -> ConditionalRead<'_> {
        let mut known = self.begin_read().known.map(Arc::unwrap_or_clone).unwrap_or_default();
        known.retain_tags(|_, (_, answer)| answer.id == last.id);
        if known.rows.len() != last.rows.len() || last.rows.iter().any(|row| known.position(row).is_none()) {
            known.set_rows(self.cache.row_key, last.rows.to_vec());
        }
        ConditionalRead { query: self, known: Some(Arc::new(known)) }
    }
}

impl ConditionalRead<'_> {
    pub fn reuse(&self) -> Reuse<'_> {
        let Some(known) = &self.known else { return Reuse::NOTHING };
        Reuse { rows: known.ids.as_ref(), ..Reuse::of_cache(&known.etags) }
    }

    /// Completes the reply of a server from the cache, and keeps its new rows. The tag of the result is the answer's ID.
    pub async fn complete<C: Read>(self, reply: Reply<LazyAnswer<C>>) -> Result<Reply<Answer>, Error> {
        let known = self.known.as_deref();
        let same = known.and_then(|it| it.tagged.get(it.etags.iter().position(|tag| Some(*tag) == reply.etag)?));
        let Reply { index, answer: sent, known_leader, last_contact_ms, is_filtered, etag } = reply;
        let head = Reply { index, answer: (), known_leader, last_contact_ms, is_filtered, etag };
        let answer = match same {
            Some((_, answer)) => answer.clone(),
            None => self.add(&head, sent.encode().await?)?,
        };
        Ok(Reply { etag: Some(ETag(answer.id)), ..head.map(|()| answer) })
    }

    fn add(&self, head: &Reply<()>, sent: Bytes) -> Result<Answer, Error> {
        let key = self.query.cache.row_key;
        let to_row = |element: &[u8]| match rows::position(element) {
            Some(position) => self.known.as_ref()?.rows.get(position).cloned(),
            None => Some(Row::new(key, element)),
        };
        bulk::run_now(sent.len(), || {
            let elements = rows::split(&sent);
            let is_list = elements.is_some();
            let rows: Option<Vec<_>> = elements.unwrap_or_else(|| vec![&sent[..]]).into_iter().map(to_row).collect();
            let rows = rows.ok_or_else(|| Error::Unreachable("the server has left out an unknown row".to_owned()))?;
            let answer = Answer::new(key, rows, is_list);
            Ok(self.query.change(|entry| entry.add(key, head.index, head.etag, &answer)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "an answer in use is not kept")]
    fn a_dropped_answer_of_a_reader_breaks_an_invariant() {
        Rows::default().assert_invariants([1].into_iter());
    }
}
