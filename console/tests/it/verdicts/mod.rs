//! Consoles watch a simulated production cluster through different kinds of connection, under kills, pauses,
//! partitions, one-way links and restarts. Each of their verdicts and exit codes is compared with what writers saw.

mod exit_codes;
mod judge;
mod proxies;
mod setups;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use agent_launcher::{Agent, Production, within};
use agent_simulator::simulate;
use console_client::session::headless::{Observer, Target};
use console_ui::messages::effect::Discover;
use console_ui::model::Model;
use rustix::process::Signal;
use shared_cluster::quorum::Verdict;

use self::exit_codes::Codes;
use self::judge::{Claim, LATE_MAX, Truth};
use self::setups::ConsoleSetup;

/// The time limit of each wait for the cluster.
const LIMIT: Duration = Duration::from_secs(120);
/// How long each fault lasts: longer than a verdict may be late, so that a wrong verdict cannot pass for a late one.
const FAULT_TIME: Duration = LATE_MAX.saturating_add(Duration::from_secs(4));
const WRITE_PAUSE: Duration = Duration::from_millis(250);
const CONTROL_PAUSE: Duration = Duration::from_millis(500);
const WRITE_WITHIN: Duration = Duration::from_secs(1);
/// Time without a fault, in which the writers see the state that the consoles see.
const REST: Duration = Duration::from_secs(2);
/// How long to wait after injecting a fault, so that the writers have read the last write that preceded it.
const LAST_READ: Duration = Duration::from_millis(300);

/// A fault: its name, the server that must lead when it begins, and the function that injects it, given the minority
/// and the majority. The consoles use server 0; the minority is server 0 and the servers right after it.
type Fault = (&'static str, usize, fn(&Production, &[Agent], &[usize], &[usize]));

const FAULTS: [Fault; 7] = [
    ("cut-off follower", 2, |cluster, _, minority, majority| {
        cluster.lan.part(minority, &[majority, &[cluster.client()]].concat());
    }),
    ("cut-off leader", 0, |cluster, _, minority, majority| {
        cluster.lan.part(&[minority, &[cluster.client()]].concat(), majority);
    }),
    ("one-way link", 2, |cluster, _, _, _| cluster.lan.cut(&[2], &[0])),
    ("paused leader", 1, |_, agents, _, _| agents[1].signal(Signal::STOP)),
    ("killed majority", 2, |_, agents, _, majority| majority.iter().for_each(|at| agents[*at].signal(Signal::KILL))),
    ("every server alone", 1, |cluster, _, minority, majority| {
        let all = [minority, majority].concat();
        (1..all.len()).for_each(|at| cluster.lan.part(&all[..at], &[at]));
    }),
    ("killed agent in use", 0, |_, agents, _, _| agents[0].signal(Signal::KILL)),
];

#[test]
#[ignore = "slow"]
fn verdicts_about_three_servers_are_never_wrong() {
    simulate!();
    run(3);
}

#[test]
#[ignore = "slow"]
fn verdicts_about_five_servers_are_never_wrong() {
    simulate!();
    run(5);
}

#[expect(clippy::print_stderr, reason = "the test harness shows the table with --nocapture")]
fn run(count: usize) {
    let (cluster, mut agents) = Production::start(count);
    // Keep dead servers in the configuration, so that the number of voters stays the same.
    let rules = r#"{"CleanupDeadServers": false, "LastContactThreshold": "2s", "ServerStabilizationTime": "0s"}"#;
    cluster.succeed(0, "PUT /v1/operator/autopilot/configuration", rules);
    let consoles = [
        ConsoleSetup::servers(&cluster, "one server", 1, Discover::Off),
        ConsoleSetup::servers(&cluster, "two servers", 2, Discover::Off),
        ConsoleSetup::servers(&cluster, "all servers", 1, Discover::WithToken),
        ConsoleSetup::client(&cluster),
        ConsoleSetup::balancer(&cluster),
        ConsoleSetup::tunnel(&cluster),
    ];
    #[expect(clippy::disallowed_methods, reason = "verdicts and writes are ordered by time")]
    let run = Run {
        cluster: &cluster,
        consoles: &consoles,
        began: Instant::now(),
        is_watching: AtomicBool::new(true),
        is_writing: AtomicBool::new(true),
    };
    let healthy = run.exit_codes(LIMIT);
    assert!(healthy.iter().all(|codes| codes.wait == 0), "a healthy cluster: {healthy:?}");
    let Observations { truth, readings, control, faults } = run.observe(&mut agents);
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
    let control = truth.judge(&control);
    text += &format!("  control, which believes its agent: {control}\n");
    assert!(is_right && !control.wrong.is_empty(), "{text}");
    eprint!("{text}");
}

struct Run<'a> {
    cluster: &'a Production,
    consoles: &'a [ConsoleSetup],
    began: Instant,
    is_watching: AtomicBool,
    is_writing: AtomicBool,
}

/// The verdicts of one console.
type Readings = Vec<Claim>;

/// The name and the time of a fault, and the exit codes under it.
type Injected = (String, Vec<Codes>);

struct Observations {
    truth: Truth,
    readings: Vec<Readings>,
    control: Readings,
    faults: Vec<Injected>,
}

