//! The table of this agent's conditions: what it knows to be wrong with itself. The code that meets a problem sets a
//! condition here, and clears it afterwards.
//!
//! There is one table in each [scope](crate::scope), as there is one log and one registry of metrics.
//! A condition is identified by its kind and its subject. Its evidence is formatted at most once a second, so a call is
//! cheap even for each request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use shared_api::conditions::{Condition, Kind};
use shared_text::stray_tokens;
use shared_time::{Moment, Recurrence, WallTime};

use crate::clock;
use crate::scope::PerAgent;

/// The `name:` that keeps a warning or an error in the log from raising a [`Kind::RepeatedError`]. It is for lines that
/// another condition covers, or that healthy agents log too.
pub const EXPLAINED: &str = "explained";

/// How long the condition of a refusal is [held](hold). It needs a time limit because nothing shows that the refused
/// party has stopped trying.
pub const REFUSAL_TIME: Duration = Duration::from_secs(30);

/// The most subjects of one kind.
const SUBJECTS_MAX: usize = 32;
pub const SUBJECT_BYTES_MAX: usize = 200;
pub const EVIDENCE_BYTES_MAX: usize = 400;
const EVIDENCE_REFRESH: Duration = Duration::from_secs(1);

static TABLE: PerAgent<Mutex<Table>> = PerAgent::new(|| Mutex::new(Table(BTreeMap::new())));
/// Whether the table has entries of each kind. These flags are outside the table's lock, because every successful
/// request clears conditions, and requests must not contend for a lock to do so.
static IS_PRESENT: PerAgent<[AtomicBool; Kind::ALL.len() + 1]> =
    PerAgent::new(|| [const { AtomicBool::new(false) }; _]);
static ARE_NAMES_WITHHELD: PerAgent<AtomicBool> = PerAgent::new(AtomicBool::default);

/// Sets a condition that lasts until [`clear`].
pub fn set(kind: Kind, subject: &str, evidence: impl Fn() -> String) {
    observe(kind, subject, Lifetime::UntilCleared, &evidence);
}

/// Sets a condition that a single occurrence proves, and whose end may go unnoticed. It lasts for `time` after the last
/// call, or until [`clear`].
pub fn hold(kind: Kind, subject: &str, time: Duration, evidence: impl Fn() -> String) {
    observe(kind, subject, Lifetime::For(time), &evidence);
}

/// Like [`hold`], and returns whether the condition has begun with this call, so that the caller logs it once.
pub fn begin(kind: Kind, subject: &str, time: Duration, evidence: impl Fn() -> String) -> bool {
    hold(kind, subject, time, evidence);
    let table = TABLE.lock();
    let entry = table.0.get(&kind).and_then(|subjects| subjects.get(cut(subject, SUBJECT_BYTES_MAX)));
    entry.is_some_and(|entry| entry.seen.count == 1)
}

/// Counts an occurrence of something that also happens by chance. It becomes a condition only while it
/// [repeats](Recurrence::repeats).
pub fn recur(kind: Kind, subject: &str, evidence: impl Fn() -> String) {
    observe(kind, subject, Lifetime::WhileRepeating, &evidence);
}

/// Whether there may be anything of this kind to clear.
pub fn is_present(kind: Kind) -> bool {
    IS_PRESENT[kind as usize].load(Ordering::Relaxed)
}

pub fn clear(kind: Kind, subject: &str) {
    retain(kind, |known| known != cut(subject, SUBJECT_BYTES_MAX));
}

/// Clears the conditions of a kind, but for the subjects that `lasts` accepts. `lasts` must not call this module.
pub fn retain(kind: Kind, lasts: impl Fn(&str) -> bool) {
    if is_present(kind)
        && let Some(subjects) = TABLE.lock().0.get_mut(&kind)
    {
        let now = clock::now();
        subjects.retain(|subject, entry| lasts(subject) && !entry.is_over(now));
        IS_PRESENT[kind as usize].store(!subjects.is_empty(), Ordering::Relaxed);
    }
}

/// Replaces all conditions of a kind by those that a measurement has `found`, each given as subject and evidence.
pub fn replace(kind: Kind, found: &[(String, String)]) {
    retain(kind, |known| found.iter().any(|(subject, _)| cut(subject, SUBJECT_BYTES_MAX) == known));
    for (subject, evidence) in found.iter().take(SUBJECTS_MAX) {
        set(kind, subject, || evidence.clone());
    }
}

