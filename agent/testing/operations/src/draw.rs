//! Draws a sequence from a seed: a configuration, and then procedures, faults and single steps, which overlap. Pure.

use std::collections::VecDeque;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::steps::Steps;

const SERVER_COUNTS: [(usize, u32); 5] = [(1, 5), (2, 2), (3, 10), (4, 1), (5, 2)];
/// The probability of each option of `form`.
const OPTIONS: [(&str, f64); 11] = [
    ("fixed-ids", 0.5),
    ("bootstrap", 0.25),
    ("dead-join", 0.2),
    ("no-join", 0.15),
    ("join-name", 0.3),
    ("join-clients", 0.25),
    ("spare-servers", 0.5),
    ("secured", 0.2),
    ("no-recovery", 0.5),
    ("short-log", 0.3),
    ("firewall", 0.05),
];
/// The probability of each option that [`surroundings`] draws.
const SURROUNDINGS: [(&str, f64); 3] = [("trees", 0.3), ("twice", 0.2), ("proxy", 0.5)];
/// The sizes of hosts in MiB, of which half of the runs draw a list.
const SIZES: [(&str, &[u32]); 2] = [("disks", &[16, 32, 100, 1_000]), ("memories", &[64, 400, 2_000, 16_000])];
/// The length of such a list. Later hosts repeat it.
const SIZES_PER_LIST: usize = 5;
/// The weight of each longest pause after a step, in seconds. The pause is any time up to that.
const PAUSES: [(f64, u32); 5] = [(0.0, 45), (0.3, 15), (3.0, 22), (12.0, 15), (45.0, 3)];

const HALTS: [&str; 4] = ["stop", "interrupt", "kill", "power-cut"];
const LOSSES: [&str; 4] = ["silence", "power-cut", "kill", "stop"];

/// The steps of a procedure, as text.
type Procedure = Vec<String>;
type Draw = fn(&mut Operator) -> Procedure;

const PROCEDURES: [(Draw, u32); 15] = [
    (single_steps, 8),
    (faults, 6),
    (outage, 6),
    (change_one_agent, 3),
    (restart_in_turn, 3),
    (shut_down_in_turn, 1),
    (replace_a_server, 3),
    (restore_on_new_servers, 3),
    (reinstall, 3),
    (recover_quorum, 2),
    (rebuild_secondary, 2),
    (staging_from_images, 1),
    (copy_a_server, 1),
    (clone_a_client, 1),
    (laptop, 2),
];

/// The hosts as the operator believes them to be.
struct Operator {
    rng: SmallRng,
    servers: Vec<String>,
    clients: Vec<String>,
    /// The servers of the secondary datacenter.
    remote_servers: Vec<String>,
    hosts_total: usize,
}

pub(crate) fn draw(seed: u64) -> Steps {
    let rng = SmallRng::seed_from_u64(seed);
    let mut operator = Operator { rng, servers: vec![], clients: vec![], remote_servers: vec![], hosts_total: 0 };
    let mut steps = vec![format!("{} {}", form(&mut operator), surroundings(seed).join(" "))];
    for _ in 0..operator.weighted(&[(1, 3), (2, 1)]) {
        let count = operator.weighted(&[(1, 3), (2, 2)]);
        let procedure = |_| VecDeque::from(operator.weighted(&PROCEDURES)(&mut operator));
        let mut procedures: Vec<_> = (0..count).map(procedure).filter(|steps| !steps.is_empty()).collect();
        while !procedures.is_empty() {
            let chosen = operator.rng.random_range(0..procedures.len());
            steps.extend(procedures[chosen].pop_front());
            steps.extend(operator.pause());
            procedures.retain(|steps| !steps.is_empty());
        }
        steps.push("await".to_owned());
    }
    Steps::parse(&steps.join(";"))
}

