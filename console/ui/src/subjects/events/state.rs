//! The event log: a bounded ring of entries with level, kind and text filters, which follows the newest entry or is
//! frozen.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_text::format;
use shared_time::WallTime;

use crate::model::list::ListState;
use crate::model::table_state::TableSettings;
use crate::msg::Motion;

/// The most entries that the log keeps. The oldest are dropped first.
pub const ENTRIES_MAX: usize = 50_000;
/// The number of recent entries that are searched for a duplicate of a new entry. A duplicate raises the entry's count
/// instead of getting a row of its own.
const DUPLICATES_WITHIN: usize = 12;
/// How many of the newest entries are searched for one that is to be rewritten or folded.
const REWRITTEN_WITHIN: usize = 1_000;
/// Good news of one node's services and checks within this time is a burst, and has one row.
const BURST_US: u64 = 2_000_000;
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
        }
    }
}

/// The kinds of entries that the event log shows: all, or a single one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kinds {
    #[default]
    All,
    Only(Kind),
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
            Self::Only(Kind::Action | Kind::Console) => Self::All,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Only(kind) => kind.word(),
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
}

impl Entry {
    fn fold(&mut self) {
        self.is_detail = true;
        self.is_folded = true;
    }

    fn is_in_burst_with(&self, other: &Self) -> bool {
        let is_good_news = self.kind == Kind::Check && self.level == Level::Info;
        let is_alike = (self.kind, self.mark, &self.node) == (other.kind, other.mark, &other.node);
        is_good_news && is_alike && self.at.micros().abs_diff(other.at.micros()) < BURST_US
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

    /// The folded entries of the burst that `first` begins.
    pub fn followers<'a>(&'a self, first: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        let burst = self.entries.iter().filter(|entry| entry.is_folded && entry.is_in_burst_with(first));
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
        self.place(new.into());
    }

    /// Inserts the entries of another log at their times, except debug lines and those that this log has already.
    pub fn merge(&mut self, other: &Self) {
        let mut known: HashMap<Arc<str>, Vec<WallTime>> = HashMap::new();
        for entry in self.entries.iter().filter(|entry| entry.level >= Level::Info) {
            known.entry(entry.text.clone()).or_default().push(entry.at);
        }
        for entry in other.entries.iter().filter(|entry| entry.level >= Level::Info) {
            let is_near = |at: &WallTime| at.micros().abs_diff(entry.at.micros()) < SAME_EVENT_US;
            if !known.get(&entry.text).is_some_and(|times| times.iter().any(is_near)) {
                self.place(entry.clone());
            }
        }
    }

    /// Inserts an entry at the position that its time gives it, and renumbers the later entries.
    fn place(&mut self, mut entry: Entry) {
        let at = self.entries.len() - self.entries.iter().rev().take_while(|other| other.at > entry.at).count();
        let seq = self.entries.get(at).map_or(self.next_seq, |later| later.seq);
        entry.seq = seq;
        let index = self.shown.partition_point(|shown| *shown < seq);
        let is_shown = self.admits(&entry);
        self.entries.range_mut(at..).for_each(|entry| entry.seq += 1);
        self.shown.range_mut(index..).for_each(|seq| *seq += 1);
        let sorted = self.sorted.iter_mut().flatten();
        for known in [&mut self.frozen_at, &mut self.list.selected].into_iter().flatten().chain(sorted) {
            *known += u64::from(*known >= seq);
        }
        self.next_seq += 1;
        self.entries.insert(at, entry);
        if is_shown {
            self.shown.insert(index, seq);
        }
        self.evict();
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
        };
        kind && (!entry.is_folded || self.shows_folded()) && entry.level >= self.level && self.is_admitted(entry)
    }

    pub fn shows_folded(&self) -> bool {
        self.is_unfolded || self.level < Level::Info || self.settings.filter.is_active()
    }

    /// Whether the text filter admits an entry. Entries are filtered when they arrive, so the fields are not taken from
    /// the columns.
    fn is_admitted(&self, entry: &Entry) -> bool {
        self.settings.filter.keeps_rows || self.is_match(entry)
    }

    pub fn is_match(&self, entry: &Entry) -> bool {
        self.settings.filter.matches(|field, test| match field {
            None => test(&entry.text) || test(&entry.node) || test(entry.kind.word()),
            Some("text") => test(&entry.text),
            Some("from") => test(&entry.node),
            Some("kind") => test(entry.kind.word()),
            Some("level") => test(level_word(entry.level)),
            Some("time") => test(&format::clock_millis(entry.at, self.utc_offset_s)),
            Some("times") => entry.times > 1 && test(&entry.times.to_string()),
            Some(_) => false,
        })
    }

    pub(crate) fn show_next_kind(&mut self) {
        self.kinds = self.kinds.next();
        self.apply_filters();
    }

    /// Applies changed level, kind or text filters.
    pub fn apply_filters(&mut self) {
        let shown = self.entries.iter().filter(|entry| self.admits(entry)).map(|entry| entry.seq).collect();
        self.shown = shown;
        self.is_outdated = false;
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
