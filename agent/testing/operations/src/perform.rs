//! Performs the steps of a sequence. A step returns at once, so the next one meets the agents in the middle of it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use agent_simulator::{Chain, Disk, Link, Reject};
use rustix::process::Signal;
use serde_json::json;

use crate::impatient::Impatient;
use crate::judge::{Exemption, Failure, Forfeits};
use crate::programs::{Key, Programs};
use crate::site::{Role, Site, address, cluster_of, copy_directory, data_dir, keys_on_disk, remove_directory};
use crate::steps::{PRIMARY, SECONDARY, Step, Steps, datacenter_of, is_server};
use crate::strict::Workload;
use crate::trees::{DISABLE_UNDO, Trees};

/// The verbs that leave the cluster as healthy as it is.
const HARMLESS: [&str; 6] = ["wait", "image", "copy", "save", "catch-up", "await"];
/// The verbs that are an operator's commands, which the option `twice` repeats. The others are faults and pauses.
const COMMANDS: [&str; 10] =
    ["start", "stop", "interrupt", "transfer", "leave", "join", "save", "restore", "rebuild", "peers"];
/// The time that a copy needs to meet all members that it remembers.
const MEETING_TIME: Duration = Duration::from_secs(5);
const SNAPSHOT: &str = "backup.snap";
/// The most times, half a second apart, that `catch-up` asks a server.
const CATCH_UP_POLLS_MAX: usize = 60;

pub(crate) enum Action {
    /// Acts on each known host of the step.
    Each(fn(&mut Run, &str, &Step)),
    /// Acts on the first host of the step, which is known, and the second, which is known too.
    Pair(fn(&mut Run, &str, &str)),
    /// Acts on the first host of the step, which is known, and the second, which is new.
    Onto(fn(&mut Run, &str, &str, &Step)),
    Whole(fn(&mut Run, &Step)),
}
use Action::{Each, Onto, Pair, Whole};

/// `agent/testing/README.md` explains each verb.
pub(crate) const VERBS: &[(&str, Action)] = &[
    ("form", Whole(Run::form)),
    ("wait", Whole(|_, step| sleep(Duration::from_secs_f64(step.number())))),
    ("await", Whole(|run, _| run.failure = run.recover().err())),
    ("catch-up", Each(|run, host, _| run.catch_up(host))),
    ("start", Each(|run, host, _| run.start(host))),
    ("stop", Each(|run, host, _| run.halt(host, Signal::TERM))),
    ("interrupt", Each(|run, host, _| run.halt(host, Signal::INT))),
    ("kill", Each(|run, host, _| run.halt(host, Signal::KILL))),
    ("power-cut", Each(|run, host, _| run.cut_power(host))),
    ("freeze", Each(|run, host, _| run.freeze(host))),
    ("silence", Each(|run, host, _| run.split(&[host]))),
    ("split", Whole(|run, step| run.split(&step.hosts()))),
    ("cut", Pair(|run, from, to| run.change_link(from, to, |link| link.is_cut = true))),
    ("reset", Pair(|run, from, to| run.change_link(from, to, |link| link.resets = true))),
    ("reject-in", Each(|run, host, step| run.reject(host, Chain::Input, step))),
    ("reject-out", Each(|run, host, step| run.reject(host, Chain::Output, step))),
    ("lose", Each(|run, host, step| run.lose(host, step.number() / 100.0))),
    ("delay", Each(|run, host, step| run.change_links(host, |link| link.jitter = milliseconds(step)))),
    (
        "slow-disk",
        Each(|run, host, step| run.change_disk(host, |it| it.sync_time = Duration::ZERO..=milliseconds(step))),
    ),
    ("hang-disk", Each(|run, host, _| run.change_disk(host, |disk| disk.hangs = true))),
    ("break-disk", Each(|run, host, _| run.change_disk(host, |disk| disk.is_broken = true))),
    ("fill-disk", Each(|run, host, _| run.change_disk(host, fill))),
    ("skew", Each(|run, host, step| run.skew(host, step.number() as i64))),
    ("heal", Whole(|run, _| run.heal())),
    ("transfer", Each(|run, host, _| drop(run.site.value(host, "POST /v1/operator/raft/transfer-leader", "")))),
    ("wipe", Each(|run, host, _| run.wipe(host))),
    ("image", Each(|_, host, _| copy_directory(&data_dir(host), &image(host)))),
    ("roll-back", Each(|run, host, _| run.roll_back(host))),
    ("rename", Each(|run, host, _| run.rename(host))),
    ("new-id", Each(|run, host, _| run.change_id(host))),
    ("move", Onto(|run, old, new, _| run.move_agent(old, new))),
    ("copy", Onto(|run, original, copy, _| run.copy(original, copy))),
    ("clone", Onto(Run::clone_client)),
    ("dev", Whole(Run::start_dev)),
    ("add", Whole(Run::add)),
    ("leave", Each(|run, host, _| run.leave(host))),
    ("retire", Each(|run, host, _| run.retire(host))),
    ("join", Pair(|run, host, to| run.join(host, to, ""))),
    ("save", Each(|run, host, _| run.save(host))),
    ("restore", Whole(Run::restore)),
    ("rebuild", Whole(Run::rebuild)),
    ("peers", Whole(|run, step| run.write_peers(&step.hosts()))),
    ("hiccup", Whole(Run::hiccup)),
    ("outage", Whole(Run::outage)),
];