/// Lists the conditions in force, without the name of the node and without secrets.
pub fn current() -> Vec<Condition> {
    let mut conditions = TABLE.lock().list(clock::now(), clock::wall());
    for condition in &mut conditions {
        condition.subject = stray_tokens::hide(&condition.subject).into_owned();
        condition.evidence = shorten_ids(&stray_tokens::hide(&condition.evidence));
        if are_names_withheld() {
            condition.withhold_names();
        }
    }
    conditions
}

/// Stops the subjects and evidence of conditions from leaving this process. For an agent that blocks
/// `/v1/agent/monitor`, since they quote the log.
pub fn withhold_names() {
    ARE_NAMES_WITHHELD.store(true, Ordering::Relaxed);
}

pub fn are_names_withheld() -> bool {
    ARE_NAMES_WITHHELD.load(Ordering::Relaxed)
}

/// Shortens each UUID in a text to its first group, unless it is known to be public. The ID of a session or a query is
/// a secret.
fn shorten_ids(text: &str) -> String {
    const SHAPE: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    const FIRST_GROUP_BYTES: usize = 9;
    const BEFORE_PUBLIC: [&str; 3] = ["AccessorID '", "accessorID=", "node ID '"];
    let fits = |(byte, shape): (&u8, &u8)| if *shape == b'x' { byte.is_ascii_hexdigit() } else { byte == shape };
    let is_id = |bytes: &[u8]| bytes.iter().zip(SHAPE).all(fits);
    let mut shown = String::new();
    let mut rest = text;
    while let Some(start) = rest.as_bytes().windows(SHAPE.len()).position(is_id) {
        let (before, from_id) = rest.split_at(start);
        let (id, after) = from_id.split_at(SHAPE.len());
        if BEFORE_PUBLIC.iter().any(|words| before.ends_with(words)) {
            shown.extend([before, id]);
        } else {
            shown.extend([before, &id[..FIRST_GROUP_BYTES], "…"]);
        }
        rest = after;
    }
    shown + rest
}

/// Records an occurrence. The evidence is formatted without the table's lock, since a `Display` may log, and the log
/// sets conditions.
fn observe(kind: Kind, subject: &str, lifetime: Lifetime, evidence: &dyn Fn() -> String) {
    let subject = cut(subject, SUBJECT_BYTES_MAX);
    let mut table = TABLE.lock();
    let needs_evidence = table.observe(clock::now(), kind, subject, lifetime);
    IS_PRESENT[kind as usize].store(true, Ordering::Relaxed);
    drop(table);
    if needs_evidence {
        let evidence = evidence();
        TABLE.lock().describe(kind, subject, &evidence);
    }
}

