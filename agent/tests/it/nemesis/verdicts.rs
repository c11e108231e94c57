//! Consoles watch a production cluster through different kinds of connection, under kills, pauses, partitions, one-way
//! links and restarts. Each of their verdicts and exit codes is compared with what writers saw.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use console_client::headless::{Observer, Target};
use console_ui::model::Model;
use console_ui::model::discovery::Discover;
use rustix::process::Signal;
use shared_cluster::quorum::Verdict;

use super::cluster::{Agent, Cluster, LIMIT, Setup};
use super::now;
use super::production::ConsoleSetup;
use super::verdict_codes::Codes;
use super::verdict_judge::{Claim, LATE_MAX, Truth};
use crate::support::{reserve_cores, within};

/// How long each fault lasts: longer than a verdict may be late, so that a wrong verdict cannot pass for a late one.
const FAULT_TIME: Duration = LATE_MAX.saturating_add(Duration::from_secs(4));
const WRITE_PAUSE: Duration = Duration::from_millis(80);
const WRITE_WITHIN: Duration = Duration::from_secs(1);
/// Time without a fault, in which the writers see the state that the consoles see.
const REST: Duration = Duration::from_secs(2);
/// How long to wait after injecting a fault, so that the writers have read the last write that preceded it.
const LAST_READ: Duration = Duration::from_millis(300);

/// A fault: its name, the server that must lead when it begins, and the function that injects it, given the minority
/// and the majority. The consoles use server 0; the minority is server 0 and the servers right after it.
type Fault = (&'static str, usize, fn(&Cluster, &[usize], &[usize]));

const FAULTS: [Fault; 7] = [
    ("cut-off follower", 2, |cluster, minority, majority| {
        cluster.lan.part(minority, &[majority, &[client(cluster)]].concat());
    }),
    ("cut-off leader", 0, |cluster, minority, majority| {
        cluster.lan.part(&[minority, &[client(cluster)]].concat(), majority);
    }),
    ("one-way link", 2, |cluster, _, _| cluster.lan.cut(&[2], &[0])),
    ("paused leader", 1, |cluster, _, _| cluster.agents[1].signal(Signal::STOP)),
    ("killed majority", 2, |cluster, _, majority| majority.iter().for_each(|at| cluster.agents[*at].kill())),
    ("every server alone", 1, |cluster, minority, majority| {
        let all = [minority, majority].concat();
        cluster.lan.part(&all, &all);
    }),
    ("killed agent in use", 0, |cluster, _, _| cluster.agents[0].kill()),
];

fn client(cluster: &Cluster) -> usize {
    cluster.servers().len()
}

#[test]
#[ignore = "needs root"]
fn verdicts_about_three_servers_are_never_wrong() {
    run(3);
}

#[test]
#[ignore = "needs root"]
fn verdicts_about_five_servers_are_never_wrong() {
    run(5);
}

fn run(count: usize) {
    // Reserve two cores, because writers that starve cannot confirm a true verdict.
    reserve_cores(2);
    let cluster = Cluster::start(count, Setup::Production);
    // Keep dead servers in the configuration, so that the number of voters stays the same.
    let rules = r#"{"CleanupDeadServers": false, "LastContactThreshold": "2s", "ServerStabilizationTime": "0s"}"#;
    let set =
        || cluster.agents[0].ask("PUT /v1/operator/autopilot/configuration", rules, LIMIT).map(|it| it.status).ok();
    within(LIMIT, "autopilot keeps dead servers", set, |status| *status == Some(200));
    let consoles = [
        ConsoleSetup::servers(&cluster, "one server", 1, Discover::Off),
        ConsoleSetup::servers(&cluster, "two servers", 2, Discover::Off),
        ConsoleSetup::servers(&cluster, "all servers", 1, Discover::WithToken),
        ConsoleSetup::client(&cluster),
        ConsoleSetup::balancer(&cluster),
        ConsoleSetup::tunnel(&cluster),
    ];
    let run = Run {
        cluster: &cluster,
        consoles: &consoles,
        began: now(),
        is_watching: AtomicBool::new(true),
        is_writing: AtomicBool::new(true),
    };
    let healthy = run.exit_codes(LIMIT);
    assert!(healthy.iter().all(|codes| codes.wait == 0), "a healthy cluster: {healthy:?}");
    let (truth, readings, faults) = run.observe();
    let mut text = format!("verdicts about {count} servers\n");
    let mut is_right = true;
    for (fault, codes) in &faults {
        let pairs: Vec<_> = codes.iter().map(|it| format!("{} and {} {}", it.wait, it.status, it.setup)).collect();
        text += &format!("  {fault}: wait and status exit with {}\n", pairs.join(", "));
        for wrong in codes.iter().filter(|codes| !codes.are_true(&truth)) {
            text += &format!("    wrong: {wrong:?}\n");
            is_right = false;
        }
    }
    for (ConsoleSetup { name, target, .. }, readings) in consoles.iter().zip(&readings) {
        let judgement = truth.judge(readings);
        text += &format!("  {name}: {judgement}\n");
        judgement.wrong.iter().take(3).for_each(|claim| text += &format!("    wrong: {claim:?}\n"));
        // A console that reaches all servers must not say "unknown" for long.
        let is_decided = target.discover != Discover::WithToken || judgement.longest_unknown < LATE_MAX;
        is_right &= judgement.wrong.is_empty() && is_decided && judgement.unknown < judgement.checked;
    }
    // As a control, judge a console that claims that writes always succeed. It must be found wrong, since no load on
    // the machine can make that true without a quorum.
    let hopeful = |claim: &Claim| Claim { at: claim.at, has_writes: Some(true), ..Claim::default() };
    let mut control: Vec<Claim> = readings.iter().flatten().map(hopeful).collect();
    control.sort_by_key(|claim| claim.at);
    let control = truth.judge(&control);
    text += &format!("  control, which never sees an outage: {control}\n");
    // Write directly to standard output, since the harness hides the output of passing tests.
    let _ = std::io::stdout().write_all(text.as_bytes());
    assert!(is_right && !control.wrong.is_empty(), "{text}");
}

struct Run<'a> {
    cluster: &'a Cluster,
    consoles: &'a [ConsoleSetup],
    began: Instant,
    is_watching: AtomicBool,
    is_writing: AtomicBool,
}