fn milliseconds(step: &Step) -> Duration {
    Duration::from_secs_f64(step.number() / 1_000.0)
}

fn fill(disk: &mut Disk) {
    disk.is_full = true;
    disk.copies_on_write = true;
}

fn image(host: &str) -> PathBuf {
    PathBuf::from(format!("{host}.image"))
}

pub(crate) struct Run {
    pub site: Site,
    pub programs: Programs,
    pub impatient: Impatient,
    pub trees: Trees,
    /// The further programs of a `strict` run.
    pub workload: Workload,
    /// The operator's steps and observations, with their times.
    pub transcript: Vec<String>,
    pub failure: Option<Failure>,
    /// The names of the advice that the operator had to follow.
    pub followed: BTreeSet<&'static str>,
    pub forfeits: BTreeMap<&'static str, Forfeits>,
    /// The acknowledged writes that are missing, with the exemption of each.
    pub excused: BTreeMap<Key, Exemption>,
    /// The number of late writes of each datacenter whose age a fault has hidden.
    pub late_writes: BTreeMap<&'static str, usize>,
    /// Servers have new addresses, so that the operator has to finish with joins.
    pub needs_joins: bool,
    /// The operator has changed the data or the identity of an agent since the last recovery.
    pub may_need_advice: bool,
    /// The number of times that a server has lost its data since the last recovery.
    pub disks_lost: usize,
    /// A step since the last recovery may have disturbed the cluster.
    pub is_disturbed: bool,
    /// The hosts that were frozen or had a faulty link since the last recovery.
    pub out_of_reach: BTreeSet<String>,
    /// Since the last recovery, a server has started while no other one of its datacenter ran.
    pub has_started_cold: bool,
    /// The hosts whose nodes a leader may remove, since the last recovery: those that were out of reach when a server
    /// started, and those that returned from a leave while a server's disk was full.
    pub removable: BTreeSet<String>,
    /// A server has refused to start with its snapshot, and the operator has started it without.
    pub has_unused_snapshot: bool,
    /// A `restore` had no snapshot.
    pub has_skipped_restore: bool,
    /// The keys in the saved snapshot.
    saved: Option<BTreeSet<Key>>,
    /// The keys that the current servers are starting from, in a snapshot or after a `peers.json`.
    pub restored: BTreeSet<Key>,
    /// The replaced servers that a `peers.json` has left out.
    pub left_out: BTreeSet<String>,
    /// The time at which the operator last replaced servers.
    pub replaced_at: Duration,
}

