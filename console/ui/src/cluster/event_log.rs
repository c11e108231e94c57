//! The event log: a bounded ring of entries with level, kind and text filters, which follows the newest entry or is
//! frozen.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::changes::{self, Action, Change, ChangeKey};
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_text::format;
use shared_time::WallTime;

use super::change_entry;
use crate::messages::Motion;
use crate::table::list::ListState;
use crate::table::table_state::TableSettings;

/// The most entries that the log keeps. The oldest are dropped first.
pub const ENTRIES_MAX: usize = 50_000;
/// The number of recent entries that are searched for a duplicate of a new entry. A duplicate raises the entry's count
/// instead of getting a row of its own.
const DUPLICATES_WITHIN: usize = 12;
/// How many of the newest entries are searched for one that is to be rewritten or folded.
const REWRITTEN_WITHIN: usize = 1_000;
/// Good news of one node's services and checks within this time is a burst, and has one row.
const BURST_US: u64 = 2_000_000;
/// The changes of one burst that have rows of their own.
const BURST_CHANGES_SHOWN: u32 = 5;
/// The most changes of keys that the log keeps, so that a flood of them does not push out other entries.
const KEY_CHANGES_MAX: usize = 10_000;
/// Two sources report the same event if the texts are equal and the times this close: one may date an election by its
/// start, and the other by its end.
const SAME_EVENT_US: u64 = 60_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Raft,
    Gossip,
    Agent,
    Check,
    Session,
    Lock,
    Log,
    /// Operations started here, with their results
    Action,
    /// Messages of the console itself, such as connection changes
    Console,
    /// Changes of the catalog, of keys and of ACLs
    Change(changes::Kind),
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Gossip => "gossip",
            Self::Agent => "agent",
            Self::Check => "check",
            Self::Session => "session",
            Self::Lock => "lock",
            Self::Log => "log",
            Self::Action => "action",
            Self::Console => "link",
            Self::Change(kind) => change_entry::kind_word(kind),
        }
    }
}

/// The kinds of entries that the event log shows: all, a single one, or the changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kinds {
    #[default]
    All,
    Only(Kind),
    Changes,
}

