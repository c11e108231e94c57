//! Tests of the event log, mostly with drawn histories that are delivered twice, late and out of order.

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use shared_api::changes::{Action, ChangeLog, Object};
use shared_api::kv_history::Author;
use shared_cluster::mark::Mark;
use shared_events::Pool;
use shared_lists::health::Health;

use super::*;
use crate::messages::Motion;

const SEEDS: u64 = 200;

fn at(ms: i64) -> WallTime {
    WallTime::from_micros(ms * 1_000)
}

fn new(ms: i64, text: &str) -> NewEntry {
    NewEntry {
        at: at(ms),
        node: "one".into(),
        kind: Kind::Log,
        level: Level::Info,
        mark: Mark::Good,
        text: text.into(),
    }
}

fn log_of(entries: impl IntoIterator<Item = Entry>) -> EventLog {
    let mut log = EventLog::default();
    log.refresh(9);
    entries.into_iter().for_each(|entry| log.push(entry));
    log
}

fn rows(log: &mut EventLog) -> Vec<String> {
    log.refresh(9);
    let row =
        |row: &Arc<Entry>| if row.times > 1 { format!("{} {}x", row.text, row.times) } else { row.text.to_string() };
    log.view.by_time().map(row).collect()
}

#[track_caller]
fn check_rows_are_those_of_a_new_view(log: &mut EventLog) {
    let mut new = EventLog { store: log.store.clone(), ..EventLog::default() };
    assert_eq!(rows(log), rows(&mut new));
}

/// Draws the changes of three checks of one service on two nodes. All have the same texts.
fn drawn_flaps(rng: &mut SmallRng) -> Vec<Entry> {
    let checks = [("a", "web-1"), ("a", "web-2"), ("b", "web-1")];
    let mut is_failing = [false; 3];
    let mut ms = 0;
    let draw = |_| {
        ms += [300, 2_000, 90_000][rng.random_range(0..3)];
        let check = rng.random_range(0..checks.len());
        is_failing[check] ^= true;
        let health = if is_failing[check] { Health::Critical } else { Health::Passing };
        new(ms, "web").about(Subject::new(Topic::Health(health), checks[check].0, checks[check].1), Clock::Servers(0))
    };
    (0..30).map(draw).collect()
}

#[test]
fn reports_of_all_sources_in_any_order_give_each_event_once_with_the_servers_time() {
    for seed in 0..SEEDS {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let truth = drawn_flaps(rng);
        let by = |clock: &Clock, shift_ms: i64, entry: &Entry| Entry {
            at: WallTime::from_micros(entry.at.micros() + shift_ms * 1_000),
            clock: clock.clone(),
            ..entry.clone()
        };
        let agent = Clock::Node("a".into());
        let mut deliveries: Vec<(bool, Vec<Entry>)> = Vec::new();
        for part in truth.chunks(rng.random_range(1..9)).chain(truth.chunks(rng.random_range(1..30))) {
            deliveries.push((false, part.to_vec()));
        }
        for _ in 0..2 {
            let buffer = &truth[rng.random_range(0..truth.len())..];
            deliveries.push((false, buffer.iter().map(|entry| by(&agent, -20, entry)).collect()));
        }
        for entry in truth.iter().filter(|_| rng.random_bool(0.7)) {
            deliveries.push((true, vec![by(&Clock::Poll, 90, entry)]));
        }
        deliveries.shuffle(rng);
        let mut log = log_of([]);
        for (is_live, reports) in deliveries {
            if is_live { reports.into_iter().for_each(|report| log.push(report)) } else { log.add_past(reports) }
        }
        let identity = |entry: &Entry| (entry.at, entry.subject.clone());
        let found: Vec<_> = log.store.iter().map(|entry| identity(entry)).collect();
        assert_eq!(found, truth.iter().map(identity).collect::<Vec<_>>(), "seed {seed}");
        assert_eq!(rows(&mut log).len(), truth.len(), "seed {seed}");
        check_rows_are_those_of_a_new_view(&mut log);
    }
}

#[test]
fn the_buffer_of_another_agent_adds_only_what_was_missed() {
    for seed in 0..SEEDS {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut ms = 0;
        let mut draw = |word| {
            ms += rng.random_range(1_000..20_000);
            (ms, word)
        };
        let truth: Vec<_> = ["failed", "joined"].into_iter().cycle().take(20).map(&mut draw).collect();
        let by = |agent: &str, shift_ms: i64, (ms, word): &(i64, &'static str)| {
            new(ms + shift_ms, word)
                .about(Subject::new(Topic::Member(Pool::Lan, word), "", "db"), Clock::Node(agent.into()))
        };
        let lost = rng.random_range(0..10);
        let back = rng.random_range(10..20);
        let mut log = log_of(truth[..lost].iter().map(|event| by("a", 0, event)));
        // The buffer is read after the new stream has begun, and may be applied before or after its first events.
        let buffer = truth[..=back].iter().map(|event| by("b", 400, event));
        if rng.random() {
            log.add_past(buffer.clone());
        }
        truth[back..].iter().for_each(|event| log.push(by("b", 400, event)));
        log.add_past(buffer);
        assert!(rows(&mut log).iter().eq(truth.iter().map(|(_, word)| word)), "seed {seed}");
    }
}

