//! The programs on each client's host. They write, read, lock and watch their service through the agent, and record
//! what it answers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use crate::site::{cluster_of, request, value};
use crate::steps::datacenter_of;
use agent_launcher::Host;

pub(crate) const KEY_PREFIX: &str = "written/";
/// Each client has this service in its configuration.
pub(crate) const SERVICE: &str = "web";

const PAUSE: Duration = Duration::from_millis(500);
const FILE_DELAY: Duration = Duration::from_millis(20);
/// A default read may miss a write of this age: a deposed leader answers until its lease ends.
const DEFAULT_READ_LAG: Duration = Duration::from_secs(3);
const SESSION: &str = r#"{"TTL": "10s", "LockDelay": "0s"}"#;

/// A key that is written once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(u32);

impl Key {
    /// Parses the text after [`KEY_PREFIX`].
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.get(..6)?.parse().ok().map(Self)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{KEY_PREFIX}{:06}", self.0)
    }
}

/// A response: the client that gave it, and its time since the start.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub client: String,
    pub at: Duration,
    /// The ID of the client's cluster, unless that has changed during the program's turn.
    pub cluster: Option<Vec<u8>>,
}

impl Seen {
    pub(crate) fn is_of_same_cluster(&self, other: &Self) -> bool {
        self.cluster.is_some() && self.cluster == other.cluster
    }
}

/// A period in which a session certainly held the lock of its datacenter.
#[derive(Clone, Debug)]
pub(crate) struct Tenure {
    pub acquired: Seen,
    /// The start of a consistent read that showed the session as the holder.
    pub confirmed_at: Duration,
}

#[derive(Default)]
pub(crate) struct History {
    keys_total: u32,
    pub acknowledged: BTreeMap<Key, Seen>,
    /// The reads that did not find an acknowledged key, with their modes.
    pub missed: Vec<(Key, &'static str, Seen)>,
    pub tenures: Vec<Tenure>,
    /// For each client, whether the catalog has listed its service since the agent started.
    pub is_listed: BTreeMap<String, bool>,
    /// The reads that did not find a service which had been listed.
    pub unlisted: Vec<Seen>,
}

#[derive(Clone)]
pub(crate) struct Programs {
    history: Arc<Mutex<History>>,
    start: Instant,
}

/// The programs of one host.
#[derive(Clone)]
struct Client {
    programs: Programs,
    name: String,
    host: Arc<Host>,
    /// The ID of the client's cluster at the start of the turn.
    cluster: Option<Vec<u8>>,
}

/// One turn of a program. It ends early if a request fails, or has nothing to record.
type Turn = fn(&Client) -> Option<()>;

impl Programs {
    #[expect(clippy::disallowed_methods, reason = "the responses are ordered by the simulated clock")]
    pub(crate) fn new() -> Self {
        Self { history: Arc::default(), start: Instant::now() }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("a panic ends the simulation")
    }

    /// Starts the programs on a host. They run until the simulation ends.
    pub(crate) fn start(&self, name: &str, host: &Arc<Host>) {
        let client = Client { programs: self.clone(), name: name.to_owned(), host: Arc::clone(host), cluster: None };
        let programs: [&[Turn]; 2] =
            [&[Client::write], &[Client::read_consistently, Client::read, Client::read_catalog, Client::lock]];
        for turns in programs {
            let mut client = client.clone();
            thread::spawn(move || {
                for turn in turns.iter().cycle() {
                    client.cluster = cluster_of(&client.name);
                    turn(&client);
                    sleep(PAUSE);
                }
            });
        }
    }
}

impl Client {
    fn seen(&self) -> Seen {
        let at = self.programs.now();
        // A client that has just moved answers from its new cluster before it has written that ID.
        sleep(FILE_DELAY);
        let cluster = cluster_of(&self.name).filter(|id| Some(id) == self.cluster.as_ref());
        Seen { client: self.name.clone(), at, cluster }
    }

    fn write(&self) -> Option<()> {
        let key = {
            let mut history = self.programs.history();
            history.keys_total += 1;
            Key(history.keys_total)
        };
        value(&self.host, &format!("PUT /v1/kv/{key}"), "").filter(|answer| *answer == true)?;
        // The operator's next step must know of the write, also before its cluster is known.
        let at_once = Seen { client: self.name.clone(), at: self.programs.now(), cluster: None };
        self.programs.history().acknowledged.insert(key, at_once);
        let seen = self.seen();
        self.programs.history().acknowledged.insert(key, seen);
        Some(())
    }

    fn read_consistently(&self) -> Option<()> {
        self.read_newest("consistent", Duration::ZERO)
    }

    fn read(&self) -> Option<()> {
        self.read_newest("default", DEFAULT_READ_LAG)
    }

    /// Reads the newest key that any client of this datacenter acknowledged at least `age` ago.
    fn read_newest(&self, mode: &'static str, age: Duration) -> Option<()> {
        let now = self.programs.now();
        let is_due = |seen: &Seen| datacenter_of(&seen.client) == datacenter_of(&self.name) && seen.at + age <= now;
        let key = *self.programs.history().acknowledged.iter().rfind(|(_, seen)| is_due(seen))?.0;
        let query = if mode == "default" { "" } else { mode };
        request(&self.host, &format!("GET /v1/kv/{key}?{query}"), "").filter(|answer| answer.status == 404)?;
        let seen = self.seen();
        self.programs.history().missed.push((key, mode, seen));
        Some(())
    }

    fn read_catalog(&self) -> Option<()> {
        let was_listed = *self.programs.history().is_listed.get(&self.name)?;
        let instances = value(&self.host, &format!("GET /v1/catalog/service/{SERVICE}?consistent"), "")?;
        let is_listed = instances.as_array()?.iter().any(|instance| instance["Address"] == self.host.address.as_str());
        let mut history = self.programs.history();
        // The operator may have stopped or restarted the agent during the read.
        let listed = history.is_listed.get_mut(&self.name).filter(|listed| **listed == was_listed)?;
        *listed = is_listed;
        if was_listed && !is_listed {
            drop(history);
            let seen = self.seen();
            self.programs.history().unlisted.push(seen);
        }
        Some(())
    }

    /// Holds the lock for a moment. After a failed request, the session's TTL releases it.
    fn lock(&self) -> Option<()> {
        let created = value(&self.host, "PUT /v1/session/create", SESSION)?;
        let session = created["ID"].as_str()?;
        if value(&self.host, &format!("PUT /v1/kv/lock?acquire={session}"), "")? == true {
            let acquired = self.seen();
            sleep(2 * PAUSE);
            let confirmed_at = self.programs.now();
            if value(&self.host, "GET /v1/kv/lock?consistent", "")?[0]["Session"] == session {
                let acquired = Seen { cluster: self.seen().cluster, ..acquired };
                self.programs.history().tenures.push(Tenure { acquired, confirmed_at });
            }
        }
        value(&self.host, &format!("PUT /v1/session/destroy/{session}"), "").map(drop)
    }
}