impl Kinds {
    pub fn next(self) -> Self {
        match self {
            Self::All => Self::Only(Kind::Raft),
            Self::Only(Kind::Raft) => Self::Only(Kind::Gossip),
            Self::Only(Kind::Gossip) => Self::Only(Kind::Check),
            Self::Only(Kind::Check) => Self::Only(Kind::Session),
            Self::Only(Kind::Session) => Self::Only(Kind::Lock),
            Self::Only(Kind::Lock) => Self::Only(Kind::Agent),
            Self::Only(Kind::Agent) => Self::Only(Kind::Log),
            Self::Only(Kind::Log) => Self::Only(Kind::Action),
            Self::Only(Kind::Action) => Self::Changes,
            Self::Only(Kind::Console | Kind::Change(_)) | Self::Changes => Self::All,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Only(kind) => kind.word(),
            Self::Changes => "changes",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's position in the log, counted from the start of the console. It changes when an earlier entry is
    /// merged or inserted.
    pub seq: u64,
    /// The time of the entry, or of its last repetition.
    pub at: WallTime,
    /// The name of the node. Like the text, it is shared by the copies of the model in the history.
    pub node: Arc<str>,
    pub kind: Kind,
    pub level: Level,
    pub mark: Mark,
    pub text: Arc<str>,
    /// Whether the Overview omits this entry, because it is a raw log line or folded.
    pub is_detail: bool,
    /// Whether the entry is routine, or another row stands for it. A filter or the level `debug` shows it.
    pub is_folded: bool,
    /// The number of folded entries in the burst that this entry begins.
    pub followers: u32,
    pub times: u32,
    /// The change that an entry of [`Kind::Change`] stands for.
    pub change: Option<Arc<Change>>,
}

/// The fields that all entries of a burst share.
#[derive(PartialEq, Eq, Hash)]
struct BurstKey {
    kind: Kind,
    mark: Mark,
    /// The node, or the author of a change outside the catalog.
    node: Arc<str>,
    action: Option<Action>,
}

struct Burst {
    start: WallTime,
    shown: u32,
    /// The index of the last entry that is shown. It counts the folded ones.
    last_shown: usize,
}

impl Entry {
    fn fold(&mut self) {
        self.is_detail = true;
        self.is_folded = true;
    }

    /// `None` for bad news and other entries that always have a row of their own.
    fn burst_key(&self) -> Option<BurstKey> {
        let is_good_news = self.kind == Kind::Check && self.level == Level::Info;
        let action = self.change.as_ref().map(|change| change.action);
        (is_good_news || action.is_some()).then(|| BurstKey {
            kind: self.kind,
            mark: self.mark,
            node: Arc::clone(&self.node),
            action,
        })
    }

    fn is_in_burst_with(&self, other: &Self) -> bool {
        let is_near = self.at.micros().abs_diff(other.at.micros()) < BURST_US;
        is_near && self.burst_key().is_some_and(|key| Some(key) == other.burst_key())
    }

    /// Whether two entries with the same text are reports of one event. Any server may report an election, but the text
    /// about a check or service does not name its node.
    fn is_same_event(&self, other: &Self) -> bool {
        let is_near = self.at.micros().abs_diff(other.at.micros()) < SAME_EVENT_US;
        is_near && (self.node == other.node || !matches!(self.kind, Kind::Check | Kind::Change(_)))
    }
}

impl From<NewEntry> for Entry {
    fn from(new: NewEntry) -> Self {
        let NewEntry { at, node, kind, level, mark, text } = new;

        Self {
            seq: 0,
            at,
            node: node.into(),
            kind,
            level,
            mark,
            text: text.into(),
            is_detail: false,
            is_folded: false,
            followers: 0,
            times: 1,
            change: None,
        }
    }
}

/// An entry that is about to be added to the log, and so has no position yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEntry {
    pub at: WallTime,
    pub node: String,
    pub kind: Kind,
    pub level: Level,
    pub mark: Mark,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EventLog {
    entries: VecDeque<Entry>,
    /// Positions of the entries that the filters admit, oldest first.
    shown: VecDeque<u64>,
    /// The positions of the shown entries while the log is sorted by a column instead of by time. The log is frozen
    /// then.
    sorted: Option<Vec<u64>>,
    /// Whether the filter or the order has changed since the entries were last arranged.
    is_outdated: bool,
    next_seq: u64,
    pub level: Level,
    pub kinds: Kinds,
    /// Whether folded entries are shown too, as a verb prints them.
    pub is_unfolded: bool,
    pub settings: TableSettings,
    /// Offset of the displayed times from UTC.
    pub utc_offset_s: i32,
    pub follow: bool,
    /// Position of the newest entry when the log was frozen. Newer entries are only counted.
    pub frozen_at: Option<u64>,
    pub list: ListState<u64>,
    /// Events that an agent dropped because this console read too slowly.
    pub missed: u64,
}

impl Default for EventLog {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            shown: VecDeque::new(),
            sorted: None,
            is_outdated: false,
            next_seq: 0,
            level: Level::Info,
            kinds: Kinds::All,
            is_unfolded: false,
            settings: TableSettings::default(),
            utc_offset_s: 0,
            follow: true,
            frozen_at: None,
            list: ListState::default(),
            missed: 0,
        }
    }
}

impl EventLog {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Number of entries that the filters admit.
    pub fn shown(&self) -> usize {
        self.sorted.as_ref().map_or(self.shown.len(), Vec::len)
    }

    /// Position of the next entry.
    pub fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// All entries, newest first, without filters.
    pub fn newest(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev()
    }

    pub fn shown_at(&self, at: usize) -> Option<&Entry> {
        self.entry(self.seq_at(at)?)
    }

    fn seq_at(&self, at: usize) -> Option<u64> {
        match &self.sorted {
            Some(sorted) => sorted.get(at).copied(),
            None => self.shown.get(at).copied(),
        }
    }

    /// Marks filter and order as outdated, after the settings changed.
    pub fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// The admitted entries in order of time.
    pub fn admitted(&self) -> impl Iterator<Item = &Entry> {
        self.shown.iter().filter_map(|seq| self.entry(*seq))
    }

    /// Shows the entries in another order. The log stands still until it is followed again.
    pub fn show_sorted(&mut self, order: Option<Vec<u64>>) {
        if order.is_some() && self.follow {
            self.freeze();
        }
        self.sorted = order;
    }