/// Performs a sequence up to its first failure. It ends with an `await` in any case.
pub(crate) fn perform(steps: &Steps) -> Run {
    let programs = Programs::new();
    let mut run = Run {
        site: Site::new(steps.0[0].clone()),
        workload: Workload::new(programs.clone()),
        impatient: Impatient::new(programs.clone(), steps.0[0].has("proxy")),
        trees: Trees::default(),
        programs,
        transcript: Vec::new(),
        failure: None,
        followed: BTreeSet::new(),
        forfeits: [PRIMARY, SECONDARY].map(|datacenter| (datacenter, Forfeits::default())).into(),
        excused: BTreeMap::new(),
        late_writes: BTreeMap::new(),
        needs_joins: false,
        may_need_advice: false,
        disks_lost: 0,
        is_disturbed: false,
        out_of_reach: BTreeSet::new(),
        has_started_cold: false,
        removable: BTreeSet::new(),
        has_unused_snapshot: false,
        has_skipped_restore: false,
        saved: None,
        restored: BTreeSet::new(),
        left_out: BTreeSet::new(),
        replaced_at: Duration::ZERO,
    };
    let ends_with_await = steps.0.last().is_some_and(|last| last.verb == "await");
    let last = Steps::parse(if ends_with_await { "" } else { "await" });
    for step in steps.0.iter().chain(&last.0) {
        let repetitions = if COMMANDS.contains(&step.verb.as_str()) { run.site.form.repetitions() } else { 1 };
        for _ in 0..repetitions {
            if run.failure.is_none() {
                run.take(step);
            }
        }
    }
    run.failure = run.failure.take().or_else(|| run.trees.judge());
    if run.failure.is_none() && run.site.form.has("strict") {
        run.failure = run.judge_strictly().err();
    }
    run
}

impl Run {
    pub(crate) fn note(&mut self, text: impl Display) {
        self.transcript.push(format!("{:8.2} s  {text}", self.programs.now().as_secs_f64()));
    }

    pub(crate) fn take(&mut self, step: &Step) {
        let step = &self.resolve_roles(step);
        self.note(step);
        let (_, action) = VERBS.iter().find(|(verb, _)| *verb == step.verb).expect("a known verb");
        let hosts = step.hosts();
        let is_of_outsiders = !hosts.is_empty() && hosts.iter().all(|host| host.starts_with('x'));
        self.is_disturbed |= !is_of_outsiders && !HARMLESS.contains(&step.verb.as_str());
        let known: Vec<_> = hosts.iter().copied().filter(|host| self.site.machines.contains_key(*host)).collect();
        match (action, &hosts[..]) {
            (Each(act), _) => known.iter().for_each(|host| act(self, host, step)),
            (Pair(act), [first, second]) if known == hosts && first != second => act(self, first, second),
            (Onto(act), [first, second]) if known == [*first] => act(self, first, second, step),
            (Whole(act), _) => act(self, step),
            _ => {}
        }
        self.site.publish_names();
    }

    /// Replaces the words `leader` and `follower` by servers that have these roles now.
    fn resolve_roles(&self, step: &Step) -> Step {
        let mut step = step.clone();
        for word in step.words.iter_mut().filter(|word| ["leader", "follower"].contains(&word.as_str())) {
            let servers = self.site.servers(PRIMARY);
            let ask = |server: &String| self.site.value(server, "GET /v1/status/leader", "").filter(|it| it != "");
            let leader = servers.iter().find_map(ask).unwrap_or_default();
            let has_role = |server: &String| (leader == format!("{}:8300", address(server))) == (word == "leader");
            if let Some(server) = servers.into_iter().find(has_role) {
                *word = server;
            }
        }
        step
    }

    fn simulated(&mut self, host: &str) -> agent_simulator::Host {
        self.site.machine(host).host.machine()
    }

    fn form(&mut self, step: &Step) {
        let (servers, clients): (Vec<_>, Vec<_>) = step.hosts().into_iter().partition(|host| is_server(host));
        for datacenter in [PRIMARY, SECONDARY] {
            let founders: Vec<_> = servers.iter().copied().filter(|host| datacenter_of(host) == datacenter).collect();
            if founders.is_empty() {
                break;
            }
            self.install_founders(&founders, step.has("bootstrap"));
            // As in Consul, nobody finds a server without join addresses once the others have joined each other.
            if step.has("no-join") {
                self.start(founders[0]);
                sleep(Duration::from_millis(100));
            }
            for client in clients.iter().filter(|host| datacenter_of(host) == datacenter) {
                self.programs.start(client, &self.site.install(client, Role::Member).host);
                let host = &self.site.machines[*client].host;
                self.impatient.start(client, host);
                if step.has("trees") {
                    self.trees.start(client, host, step);
                }
            }
        }
        self.failure = self.recover().err();
        // A server counts as having data if it has a key, also in a datacenter without clients.
        for server in servers {
            self.site.value(server, &format!("PUT /v1/kv/{}", Key::default()), "");
            if step.has("no-undo") {
                self.site.command(server, DISABLE_UNDO);
            }
        }
        if step.has("strict") {
            self.workload.start(&self.site);
        }
        // The writers must have keys to lose.
        sleep(Duration::from_secs(2));
    }

