//! The diff of two values of a key.

use std::time::Duration;

use shared_i18n::t;
use similar::{DiffTag, TextDiff};

/// The most lines that are diffed without a time limit. The work grows with the square of the changed lines, so beyond
/// this it stops after [`SEARCH_TIME_MAX`].
const EXACT_LINES_MAX: usize = 1_000;
/// The time limit for diffing large values. What is not compared by then shows as replaced, which is still a correct
/// diff.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(50);

/// Neighbouring lines that have changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Hunk<'a> {
    /// The unchanged lines since the previous hunk; 0 for the first.
    skipped: usize,
    /// The unchanged line before the hunk.
    pub context: Option<&'a str>,
    pub removed: Vec<&'a str>,
    pub added: Vec<&'a str>,
}

impl Hunk<'_> {
    /// The line that separates this hunk from the previous one, if unchanged lines lie between.
    pub fn separator(&self) -> Option<String> {
        (self.skipped > 0).then(|| t!("unchanged lines: {count}", count = self.skipped))
    }
}

pub fn hunks<'a>(before: &'a str, after: &'a str) -> Vec<Hunk<'a>> {
    let before: Vec<&str> = before.lines().collect();
    let after: Vec<&str> = after.lines().collect();
    let mut config = TextDiff::configure();
    if before.len() + after.len() > EXACT_LINES_MAX {
        config.timeout(SEARCH_TIME_MAX);
    }
    let mut hunks = Vec::new();
    let mut skipped = 0;
    for (tag, old, new) in config.diff_slices(&before, &after).ops().iter().map(|op| op.as_tag_tuple()) {
        if tag != DiffTag::Equal {
            let context = old.start.checked_sub(1).and_then(|at| before.get(at)).copied();
            let removed = before.get(old).unwrap_or_default().to_vec();
            let added = after.get(new).unwrap_or_default().to_vec();
            hunks.push(Hunk { skipped: std::mem::take(&mut skipped), context, removed, added });
        } else if !hunks.is_empty() {
            skipped += old.len();
        }
    }
    hunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(before: &str, after: &str, expected: &[&str]) {
        let describe =
            |hunk: &Hunk<'_>| format!("{} -{} +{}", hunk.skipped, hunk.removed.concat(), hunk.added.concat());
        assert_eq!(hunks(before, after).iter().map(describe).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_changed_lines_are_listed() {
        check("a\nb\nc", "a\nx\ny\nc", &["0 -b +xy"]);
        check("a\na", "a", &["0 -a +"]);
        check("", "a", &["0 - +a"]);
        check("a\nb\nc\nd", "x\nb\nc\ny", &["0 -a +x", "2 -d +y"]);
        check("a\r\n", "a", &[]);
    }
}
