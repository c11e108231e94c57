//! Programs that soon give a write up and write a newer value at another client, and their judge.
//!
//! A program writes one key until a write has failed and a later one has succeeded. That ends a *round*: the key is then
//! left alone, so that no further write hides one that lands late.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::Duration;

use agent_launcher::Host;

use crate::judge::{Failure, Kind};
use crate::programs::Programs;
use crate::site::{request_by_proxy, request_within, value};
use crate::steps::datacenter_of;

const PREFIX: &str = "attempts/";
const PATIENCES: [Duration; 3] = [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(3)];
/// The pause after an answer.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time for which agents hold a write.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// The operator cannot replace a cluster within this time.
const WITNESS_TIME_MAX: Duration = Duration::from_millis(300);

type Client = (String, Arc<Host>);

#[derive(Clone)]
pub(crate) struct Impatient {
    clock: Programs,
    is_behind_proxy: bool,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
struct Record {
    clients: Vec<Client>,
    /// The attempts of each finished round, by its key. Each has written its position.
    rounds: BTreeMap<String, Vec<Attempt>>,
    blind_spots: Vec<BlindSpot>,
}

struct Attempt {
    client: String,
    period: Range<Duration>,
}

/// A fault under which agents cannot tell the age of a write.
struct BlindSpot {
    /// A frozen agent has not read the requests of its programs. None: a fault of any link or clock.
    frozen: Option<String>,
    period: Range<Duration>,
}

impl BlindSpot {
    fn hides(&self, attempt: &Attempt) -> bool {
        let Range { start, end } = attempt.period;
        let overlaps = |end| self.period.start <= end && start <= self.period.end;
        match &self.frozen {
            Some(host) => *host == attempt.client && overlaps(end),
            None => overlaps(start + HOLD_MAX),
        }
    }
}

impl Impatient {
    pub(crate) fn new(clock: Programs, is_behind_proxy: bool) -> Self {
        Self { clock, is_behind_proxy, record: Arc::default() }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("a panic ends the simulation")
    }

    /// Starts the program of a client's host. It runs until the simulation ends.
    pub(crate) fn start(&self, name: &str, host: &Arc<Host>) {
        let home = (name.to_owned(), Arc::clone(host));
        self.record().clients.push(home.clone());
        let program = self.clone();
        thread::spawn(move || {
            for round in 0..=usize::MAX {
                program.play_round(&home, format!("{PREFIX}{}/{round}", home.0));
                sleep(PAUSE);
            }
        });
    }

    fn play_round(&self, home: &Client, key: String) {
        let mut client = home.clone();
        let mut attempts = Vec::new();
        let mut has_failed = false;
        for patience in PATIENCES.into_iter().cycle() {
            let began = self.clock.now();
            let is_acknowledged = self.put(&client.1, &key, attempts.len(), patience);
            attempts.push(Attempt { client: client.0.clone(), period: began..self.clock.now() });
            if is_acknowledged && has_failed {
                break;
            }
            if self.clock.now() < began + patience {
                sleep(PAUSE);
            }
            if !is_acknowledged {
                has_failed = true;
                client = self.client_after(&client.0);
            }
        }
        // A state without the witness is one that the operator has chosen in place of that with the last write.
        if self.put(&client.1, &witness_of(&key), 0, WITNESS_TIME_MAX) {
            self.record().rounds.insert(key, attempts);
        }
    }

    /// Returns whether the write was acknowledged. The number is in the flags, which a list shows without base64.
    fn put(&self, host: &Host, key: &str, number: usize, patience: Duration) -> bool {
        let request = if self.is_behind_proxy { request_by_proxy } else { request_within };
        request(host, &format!("PUT /v1/kv/{key}?flags={number}"), "", patience).is_ok_and(|it| it.status == 200)
    }

    /// The next client of the same datacenter, or this one if it is alone.
    fn client_after(&self, name: &str) -> Client {
        let record = self.record();
        let neighbours = record.clients.iter().filter(|(other, _)| datacenter_of(other) == datacenter_of(name));
        neighbours.cycle().skip_while(|(other, _)| other != name).nth(1).expect("a known client").clone()
    }

