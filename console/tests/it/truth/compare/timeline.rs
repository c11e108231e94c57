//! Compares a timeline with what has happened: each change has its row, in order, at its time, with its author.

use super::findings::{Findings, Kind};
use super::rows::stands_for;
use crate::truth::lists::Row;
use crate::truth::model::{Happening, Time, Truth, What};
use crate::truth::observe::{Observations, Selection, Source, Timeline};
use crate::truth::scenario::{AUTHORS, Reader, Status};

const MINUTE: Time = 60_000;
const DAY: Time = 24 * 60 * MINUTE;
/// A narrow screen has whole seconds.
const ROUNDING: Time = 1_000;
/// The phrases by which a timeline says that the agents keep no past.
const NO_PAST: [&str; 3] = ["keep no", "keeps no", "remember none"];
/// The start of a row whose time is that of the console's first sight, and not that of the change.
const UNDATED: &str = "in the last ";

/// A row of a timeline.
struct Entry {
    at: Time,
    from: String,
    kind: String,
    text: String,
    /// The number of other changes that the row stands for, as `3x` or `+2`, and that none has claimed yet.
    folded: usize,
    /// Whether the other changes are repetitions, which precede the row.
    is_repetition: bool,
    is_claimed: bool,
}

pub(super) fn compare(found: &mut Findings, truth: &Truth, seen: &Observations, timeline: &Timeline) {
    let Timeline { source, selection, table } = timeline;
    let filter = selection.filter();
    let place = format!("the timeline ({source:?}){}", if filter.is_empty() { "" } else { " with a filter" });
    if table.code == Some(1) {
        return found.add(Kind::VerbFails, &place, format!("--filter {filter:?}: {}", table.remarks));
    }
    let mut entries: Vec<Entry> = table.rows.iter().map(|row| Entry::new(row, table.at)).collect();
    match selection {
        Selection::All => {}
        Selection::Text(text) => {
            let is_found = entries.iter().any(|entry| entry.text == *text);
            return found.expect(is_found, Kind::FilterMissesItsRow, &place, || filter.clone());
        }
        Selection::After { minute } => {
            let whole = seen.timelines.iter().find(|it| it.source == *source).expect("the timeline without a filter");
            let is_later = |row: &&Row| Entry::new(row, table.at).at >= (minute + 1) * MINUTE && row["kind"] == "check";
            let later = whole.table.rows.iter().filter(is_later).count();
            let kept = table.rows.iter().filter(is_later).count();
            let earlier = entries.iter().filter(|entry| entry.at < minute * MINUTE).count();
            let example =
                || format!("{filter:?} has {kept} of {later} later rows of checks, and {earlier} earlier rows");
            return found.expect(kept >= later && earlier == 0, Kind::FilterIsWrong, &place, example);
        }
    }
    entries.retain(|entry| entry.at >= truth.began - ROUNDING);
    let mut judge = Judge { found, place, seen, timeline, entries };
    let happenings: Vec<&Happening> = truth.happenings.iter().filter(|it| judge.has_kind(&it.what)).collect();
    let positions: Vec<Option<usize>> = happenings.iter().map(|happening| judge.claim(happening)).collect();
    for (at, happening) in happenings.iter().enumerate().filter(|(at, _)| positions[*at].is_none()) {
        judge.excuse(happening, &happenings[at + 1..]);
    }
    let placed: Vec<_> = happenings.iter().zip(positions).filter_map(|(it, position)| Some((*it, position?))).collect();
    judge.order(&placed);
    judge.leftovers();
}

struct Judge<'a> {
    found: &'a mut Findings,
    place: String,
    seen: &'a Observations,
    timeline: &'a Timeline,
    entries: Vec<Entry>,
}