    fn install_founders(&mut self, hosts: &[&str], has_bootstrap: bool) {
        let has_spares = self.site.form.has("spare-servers") && hosts.len() > 3;
        for (at, host) in hosts.iter().enumerate() {
            let settings = &mut self.site.install(host, Role::Member).settings;
            if has_bootstrap {
                settings["bootstrap"] = (at == 0).into();
            } else {
                settings["bootstrap_expect"] = if has_spares { 3 } else { hosts.len() }.into();
            }
        }
    }

    pub(crate) fn start(&mut self, host: &str) {
        let machine = self.site.machine(host);
        if machine.is_copy && machine.process.is_none() {
            return self.start_copy(host);
        }
        let servers = self.site.servers(datacenter_of(host));
        let runs = |server: &String| self.site.is_running(server) && !self.site.machine(server).is_stopping;
        self.has_started_cold |= is_server(host) && !servers.iter().any(runs);
        let is_new_process = !self.site.is_running(host) || self.site.machine(host).is_stopping;
        // The deregistration of a client's leave may be in the log, and apply once the disks take writes again.
        let stores_writes = servers.iter().all(|server| !self.site.machines[server].disk().is_full);
        if !stores_writes && self.site.has_stopped(host) && self.site.has_begun_leave(host) {
            self.removable.insert(host.to_owned());
        }
        self.site.start(host);
        if is_server(host) {
            self.removable.extend(self.out_of_reach.iter().filter(|_| is_new_process).cloned());
        } else {
            self.programs.history().is_listed.entry(host.to_owned()).or_insert(false);
        }
    }

    /// Nothing tells a copy from a server that has moved until it has met its original. So the operator does as the
    /// manual says, and keeps a copy away from a cluster that is not healthy.
    fn start_copy(&mut self, host: &str) {
        if self.is_disturbed {
            remove_directory(&data_dir(host).join("serf"));
            self.site.machine(host).settings["retry_join"] = json!([]);
            if !data_dir(host).join("raft/peers.json").exists() {
                self.split(&[host]);
            }
        }
        self.site.start(host);
        sleep(MEETING_TIME);
    }

    pub(crate) fn halt(&mut self, host: &str, signal: Signal) {
        self.programs.history().is_listed.remove(host);
        self.site.signal(host, signal);
    }

    fn freeze(&mut self, host: &str) {
        self.out_of_reach.insert(host.to_owned());
        self.impatient.note_frozen(host);
        self.site.signal(host, Signal::STOP);
    }

    fn skew(&mut self, host: &str, seconds: i64) {
        if is_server(host) {
            self.impatient.note_inexact_time();
        }
        self.simulated(host).set_clock_error(seconds * 1_000);
    }

    fn cut_power(&mut self, host: &str) {
        self.programs.history().is_listed.remove(host);
        self.site.machine(host).is_stopping = true;
        self.simulated(host).power_off();
    }

    /// Waits until a server has a leader and the data, as a readiness probe does.
    fn catch_up(&mut self, host: &str) {
        for _ in 0..CATCH_UP_POLLS_MAX {
            let has_leader = self.site.value(host, "GET /v1/status/leader", "").is_some_and(|leader| leader != "");
            if has_leader && !keys_on_disk(&data_dir(host)).is_empty() {
                return;
            }
            sleep(Duration::from_millis(500));
        }
    }

    pub(crate) fn join(&mut self, host: &str, to: &str, query: &str) {
        self.site.value(host, &format!("PUT /v1/agent/join/{}{query}", address(to)), "");
    }