    pub fn selected(&self) -> Option<&Entry> {
        self.shown_at(self.list.selected_index()?)
    }

    /// Visible entries added since the log was frozen.
    pub fn newer(&self) -> usize {
        self.frozen_at.map_or(0, |at| self.shown.len() - self.shown.partition_point(|seq| *seq <= at))
    }

    fn entry(&self, seq: u64) -> Option<&Entry> {
        let first = self.entries.front()?.seq;
        self.entries.get(usize::try_from(seq.checked_sub(first)?).ok()?)
    }

    pub fn push(&mut self, new: NewEntry) {
        self.append(new.into());
    }

    /// Adds an entry that the Overview omits.
    pub fn push_detail(&mut self, new: NewEntry) {
        self.append(Entry { is_detail: true, ..new.into() });
    }

    pub fn push_folded(&mut self, new: NewEntry) {
        let mut entry = Entry::from(new);
        entry.fold();
        self.append(entry);
    }

    /// Folds the recent entries that another row turns out to stand for.
    pub fn fold(&mut self, is_covered: impl Fn(&Entry) -> bool) {
        let recent = self.entries.iter_mut().rev().take(REWRITTEN_WITHIN);
        let mut covered = recent.filter(|entry| !entry.is_folded && is_covered(entry)).peekable();
        if covered.peek().is_some() {
            covered.for_each(Entry::fold);
            self.invalidate();
        }
    }

