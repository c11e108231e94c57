//! Reads one page of a search from this server's trash. Blocks on the disk.

use std::io;

use agent_backend::operations::trash::{Cursor, Detail, Page, SearchTrash};
use agent_store::Store;
use agent_store::history::{DeletedKey, DeletionHead, Found, Ledger};
use rangemap::RangeSet;
use shared_acl::{Access, Authorizer, Resource};

use crate::files::Files;
use crate::segment::{self, Block, Record, Segment};

/// A page ends before the block that exceeds this size, unless that is its first.
const PAGE_BYTES_MAX: u64 = 4 << 20;
/// A page of summaries ends after the deletion with which it has read this much.
const READ_BYTES_MAX: u64 = 64 << 20;
/// About the bytes of a head in a page.
const HEAD_BYTES: u64 = 256;

/// `token` is `None` if all keys may be read.
pub(crate) fn read(files: &Files, store: &Store, search: &SearchTrash, token: Option<&Authorizer>) -> Page {
    let mut page = Page { usage: files.usage(), ..Page::default() };
    let Some(ledger) = store.trash_ledger() else { return page };
    let numbers: RangeSet<u64> = search.numbers.iter().filter(|range| !range.is_empty()).cloned().collect();
    let mut reader = Reader { store, ledger, search, token, page_bytes: 0, read_bytes: 0 };
    let mut settled = RangeSet::new();
    let mut last_number = 0;
    'segments: for (first, span) in files.segments() {
        let unread = first.max(search.from.number)..span.last_number + 1;
        if unread.is_empty() || !numbers.overlaps(&unread) {
            continue;
        }
        let segment = Segment { files, first };
        for (record, _) in segment.records() {
            let DeletionHead { number, at, previous, .. } = record.head;
            if !unread.contains(&number) || !numbers.contains(&number) || ledger.extent.is_gone(number, at) {
                continue;
            }
            if reader.page_bytes >= PAGE_BYTES_MAX || reader.read_bytes >= READ_BYTES_MAX {
                page.next = Some(Cursor { number, after_key: None });
                break 'segments;
            }
            if std::mem::replace(&mut last_number, number) != number - 1 {
                page.gap_ends.push((number - 1, previous));
            }
            let (found, next) = reader.select(segment, record);
            if next.is_none() && found.as_ref().is_none_or(|found| !found.is_lost) {
                settled.insert(number..number + 1);
            }
            page.found.extend(found);
            if next.is_some() {
                page.next = next;
                break 'segments;
            }
        }
    }
    Page { settled: settled.into_iter().collect(), ..page }
}

struct Reader<'a> {
    store: &'a Store,
    ledger: &'a Ledger,
    search: &'a SearchTrash,
    token: Option<&'a Authorizer>,
    page_bytes: u64,
    read_bytes: u64,
}

impl Reader<'_> {
    /// Returns the selected part of a deletion, and where it goes on if the page is full.
    fn select(&mut self, segment: Segment<'_>, Record { mut head, blocks }: Record) -> (Option<Found>, Option<Cursor>) {
        let SearchTrash { keys, after, detail, .. } = self.search;
        if after.is_some_and(|point| point.includes(head.at)) || !keys.overlaps(&head.prefix) {
            return (None, None);
        }
        self.page_bytes += HEAD_BYTES + head.prefix.len() as u64;
        if *detail == Detail::Count {
            head.author = None;
        }
        let blocks = blocks.filter(|_| segment.files.size(segment.keys()).is_some());
        let mut found = Found { head, ..Found::default() };
        let Some(Ok(next)) = blocks.map(|blocks| self.add_keys(&mut found, segment, &blocks)) else {
            return (Found::lost(found.head, keys), None);
        };
        let unlisted = match detail {
            Detail::Count => found.keys.len(),
            Detail::Summary => found.keys.len().saturating_sub(1),
            Detail::Names | Detail::Values => 0,
        };
        found.keys.drain(..unlisted);
        ((found.count > 0).then_some(found), next)
    }

    fn add_keys(&mut self, found: &mut Found, segment: Segment<'_>, blocks: &[Block]) -> io::Result<Option<Cursor>> {
        let SearchTrash { keys, detail, from, .. } = self.search;
        let is_summary = matches!(detail, Detail::Count | Detail::Summary);
        if is_summary && self.selects_all_of(&found.head) {
            found.count = found.head.keys;
            found.keys.extend(blocks.last().map(|it| DeletedKey { key: it.last_key.clone(), ..DeletedKey::default() }));
            return Ok(None);
        }
        let mut after_key = from.after_key.as_ref().filter(|_| from.number == found.head.number);
        for block in segment::selected(blocks, keys) {
            if after_key.is_some_and(|key| block.last_key <= *key) {
                continue;
            }
            if is_summary {
                found.keys.drain(..found.keys.len().saturating_sub(1));
            } else if self.read_bytes > 0 && self.read_bytes + block.length > PAGE_BYTES_MAX {
                return Ok(Some(Cursor { number: found.head.number, after_key: after_key.cloned() }));
            }
            self.read_bytes += block.length;
            for deleted in segment.read(block)?.into_iter().filter(|deleted| self.selects(&deleted.key)) {
                found.count += 1;
                found.keys.push(self.in_detail(deleted));
            }
            after_key = Some(&block.last_key);
        }
        Ok(None)
    }

    fn selects(&self, key: &str) -> bool {
        self.search.keys.contains(key) && self.token.is_none_or(|token| token.allows(Resource::Key, key, Access::Read))
    }

    /// Whether the head tells enough, so that no block has to be read.
    fn selects_all_of(&self, DeletionHead { number, prefix, .. }: &DeletionHead) -> bool {
        let is_purged = self.ledger.purges_after(*number).iter().any(|purge| purge.keys.overlaps(prefix));
        let is_readable = self.token.is_none_or(|token| token.allows_all_below(Resource::Key, prefix, Access::Read));
        self.search.keys.contains_all_below(prefix) && is_readable && !is_purged
    }

    fn in_detail(&self, deleted: DeletedKey) -> DeletedKey {
        let exists_since = self.store.kv_create_index(&deleted.key);
        match self.search.detail {
            Detail::Values => DeletedKey { exists_since, ..deleted },
            _ => DeletedKey { key: deleted.key, exists_since, ..DeletedKey::default() },
        }
    }
}