    fn change_link(&mut self, from: &str, to: &str, change: impl FnOnce(&mut Link)) {
        self.simulated(from).change_link(self.simulated(to), |link| {
            change(link);
            if *link != Link::default() {
                self.out_of_reach.extend([from, to].map(str::to_owned));
            }
            if link.loss > 0.0 || !link.jitter.is_zero() {
                self.impatient.note_inexact_time();
            }
        });
    }

    /// Changes both directions of all links of a host.
    fn change_links(&mut self, host: &str, change: impl Fn(&mut Link)) {
        for other in Vec::from_iter(self.site.machines.keys().filter(|other| *other != host).cloned()) {
            self.change_link(host, &other, &change);
            self.change_link(&other, host, &change);
        }
    }

    fn reject(&mut self, host: &str, chain: Chain, step: &Step) {
        let reject = Reject { chain, resets_tcp: step.has("tcp-reset") };
        for other in Vec::from_iter(self.site.machines.keys().filter(|other| *other != host).cloned()) {
            let (from, to) = if chain == Chain::Input { (other.as_str(), host) } else { (host, other.as_str()) };
            self.change_link(from, to, |link| link.reject = Some(reject));
        }
    }

    fn lose(&mut self, host: &str, probability: f64) {
        self.change_links(host, |link| *link = Link { loss: probability, duplication: probability, ..*link });
    }

    fn split(&mut self, hosts: &[&str]) {
        let names = self.site.machines.keys().cloned();
        let (inside, outside): (Vec<_>, Vec<_>) = names.partition(|name| hosts.contains(&name.as_str()));
        for (one, other) in inside.iter().flat_map(|one| outside.iter().map(move |other| (one, other))) {
            self.change_link(one, other, |link| link.is_cut = true);
            self.change_link(other, one, |link| link.is_cut = true);
        }
    }

    fn change_disk(&mut self, host: &str, change: impl FnOnce(&mut Disk)) {
        let machine = self.site.machine(host);
        machine.host.machine().change_disk(|disk| {
            change(disk);
            machine.had_disk_fault |= disk.is_full || disk.is_broken;
        });
    }

    /// Ends all faults, except that a server which is being replaced stays as unreachable as it is.
    pub(crate) fn heal(&mut self) {
        self.heal_all_but(&self.site.with_role(Role::Replaced));
    }

    pub(crate) fn heal_all_but(&mut self, faulty: &[String]) {
        let ignores_syncs = self.site.form.has("lying-disks");
        let hosts = Vec::from_iter(self.site.machines.keys().filter(|host| !faulty.contains(host)).cloned());
        for host in &hosts {
            hosts.iter().for_each(|other| self.change_link(host, other, |link| *link = Link::default()));
            self.change_disk(host, |disk| *disk = Disk { ignores_syncs, ..Disk::default() });
            self.simulated(host).set_clock_error(0);
            self.site.signal(host, Signal::CONT);
        }
        self.impatient.note_healed();
    }

    fn wipe(&mut self, host: &str) {
        if self.site.has_stopped(host) {
            // Nobody contacts a server that has left or was removed, and its join addresses may not lead to its cluster.
            self.needs_joins |= self.site.form.has("no-join") && self.site.has_begun_leave(host);
            self.needs_joins |= self.has_joined_former_server(host);
            self.before_destroying(host);
            remove_directory(&data_dir(host));
        }
    }

    /// Whether a server is in one cluster with a server that it was to replace, and which still runs.
    fn has_joined_former_server(&mut self, host: &str) -> bool {
        let Some(cluster) = cluster_of(host).filter(|_| is_server(host)) else { return false };
        let mut former = self.site.with_role(Role::Outsider);
        former.retain(|it| is_server(it) && !self.site.machines[it].is_copy);
        former.iter().any(|it| cluster_of(it).as_ref() == Some(&cluster) && self.site.is_running(it))
    }

    fn roll_back(&mut self, host: &str) {
        if image(host).exists() && self.site.has_stopped(host) {
            self.before_rolling_back(host, &keys_on_disk(&image(host)));
            copy_directory(&image(host), &data_dir(host));
        }
    }

    fn rename(&mut self, host: &str) {
        if self.site.has_stopped(host) {
            let name = &mut self.site.machine(host).settings["node_name"];
            *name = format!("{}r", name.as_str().expect("a name")).into();
        }
    }