    /// The folded entries of the burst that `first` counts.
    pub fn followers<'a>(&'a self, first: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        let later = self.entries.iter().skip_while(|entry| entry.seq <= first.seq);
        let burst = later.filter(|entry| entry.is_folded && entry.is_in_burst_with(first));
        burst.take(first.followers as usize)
    }

    fn append(&mut self, mut entry: Entry) {
        let seq = self.next_seq;
        entry.seq = seq;
        if let Some(before) = self.take_duplicate(&entry) {
            entry = Entry { seq: seq - 1, at: entry.at.max(before.at), times: before.times.saturating_add(1), ..entry };
        }
        let recent = self.entries.iter_mut().rev().take(if entry.kind == Kind::Check { REWRITTEN_WITHIN } else { 0 });
        if let Some(first) = recent.filter(|it| !it.is_folded).find(|it| entry.is_in_burst_with(it)) {
            first.followers += 1;
            entry.fold();
        }
        self.next_seq = entry.seq + 1;
        if self.admits(&entry) {
            self.shown.push_back(entry.seq);
        }
        self.entries.push_back(entry);
        self.evict();
    }

    /// Removes and returns an earlier duplicate of the new entry, which is then appended at the end. Entries of a
    /// frozen log stay in place, and connection messages keep their order.
    fn take_duplicate(&mut self, new: &Entry) -> Option<Entry> {
        let within = if new.kind == Kind::Console { 1 } else { DUPLICATES_WITHIN };
        let is_free = |entry: &Entry| self.frozen_at.is_none_or(|frozen| entry.seq > frozen);
        let is_same = |e: &Entry| e.kind == new.kind && e.node == new.node && e.text == new.text;
        let back = self.entries.iter().rev().take(within).position(|e| is_same(e) && is_free(e) && e.followers == 0)?;
        let at = self.entries.len() - 1 - back;
        let duplicate = self.entries.remove(at)?;
        self.entries.range_mut(at..).for_each(|entry| entry.seq -= 1);
        let index = self.shown.partition_point(|seq| *seq < duplicate.seq);
        if self.shown.get(index) == Some(&duplicate.seq) {
            self.shown.remove(index);
        }
        self.shown.range_mut(index..).for_each(|seq| *seq -= 1);
        Some(duplicate)
    }

    /// Replaces the text of a recent entry.
    pub fn rewrite(&mut self, old: &str, new: &str) {
        if let Some(entry) = self.entries.iter_mut().rev().take(REWRITTEN_WITHIN).find(|entry| *entry.text == *old) {
            entry.text = new.into();
        }
    }

    /// Inserts an entry about the past at its time.
    pub fn insert(&mut self, new: NewEntry) {
        if self.entries.back().is_none_or(|newest| newest.at <= new.at) {
            return self.push(new);
        }
        self.splice(|_| false, vec![new.into()]);
    }

    /// Inserts the entries of another log at their times, except debug lines and those that this log has already.
    pub fn merge(&mut self, other: &Self) {
        let known = by_text(self.entries.iter().filter(|entry| entry.level >= Level::Info));
        let is_new = |entry: &&Entry| entry.level >= Level::Info && !has_same_event(&known, entry);
        let new = other.entries.iter().filter(is_new).cloned().collect();
        self.splice(|_| false, new);
    }

    /// Inserts changes at their times. Each replaces the entries of its earlier repetitions, and an agent's own report
    /// of the same registration, which lacks the author.
    pub fn add_changes<'a>(&mut self, changes: impl IntoIterator<Item = &'a Change>) {
        let mut new: HashMap<ChangeKey, &Change> = changes.into_iter().map(|change| (change.key(), change)).collect();
        if new.is_empty() {
            return;
        }
        for known in self.entries.iter().filter_map(|entry| entry.change.as_ref()) {
            let key = known.key();
            if new.get(&key).is_some_and(|change| (change.time, change.count) == (known.time, known.count)) {
                new.remove(&key);
            }
        }
        let mut entries: Vec<Entry> = new.values().map(|change| change_entry::of(change)).collect();
        entries.sort_by(|a, b| change_entry::order(a).cmp(&change_entry::order(b)));
        let reports = by_text(self.entries.iter().filter(|entry| entry.kind == Kind::Check));
        for entry in &mut entries {
            // The Overview keeps the row that it had from the agent's report.
            entry.is_detail = !has_same_event(&reports, entry);
        }
        let added = entries.clone();
        let added = by_text(added.iter());
        let of_keys = self.entries.iter().chain(&entries).filter(|it| it.kind == Kind::Change(changes::Kind::Key));
        let mut excess_keys = of_keys.count().saturating_sub(KEY_CHANGES_MAX);
        let frozen_at = self.frozen_at;
        let is_removed = |entry: &Entry| {
            if frozen_at.is_some_and(|frozen| entry.seq <= frozen) {
                return false;
            }
            let Some(change) = &entry.change else { return entry.kind == Kind::Check && has_same_event(&added, entry) };
            let is_repeated = new.get(&change.key()).is_some_and(|later| later.first_time <= change.time);
            let is_excess = excess_keys > 0 && change.object.kind == changes::Kind::Key;
            excess_keys -= usize::from(is_excess);
            is_repeated || is_excess
        };
        self.splice(is_removed, entries);
    }

    /// Removes entries, inserts others at the positions that their times give them, and renumbers all. `is_removed`
    /// sees the oldest entry first.
    fn splice(&mut self, mut is_removed: impl FnMut(&Entry) -> bool, mut new: Vec<Entry>) {
        let first = self.entries.front().map_or(self.next_seq, |oldest| oldest.seq);
        // A verb has printed the entries up to the frozen one, and would never print one that is inserted among them.
        let printed = self.frozen_at.filter(|_| self.is_unfolded);
        new.sort_by_key(|entry| entry.at);
        let mut old = Vec::from(std::mem::take(&mut self.entries));
        old.retain(|entry| !is_removed(entry));
        let mut old_seqs = VecDeque::new();
        loop {
            let is_later = |entry: &mut Entry| old.last().is_none_or(|it| it.at <= entry.at || Some(it.seq) <= printed);
            let (entry, old_seq) = match new.pop_if(is_later) {
                Some(entry) => (entry, None),
                None if let Some(entry) = old.pop() => {
                    let seq = entry.seq;
                    (entry, Some(seq))
                }
                None => break,
            };
            self.entries.push_front(entry);
            old_seqs.push_front(old_seq);
        }
        (first..).zip(&mut self.entries).for_each(|(seq, entry)| entry.seq = seq);
        self.next_seq = first + self.entries.len() as u64;
        let moves: Vec<(u64, u64)> = (first..).zip(old_seqs).filter_map(|(seq, old)| Some((old?, seq))).collect();
        let moved = |seq: u64| moves.binary_search_by_key(&seq, |(old, _)| *old).ok().map(|at| moves[at].1);
        for known in [&mut self.frozen_at, &mut self.list.selected].into_iter().flatten() {
            *known = moved(*known).unwrap_or(*known);
        }
        if let Some(sorted) = &mut self.sorted {
            *sorted = sorted.iter().filter_map(|seq| moved(*seq)).collect();
        }
        self.entries.drain(..self.entries.len().saturating_sub(ENTRIES_MAX));
        self.fold_bursts();
        self.shown = self.admitted_seqs();
    }

    /// Finds all bursts anew.
    fn fold_bursts(&mut self) {
        let mut bursts: HashMap<BurstKey, Burst> = HashMap::new();
        for at in 0..self.entries.len() {
            let entry = &mut self.entries[at];
            let Some(key) = entry.burst_key() else { continue };
            (entry.is_folded, entry.followers) = (false, 0);
            let begun = || Burst { start: entry.at, shown: 0, last_shown: at };
            let burst = bursts.entry(key).or_insert_with(begun);
            if entry.at.micros().abs_diff(burst.start.micros()) >= BURST_US {
                *burst = begun();
            }
            let shown_max = if entry.change.is_some() { BURST_CHANGES_SHOWN } else { 1 };
            if burst.shown < shown_max {
                burst.shown += 1;
                burst.last_shown = at;
            } else {
                entry.fold();
                self.entries[burst.last_shown].followers += 1;
            }
        }
    }

    fn evict(&mut self) {
        if self.entries.len() > ENTRIES_MAX
            && let Some(oldest) = self.entries.pop_front()
            && self.shown.front() == Some(&oldest.seq)
        {
            self.shown.pop_front();
            // Keep the visible rows in place when the oldest entry is dropped.
            self.list.at = self.list.at.saturating_sub(1);
            self.list.top = self.list.top.saturating_sub(1);
        }
    }

    fn admits(&self, entry: &Entry) -> bool {
        let kind = match self.kinds {
            Kinds::All => true,
            Kinds::Only(kind) => kind == entry.kind,
            Kinds::Changes => entry.change.is_some(),
        };
        kind && (!entry.is_folded || self.shows_folded()) && entry.level >= self.level && self.is_admitted(entry)
    }

    pub fn shows_folded(&self) -> bool {
        let is_narrowed = self.kinds == Kinds::Changes || self.settings.filter.is_active();
        self.is_unfolded || self.level < Level::Info || is_narrowed
    }

    /// Whether the text filter admits an entry. Entries are filtered when they arrive, so the fields are not taken from
    /// the columns.
    fn is_admitted(&self, entry: &Entry) -> bool {
        self.settings.filter.keeps_rows || self.is_match(entry)
    }

    pub fn is_match(&self, entry: &Entry) -> bool {
        let of_change = |field: &str, test: &dyn Fn(&str) -> bool| {
            entry.change.as_ref().is_some_and(|change| change_entry::has(change, field, test))
        };
        self.settings.filter.matches(|field, test| match field {
            None => test(&entry.text) || test(&entry.node) || test(entry.kind.word()) || of_change("author", test),
            Some("text" | "event") => test(&entry.text),
            Some("what") => test(&entry.text) || of_change("action", test),
            Some("from" | "node") => test(&entry.node),
            Some("kind") => test(entry.kind.word()),
            Some("level") => test(level_word(entry.level)),
            Some("time") => test(&format::clock_millis(entry.at, self.utc_offset_s)),
            Some("times") => entry.times > 1 && test(&entry.times.to_string()),
            Some("count") => test(&entry.times.to_string()),
            Some(field) => of_change(field, test),
        })
    }

    pub(crate) fn show_next_kind(&mut self) {
        self.kinds = self.kinds.next();
        self.apply_filters();
    }

    /// Shows all kinds again if only changes are shown. Returns whether they were.
    pub(crate) fn leave_changes(&mut self) -> bool {
        let shows_changes = self.kinds == Kinds::Changes;
        if shows_changes {
            self.kinds = Kinds::All;
            self.invalidate();
        }
        shows_changes
    }

    /// Applies changed level, kind or text filters.
    pub fn apply_filters(&mut self) {
        self.shown = self.admitted_seqs();
        self.is_outdated = false;
    }

    fn admitted_seqs(&self) -> VecDeque<u64> {
        self.entries.iter().filter(|entry| self.admits(entry)).map(|entry| entry.seq).collect()
    }

    /// Follows the newest entry, in order of time.
    pub fn follow(&mut self) {
        self.sorted = None;
        (self.settings.sort, self.settings.reversed) = (None, false);
        self.follow = true;
        self.frozen_at = None;
        self.list.selected = None;
    }

    pub fn freeze(&mut self) {
        self.follow = false;
        self.frozen_at = self.next_seq.checked_sub(1);
        self.list.selected = self.seq_at(self.list.at);
    }

    /// Selects the entry at a position on screen.
    pub fn select(&mut self, at: usize) {
        if self.follow {
            self.freeze();
        }
        (self.list.at, self.list.selected) = (at, self.seq_at(at));
    }

    /// Selects the first entry at or after a time, or the last one.
    pub fn go_to(&mut self, time: WallTime) {
        let at = self.admitted().position(|entry| entry.at >= time);
        self.select(at.unwrap_or(self.shown.len().saturating_sub(1)));
    }

    pub fn go(&mut self, motion: Motion) {
        if let Some(sorted) = &self.sorted {
            return self.list.go(motion, sorted.len(), |at| sorted.get(at).copied());
        }
        if motion == Motion::End {
            return self.follow();
        }
        if self.follow {
            self.freeze();
        }
        let Self { shown, list, .. } = self;
        list.go(motion, shown.len(), |at| shown.get(at).copied());
        list.selected = shown.get(list.at).copied();
        if list.at + 1 == shown.len() && matches!(motion, Motion::Down | Motion::PageDown | Motion::HalfDown) {
            self.follow();
        }
    }

    pub fn refresh(&mut self, page: usize) {
        let oldest = self.entries.front().map_or(0, |entry| entry.seq);
        let Self { shown, sorted, list, follow, .. } = self;
        if let Some(sorted) = sorted {
            sorted.retain(|seq| *seq >= oldest);
            let position = |seq: &u64| sorted.iter().position(|it| it == seq);
            return list.reconcile(sorted.len(), page, position, |at| sorted.get(at).copied());
        }
        if *follow {
            list.at = shown.len().saturating_sub(1);
        }
        list.reconcile(shown.len(), page, |seq| shown.binary_search(seq).ok(), |at| shown.get(at).copied());
    }
}