impl Judge<'_> {
    /// Whether the timeline claims to be a record of such changes.
    fn has_kind(&self, what: &What) -> bool {
        let is_write = matches!(what, What::Write { .. });
        if is_write { self.has_writes() } else { self.timeline.source != Source::Changes }
    }

    fn has_writes(&self) -> bool {
        !self.lacks_past()
    }

    /// Whether the agents keep no past, and the timeline says so.
    fn lacks_past(&self) -> bool {
        !self.seen.program.is_ours() && NO_PAST.iter().any(|phrase| self.timeline.table.remarks.contains(phrase))
    }

    /// Finds the row of a change at its time, and returns its position.
    fn claim(&mut self, happening: &Happening) -> Option<usize> {
        let times = happening.window.start() - ROUNDING..=happening.window.end() + self.seen.program.lateness();
        let fits = |entry: &Entry| !entry.is_claimed && entry.tells(&happening.what) && times.contains(&entry.at);
        let distance = |at: &usize| (self.entries[*at].at - happening.window.start()).abs();
        let at = (0..self.entries.len()).filter(|at| fits(&self.entries[*at])).min_by_key(distance)?;
        let entry = &mut self.entries[at];
        entry.is_claimed = true;
        self.found.agreed += 1;
        if let What::Write { author, key } = &happening.what {
            let named: Vec<&str> = AUTHORS.into_iter().filter(|it| entry.from.contains(it)).collect();
            let is_hidden = named.is_empty() && self.seen.reader == Reader::Limited;
            let example = || format!("{key} was written by {author}, not {:?}", entry.from);
            self.found.expect(is_hidden || entry.from == *author, Kind::WrongAuthor, &self.place, example);
        }
        Some(at)
    }

    /// Judges a change that has no row at its time.
    fn excuse(&mut self, happening: &Happening, later: &[&Happening]) {
        let Happening { what, window, is_watched } = happening;
        let is_owed = !self.lacks_past() || (*is_watched && self.timeline.source == Source::Witness);
        let described = format!("{} {what:?}", clock(*window.start()));
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.folds(happening, later)) {
            entry.folded -= 1;
            self.found.agreed += 1;
        } else if let Some(entry) = self.entries.iter_mut().find(|entry| !entry.is_claimed && entry.tells(what)) {
            entry.is_claimed = true;
            let is_undated = entry.text.starts_with(UNDATED) && entry.at >= *window.start();
            let example = || format!("{described} is at {}: {}", clock(entry.at), entry.text);
            self.found.expect(is_undated && !is_watched, Kind::WrongTime, &self.place, example);
        } else if is_owed {
            self.found.add(Kind::MissingEvent, &self.place, described);
        } else {
            self.found.unknown += 1;
        }
    }

    fn order(&mut self, placed: &[(&Happening, usize)]) {
        for [(first, above), (second, below)] in placed.array_windows() {
            let is_open = first.window.end() + self.seen.program.lateness() >= *second.window.start();
            let example = || format!("{:?} follows {:?}", first.what, second.what);
            self.found.expect(is_open || above < below, Kind::WrongOrder, &self.place, example);
        }
    }

    /// Judges the rows of statuses and keys that no change has claimed, and the counts of their folded changes.
    fn leftovers(&mut self) {
        let has_writes = self.has_writes();
        for entry in self.entries.iter().filter(|it| it.tells_status() || (has_writes && it.kind == "key")) {
            let example = || format!("{} {} {}", clock(entry.at), entry.from, entry.text);
            self.found.expect(entry.is_claimed, Kind::InventedEvent, &self.place, example);
            let example = || format!("{} stands for {} changes that are not its own", example(), entry.folded);
            self.found.expect(entry.folded == 0, Kind::WrongCount, &self.place, example);
        }
    }
}

impl Entry {
    fn new(row: &Row, now: Time) -> Self {
        let cell = |names: &[&str]| names.iter().find_map(|name| row.get(*name)).cloned().unwrap_or_default();
        let text = cell(&["text", "name"]);
        // On the screen, the count has a column without a header.
        let (text, count) =
            text.rsplit_once("  ").map_or((text.as_str(), cell(&["times"])), |(text, it)| (text, it.into()));
        let more = count.strip_prefix('+').and_then(|count| count.parse().ok());
        let repeated = count.trim_end_matches('x').parse().map_or(0, |times: usize| times.saturating_sub(1));
        Self {
            at: time(&row["time"], now),
            from: cell(&["from", "author"]),
            kind: cell(&["kind"]),
            text: text.trim_end().to_owned(),
            folded: more.unwrap_or(repeated),
            is_repetition: more.is_none(),
            is_claimed: false,
        }
    }

    fn tells(&self, what: &What) -> bool {
        match what {
            What::Status { node, subject, from, to } => {
                stands_for(&self.from, node) && self.text.contains(subject) && self.tells_change(*from, *to)
            }
            What::Write { key, .. } => self.kind == "key" && self.text.ends_with(key),
            What::Member { node, word } => {
                let statement = self.text.split(", was ").next().unwrap_or_default();
                self.kind == "gossip" && statement.contains(node) && statement.contains(word)
            }
        }
    }

    fn tells_change(&self, from: Status, to: Status) -> bool {
        self.kind == "check" && self.text.contains(&format!("{} to {}", from.word(), to.word()))
    }

    fn tells_status(&self) -> bool {
        Status::ALL.iter().any(|from| Status::ALL.iter().any(|to| self.tells_change(*from, *to)))
    }

    /// Whether the row stands for a write besides its own: one that the same author repeats next, or one of a burst.
    fn folds(&self, Happening { what, window, .. }: &Happening, later: &[&Happening]) -> bool {
        let What::Write { key, .. } = what else { return false };
        if self.folded == 0 || self.kind != "key" {
            return false;
        }
        if !self.is_repetition {
            return (window.start() - ROUNDING..=window.end() + ROUNDING).contains(&self.at);
        }
        let next = later.iter().find(|it| matches!(&it.what, What::Write { key: other, .. } if other == key));
        self.tells(what) && next.is_some_and(|next| next.what == *what)
    }
}

/// The time nearest to `now` that has the time of day at the end of a text: `2026-03-01T10:55:17.25Z`, `10:55:17`.
fn time(text: &str, now: Time) -> Time {
    let of_day = text.trim_end_matches('Z').rsplit(['T', ' ']).next().unwrap_or_default();
    let part = |part: &str| part.parse::<f64>().unwrap_or_else(|_| panic!("{text:?} is no time"));
    let seconds = of_day.split(':').fold(0.0, |sum, next| sum * 60.0 + part(next));
    now + ((seconds * 1_000.0) as Time - now + DAY / 2).rem_euclid(DAY) - DAY / 2
}

fn clock(at: Time) -> String {
    let seconds = at % DAY / 1_000;
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
