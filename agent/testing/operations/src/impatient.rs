//! Programs that soon give a write up and write again at another client, and their judge.
//!
//! Each attempt has a key of its own, so that no later write hides it: the indexes show which would have replaced which.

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
/// The time in which the agents must have stopped a write that was given up.
const LATE_MAX: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct Impatient {
    clock: Programs,
    is_behind_proxy: bool,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
struct Record {
    clients: Vec<(String, Arc<Host>)>,
    attempts_total: usize,
    /// By the number in their key.
    attempts: BTreeMap<usize, Attempt>,
    /// The periods in which a write that has left its host can outrun the news that it was given up.
    holdups: Vec<Range<Duration>>,
}

struct Attempt {
    client: String,
    period: Range<Duration>,
    is_acknowledged: bool,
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
        let mut client = (name.to_owned(), Arc::clone(host));
        self.record().clients.push(client.clone());
        let program = self.clone();
        let home = client.clone();
        thread::spawn(move || {
            for patience in PATIENCES.into_iter().cycle() {
                let began = program.clock.now();
                let is_acknowledged = program.write(&client, patience);
                if program.clock.now() < began + patience {
                    sleep(PAUSE);
                }
                client = if is_acknowledged { home.clone() } else { program.client_after(&client.0) };
            }
        });
    }

    fn write(&self, (client, host): &(String, Arc<Host>), patience: Duration) -> bool {
        let number = {
            let mut record = self.record();
            record.attempts_total += 1;
            record.attempts_total
        };
        let began = self.clock.now();
        let request = if self.is_behind_proxy { request_by_proxy } else { request_within };
        let answer = request(host, &format!("PUT /v1/kv/{PREFIX}{number}"), "", patience);
        let is_acknowledged = answer.is_ok_and(|answer| answer.status == 200);
        let attempt = Attempt { client: client.clone(), period: began..self.clock.now(), is_acknowledged };
        self.record().attempts.insert(number, attempt);
        is_acknowledged
    }

    /// The next client of the same datacenter, or this one if it is alone.
    fn client_after(&self, name: &str) -> (String, Arc<Host>) {
        let record = self.record();
        let neighbours = record.clients.iter().filter(|(other, _)| datacenter_of(other) == datacenter_of(name));
        neighbours.cycle().skip_while(|(other, _)| other != name).nth(1).expect("a known client").clone()
    }

    /// Notes that a link or a host fails. A server that holds a write then cannot learn that it was given up.
    pub(crate) fn note_cut(&self) {
        let now = self.clock.now();
        self.record().holdups.push(now..now);
    }

    /// Notes that a process is frozen, or that a link delays or loses packets, until [`Self::note_healed`].
    pub(crate) fn note_slowed(&self) {
        let now = self.clock.now();
        self.record().holdups.push(now..Duration::MAX);
    }

    pub(crate) fn note_healed(&self) {
        let now = self.clock.now();
        self.record().holdups.iter_mut().for_each(|holdup| holdup.end = holdup.end.min(now));
    }

    /// Judges the state of the datacenter of a server. Returns the number of late writes that a holdup excuses.
    pub(crate) fn judge(&self, server: &Host) -> Result<usize, Failure> {
        let entries = value(server, &format!("GET /v1/kv/{PREFIX}?recurse&consistent"), "").unwrap_or_default();
        let parse = |entry: &serde_json::Value| {
            Some((entry["CreateIndex"].as_u64()?, entry["Key"].as_str()?.strip_prefix(PREFIX)?.parse().ok()?))
        };
        let stored: BTreeMap<u64, usize> = entries.as_array().into_iter().flatten().filter_map(parse).collect();
        self.record().judge(stored.into_values())
    }
}

impl Record {
    /// `stored` are the numbers of attempts, in the order in which they were applied.
    fn judge(&self, stored: impl Iterator<Item = usize>) -> Result<usize, Failure> {
        let mut excused = 0;
        let mut newest_at = Duration::ZERO;
        for Attempt { client, period, is_acknowledged } in stored.filter_map(|number| self.attempts.get(&number)) {
            let deadline = period.end + LATE_MAX;
            let is_held_up =
                || self.holdups.iter().any(|holdup| holdup.start <= deadline && period.start <= holdup.end);
            if *is_acknowledged {
                newest_at = newest_at.max(period.start);
            } else if newest_at > deadline && is_held_up() {
                excused += 1;
            } else if newest_at > deadline {
                let given_up = format!("a write that was given up at {client} at {:.2?}", period.end);
                let text = format!("{given_up} has applied after one that began at {newest_at:.2?}");
                return Err(Failure { kind: Kind::LateWrite, text });
            }
        }
        Ok(excused)
    }
}

#[test]
fn a_write_that_was_given_up_applies_before_later_ones_unless_a_fault_has_caught_it_on_its_way() {
    let seconds = |(start, end)| Duration::from_secs(start)..Duration::from_secs(end);
    let judge = |stored: &[usize], holdups: &[(u64, u64)]| {
        let attempt =
            |period, is_acknowledged| Attempt { client: "c1".to_owned(), period: seconds(period), is_acknowledged };
        let attempts = [attempt((2, 3), false), attempt((3, 4), true), attempt((5, 6), true)];
        let record = Record {
            attempts: attempts.into_iter().enumerate().collect(),
            holdups: holdups.iter().copied().map(seconds).collect(),
            ..Record::default()
        };
        record.judge(stored.iter().copied()).ok()
    };
    assert_eq!(judge(&[1, 2], &[]), Some(0));
    assert_eq!(judge(&[1, 0, 2], &[]), Some(0));
    assert_eq!(judge(&[1, 2, 0], &[]), None);
    assert_eq!(judge(&[1, 2, 0], &[(1, 1), (4, 9)]), None);
    assert_eq!(judge(&[1, 2, 0], &[(3, 3)]), Some(1));
    assert_eq!(judge(&[1, 2, 0], &[(1, 5)]), Some(1));
}
