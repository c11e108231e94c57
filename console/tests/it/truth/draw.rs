//! Draws a scenario from a seed. Pure.
//!
//! Each episode of the history has objects of its own, so the episodes can come in any order.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::scenario::Status::{Critical, Passing, Warning};
use super::scenario::{
    AUTHORS, CLIENTS, Check, FULL_FOLDER, HIDDEN, Instance, Node, Object, Reader, STEADY_CLIENT, Scenario, Status, Step,
};

/// The services that the history changes.
pub(super) const EVENTFUL: [&str; 6] = ["checkout", "twins", "ledger", "mailer", "newborn", "roamer"];
/// The other services whose pages are read: with odd names, with many instances, and with a hidden one.
pub(super) const PECULIAR: [&str; 4] = [ODD_SERVICES[3], ODD_SERVICES[7], "search", "spread"];

const ODD_SERVICES: [&str; 10] = [
    "web",
    "web-1",
    "web.1",
    "order history",
    "a=b",
    "!urgent",
    "wow!",
    "支付-größe",
    "a-service-whose-name-is-longer-than-any-column-of-any-screen-blue-of-the-platform-team",
    "a-service-whose-name-is-longer-than-any-column-of-any-screen-green-of-the-platform-team",
];
const ODD_NODES: [&str; 4] = ["rack 7", "节点-1", "db=primary", "ip-10-0-17-101.eu-west-1.compute.internal"];
const ODD_KEYS: [&str; 11] = [
    "name",
    "name ",
    " name",
    "two words",
    "two  words",
    "a=b",
    "!important",
    "配置",
    "app/db/host",
    "app/db/port",
    "secret-password",
];
const ODD_SESSIONS: [&str; 4] = ["leader election", "cron=nightly", "锁", "worker"];
const TAGS: [&str; 6] = ["!canary", "blue", "traefik.enable=true", "urlprefix-/api", "v1.2", "größe"];
const FULL_FOLDER_KEYS: usize = 103;
const SERVICES_PER_NODE: usize = 25;

pub(super) fn draw(seed: u64, services: usize, server_counts: &[usize]) -> Scenario {
    let mut rng = SmallRng::seed_from_u64(seed);
    let count = *server_counts.choose(&mut rng).expect("a count");
    let servers: Vec<String> = (1..=count).map(|number| format!("srv-{number}")).collect();
    let asked = if rng.random_bool(0.5) { STEADY_CLIENT.to_owned() } else { servers[0].clone() };
    let screen = *['1', '2', '4', '5'].choose(&mut rng).expect("a screen");
    let mut draft = Draft { rng, nodes: Vec::new(), instances: Vec::new(), checks: Vec::new(), later: Vec::new() };
    draft.catalog(services);
    draft.keys_and_access();
    let mut episodes = vec![
        draft.flap("checkout", STEADY_CLIENT),
        draft.flap(&format!("{HIDDEN}-signer"), ODD_NODES[0]),
        draft.twins(),
        draft.outage(),
        draft.silent_failure(),
        draft.rollback(),
        draft.busy_writer(),
        draft.departures(),
        draft.disconnection(),
    ];
    episodes.shuffle(&mut draft.rng);
    episodes.push(draft.finale(&servers[0]));
    let Draft { nodes, instances, checks, later, .. } = draft;
    let setup = [vec![Step::Register { nodes, instances, checks }], later].concat();
    Scenario { servers, asked, screen, setup, history: episodes.concat() }
}

/// The setup, as far as it is drawn.
struct Draft {
    rng: SmallRng,
    nodes: Vec<Node>,
    instances: Vec<Instance>,
    checks: Vec<Check>,
    /// The steps that follow the registrations.
    later: Vec<Step>,
}

impl Draft {
    fn catalog(&mut self, services: usize) {
        let plain = (0..services.div_ceil(SERVICES_PER_NODE)).map(|number| format!("ext-{number}"));
        let hosts: Vec<String> = ODD_NODES.map(str::to_owned).into_iter().chain(plain).collect();
        for host in &hosts {
            self.node(host);
            if self.rng.random_bool(0.3) {
                self.check(host, "disk", "", Passing);
            }
        }
        let plain = (ODD_SERVICES.len()..services).map(|number| format!("svc-{number}"));
        for service in ODD_SERVICES.map(str::to_owned).into_iter().chain(plain) {
            let has_checks = self.rng.random_bool(0.3);
            let count = if self.rng.random_bool(0.15) { 3 } else { 1 };
            let tags = self.tags();
            for _ in 0..count {
                let host = hosts.choose(&mut self.rng).expect("a host");
                let instance = Instance { tags: tags.clone(), ..self.instance(&service, host) };
                if has_checks {
                    let status = [Critical, Warning].get(self.rng.random_range(0..services / 4)).unwrap_or(&Passing);
                    self.check(host, &format!("{}:up", instance.id), &instance.id, *status);
                }
                self.instances.push(instance);
            }
        }
        self.node("full-disk");
        self.check("full-disk", "disk", "", Critical);
        self.unchecked("warehouse", "full-disk");
        let hidden_node = format!("{HIDDEN}-host");
        self.node(&hidden_node);
        self.unchecked("spread", &hidden_node);
        self.unchecked("spread", &hosts[0]);
    }