    fn change_id(&mut self, host: &str) {
        if self.site.has_stopped(host) {
            // The agent may never have run.
            let _ = fs::remove_file(data_dir(host).join("node-id"));
            let fixed_id = self.site.form.has("fixed-ids").then(|| self.site.new_id());
            self.site.machine(host).settings["node_id"] = json!(fixed_id);
            self.may_need_advice = true;
        }
    }

    fn move_agent(&mut self, old: &str, new: &str) {
        if self.site.machine(old).role != Role::Member || !self.site.has_stopped(old) {
            return;
        }
        let moved = self.site.machines.remove(old).expect("a known host");
        let machine = self.site.install(new, Role::Member);
        machine.settings = moved.settings;
        if !is_server(new) {
            self.programs.start(new, &machine.host);
        }
        copy_directory(&data_dir(old), &data_dir(new));
        self.needs_joins |= is_server(new);
    }

    fn copy(&mut self, original: &str, copy: &str) {
        if image(original).exists() {
            let mut settings = self.site.machine(original).settings.clone();
            settings["node_name"] = copy.into();
            let machine = self.site.install(copy, Role::Outsider);
            machine.settings = settings;
            machine.is_copy = true;
            copy_directory(&image(original), &data_dir(copy));
            self.may_need_advice = true;
        }
    }

    fn clone_client(&mut self, original: &str, clone: &str, step: &Step) {
        let node_id = self.site.node_id(original);
        let node_name = self.site.machine(original).settings["node_name"].clone();
        let settings = &mut self.site.install(clone, Role::Outsider).settings;
        settings["server"] = false.into();
        if step.has("same-id") {
            settings["node_id"] = json!(node_id);
        } else {
            settings["node_name"] = node_name;
        }
        self.start(clone);
    }

    fn start_dev(&mut self, step: &Step) {
        if let [laptop, targets @ ..] = &step.hosts()[..]
            && !self.site.machines.contains_key(*laptop)
        {
            let machine = self.site.install(laptop, Role::Outsider);
            machine.is_dev = true;
            machine.settings["retry_join"] = targets.iter().map(|target| address(target)).collect();
            self.start(laptop);
        }
    }

    /// Starts further servers with the `bootstrap_expect` of the others.
    fn add(&mut self, step: &Step) {
        for host in step.hosts() {
            let servers = self.site.servers(datacenter_of(host));
            if let Some(model) = servers.first().filter(|_| !self.site.machines.contains_key(host)) {
                let expect = self.site.machine(model).settings["bootstrap_expect"].clone();
                self.site.install(host, Role::Member).settings["bootstrap_expect"] = expect;
                // The new server may be the first by its name, and then has no join address.
                self.needs_joins |= self.site.form.has("no-join");
                self.start(host);
            }
        }
    }

    fn leave(&mut self, host: &str) {
        let was_leaving = self.site.has_begun_leave(host);
        // A leave can take longer than the request waits.
        self.site.value(host, "PUT /v1/agent/leave", "");
        if !was_leaving && self.site.has_begun_leave(host) {
            self.site.machine(host).is_stopping = true;
            self.site.has_stopped(host);
            self.retire(host);
        }
    }

    /// Switches a server off for good, unless it is the last one.
    fn retire(&mut self, host: &str) {
        if is_server(host) && self.site.servers(datacenter_of(host)).iter().any(|other| other != host) {
            self.cut_power(host);
            self.before_destroying(host);
            if self.site.machine(host).role == Role::Replaced {
                self.forfeit_replaced(host);
            }
            self.site.machine(host).role = Role::Outsider;
            self.site.machine(host).is_retired = true;
        }
    }

    fn save(&mut self, host: &str) {
        // Like Consul's, the command would wait for ever for a frozen agent, or for a disk that hangs.
        let hangs = self.site.machine(host).disk().hangs;
        let Some(keys) = self.keys(host, "stale").filter(|_| !hangs) else { return };
        if datacenter_of(host) == PRIMARY && self.site.command(host, &format!("snapshot save -stale {SNAPSHOT}")) {
            self.saved = Some(keys);
        }
    }

    fn restore(&mut self, step: &Step) {
        let Some(saved) = self.saved.clone() else {
            self.has_skipped_restore = true;
            return;
        };
        self.restored = saved;
        self.replace_servers(&step.hosts(), Some(SNAPSHOT));
    }

