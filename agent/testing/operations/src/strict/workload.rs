//! The programs on every host of a `strict` run. They hold locks, write, read and resolve a service through the agent,
//! repeat no request, and record each incident.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle, sleep};
use std::time::Duration;

use agent_launcher::{Answer, Host, within};
use hickory_proto::op::ResponseCode;
use serde_json::{Value, json};

use super::judge::{Incident, Record};
use crate::judge::Kind;
use crate::programs::Programs;
use crate::site::{Site, address, request_within, resolve};

/// Each agent has this service, with a TCP check.
const SERVICE: &str = "db";
const SERVICE_PORT: u16 = 5432;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// All programs send at the multiples of this time, so that a fault can begin in the middle of their requests.
const TICK: Duration = Duration::from_millis(250);
/// Above the agents' own limits, so that an incident has their error.
const HTTP_LIMIT: Duration = Duration::from_secs(60);
/// glibc's resolver makes two attempts of 5 s.
const DNS_LIMIT: Duration = Duration::from_secs(10);
/// The longest that a write may wait when one server is lost.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(2);
/// The default of `consul lock`.
const SESSION_TTL: &str = "15s";

/// Returns the settings of every agent. All timers keep their defaults.
pub(crate) fn settings() -> Value {
    let check = json!({ "tcp": format!("127.0.0.1:{SERVICE_PORT}"), "interval": format!("{CHECK_INTERVAL:?}") });
    json!({ "leave_on_terminate": false, "services": [{ "name": SERVICE, "port": SERVICE_PORT, "check": check }] })
}

pub(crate) struct Workload {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    clock: Programs,
    record: Mutex<Record>,
    is_over: AtomicBool,
}

/// One program on one host.
struct Program {
    shared: Arc<Shared>,
    name: String,
    host: Arc<Host>,
    /// The names of all hosts.
    hosts: Vec<String>,
    sent_at: Duration,
}

/// A program ends early if it cannot go on after an incident.
type Main = fn(&mut Program) -> Option<()>;

const PROGRAMS: [Main; 4] = [
    |program| program.hold("node", &["serfHealth"]),
    |program| program.hold("service", &["serfHealth", &format!("service:{SERVICE}")]),
    Program::write,
    Program::discover,
];

impl Workload {
    pub(crate) fn new(clock: Programs) -> Self {
        let shared = Shared { clock, record: Mutex::default(), is_over: AtomicBool::new(false) };
        Self { shared: Arc::new(shared), threads: Vec::new() }
    }

    /// Starts the service on each host, and the programs once all instances are in DNS.
    pub(crate) fn start(&mut self, site: &Site) {
        let hosts = Vec::from_iter(site.machines.keys().cloned());
        for machine in site.machines.values() {
            let listener = machine.host.within(|| TcpListener::bind(("127.0.0.1", SERVICE_PORT))).expect("a free port");
            thread::spawn(move || listener.incoming().for_each(drop));
        }
        for machine in site.machines.values() {
            let count = || resolve(&machine.host, SERVICE, DNS_LIMIT).map_or(0, |(_, addresses)| addresses.len());
            within(3 * CHECK_INTERVAL, "all instances in DNS", count, |count| *count == hosts.len());
        }
        for (name, machine) in &site.machines {
            for main in PROGRAMS {
                let mut program = Program {
                    shared: Arc::clone(&self.shared),
                    name: name.clone(),
                    host: Arc::clone(&machine.host),
                    hosts: hosts.clone(),
                    sent_at: Duration::ZERO,
                };
                self.threads.push(thread::spawn(move || main(&mut program).unwrap_or_default()));
            }
        }
    }

    pub(super) fn await_tick(&self) {
        self.shared.await_tick();
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.shared.record()
    }

    /// Waits for the requests that are on their way, and for the programs' last checks.
    pub(super) fn finish(&mut self) -> Record {
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("a panic ends the simulation"));
        std::mem::take(&mut self.record())
    }
}

impl Shared {
    fn await_tick(&self) {
        let elapsed = self.clock.now().as_nanos() % TICK.as_nanos();
        sleep(TICK - Duration::from_nanos(elapsed as u64));
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("a panic ends the simulation")
    }
}

impl Program {
    fn is_over(&self) -> bool {
        self.shared.is_over.load(Ordering::Relaxed)
    }

    /// Records an incident of the latest request.
    fn report(&self, kind: Kind, host: &str, text: String) {
        let period = self.sent_at..self.shared.clock.now();
        self.shared.record().incidents.push(Incident { kind, host: host.to_owned(), period, text });
    }

    fn require(&self, holds: bool, kind: Kind, text: impl FnOnce() -> String) -> Option<()> {
        if !holds {
            self.report(kind, &self.name, text());
        }
        holds.then_some(())
    }

    fn begin_request(&mut self) {
        self.shared.await_tick();
        self.sent_at = self.shared.clock.now();
    }