    fn keys_and_access(&mut self) {
        let keys = (0..FULL_FOLDER_KEYS).map(|number| format!("{FULL_FOLDER}{number}")).collect();
        self.later.push(Step::Write { keys, author: AUTHORS[0], value: "" });
        self.later.push(write(&ODD_KEYS, AUTHORS[0], "1"));
        for (number, session) in ODD_SESSIONS.into_iter().enumerate() {
            let node = *[STEADY_CLIENT, ODD_NODES[0], ODD_NODES[1]].choose(&mut self.rng).expect("a node");
            let keys = (0..number % 3).map(|lock| format!("locks/{number}-{lock}")).collect();
            self.later.push(Step::Lock { session: session.to_owned(), node: node.to_owned(), keys });
        }
        let objects = [
            (Object::Token, "CI = 构建"),
            (Object::Policy, "team_a"),
            (Object::Role, "ops"),
            (Object::Query, "nearest"),
        ];
        self.later.extend(objects.map(|(object, name)| Step::Create(object, name.to_owned())));
    }

    /// A check fails and recovers in turns, each time with the same output.
    fn flap(&mut self, service: &str, node: &str) -> Vec<Step> {
        let check = self.checked(service, node);
        let failure = if self.rng.random_bool(0.7) { Critical } else { Warning };
        let turns = [failure, Passing].into_iter().cycle().take(self.rng.random_range(3..=4));
        turns.flat_map(|status| [report(&[&check], status), self.pause()]).collect()
    }

    /// Two instances on one host fail together, and recover together.
    fn twins(&mut self) -> Vec<Step> {
        let checks = [(); 2].map(|()| self.checked("twins", STEADY_CLIENT));
        [Critical, Passing].into_iter().flat_map(|status| [report(&checks.each_ref(), status), self.pause()]).collect()
    }

    /// All instances of a service fail for good.
    fn outage(&mut self) -> Vec<Step> {
        let checks = ODD_NODES.map(|node| self.checked("search", node));
        vec![report(&checks.each_ref(), Critical), self.pause()]
    }

    fn silent_failure(&mut self) -> Vec<Step> {
        let check = self.checked("cron", STEADY_CLIENT);
        vec![Step::Report(vec![Check { status: Critical, note: "", ..check }]), self.pause()]
    }

    /// One author breaks a key, and another puts the old value back.
    fn rollback(&mut self) -> Vec<Step> {
        let key = ["config/rate-limit"];
        self.later.push(write(&key, AUTHORS[1], "100"));
        vec![write(&key, AUTHORS[0], "0"), self.pause(), write(&key, AUTHORS[1], "100"), self.pause()]
    }

    /// One author writes one key again and again, and then many at once.
    fn busy_writer(&mut self) -> Vec<Step> {
        let beat = |value| [write(&["config/heartbeat"], AUTHORS[0], value), Step::Pause { seconds: 1 }];
        let keys = ('a'..='z').take(self.rng.random_range(7..12)).map(|letter| format!("import/{letter}")).collect();
        let import = Step::Write { keys, author: AUTHORS[0], value: "1" };
        ["1", "2", "3"].into_iter().flat_map(beat).chain([self.pause(), import, self.pause()]).collect()
    }

    /// One client leaves, another crashes, and both return.
    fn departures(&mut self) -> Vec<Step> {
        let mut clients = [CLIENTS[1], CLIENTS[2]];
        clients.shuffle(&mut self.rng);
        clients.iter().for_each(|client| self.unchecked("roamer", client));
        let [leaver, crasher] = clients;
        let away = [Step::Leave(leaver), Step::Crash(crasher), self.pause(), Step::Look(Reader::Limited)];
        away.into_iter().chain([Step::Return(leaver), Step::Return(crasher), self.pause()]).collect()
    }