impl Operator {
    fn weighted<T: Copy>(&mut self, choices: &[(T, u32)]) -> T {
        choices.choose_weighted(&mut self.rng, |(_, weight)| *weight).expect("weights").0
    }

    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.rng).expect("choices").clone()
    }

    fn pause(&mut self) -> Option<String> {
        let longest = self.weighted(&PAUSES);
        (longest > 0.0).then(|| format!("wait {:.2}", self.rng.random_range(0.0..longest)))
    }

    fn new_hosts(&mut self, letter: &str, count: usize) -> Vec<String> {
        self.hosts_total += count;
        (self.hosts_total - count + 1..=self.hosts_total).map(|number| format!("{letter}{number}")).collect()
    }

    fn new_host(&mut self, letter: &str) -> String {
        self.new_hosts(letter, 1).remove(0)
    }

    fn shuffled_servers(&mut self) -> Vec<String> {
        let mut servers = self.servers.clone();
        servers.shuffle(&mut self.rng);
        servers
    }

    fn server(&mut self) -> String {
        self.one_of(&self.servers.clone())
    }

    fn client(&mut self) -> String {
        self.one_of(&self.clients.clone())
    }

    fn agent(&mut self) -> String {
        self.one_of(&[&self.servers[..], &self.clients, &self.remote_servers].concat())
    }

    fn halt(&mut self, hosts: &[String]) -> String {
        format!("{} {}", self.one_of(&HALTS), hosts.join(" "))
    }

    /// Returns a step that changes a stopped agent. `roll-back` has an effect only after an `image`.
    fn change(&mut self, host: &mut String) -> String {
        let verb = self.weighted(&[("wipe", 5), ("roll-back", 1), ("rename", 1), ("new-id", 1), ("move", 2)]);
        if verb != "move" {
            return format!("{verb} {host}");
        }
        let new = self.new_host(&host[..1]);
        let old = std::mem::replace(host, new);
        let known = self.servers.iter_mut().chain(&mut self.clients).chain(&mut self.remote_servers);
        known.filter(|known| **known == old).for_each(|known| known.clone_from(host));
        format!("move {old} {host}")
    }
}

fn each(verb: &str, hosts: &[String]) -> Procedure {
    hosts.iter().map(|host| format!("{verb} {host}")).collect()
}

fn form(operator: &mut Operator) -> String {
    let servers = operator.weighted(&SERVER_COUNTS);
    operator.servers = operator.new_hosts("s", servers);
    let clients = operator.weighted(&[(1, 2), (2, 1)]);
    operator.clients = operator.new_hosts("c", clients);
    let remote_servers = operator.weighted(&[(0, 16), (1, 3), (3, 1)]);
    operator.remote_servers = operator.new_hosts("t", remote_servers);
    let remote_clients = operator.new_hosts("d", remote_servers.min(1));
    let mut words = [&operator.servers[..], &operator.clients, &operator.remote_servers, &remote_clients].concat();
    let options = OPTIONS.iter().filter(|(_, probability)| operator.rng.random_bool(*probability));
    words.extend(options.map(|(option, _)| option.to_string()));
    format!("form {}", words.join(" "))
}

/// Draws further options of `form`. They have a generator of their own, so that a seed keeps its steps.
fn surroundings(seed: u64) -> Vec<String> {
    let mut rng = SmallRng::seed_from_u64(!seed);
    let options = SURROUNDINGS.iter().filter(|(_, probability)| rng.random_bool(*probability));
    let mut words: Vec<_> = options.map(|(option, _)| option.to_string()).collect();
    if rng.random_bool(0.5) {
        for (option, sizes) in SIZES {
            let list = [(); SIZES_PER_LIST].map(|()| sizes.choose(&mut rng).expect("sizes").to_string());
            words.push(format!("{option}={}", list.join(",")));
        }
    }
    words
}

fn single_steps(operator: &mut Operator) -> Procedure {
    let count = operator.rng.random_range(3..12);
    let step = |_| {
        let mut host = operator.agent();
        match operator.rng.random_range(0..16) {
            0..4 => operator.halt(&[host]),
            4..8 => format!("start {host}"),
            8..11 => operator.change(&mut host),
            11 => format!("image {host}"),
            12 => format!("join {host} {}", operator.agent()),
            13 => "heal".to_owned(),
            _ => fault(operator),
        }
    };
    (0..count).map(step).collect()
}