    /// Replaces the state of the running cluster by the saved snapshot, and so gives up all other writes.
    pub(crate) fn restore_in_place(&mut self, server: &str) {
        let restore = |_: &usize| self.site.command(server, &format!("snapshot restore {SNAPSHOT}"));
        if (0..self.site.form.repetitions()).filter(restore).count() > 0 {
            // The acknowledgements of the last writes before the restore may still be on their way.
            sleep(Duration::from_secs(1));
            let history = self.programs.history();
            let written = history.acknowledged.iter().filter(|(_, seen)| datacenter_of(&seen.client) == PRIMARY);
            let written: BTreeSet<Key> = written.map(|(key, _)| *key).collect();
            drop(history);
            self.forfeit(PRIMARY, Exemption::SnapshotRestore, &written - &self.saved.clone().unwrap_or_default());
        }
    }

    fn rebuild(&mut self, step: &Step) {
        if step.hosts().iter().any(|host| datacenter_of(host) == PRIMARY) {
            self.restored.clear();
        }
        self.replace_servers(&step.hosts(), None);
    }

    /// Starts a new cluster on these hosts in place of the current servers.
    pub(crate) fn replace_servers(&mut self, hosts: &[&str], snapshot: Option<&str>) {
        let Some(datacenter) = hosts.first().map(|host| datacenter_of(host)) else { return };
        self.replaced_at = self.programs.now();
        let servers = self.site.servers(datacenter);
        // These may have joined the cluster of the servers that they were to replace, which is then replaced too.
        let clusters: Vec<_> = servers.iter().filter_map(|server| cluster_of(server)).collect();
        let mut former = self.site.with_role(Role::Outsider);
        former.retain(|host| is_server(host) && cluster_of(host).is_some_and(|id| clusters.contains(&id)));
        for old in [servers, former].concat() {
            self.site.machine(&old).role = Role::Replaced;
        }
        self.left_out.retain(|host| datacenter_of(host) != datacenter);
        self.forfeit(datacenter, Exemption::ReplacedCluster, []);
        for host in hosts {
            if self.site.machines.contains_key(*host) {
                self.halt(host, Signal::KILL);
            }
            self.forfeit_replaced(host);
            remove_directory(&data_dir(host));
        }
        self.install_founders(hosts, false);
        for host in hosts {
            self.site.machine(host).settings["bootstrap_snapshot"] = json!(snapshot);
            self.start(host);
        }
        let form = &self.site.form;
        self.needs_joins |= form.has("no-join") || !(form.has("join-name") || form.has("join-clients"));
    }

    /// Writes a `peers.json` of those of these servers that are stopped and have data. If they are members, it replaces
    /// the others.
    pub(crate) fn write_peers(&mut self, hosts: &[&str]) {
        let mut peers = BTreeMap::new();
        for host in hosts {
            let is_down = self.site.machines.contains_key(*host) && self.site.has_stopped(host);
            if is_down && !keys_on_disk(&data_dir(host)).is_empty() {
                peers.extend(self.site.node_id(host).map(|id| (host.to_string(), id)));
            }
        }
        let listed = peers.iter().map(|(host, id)| json!({ "id": id, "address": format!("{}:8300", address(host)) }));
        let text = json!(Vec::from_iter(listed)).to_string();
        peers.keys().for_each(|host| fs::write(data_dir(host).join("raft/peers.json"), &text).expect("a file"));
        let Some(member) = peers.keys().find(|host| self.site.machines[*host].role == Role::Member) else { return };
        let datacenter = datacenter_of(member);
        self.restored.extend(peers.keys().flat_map(|host| keys_on_disk(&data_dir(host))));
        self.may_need_advice = true;
        let mut left_out = self.site.servers(datacenter);
        left_out.retain(|other| !peers.contains_key(other) && !keys_on_disk(&data_dir(other)).is_empty());
        self.replaced_at = self.programs.now();
        for other in left_out {
            self.site.machine(&other).role = Role::Replaced;
            self.forfeit(datacenter, Exemption::PeersFile, []);
            self.left_out.insert(other);
        }
    }
}