impl Run<'_> {
    /// Returns what the writers saw, what each console said, and when each fault began.
    fn observe(&self, agents: &mut [Agent]) -> Observations {
        std::thread::scope(|scope| {
            let writers: Vec<_> = (0..self.cluster.ids.len()).map(|at| scope.spawn(move || self.write(at))).collect();
            std::thread::sleep(REST);
            let mut watchers = Vec::new();
            for console in self.consoles {
                let (connected, is_connected) = mpsc::sync_channel(1);
                watchers.push(scope.spawn(move || console.host.within(|| self.watch(&console.target, &connected))));
                // Wait for each console, so that none connects during the first fault.
                is_connected.recv().expect("the console connects");
            }
            let control = scope.spawn(|| self.believe_one_agent());
            let faults = FAULTS.iter().map(|fault| self.inject(agents, fault)).collect();
            self.is_watching.store(false, Ordering::SeqCst);
            let readings = watchers.into_iter().map(|it| it.join().expect("a console runs")).collect();
            // Keep writing for a while, because the last verdicts are judged by the writes after them.
            std::thread::sleep(REST);
            self.is_writing.store(false, Ordering::SeqCst);
            let mut truth = Truth::default();
            for (server, writer) in writers.into_iter().enumerate() {
                let (writes, replicated) = writer.join().expect("a writer runs");
                truth.writes.extend(writes.into_iter().map(|at| (at, server)));
                truth.replicated.push(replicated);
            }
            truth.writes.sort_unstable();
            Observations { truth, readings, control: control.join().expect("the control runs"), faults }
        })
    }

    fn inject(&self, agents: &mut [Agent], (name, leader, begin): &Fault) -> Injected {
        let cluster = self.cluster;
        let servers: Vec<usize> = (0..cluster.ids.len()).collect();
        let (minority, majority) = servers.split_at(servers.len() / 2);
        let transfer = format!("POST /v1/operator/raft/transfer-leader?id={}", cluster.ids[*leader]);
        let take_over = || {
            let is_leading = self.is_leading(*leader);
            if !is_leading {
                let _ = cluster.ask(*leader, &transfer, "", WRITE_WITHIN * 5);
            }
            is_leading
        };
        std::thread::sleep(REST);
        within(LIMIT, "the planned server leads", take_over, |leads| *leads);
        std::thread::sleep(REST);
        let began = self.began.elapsed();
        begin(cluster, agents, minority, majority);
        let codes = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(FAULT_TIME);
                cluster.lan.heal();
                for agent in agents {
                    match agent.exit_status() {
                        None => agent.signal(Signal::CONT),
                        Some(status) if status.code().is_none() => agent.launch_again(),
                        Some(status) => panic!("an agent ended unasked, with {status}:\n{}", agent.log()),
                    }
                }
            });
            std::thread::sleep(LAST_READ);
            self.exit_codes(LATE_MAX)
        });
        let health = || cluster.ask(0, "GET /v1/operator/autopilot/health", "", WRITE_WITHIN * 5).ok();
        within(LIMIT, "all servers are healthy", || health().map(|it| it.status), |status| *status == Some(200));
        (format!("{name} at {began:.0?}"), codes)
    }

    /// Collects the exit codes of `wait` and `status` concurrently, from each setup in which a console has one address
    /// and no flag.
    fn exit_codes(&self, timeout: Duration) -> Vec<Codes> {
        let ask = |console| Codes::ask(console, self.cluster.ids.len(), timeout, self.began);
        let plain = self.consoles.iter().filter(|console| console.target.discover == Discover::WithoutToken);
        std::thread::scope(|scope| {
            let threads: Vec<_> = plain.map(|console| scope.spawn(move || ask(console))).collect();
            threads.into_iter().map(|thread| thread.join().expect("the verbs run")).collect()
        })
    }

    /// Keeps writing at a server whenever it leads. Returns the times at which writes succeeded, and the times at which
    /// a stale read at the server showed a newer write.
    fn write(&self, server: usize) -> (Vec<Duration>, Vec<Duration>) {
        let mut writes = Vec::new();
        let mut replicated = Vec::new();
        let mut index = None;
        let ask = |line: &str, body: &str| self.cluster.ask(server, line, body, WRITE_WITHIN).ok();
        while self.is_writing.load(Ordering::SeqCst) {
            let value = self.began.elapsed().as_micros().to_string();
            if self.is_leading(server)
                && ask("PUT /v1/kv/clock", &value).is_some_and(|it| it.status == 200)
                && self.is_leading(server)
            {
                writes.push(self.began.elapsed());
            }
            let read = ask("GET /v1/kv/clock?stale", "").and_then(|answer| answer.index());
            if read > index {
                index = read;
                replicated.push(self.began.elapsed());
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
        let at = self.began.elapsed();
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

    /// The control: a console that repeats what server 0 says about the leader. Its verdicts must be found wrong, since
    /// a server that is cut off knows no leader while the others take writes.
    fn believe_one_agent(&self) -> Readings {
        let mut readings = Vec::new();
        while self.is_watching.load(Ordering::SeqCst) {
            let named = self.leader_named_by(0);
            let has_writes = named.map(|leader| leader.is_some());
            readings.push(Claim { at: self.began.elapsed(), has_writes, leader: named.flatten(), spare: None });
            std::thread::sleep(CONTROL_PAUSE);
        }
        readings
    }

    fn is_leading(&self, server: usize) -> bool {
        self.leader_named_by(server) == Some(Some(server))
    }

    /// Returns none without an answer, and otherwise the leader, if the server knows one.
    fn leader_named_by(&self, server: usize) -> Option<Option<usize>> {
        let answer = self.cluster.ask(server, "GET /v1/status/leader", "", WRITE_WITHIN).ok()?;
        Some(self.cluster.lan.hosts.iter().position(|host| answer.body.trim() == format!("\"{}:8300\"", host.address)))
    }
}