fn fault(operator: &mut Operator) -> String {
    let host = operator.agent();
    let server = operator.server();
    match operator.rng.random_range(0..15) {
        0 => format!("silence {host}"),
        1 => format!("freeze {host}"),
        2 => format!("cut {host} {server}"),
        3 => format!("split {host} {server}"),
        4 => format!("lose {host} {}", operator.rng.random_range(1..30)),
        5 => format!("delay {host} {}", operator.rng.random_range(1..300)),
        6 => format!("reset {host} {server}"),
        7 => format!("slow-disk {server} {}", operator.rng.random_range(20..1_500)),
        8 => format!("hang-disk {server}"),
        9 => format!("break-disk {server}"),
        10 => format!("fill-disk {host}"),
        11 => format!("skew {host} {}", operator.rng.random_range(-600..600)),
        12 => format!("reject-in {host} {}", operator.one_of(&["", "tcp-reset"])),
        13 => format!("reject-out {host} {}", operator.one_of(&["", "tcp-reset"])),
        _ => format!("transfer {server}"),
    }
}

fn faults(operator: &mut Operator) -> Procedure {
    let mut steps = Vec::new();
    for _ in 0..operator.rng.random_range(2..6) {
        steps.push(fault(operator));
        let count = operator.rng.random_range(1..=operator.servers.len());
        let servers = operator.shuffled_servers()[..count].join(" ");
        match operator.rng.random_range(0..4) {
            0 => steps.push("heal".to_owned()),
            1 => steps.extend([format!("power-cut {servers}"), format!("start {servers}")]),
            _ => {}
        }
    }
    steps
}

/// All servers go down, perhaps one of them early, and one returns changed.
fn outage(operator: &mut Operator) -> Procedure {
    // The first server is the one that may have `bootstrap`, and proposes the cluster if the IDs are fixed.
    let mut servers =
        if operator.rng.random_bool(0.6) { operator.servers.clone() } else { operator.shuffled_servers() };
    let mut steps = vec![format!("image {}", servers[0])];
    if operator.rng.random_bool(0.5) {
        steps.push(operator.halt(&servers[servers.len() - 1..]));
    }
    steps.push(operator.halt(&servers));
    steps.push(operator.change(&mut servers[0]));
    // The server that knows least is the most dangerous one to return first.
    if operator.rng.random_bool(0.3) {
        servers.shuffle(&mut operator.rng);
    }
    [steps, each("start", &servers)].concat()
}

fn change_one_agent(operator: &mut Operator) -> Procedure {
    let mut host = operator.agent();
    let before = [format!("image {host}"), operator.halt(std::slice::from_ref(&host)), operator.change(&mut host)];
    [&before[..], &[format!("start {host}")]].concat()
}

/// Restarts each server when the one before has the data, as a rolling update does. Their disks may not be durable.
fn restart_in_turn(operator: &mut Operator) -> Procedure {
    let wipes = operator.rng.random_bool(0.5);
    let mut steps = Vec::new();
    for server in operator.shuffled_servers() {
        steps.push(operator.halt(std::slice::from_ref(&server)));
        steps.extend(wipes.then(|| format!("wipe {server}")));
        steps.extend([format!("start {server}"), format!("catch-up {server}")]);
    }
    steps
}

fn shut_down_in_turn(operator: &mut Operator) -> Procedure {
    let halt = operator.one_of(&HALTS);
    [each(halt, &operator.shuffled_servers()), each("start", &operator.shuffled_servers())].concat()
}

fn replace_a_server(operator: &mut Operator) -> Procedure {
    let at = operator.rng.random_range(0..operator.servers.len());
    let new = operator.new_host("s");
    let old = std::mem::replace(&mut operator.servers[at], new.clone());
    vec![format!("add {new}"), format!("catch-up {new}"), format!("{} {old}", operator.one_of(&["leave", "retire"]))]
}

fn restore_on_new_servers(operator: &mut Operator) -> Procedure {
    let mut steps = vec![format!("save {}", operator.server())];
    steps.push(format!("{} {}", operator.one_of(&LOSSES), operator.servers.join(" ")));
    let old = operator.servers.join(" ");
    if operator.rng.random_bool(0.6) {
        operator.servers = operator.new_hosts("s", operator.servers.len());
    }
    steps.push(format!("restore {}", operator.servers.join(" ")));
    steps.push(format!("join {} {}", operator.server(), operator.client()));
    if operator.rng.random_bool(0.3) {
        steps.extend(["await".to_owned(), format!("start {old}"), "wait 15".to_owned()]);
    }
    steps
}