/// Returns the beginning of a text, of at most `bytes` bytes.
pub fn cut(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifetime {
    UntilCleared,
    For(Duration),
    WhileRepeating,
}

struct Entry {
    lifetime: Lifetime,
    seen: Recurrence,
    evidence: String,
    described_at: Moment,
}

impl Entry {
    fn is_in_force(&self, now: Moment) -> bool {
        match self.lifetime {
            Lifetime::UntilCleared => true,
            Lifetime::For(time) => now.since(self.seen.last) <= time,
            Lifetime::WhileRepeating => self.seen.repeats(now),
        }
    }

    /// Whether a further occurrence begins a new condition.
    fn is_over(&self, now: Moment) -> bool {
        let may_repeat = self.lifetime == Lifetime::WhileRepeating && !self.seen.is_over(now);
        !may_repeat && !self.is_in_force(now)
    }
}

struct Table(BTreeMap<Kind, BTreeMap<String, Entry>>);

impl Table {
    /// Counts an occurrence, and returns whether the entry's evidence is due to be formatted again.
    fn observe(&mut self, now: Moment, kind: Kind, subject: &str, lifetime: Lifetime) -> bool {
        let subjects = self.0.entry(kind).or_default();
        if let Some(entry) = subjects.get_mut(subject).filter(|entry| !entry.is_over(now)) {
            entry.seen.add(now, 1);
            entry.lifetime = lifetime;
            let is_due = now.since(entry.described_at) >= EVIDENCE_REFRESH;
            if is_due {
                entry.described_at = now;
            }
            return is_due;
        }
        subjects.retain(|_, entry| !entry.is_over(now));
        if subjects.len() >= SUBJECTS_MAX {
            metrics::counter!("quorate.conditions.dropped").increment(1);
            // The oldest entry that is not in force is evicted, so that a flood of subjects cannot block the table.
            let dormant = subjects.iter().filter(|(_, entry)| !entry.is_in_force(now));
            let Some((oldest, _)) = dormant.min_by_key(|(_, entry)| entry.seen.last) else { return false };
            let oldest = oldest.clone();
            subjects.remove(&oldest);
        }
        let entry = Entry { lifetime, seen: Recurrence::new(now, 1), evidence: String::new(), described_at: now };
        subjects.insert(subject.to_owned(), entry);
        true
    }

    fn describe(&mut self, kind: Kind, subject: &str, evidence: &str) {
        if let Some(entry) = self.0.get_mut(&kind).and_then(|subjects| subjects.get_mut(subject)) {
            cut(evidence, EVIDENCE_BYTES_MAX).clone_into(&mut entry.evidence);
        }
    }

    fn list(&self, now: Moment, wall: WallTime) -> Vec<Condition> {
        let mut conditions = Vec::new();
        for (kind, subjects) in &self.0 {
            for (subject, entry) in subjects.iter().filter(|(_, entry)| entry.is_in_force(now)) {
                let age_us = now.micros().saturating_sub(entry.seen.first.micros());
                conditions.push(Condition {
                    node: String::new(),
                    kind: *kind,
                    severity: kind.severity(),
                    subject: subject.clone(),
                    evidence: entry.evidence.clone(),
                    since: WallTime::from_micros(wall.micros().saturating_sub_unsigned(age_us)),
                    count: entry.seen.count,
                });
            }
        }
        conditions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Moment {
        Moment::from_micros(second * 1_000_000)
    }

    /// Records occurrences at these `seconds`, and checks the condition at `now`. `expected` has the second at which
    /// the condition began, and its count.
    #[track_caller]
    fn check(lifetime: Lifetime, seconds: &[u64], now: u64, expected: Option<(i64, u64)>) {
        let mut table = Table(BTreeMap::new());
        for second in seconds {
            table.observe(at(*second), Kind::Tls, "a", lifetime);
        }
        let listed = table.list(at(now), WallTime::from_micros(now as i64 * 1_000_000));
        assert_eq!(listed.first().map(|it| (it.since.micros() / 1_000_000, it.count)), expected);
    }

    #[test]
    fn a_condition_lasts_as_its_source_has_said() {
        let ten_seconds = Lifetime::For(Duration::from_secs(10));
        check(Lifetime::UntilCleared, &[1, 2], 9_999, Some((1, 2)));
        check(ten_seconds, &[1, 9], 19, Some((1, 2)));
        check(ten_seconds, &[1, 9], 20, None);
        check(ten_seconds, &[1, 30], 30, Some((30, 1)));
        check(Lifetime::WhileRepeating, &[1], 1, None);
        check(Lifetime::WhileRepeating, &[1, 31, 61], 70, Some((1, 3)));
        check(Lifetime::WhileRepeating, &[1, 31, 61], 200, None);
    }

    #[test]
    fn a_listed_condition_has_no_token_and_no_secret_id() {
        const ID: &str = "5f0c11a2-0000-4000-8000-00000000000a";
        set(Kind::Other, "web&token=hush", || format!("é /v1/session/renew/{ID}?token=hush: AccessorID '{ID}'"));
        let listed = current().into_iter().find(|it| it.kind == Kind::Other).expect("a condition");
        assert_eq!(listed.subject, "web&token=<hidden>");
        assert_eq!(listed.evidence, format!("é /v1/session/renew/5f0c11a2-…?token=<hidden> AccessorID '{ID}'"));
        clear(Kind::Other, "web&token=hush");
        assert!(!is_present(Kind::Other));
    }

    #[test]
    fn a_flood_of_subjects_neither_displaces_nor_blocks_a_condition() {
        let mut table = Table(BTreeMap::new());
        let mut observe =
            |second, subject: &str| table.observe(at(second), Kind::Tls, subject, Lifetime::WhileRepeating);
        observe(0, "early");
        observe(3, "early");
        for number in 0..1_000 {
            observe(4, &number.to_string());
        }
        observe(5, "late");
        observe(8, "late");
        let listed = table.list(at(8), WallTime::default());
        assert!(listed.iter().map(|it| it.subject.as_str()).eq(["early", "late"]));
        assert_eq!(table.0[&Kind::Tls].len(), SUBJECTS_MAX);
    }
}