    /// Sends a request at the next tick. Returns none if it has failed.
    fn request(&mut self, line: &str, body: &str) -> Option<Answer> {
        self.begin_request();
        let result = request_within(&self.host, line, body, HTTP_LIMIT);
        if line.starts_with("PUT") && self.shared.clock.now() > self.sent_at + WRITE_WAIT_MAX {
            self.report(Kind::SlowWrite, &self.name, line.to_owned());
        }
        let error = match result {
            // A missing session or key, and a transaction that was rolled back, are results.
            Ok(answer) if [200, 404, 409].contains(&answer.status) => return Some(answer),
            Ok(answer) => format!("{} {}", answer.status, answer.body.trim()),
            Err(error) => error.to_string(),
        };
        self.report(Kind::FailedRequest, &self.name, format!("{line}: {error}"));
        None
    }

    /// Sends a write whose condition holds, if it has one.
    fn put(&mut self, path: &str, body: &str) -> Option<Value> {
        let answer = self.request(&format!("PUT /v1/{path}"), body)?;
        let has_succeeded = answer.status == 200 && answer.json() != false;
        self.require(has_succeeded, Kind::WrongResult, || format!("PUT {path}: {}", answer.body))?;
        Some(answer.json())
    }

    /// Returns null for a missing key.
    fn get(&mut self, path: &str) -> Option<Value> {
        let answer = self.request(&format!("GET /v1/{path}"), "")?;
        Some(serde_json::from_str(&answer.body).unwrap_or_default())
    }

    fn create_session(&mut self, session: &Value) -> Option<String> {
        let created = self.put("session/create", &session.to_string())?;
        Some(created["ID"].as_str().expect("a session has an ID").to_owned())
    }

    /// Holds a lock as `consul lock` does: renews the session, and watches the key with blocking queries.
    fn hold(&mut self, lock: &str, checks: &[&str]) -> Option<()> {
        let key = format!("kv/held/{}/{lock}", self.name);
        let session = self.create_session(&json!({ "Checks": checks, "TTL": SESSION_TTL }))?;
        self.put(&format!("{key}?acquire={session}"), "")?;
        let index = self.get(&key)?[0]["ModifyIndex"].clone();
        while !self.is_over() {
            self.request(&format!("PUT /v1/session/renew/{session}"), "");
            if let Some(read) = self.get(&format!("{key}?index={index}&wait=2s")) {
                self.require(read[0]["Session"] == *session, Kind::LostSession, || format!("{key} is not held"))?;
            }
        }
        Some(())
    }

    /// Writes in rounds. At the end, no write of a whole round may have been applied again.
    fn write(&mut self) -> Option<()> {
        let prefix = format!("rounds/{}/", self.name);
        let keys = (0..).map(|round| format!("{prefix}{round}"));
        let mut whole = BTreeSet::new();
        for key in keys {
            if self.is_over() {
                break;
            }
            whole.extend(self.write_round(&key).map(|()| key));
        }
        let is_whole = |name: &Value| name.as_str().is_some_and(|name| whole.contains(name));
        let entries = self.get(&format!("kv/{prefix}?recurse&consistent"))?;
        for entry in entries.as_array().into_iter().flatten().filter(|entry| is_whole(&entry["Key"])) {
            let is_final = entry["Flags"] == 4 && entry["LockIndex"] == 1;
            self.require(is_final, Kind::WrongResult, || format!("the last write is not that of {entry}"));
        }
        let sessions = self.get("session/list?consistent")?;
        let second = sessions.as_array()?.iter().find(|session| is_whole(&session["Name"]));
        self.require(second.is_none(), Kind::WrongResult, || format!("a second session: {}", json!(second)))
    }

    /// Sends each kind of write once. The flags of the key count the writes.
    fn write_round(&mut self, key: &str) -> Option<()> {
        self.put(&format!("kv/{key}?flags=1"), "")?;
        let read = self.get(&format!("kv/{key}?consistent"))?;
        self.require(read[0]["Flags"] == 1, Kind::StaleRead, || format!("{key} is {read}"))?;
        self.put(&format!("kv/{key}?flags=2&cas={}", read[0]["ModifyIndex"]), "")?;
        let session = self.create_session(&json!({ "Name": key }))?;
        self.put(&format!("kv/{key}?flags=3&acquire={session}"), "")?;
        self.put("txn", &json!([{ "KV": { "Verb": "cas", "Key": format!("{key}/txn"), "Index": 0 } }]).to_string())?;
        self.put(&format!("kv/{key}?flags=4&release={session}"), "")?;
        self.put(&format!("session/destroy/{session}"), "").map(drop)
    }

    /// Looks the service up by DNS and by HTTP in turn.
    fn discover(&mut self) -> Option<()> {
        while !self.is_over() {
            self.begin_request();
            match resolve(&self.host, SERVICE, DNS_LIMIT) {
                Ok((ResponseCode::NoError | ResponseCode::NXDomain, found)) => self.require_all("DNS", &found),
                failure => self.report(Kind::FailedRequest, &self.name, format!("DNS: {failure:?}")),
            }
            if let Some(instances) = self.get(&format!("health/service/{SERVICE}?passing")) {
                let addresses = instances.as_array().into_iter().flatten().map(|it| it["Node"]["Address"].as_str());
                self.require_all("HTTP", &Vec::from_iter(addresses.flatten().map(str::to_owned)));
            }
        }
        Some(())
    }

    fn require_all(&self, protocol: &str, addresses: &[String]) {
        for missing in self.hosts.iter().filter(|host| !addresses.contains(&address(host))) {
            self.report(Kind::LostService, missing, format!("the answer of {} by {protocol} lacks it", self.name));
        }
    }
}