/// Empty servers take the place of the lost ones, in any number, on some of their hosts or on new ones.
fn reinstall(operator: &mut Operator) -> Procedure {
    let loss = format!("{} {}", operator.one_of(&LOSSES), operator.servers.join(" "));
    let count = operator.weighted(&SERVER_COUNTS);
    let reuses_hosts = !loss.starts_with("silence") && operator.rng.random_bool(0.4);
    operator.servers.truncate(if reuses_hosts { count } else { 0 });
    let new = operator.new_hosts("s", count - operator.servers.len());
    operator.servers.extend(new);
    vec![loss, format!("rebuild {}", operator.servers.join(" "))]
}

fn recover_quorum(operator: &mut Operator) -> Procedure {
    let mut servers = operator.shuffled_servers();
    let lost = servers.split_off((servers.len() / 2).max(1));
    if lost.is_empty() {
        return outage(operator);
    }
    let new = operator.new_hosts("s", lost.len());
    operator.servers = [&servers[..], &new].concat();
    let mut steps = vec![format!("{} {}", operator.one_of(&LOSSES), lost.join(" "))];
    steps.extend(["stop", "peers", "start"].map(|verb| format!("{verb} {}", servers.join(" "))));
    if operator.rng.random_bool(0.4) {
        steps.extend(["wait 10".to_owned(), format!("split {}", servers.join(" "))]);
        steps.extend([format!("start {}", lost.join(" ")), "wait 20".to_owned()]);
    }
    steps.push(format!("add {}", new.join(" ")));
    steps
}

fn rebuild_secondary(operator: &mut Operator) -> Procedure {
    if operator.remote_servers.is_empty() {
        return single_steps(operator);
    }
    let loss = format!("{} {}", operator.one_of(&LOSSES), operator.remote_servers.join(" "));
    operator.remote_servers = operator.new_hosts("t", operator.remote_servers.len());
    vec![loss, format!("rebuild {}", operator.remote_servers.join(" "))]
}

fn staging_from_images(operator: &mut Operator) -> Procedure {
    let copies = operator.new_hosts("x", operator.servers.len());
    let mut steps = vec![format!("image {}", operator.servers.join(" "))];
    steps.extend(operator.servers.iter().zip(&copies).map(|(server, copy)| format!("copy {server} {copy}")));
    steps.extend(["peers", "start"].map(|verb| format!("{verb} {}", copies.join(" "))));
    [steps, shut_down_in_turn(operator)].concat()
}

fn copy_a_server(operator: &mut Operator) -> Procedure {
    let server = operator.server();
    let copy = operator.new_host("x");
    vec![format!("image {server}"), format!("copy {server} {copy}"), format!("start {copy}"), "wait 5".to_owned()]
}

fn clone_a_client(operator: &mut Operator) -> Procedure {
    let clone = operator.new_host("x");
    let same = operator.one_of(&["same-name", "same-id"]);
    vec![format!("clone {} {clone} {same}", operator.client()), "wait 3".to_owned(), operator.halt(&[clone])]
}

/// Somebody runs `-dev` with the address of an agent, before or during an outage.
fn laptop(operator: &mut Operator) -> Procedure {
    let laptop = operator.new_host("x");
    let servers = operator.shuffled_servers();
    let mut steps = vec![operator.halt(&servers), format!("start {}", servers.join(" "))];
    let target = if operator.rng.random_bool(0.7) { operator.client() } else { operator.server() };
    steps.insert(operator.rng.random_range(0..2), format!("dev {laptop} {target}"));
    steps.extend(["wait 12".to_owned(), operator.halt(&[laptop])]);
    steps
}

#[test]
fn the_draws_have_every_verb_and_no_other() {
    let steps = crate::DRAWS.iter().flat_map(|(_, draw)| (0..1_000).flat_map(|seed| draw(seed).0));
    let drawn: std::collections::BTreeSet<String> = steps.map(|step| step.verb).collect();
    assert_eq!(drawn, crate::perform::VERBS.iter().map(|(verb, _)| verb.to_string()).collect());
}