    /// Notes that an agent is frozen, until [`Self::note_healed`].
    pub(crate) fn note_frozen(&self, host: &str) {
        self.note(Some(host.to_owned()));
    }

    /// Notes that a link delays or loses packets, or that a wall clock is wrong, until [`Self::note_healed`].
    pub(crate) fn note_inexact_time(&self) {
        self.note(None);
    }

    fn note(&self, frozen: Option<String>) {
        let period = self.clock.now()..Duration::MAX;
        self.record().blind_spots.push(BlindSpot { frozen, period });
    }

    pub(crate) fn note_healed(&self) {
        let now = self.clock.now();
        self.record().blind_spots.iter_mut().for_each(|spot| spot.period.end = spot.period.end.min(now));
    }

    /// The number of rounds that can be judged.
    pub(crate) fn rounds_total(&self) -> usize {
        self.record().rounds.len()
    }

    /// Judges the state of the datacenter of a server. Returns the number of late writes that a blind spot excuses.
    pub(crate) fn judge(&self, server: &Host) -> Result<usize, Failure> {
        let entries = value(server, &format!("GET /v1/kv/{PREFIX}?recurse&consistent"), "").unwrap_or_default();
        let parse =
            |entry: &serde_json::Value| Some((entry["Key"].as_str()?.to_owned(), entry["Flags"].as_u64()? as usize));
        self.record().judge(&entries.as_array().into_iter().flatten().filter_map(parse).collect())
    }
}

fn witness_of(key: &str) -> String {
    format!("{key}/witness")
}

impl Record {
    fn judge(&self, stored: &BTreeMap<String, usize>) -> Result<usize, Failure> {
        let mut excused = 0;
        for (key, attempts) in self.rounds.iter().filter(|(key, _)| stored.contains_key(&witness_of(key))) {
            let last = attempts.len() - 1;
            let Some(&found) = stored.get(key) else {
                return Err(Failure { kind: Kind::LostWrite, text: format!("{key} is missing") });
            };
            if found == last {
                continue;
            }
            let Attempt { client, period } = &attempts[found];
            if !self.blind_spots.iter().any(|spot| spot.hides(&attempts[found])) {
                let later = attempts[last].period.start;
                let text = format!("{key} has the write of {period:.2?} at {client}, and not that of {later:.2?}");
                return Err(Failure { kind: Kind::LateWrite, text });
            }
            excused += 1;
        }
        Ok(excused)
    }
}

#[test]
fn a_key_ends_with_the_last_write_of_its_round_unless_the_age_of_another_was_unknown() {
    let seconds = |(start, end)| Duration::from_secs(start)..Duration::from_secs(end);
    let judge = |found: usize, spot: Option<(Option<&str>, (u64, u64))>| {
        let attempts = [(2, 3), (3, 4)].map(|period| Attempt { client: "c1".to_owned(), period: seconds(period) });
        let spot =
            spot.map(|(frozen, period)| BlindSpot { frozen: frozen.map(str::to_owned), period: seconds(period) });
        let rounds = [("k".to_owned(), attempts.into())].into();
        let record = Record { rounds, blind_spots: Vec::from_iter(spot), ..Record::default() };
        record.judge(&[("k".to_owned(), found), (witness_of("k"), 0)].into()).ok()
    };
    assert_eq!(judge(1, None), Some(0));
    assert_eq!(judge(0, None), None);
    assert_eq!(judge(0, Some((Some("c1"), (1, 5)))), Some(1));
    assert_eq!(judge(0, Some((Some("c1"), (4, 9)))), None);
    assert_eq!(judge(0, Some((Some("s1"), (1, 5)))), None);
    assert_eq!(judge(0, Some((None, (4, 9)))), Some(1));
    assert_eq!(judge(0, Some((None, (0, 1)))), None);
}