type ByText<'a> = HashMap<&'a str, Vec<&'a Entry>>;

fn by_text<'a>(entries: impl Iterator<Item = &'a Entry>) -> ByText<'a> {
    let mut index = ByText::new();
    entries.for_each(|entry| index.entry(&entry.text).or_default().push(entry));
    index
}

fn has_same_event(index: &ByText<'_>, entry: &Entry) -> bool {
    index.get(&*entry.text).is_some_and(|alike| alike.iter().any(|other| entry.is_same_event(other)))
}

/// Level name in filters and titles.
pub fn level_word(level: Level) -> &'static str {
    match level {
        Level::Trace => "trace",
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn news(text: &str, level: Level) -> NewEntry {
        NewEntry {
            at: WallTime::from_micros(1),
            node: "one".into(),
            kind: Kind::Log,
            level,
            mark: Mark::Good,
            text: text.into(),
        }
    }

    fn texts(event_log: &EventLog) -> Vec<&str> {
        (0..event_log.shown()).filter_map(|at| event_log.shown_at(at)).map(|entry| &*entry.text).collect()
    }

    #[test]
    fn dropping_old_entries_keeps_positions_valid() {
        let mut event_log = EventLog::default();
        for i in 0..ENTRIES_MAX + 10 {
            event_log.push(news(&i.to_string(), Level::Info));
        }
        assert_eq!((event_log.len(), event_log.shown()), (ENTRIES_MAX, ENTRIES_MAX));
        assert_eq!(event_log.shown_at(0).map(|entry| &*entry.text), Some("10"));
    }

    #[test]
    fn duplicates_are_counted() {
        let mut event_log = EventLog::default();
        for text in ["a", "b", "a"] {
            event_log.push(news(text, Level::Info));
        }
        assert_eq!(texts(&event_log), ["b", "a"]);
        assert_eq!(event_log.shown_at(1).map(|entry| entry.times), Some(2));
    }

    #[test]
    fn a_burst_of_good_news_is_one_row_until_it_is_unfolded() {
        let mut event_log = EventLog::default();
        for (s, text, mark) in [
            (0, "a", Mark::Good),
            (1, "fails", Mark::Failed),
            (1, "b", Mark::Good),
            (1, "too", Mark::Failed),
            (3, "c", Mark::Good),
        ] {
            let level = if mark == Mark::Good { Level::Info } else { Level::Warn };
            event_log.push(NewEntry {
                at: WallTime::from_micros(s * 1_000_000),
                kind: Kind::Check,
                mark,
                ..news(text, level)
            });
        }
        assert_eq!(texts(&event_log), ["a", "fails", "too", "c"]);
        let first = event_log.shown_at(0).unwrap();
        assert_eq!(event_log.followers(first).map(|entry| &*entry.text).collect::<Vec<_>>(), ["b"]);
        event_log.level = Level::Debug;
        event_log.apply_filters();
        assert_eq!(texts(&event_log), ["a", "fails", "b", "too", "c"]);
    }

    #[test]
    fn duplicates_move_to_the_end_unless_the_log_is_frozen() {
        let mut event_log = EventLog::default();
        for text in ["a", "b"] {
            event_log.push(news(text, Level::Info));
        }
        event_log.freeze();
        event_log.push(news("a", Level::Info));
        assert_eq!((texts(&event_log), event_log.newer()), (vec!["a", "b", "a"], 1));
        event_log.follow();
        event_log.push(news("b", Level::Info));
        assert_eq!(texts(&event_log), ["a", "a", "b"]);
    }

    #[test]
    fn connection_messages_keep_their_order() {
        let mut event_log = EventLog::default();
        for text in ["lost", "connected", "lost", "connected", "connected"] {
            event_log.push(NewEntry { kind: Kind::Console, ..news(text, Level::Info) });
        }
        assert_eq!(texts(&event_log), ["lost", "connected", "lost", "connected"]);
    }

    #[test]
    fn past_entries_are_inserted_by_time() {
        let at = |s: i64, text: &str| NewEntry { at: WallTime::from_micros(s), ..news(text, Level::Info) };
        let mut event_log = EventLog::default();
        for (s, text) in [(10, "a"), (20, "b"), (30, "c")] {
            event_log.push(at(s, text));
        }
        event_log.freeze();
        event_log.list.selected = Some(2);
        event_log.insert(at(15, "past"));
        event_log.insert(at(40, "now"));
        event_log.refresh(9);
        assert_eq!(texts(&event_log), ["a", "past", "b", "c", "now"]);
        assert_eq!((event_log.selected().map(|entry| &*entry.text), event_log.newer()), (Some("c"), 1));
    }

    #[test]
    fn merged_log_has_each_event_once_in_order_of_time() {
        let at = |s: i64, text: &str| NewEntry { at: WallTime::from_micros(s * 1_000_000), ..news(text, Level::Info) };
        let mut event_log = EventLog::default();
        let mut other = EventLog::default();
        [at(100, "won"), at(500, "failed")].into_iter().for_each(|entry| event_log.push(entry));
        other.push(news("request", Level::Debug));
        [at(10, "failed"), at(101, "won"), at(600, "left"), at(601, "left")].into_iter().for_each(|it| other.push(it));
        event_log.merge(&other);
        assert_eq!((texts(&event_log), event_log.len()), (vec!["failed", "won", "failed", "left"], 4));
        assert_eq!(event_log.shown_at(3).map(|entry| entry.times), Some(2));
    }

    #[test]
    fn lowering_the_level_shows_hidden_entries_again() {
        let mut event_log = EventLog::default();
        event_log.push(news("fine", Level::Debug));
        event_log.push(news("bad", Level::Error));
        assert_eq!(texts(&event_log), ["bad"]);
        event_log.level = Level::Debug;
        event_log.apply_filters();
        assert_eq!(texts(&event_log), ["fine", "bad"]);
    }

    #[test]
    fn moving_up_stops_following_until_the_end_is_reached() {
        let mut event_log = EventLog::default();
        for text in ["a", "b", "c"] {
            event_log.push(news(text, Level::Info));
        }
        event_log.refresh(2);
        event_log.go(Motion::Up);
        event_log.push(news("d", Level::Info));
        event_log.refresh(2);
        assert_eq!((event_log.follow, event_log.newer()), (false, 1));
        assert_eq!(event_log.selected().map(|entry| &*entry.text), Some("b"));
        event_log.go(Motion::Down);
        event_log.go(Motion::Down);
        assert!(event_log.follow);
    }
}
