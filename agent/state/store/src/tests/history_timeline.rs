//! The history of keys under clocks that jump, restores of snapshots and limits, against a model with the true time.

use proptest::prelude::*;
use shared_api::kv_history::Limits;
use uuid::Uuid;

use super::history::{State, enable, write};
use super::*;
use crate::PieceWriter;
use crate::command::{AssignClusterId, RestoreCommand};
use crate::history::{HistoryCommand, HistoryError, HistoryRecord, Point, Tick};

const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

#[derive(Clone, Debug)]
enum Event {
    Write(KvCommand),
    /// The clock is wrong by this many seconds from now on.
    SetClock(i64),
    Save,
    /// Restores one of the saved snapshots.
    Restore(prop::sample::Index),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        20 => write().prop_map(Event::Write),
        1 => prop_oneof![Just(0), -9..9_i64].prop_map(Event::SetClock),
        2 => Just(Event::Save),
        1 => any::<prop::sample::Index>().prop_map(Event::Restore),
    ]
}

struct Model {
    replica: Replica,
    now: i64,
    clock_error: i64,
    snapshots: Vec<Replica>,
    /// The true time, the index and the state after each event.
    states: Vec<(i64, u64, State)>,
}

impl Model {
    fn new(limits: Limits) -> Self {
        let replica = Replica::after([Command::AssignClusterId(AssignClusterId(Uuid::max())), enable("a/", limits)]);
        Self { snapshots: vec![replica.clone()], replica, now: 100 * SECOND, clock_error: 0, states: Vec::new() }
    }

    fn wall(&self) -> WallTime {
        WallTime::from_micros(self.now + self.clock_error)
    }

    fn apply(&mut self, command: Command) {
        self.replica.index += 1;
        let (outcome, _) = self.replica.store.apply(self.replica.index, self.wall(), command);
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    fn tick(&mut self, elapsed: i64, has_time_jumped: bool) {
        self.apply(HistoryCommand::Tick(Tick { wall: self.wall(), elapsed, has_time_jumped }).into());
    }

    fn take(&mut self, event: Event) {
        self.now += SECOND;
        match event {
            Event::Write(write) => self.apply(Command::Kv(write)),
            Event::SetClock(seconds) if seconds * SECOND == self.clock_error => {}
            Event::SetClock(seconds) => {
                self.clock_error = seconds * SECOND;
                self.tick(0, true);
            }
            Event::Save => self.snapshots.push(self.replica.clone()),
            Event::Restore(which) => self.restore(&which.get(&self.snapshots).clone()),
        }
        self.states.push((self.now, self.replica.index, self.replica.state()));
    }

    fn restore(&mut self, saved: &Replica) {
        let mut piece = PieceWriter::default();
        saved.store.kv_entries("").iter().for_each(|entry| piece.key(entry));
        let history = saved.store.history_records().filter(|record| !matches!(record, HistoryRecord::Index(_)));
        history.for_each(|record| piece.history(record));
        let records = piece.take();
        let checksum = crc32fast::hash(&records);
        let id = Uuid::from_u128(self.replica.index.into());
        self.apply(Command::Restore(RestoreCommand::Begin { id }));
        self.apply(Command::Restore(RestoreCommand::Piece { id, number: 0, records }));
        self.apply(Command::Restore(RestoreCommand::Commit { id, pieces: 1, checksum, last_index: saved.index }));
    }

    fn versions(&self) -> u64 {
        self.replica.store.history_prefixes().map(|prefix| prefix.versions).sum()
    }
}

fn folder(mut state: State) -> State {
    state.retain(|key, _| key.starts_with("a/"));
    state
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn a_restore_gives_the_state_of_its_moment_and_can_be_undone_or_is_refused(
        events in prop::collection::vec(event(), 1..30),
        versions in 1..60_u64,
        bytes in 1_100..30_000_u64,
    ) {
        let mut model = Model::new(Limits { versions, bytes, ..Limits::DEFAULT });
        let (early, late) = events.split_at(events.len() * 2 / 3);
        let late = late.iter().filter(|event| !matches!(event, Event::SetClock(_)));
        early.iter().chain([&Event::SetClock(0)]).chain(late).for_each(|event| model.take(event.clone()));
        // A point in a period without clock jumps or restores can be restored, whatever happened before.
        model.now += 10 * SECOND;
        model.take(Event::Save);
        let calm = Point::Time(WallTime::from_micros(model.now + SECOND / 2));
        model.take(Event::Write(KvCommand::Set { key: "a/last".into(), value: "".into(), flags: 0 }));
        for (time, index, then) in &model.states {
            for point in [Point::Index(*index), Point::Time(WallTime::from_micros(time + SECOND / 2))] {
                let mut copy = model.replica.clone();
                if matches!(copy.restore_to("a/", point, None), Outcome::Refused(_)) {
                    prop_assert_ne!(point, calm);
                } else {
                    prop_assert_eq!(folder(copy.state()), folder(then.clone()), "{:?}", point);
                    copy.restore_to("a/", Point::Index(model.replica.index), None);
                }
                prop_assert_eq!(copy.state(), model.replica.state());
            }
        }
    }
}

#[test]
fn versions_age_with_the_time_that_servers_run_and_not_with_a_jump() {
    let mut model = Model::new(Limits::DEFAULT);
    model.apply(set("a/1", "x"));
    model.clock_error = 40 * DAY;
    model.apply(set("a/1", "y"));
    model.tick(DAY, false);
    model.clock_error = 0;
    model.now += 29 * DAY;
    model.tick(28 * DAY, true);
    assert_eq!(model.versions(), 2);
    model.now += DAY;
    model.tick(DAY, false);
    assert_eq!(model.versions(), 1);
}

#[test]
fn a_restore_that_the_history_has_no_room_to_undo_is_refused() {
    let mut model = Model::new(Limits { bytes: 2_000, ..Limits::DEFAULT });
    model.apply(set("a/1", &"x".repeat(2_000)));
    let refusal = HistoryError::Irreversible { versions: 1, bytes: 2_403 };
    assert_eq!(model.replica.restore_to("a/", Point::Index(2), None), Outcome::refused(&refusal));
}