#[test]
fn writes_keep_their_authors_and_their_number_however_they_are_read() {
    for seed in 0..SEEDS {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut server = ChangeLog::default();
        let mut log = log_of([]);
        let mut after = 0;
        for index in 1..80 {
            let name = if rng.random_bool(0.9) { "bot" } else { "ann" };
            let author = Some(Arc::new(Author { accessor_id: name.into(), ..Author::default() }));
            let key = Object::key(if rng.random_bool(0.8) { "busy" } else { "other" });
            server.record(Change { author, ..Change::new(key, Action::Written, index, at(index.cast_signed() * 500)) });
            if index == 79 || rng.random_bool(0.3) {
                log.add_changes(&server.after(if rng.random_bool(0.2) { 0 } else { after }));
                after = index;
            }
        }
        let changes: Vec<_> = log.store.iter().filter_map(|entry| entry.change.as_deref().cloned()).collect();
        assert_eq!(changes, server.after(0), "seed {seed}");
        assert_eq!(changes.iter().map(|change| change.count).sum::<u64>(), 79);
        check_rows_are_those_of_a_new_view(&mut log);
    }
}

#[test]
fn equal_events_at_one_time_stay_as_many_as_they_are() {
    let lines = |count| (0..count).map(|_| new(1, "a").line());
    let mut log = log_of(lines(2));
    log.add_past(lines(3));
    log.push(new(1, "a").line());
    assert_eq!(rows(&mut log), ["a 3x"]);
    log.push(new(1, "a").line());
    assert_eq!((rows(&mut log), log.store.len()), (vec!["a 4x".to_owned()], 4));
}

#[test]
fn a_change_that_was_found_after_a_gap_gets_its_time_from_a_better_source() {
    let failed =
        |ms| new(ms, "failed").about(Subject::new(Topic::Health(Health::Critical), "a", "up"), Clock::Servers(0));
    let mut log = log_of([failed(600_000).polled(Some(at(0)))]);
    assert_eq!(rows(&mut log), ["in the last 10m: failed"]);
    log.add_past([failed(5_000)]);
    assert_eq!(rows(&mut log), ["failed"]);
    assert!(log.newest().map(|entry| (entry.at, entry.not_before)).eq([(at(5_000), None)]));
}

#[test]
fn only_log_lines_are_folded_and_none_into_a_frozen_row() {
    let texts = || (0..).zip(["a", "b", "a"]).map(|(ms, text)| new(ms, text));
    assert_eq!(rows(&mut log_of(texts().map(Entry::from))), ["a", "b", "a"]);
    let mut log = log_of(texts().map(NewEntry::line));
    assert_eq!(rows(&mut log), ["b", "a 2x"]);
    log.view.freeze();
    log.push(new(3, "b").line());
    assert_eq!(rows(&mut log), ["b", "a 2x", "b"]);
    assert_eq!(log.view.newer(), 1);
    log.view.follow();
    assert_eq!(rows(&mut log), ["a 2x", "b 2x"]);
}

#[test]
fn a_flood_of_lines_is_bounded_and_keeps_the_other_events() {
    let mut log = log_of([new(0, "election").into()]);
    (1..).take(ENTRIES_MAX + 9).for_each(|ms| log.push(new(ms, &ms.to_string()).line()));
    let rows = rows(&mut log);
    assert_eq!((log.store.len(), rows.len()), (ENTRIES_MAX, ENTRIES_MAX));
    assert_eq!(rows[..2], ["election", "11"]);
}

#[test]
fn the_selection_stays_while_the_past_arrives() {
    let mut log = log_of([(10, "a"), (20, "b"), (30, "c")].map(|(ms, text)| new(ms, text).into()));
    log.refresh(9);
    log.view.go(Motion::Up);
    log.add_past([new(15, "past").into(), new(40, "now").into()]);
    assert_eq!(rows(&mut log), ["a", "past", "b", "c", "now"]);
    assert_eq!((log.view.selected().map(|entry| &*entry.text), log.view.newer()), (Some("b"), 2));
    log.view.go(Motion::Down);
    assert!(!log.view.is_following());
    log.view.go(Motion::Down);
    assert!(log.view.is_following());
}

#[test]
fn dismissed_rows_do_not_return_and_late_arrivals_have_rows() {
    let mut log = log_of([new(10, "a").line()]);
    log.view.dismiss();
    log.add_past([new(5, "late").line(), new(10, "a").line(), new(11, "a").line()]);
    log.apply_filters();
    assert_eq!(rows(&mut log), ["late", "a"]);
}

#[test]
fn lowering_the_level_shows_hidden_and_routine_entries() {
    let debug = NewEntry { level: Level::Debug, ..new(1, "fine") };
    let mut log = log_of([debug.into(), Entry::from(new(2, "tags")).routine(true), new(3, "bad").into()]);
    assert_eq!(rows(&mut log), ["bad"]);
    log.view.set_level(Level::Debug);
    assert_eq!(rows(&mut log), ["fine", "tags", "bad"]);
}