/// The verdicts of one console.
type Readings = Vec<Claim>;

/// The name and the time of a fault, and the exit codes under it.
type Injected = (String, Vec<Codes>);

/// Clears the flags also when a fault panics, so that the other threads end.
struct StopOnDrop<'a>([&'a AtomicBool; 2]);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|flag| flag.store(false, Ordering::SeqCst));
    }
}

impl Run<'_> {
    fn elapsed(&self) -> Duration {
        now() - self.began
    }

    /// Returns what the writers saw, what each console said, and when each fault began.
    fn observe(&self) -> (Truth, Vec<Readings>, Vec<Injected>) {
        std::thread::scope(|scope| {
            let stop = StopOnDrop([&self.is_watching, &self.is_writing]);
            let servers = self.cluster.servers().iter();
            let writers: Vec<_> = servers.map(|it| scope.spawn(move || self.write(it))).collect();
            std::thread::sleep(REST);
            let mut watchers = Vec::new();
            for console in self.consoles {
                let (connected, is_connected) = mpsc::sync_channel(1);
                watchers.push(scope.spawn(move || console.host.within(|| self.watch(&console.target, &connected))));
                // Start the consoles one at a time. Their TLS handshakes all at once would stall the writers, and reach
                // into the first fault.
                is_connected.recv().expect("the console connects");
            }
            let faults = FAULTS.iter().map(|fault| self.inject(fault)).collect();
            self.is_watching.store(false, Ordering::SeqCst);
            let readings = watchers.into_iter().map(|it| it.join().expect("a console runs")).collect();
            // Keep writing for a while, because the last verdicts are judged by the writes after them.
            std::thread::sleep(REST);
            drop(stop);
            let mut truth = Truth::default();
            for (server, writer) in writers.into_iter().enumerate() {
                let (writes, replicated) = writer.join().expect("a writer runs");
                truth.writes.extend(writes.into_iter().map(|at| (at, server)));
                truth.replicated.push(replicated);
            }
            truth.writes.sort_unstable();
            (truth, readings, faults)
        })
    }

    fn inject(&self, (name, leader, begin): &Fault) -> Injected {
        let cluster = self.cluster;
        let servers: Vec<usize> = (0..cluster.servers().len()).collect();
        let (minority, majority) = servers.split_at(servers.len() / 2);
        let (leader, id) = (&cluster.agents[*leader], &cluster.ids[*leader]);
        let take_over = || {
            let is_leading = is_leading(leader);
            if !is_leading {
                let _ = leader.ask(&format!("POST /v1/operator/raft/transfer-leader?id={id}"), "", WRITE_WITHIN * 5);
            }
            is_leading
        };
        std::thread::sleep(REST);
        within(LIMIT, "the planned server leads", take_over, |leads| *leads);
        std::thread::sleep(REST);
        let began = self.elapsed();
        begin(cluster, minority, majority);
        let codes = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(FAULT_TIME);
                cluster.lan.heal();
                cluster.agents.iter().for_each(|agent| agent.signal(Signal::CONT));
                cluster.agents.iter().for_each(Agent::start);
            });
            std::thread::sleep(LAST_READ);
            self.exit_codes(LATE_MAX)
        });
        let health = || cluster.agents[0].ask("GET /v1/operator/autopilot/health", "", WRITE_WITHIN * 5).ok();
        within(LIMIT, "all servers are healthy", || health().map(|it| it.status), |status| *status == Some(200));
        (format!("{name} at {began:.0?}"), codes)
    }

    /// Collects the exit codes of `wait` and `status` concurrently, from each setup in which a console has one address
    /// and no flag.
    fn exit_codes(&self, timeout: Duration) -> Vec<Codes> {
        let ask = |console| Codes::ask(console, self.cluster.servers().len(), timeout, self.began);
        let plain = self.consoles.iter().filter(|console| console.target.discover == Discover::WithoutToken);
        std::thread::scope(|scope| {
            let threads: Vec<_> = plain.map(|console| scope.spawn(move || ask(console))).collect();
            threads.into_iter().map(|thread| thread.join().expect("the verbs run")).collect()
        })
    }

    /// Keeps writing at a server whenever it leads. Returns the times at which writes succeeded, and the times at which
    /// a stale read at the server showed a newer write.
    fn write(&self, server: &Agent) -> (Vec<Duration>, Vec<Duration>) {
        let mut writes = Vec::new();
        let mut replicated = Vec::new();
        let mut index = None;
        let ask = |line: &str, body: &str| server.ask(line, body, WRITE_WITHIN).ok();
        while self.is_writing.load(Ordering::SeqCst) {
            let value = self.elapsed().as_micros().to_string();
            if is_leading(server)
                && ask("PUT /v1/kv/clock", &value).is_some_and(|it| it.status == 200)
                && is_leading(server)
            {
                writes.push(self.elapsed());
            }
            let read = ask("GET /v1/kv/clock?stale", "").and_then(|answer| answer.index());
            if read > index {
                index = read;
                replicated.push(self.elapsed());
            }
            std::thread::sleep(WRITE_PAUSE);
        }
        (writes, replicated)
    }

    fn watch(&self, target: &Target, connected: &mpsc::SyncSender<()>) -> Readings {
        let mut observer = Observer::quorum(target).expect("the console connects");
        connected.send(()).expect("the run waits");
        let mut readings = Vec::new();
        while self.is_watching.load(Ordering::SeqCst) {
            observer.follow();
            readings.push(self.claim(&observer.model));
        }
        readings
    }

    /// Returns what the first line of the console's screen claims about the cluster.
    fn claim(&self, model: &Model) -> Claim {
        let at = self.elapsed();
        if !model.cluster.is_live() || model.cluster.is_catching_up() {
            return Claim { at, ..Claim::default() };
        }
        let verdict = model.cluster.verdict();
        let named = if model.cluster.raft.has_leader() { model.cluster.raft.leader_id() } else { None };
        let leader = named.map(|id| self.cluster.ids.iter().position(|known| known == id).expect("a server's ID"));
        let spare = match verdict {
            // The upper bound includes servers that the console does not see, or that are behind, since those may still
            // count.
            Verdict::Ok(it) | Verdict::NoSpare(it) => Some((it.spare(), it.up + it.unseen - it.need())),
            _ => None,
        };
        Claim { at, has_writes: verdict.has_writes(), leader, spare }
    }
}

fn is_leading(server: &Agent) -> bool {
    let own = format!("\"{}:8300\"", server.host.address);
    server.ask("GET /v1/status/leader", "", WRITE_WITHIN).is_ok_and(|it| it.body.trim() == own)
}