    /// While the console is cut off, one check fails for good, one fails and recovers, and a key is written.
    fn disconnection(&mut self) -> Vec<Step> {
        let lasting = self.checked("ledger", STEADY_CLIENT);
        let brief = self.checked("mailer", ODD_NODES[1]);
        let mut steps = vec![Step::Disconnect];
        let meanwhile = [
            report(&[&lasting], Critical),
            report(&[&brief], Critical),
            write(&["config/unseen"], AUTHORS[0], "1"),
            report(&[&brief], Passing),
        ];
        steps.extend(meanwhile.into_iter().flat_map(|step| [self.pause(), step]));
        steps.extend([Step::Pause { seconds: self.rng.random_range(10..25) }, Step::Reconnect, self.pause()]);
        steps
    }

    /// The faults that must be young at the last look.
    fn finale(&mut self, wrong_agent: &str) -> Vec<Step> {
        let retired = self.instance("retired", STEADY_CLIENT);
        self.instances.push(retired.clone());
        let instance = self.instance("newborn", STEADY_CLIENT);
        let check = check(STEADY_CLIENT, &format!("{}:up", instance.id), &instance.id, Critical);
        vec![
            Step::Misdirect { agent: wrong_agent.to_owned(), instance: retired },
            Step::Register { nodes: Vec::new(), instances: vec![instance], checks: vec![Check { note: "", ..check }] },
            Step::Pause { seconds: 8 },
            Step::Look(Reader::Full),
        ]
    }

    fn node(&mut self, name: &str) {
        let mut meta = pair("rack", &format!("r{}", self.rng.random_range(1..4)));
        if self.rng.random_bool(0.7) {
            meta.extend(pair("external-node", "true"));
        }
        // Zones that differ only in case are two groups, and some nodes have none.
        meta.extend(["a", "b", "B"].get(self.nodes.len() % 4).map(|zone| pair("zone", zone)).unwrap_or_default());
        let address = self.address(self.nodes.len());
        self.nodes.push(Node { name: name.to_owned(), address, meta });
    }

    fn instance(&mut self, service: &str, node: &str) -> Instance {
        let number = self.instances.len();
        // The doctor tries the ports of the instances on its own host, so these have the host's address and a closed port.
        let is_remote = !CLIENTS.contains(&node);
        let address = if is_remote && self.rng.random_bool(0.5) { self.address(1_000 + number) } else { String::new() };
        let meta = if self.rng.random_bool(0.3) { pair("version", "2.4.1") } else { BTreeMap::new() };
        let id = format!("{}-{number}", service.chars().take(12).collect::<String>());
        let port = if is_remote { self.rng.random_range(1_024..30_000) } else { 1 };
        Instance { node: node.to_owned(), id, service: service.to_owned(), address, port, tags: Vec::new(), meta }
    }

    fn unchecked(&mut self, service: &str, node: &str) {
        let instance = self.instance(service, node);
        self.instances.push(instance);
    }

    /// Adds an instance that passes after its first result, and returns its check.
    fn checked(&mut self, service: &str, node: &str) -> Check {
        let instance = self.instance(service, node);
        let check = check(node, &format!("{}:up", instance.id), &instance.id, Passing);
        self.instances.push(instance);
        self.checks.push(Check { status: Critical, note: "", ..check.clone() });
        self.later.push(report(&[&check], Passing));
        check
    }

    fn check(&mut self, node: &str, id: &str, instance: &str, status: Status) {
        self.checks.push(check(node, id, instance, status));
    }

    /// The addresses are only data: nothing connects to a node without an agent, or to its instances.
    fn address(&mut self, number: usize) -> String {
        if self.rng.random_bool(0.3) {
            format!("2001:db8::{:x}", number + 1)
        } else {
            format!("127.9.{}.{}", number / 250, number % 250 + 1)
        }
    }

    fn tags(&mut self) -> Vec<String> {
        let count = self.rng.random_range(0..=2);
        let mut tags: Vec<String> = TAGS.sample(&mut self.rng, count).map(|tag| (*tag).to_owned()).collect();
        tags.sort();
        tags
    }

    fn pause(&mut self) -> Step {
        Step::Pause { seconds: self.rng.random_range(3..8) }
    }
}

fn check(node: &str, id: &str, instance: &str, status: Status) -> Check {
    Check { node: node.to_owned(), id: id.to_owned(), instance: instance.to_owned(), status, note: note(status) }
}

fn report(checks: &[&Check], status: Status) -> Step {
    Step::Report(checks.iter().map(|check| Check { status, note: note(status), ..(*check).clone() }).collect())
}

fn note(status: Status) -> &'static str {
    match status {
        Critical => "no backend",
        Warning => "slow answers",
        Passing => "all is well",
    }
}

fn write(keys: &[&str], author: &'static str, value: &'static str) -> Step {
    Step::Write { keys: keys.iter().map(|key| (*key).to_owned()).collect(), author, value }
}

fn pair(key: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(key.to_owned(), value.to_owned())])
}
