//! PURE: keeps the newest warnings and errors for the self-test. A flood of similar lines displaces only lines like
//! them.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use shared_events::Level;
use shared_time::Moment;

use super::LogLine;

const AGE_MAX: Duration = Duration::from_secs(15 * 60);
const LINES_MAX: usize = 1_000;
/// The most lines kept from one log statement in the code.
const PER_STATEMENT_MAX: usize = 250;
/// The most lines that differ only in their digits.
const PER_SHAPE_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Clone, Debug)]
pub struct RecentLine {
    pub at: Moment,
    pub level: Level,
    /// `logger: message`. A long one is cut, and ends in `…`.
    pub text: String,
    /// Whether the line is marked as explained, so that repeating it raises no condition.
    pub is_explained: bool,
    statement: u64,
    shape: u64,
}

impl RecentLine {
    /// Creates the record of a line. `statement` identifies the log statement in the code.
    pub(super) fn new(at: Moment, statement: impl Hash, line: &LogLine, is_explained: bool) -> Self {
        let kept = &line.message[..line.message.floor_char_boundary(TEXT_BYTES_MAX)];
        let ellipsis = if kept.len() < line.message.len() { "…" } else { "" };
        let text = format!("{}: {kept}{ellipsis}", line.logger);
        let shape = hash(text.split(|c: char| c.is_ascii_digit()));
        Self { at, level: line.level, text, is_explained, statement: hash_of(statement), shape }
    }
}

pub(super) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn hash<'a>(parts: impl IntoIterator<Item = &'a str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    parts.into_iter().filter(|part| !part.is_empty()).for_each(|part| hasher.write(part.as_bytes()));
    hasher.finish()
}

/// The recent warnings and errors, oldest first.
#[derive(Default)]
pub(super) struct RecentLines(VecDeque<RecentLine>);

impl RecentLines {
    /// Adds a line. If that exceeds a limit, removes an older line and returns it.
    pub(super) fn push(&mut self, line: RecentLine) -> Option<RecentLine> {
        self.expire(line.at);
        let replaced = self
            .oldest_at_limit(PER_SHAPE_MAX, |other| other.shape == line.shape)
            .or_else(|| self.oldest_at_limit(PER_STATEMENT_MAX, |other| other.statement == line.statement))
            .or_else(|| self.oldest_at_limit(LINES_MAX, |_| true));
        self.0.push_back(line);
        self.0.remove(replaced?)
    }

    pub(super) fn list(&mut self, now: Moment) -> Vec<RecentLine> {
        self.expire(now);
        self.0.iter().cloned().collect()
    }

    /// The position of the oldest line of a group that has `limit` lines.
    fn oldest_at_limit(&self, limit: usize, is_in_group: impl Fn(&RecentLine) -> bool) -> Option<usize> {
        self.0.iter().enumerate().filter(|(_, line)| is_in_group(line)).nth_back(limit - 1).map(|(at, _)| at)
    }

    fn expire(&mut self, now: Moment) {
        while self.0.front().is_some_and(|line| now.since(line.at) > AGE_MAX) {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;

    const START: Moment = Moment::from_micros(0);

    fn line(statement: &str, message: String) -> RecentLine {
        RecentLine::new(START, statement, &LogLine::new(WallTime::from_micros(0), Level::Warn, "agent", message), false)
    }

    #[track_caller]
    fn check(flood: impl Fn(usize) -> RecentLine, kept: usize, keeps_rare: bool) {
        let mut lines = RecentLines::default();
        lines.push(line("http", "rare".to_owned()));
        (0..=LINES_MAX).for_each(|number| drop(lines.push(flood(number))));
        let listed = lines.list(START + AGE_MAX);
        assert_eq!(listed.len(), kept);
        assert_eq!(listed[0].text == "agent: rare", keeps_rare);
        assert_eq!(listed[kept - 1].text, flood(LINES_MAX).text);
        assert!(lines.list(START + AGE_MAX * 2).is_empty());
    }

    #[test]
    fn a_flood_replaces_its_own_lines_first() {
        check(|number| line("http", format!("from={number}")), PER_SHAPE_MAX + 1, true);
        check(|number| line("dns", "a".repeat(number)), PER_STATEMENT_MAX + 1, true);
        check(|number| line(&number.to_string(), "a".repeat(number)), LINES_MAX, false);
    }

    #[test]
    fn a_long_line_is_cut_between_characters() {
        assert_eq!(line("", "€".repeat(500)).text, format!("agent: {}…", "€".repeat(341)));
    }
}
