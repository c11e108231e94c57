//! PURE: folds repeated lines into a count.
//!
//! Within a period, the first few of equal lines are written, and at its end the last one with the number of the rest.
//! Lines that differ are events of their own, so one statement may write thousands before they are folded too.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use shared_events::Level;

use super::LogLine;
use super::recent::hash_of;

pub(super) const PERIOD: Duration = Duration::from_secs(10);
/// The most equal lines that are written in a period.
const EQUAL_MAX: u64 = 5;
/// The most distinct lines of one statement in a period, at `INFO`. They report changes, such as each member of a pool.
const DISTINCT_INFO_MAX: usize = 20_000;
/// The same for warnings and errors, which any request or packet can cause.
const DISTINCT_FAILURES_MAX: usize = 2_000;
/// The fields with a sender's address, whose port differs from one connection to the next.
const SENDER_FIELDS: [&str; 3] = ["from=", "peer=", "client="];

/// The lines of the current period.
#[derive(Default)]
pub(super) struct Throttle {
    statements: HashMap<u64, Statement>,
    folded_total: u64,
}

/// The lines of one log statement in the code.
#[derive(Default)]
struct Statement {
    equal: HashMap<u64, Group>,
    /// The lines beyond the limit of distinct ones.
    similar: Group,
}

#[derive(Default)]
struct Group {
    written: u64,
    folded: u64,
    /// The last folded line, and its position among all folded lines.
    last: Option<(u64, Box<LogLine>)>,
}

impl Throttle {
    /// Returns the line if it is to be written now. Lines below `INFO` always are, since an operator has asked for them.
    pub(super) fn admit(&mut self, statement: impl Hash, line: LogLine) -> Option<LogLine> {
        let distinct_max = match line.level {
            Level::Trace | Level::Debug => return Some(line),
            Level::Info => DISTINCT_INFO_MAX,
            Level::Warn | Level::Error => DISTINCT_FAILURES_MAX,
        };
        let Statement { equal, similar } = self.statements.entry(hash_of(statement)).or_default();
        let key = hash_without_ports(&line.message);
        let has_room = equal.len() < distinct_max || equal.contains_key(&key);
        let group = if has_room { equal.entry(key).or_default() } else { similar };
        if has_room && group.written < EQUAL_MAX {
            group.written += 1;
            return Some(line);
        }
        self.folded_total += 1;
        group.folded += 1;
        group.last = Some((self.folded_total, Box::new(line)));
        None
    }

    /// Ends the period. Returns the last folded line of each group with its count, in the order in which they came.
    pub(super) fn into_counts(self) -> Vec<LogLine> {
        let groups = self.statements.into_values().flat_map(|Statement { equal, similar }| {
            equal.into_values().map(|group| ("repeated", group)).chain([("similar", similar)])
        });
        let counted = |(field, Group { folded, last, .. })| {
            last.map(|(position, line): (u64, Box<LogLine>)| (position, line.with_count(field, folded)))
        };
        let mut lines = Vec::from_iter(groups.filter_map(counted));
        lines.sort_unstable_by_key(|(position, _)| *position);
        lines.into_iter().map(|(_, line)| line).collect()
    }
}

fn hash_without_ports(message: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    for word in message.split(' ') {
        let is_sender = SENDER_FIELDS.iter().any(|field| word.starts_with(field));
        word.rsplit_once(':').filter(|_| is_sender).map_or(word, |(host, _)| host).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;

    fn line(level: Level, message: String) -> LogLine {
        LogLine::new(WallTime::from_micros(0), level, "agent", message)
    }

    /// Logs 3,000 lines from one statement, of which `written` pass, and for the rest the `counts`.
    #[track_caller]
    fn check(level: Level, message: impl Fn(usize) -> String, written: usize, counts: &[&str]) {
        let mut throttle = Throttle::default();
        let passed = (0..3_000).filter_map(|number| throttle.admit("flood", line(level, message(number)))).count();
        assert_eq!(passed, written);
        assert!(throttle.admit("another", line(level, "rare".to_owned())).is_some());
        assert_eq!(Vec::from_iter(throttle.into_counts().into_iter().map(|line| line.message)), counts);
    }

    #[test]
    fn equal_lines_are_folded_into_a_count_in_their_order() {
        check(Level::Error, |_| "failed".to_owned(), 5, &["failed: repeated=2995"]);
        let flapping = |number: usize| ["up", "down"][number % 2].to_owned();
        check(Level::Info, flapping, 10, &["up: repeated=1495", "down: repeated=1495"]);
    }

    #[test]
    fn lines_that_differ_only_in_the_senders_port_are_equal() {
        check(Level::Warn, |port| format!("bad from=[::1]:{port}"), 5, &["bad from=[::1]:2999: repeated=2995"]);
        check(Level::Warn, |number| format!("critical check=service:{}", number % 1_000), 3_000, &[]);
    }

    #[test]
    fn distinct_events_and_debug_lines_are_all_written() {
        check(Level::Info, |number| format!("joined node-{number}"), 3_000, &[]);
        check(Level::Debug, |_| "request".to_owned(), 3_000, &[]);
    }

    #[test]
    fn a_flood_of_distinct_errors_ends_in_a_count() {
        check(Level::Error, |number| format!("no {number}"), DISTINCT_FAILURES_MAX, &["no 2999: similar=1000"]);
    }
}
