//! Draws clusters, names and terminal widths from 60 columns: no screen is greener for a worse cluster, and no two rows
//! look alike. A failure names its seed.

use std::collections::{BTreeMap, BTreeSet};

use console_fixture::{IDS, Scenario, check, entry, instances, member, progress, raft_state, running, serf};
use console_ui::messages::StreamFrame;
use console_ui::messages::connection::{AgentKind, ConnectionState};
use console_ui::messages::polled::Polled;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use shared_api::conditions::{Condition, Conditions, Kind};
use shared_events::{Body, MemberEvent, MemberState, MemberStatus, RaftEvent, RaftState, Role};

const SEEDS: u64 = 40;
const SERVERS: usize = 3;
/// Each `#` stands for a drawn digit, of which there are few, so that names resemble each other.
const HOSTS: [&str; 8] = [
    "ip-10-0-1#-10#.eu-west-1.compute.internal",
    "ip-172-31-#-2#.ec2.internal",
    "gke-shop-prod-default-pool-5f7c9d2a-x#k#",
    "nomad-client-i-0f3a#c27d41be#a65",
    "rack#-consul-production-frankfurt-node#",
    "consulproductionserverfrankfurt0##",
    "host.zone#.production.region#.example.com",
    "n##",
];
const SERVICES: [&str; 3] = [
    "checkout-production-postgres-replica-eu-west-1-shard-##",
    "team#-payments-gateway-internal-grpc-v#-canary",
    "s##",
];
const KEYS: [&str; 2] = [
    "com.example.shop.production.eu-west-1.payments.database.primary.connection.pool#.size#",
    "tenant#.production.eu-west-1.payments.database.primary#.connection.pool.maximum.size",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The check of the service at this position, on every client.
    Check(usize, &'static str),
    Member(usize, MemberStatus),
    Condition(Kind),
}

struct Cluster {
    /// The servers come first. The first one leads, and is the agent in use.
    nodes: Vec<String>,
    services: Vec<String>,
    keys: Vec<String>,
    /// Each fault adds to those before it.
    faults: Vec<Fault>,
    size: (u16, u16),
}

fn names(rng: &mut SmallRng, patterns: &[&str], count: usize) -> Vec<String> {
    let patterns: Vec<&str> = (0..2).filter_map(|_| patterns.choose(rng).copied()).collect();
    let mut names = Vec::new();
    while names.len() < count {
        let pattern = patterns[rng.random_range(0..patterns.len())];
        let name: String = pattern.chars().map(|c| if c == '#' { rng.random_range('1'..='3') } else { c }).collect();
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

impl Cluster {
    fn draw(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut faults = vec![
            Fault::Check(0, "critical"),
            Fault::Check(1, "critical"),
            Fault::Check(2, "warning"),
            Fault::Member(1, MemberStatus::Failed),
            Fault::Member(2, MemberStatus::Failed),
            Fault::Member(3, MemberStatus::Failed),
            Fault::Member(4, MemberStatus::Suspect),
            Fault::Condition(*[Kind::DiskFull, Kind::ClockSkew].choose(rng).expect("a kind")),
        ];
        faults.shuffle(rng);
        let count = rng.random_range(5..=8);
        let width = *[60, 80, rng.random_range(60..100), rng.random_range(100..180)].choose(rng).expect("a width");
        let size = (width, rng.random_range(24..45));
        Self {
            nodes: names(rng, &HOSTS, count),
            services: names(rng, &SERVICES, 4),
            keys: names(rng, &KEYS, 6),
            faults,
            size,
        }
    }

    fn member(&self, at: usize, status: MemberStatus) -> MemberState {
        member(&self.nodes[at], &format!("172.20.20.1{at}"), IDS.get(at).unwrap_or(&""), status)
    }

    fn raft(&self, confirmed: bool) -> Body {
        let mut state = RaftState { confirmed, ..raft_state(SERVERS, Role::Leader, 41, Some(0), Some(-60_000)) };
        state.peers.iter_mut().zip(&self.nodes).for_each(|(peer, node)| peer.node.clone_from(node));
        Body::Raft(RaftEvent::State(state))
    }

    /// The console after the first `count` faults.
    fn play(&self, count: usize) -> Scenario {
        let faults = &self.faults[..count];
        let here = &self.nodes[0];
        let mut scenario = Scenario::new(&["172.20.20.10:8500"]);
        scenario.link(0, ConnectionState::Live { kind: AgentKind::Quorate });
        scenario.frame(0, StreamFrame::SnapshotBegin);
        running(&mut scenario, 10, here, IDS[0], "172.20.20.10");
        for at in 0..self.nodes.len() {
            scenario.event(10, here, Body::Member(MemberEvent::Present(self.member(at, MemberStatus::Alive).into())));
        }
        scenario.event(10, here, self.raft(true));
        (0..SERVERS).for_each(|at| scenario.event(10, here, progress(at, 0, 18_204, 10)));
        scenario.frame(12, StreamFrame::SnapshotEnd);
        self.play_catalog(&mut scenario, faults);
        for fault in faults {
            match *fault {
                Fault::Check(..) => {}
                Fault::Member(at, status) => {
                    let event =
                        if status == MemberStatus::Failed { MemberEvent::Failed } else { MemberEvent::Suspected };
                    scenario.event(2_000, here, Body::Member(event(self.member(at, status).into())));
                }
                Fault::Condition(kind) => {
                    let condition =
                        Condition { node: here.clone(), kind, severity: kind.severity(), ..Condition::default() };
                    let all =
                        Conditions { collector: here.clone(), conditions: vec![condition], ..Conditions::default() };
                    scenario.polled(2_000, Polled::Conditions(all));
                }
            }
        }
        if [1, 2].iter().all(|at| faults.contains(&Fault::Member(*at, MemberStatus::Failed))) {
            scenario.stopped(2_500, &[1, 2]);
            scenario.event(2_500, here, self.raft(false));
        }
        scenario.tick(3_000);
        scenario
    }

    fn play_catalog(&self, scenario: &mut Scenario, faults: &[Fault]) {
        let check_of = |service: usize, node: &str| {
            let status = faults.iter().find_map(|fault| match fault {
                Fault::Check(at, status) if *at == service => Some(*status),
                _ => None,
            });
            let name = &self.services[service];
            check(node, name, name, status.unwrap_or("passing"), "the upstream has not answered within ten seconds")
        };
        let mut checks: Vec<_> = self.nodes.iter().map(|node| serf(node)).collect();
        let names: BTreeMap<_, _> = self.services.iter().map(|name| (name.clone(), Vec::new())).collect();
        scenario.polled(100, Polled::Services(names));
        for (at, service) in self.services.iter().enumerate() {
            let clients = || self.nodes[SERVERS..].iter();
            checks.extend(clients().map(|node| check_of(at, node)));
            let entries = clients().map(|node| entry(node, "10.0.0.1", service, 80, &[], &[check_of(at, node)]));
            scenario.polled(100, instances(service, entries.collect()));
        }
        scenario.polled(100, Polled::Checks(checks));
    }

    fn screen(&self, scenario: &Scenario, keys: &str) -> String {
        let (width, height) = self.size;
        let mut scenario = scenario.clone();
        scenario.screen(width, height);
        scenario.press(keys);
        if keys == "8" {
            scenario.screen(width, height);
            scenario.polled(3_000, Polled::Keys { folder: String::new(), names: self.keys.clone() });
        }
        scenario.screen(width, height)
    }
}

/// The rows of each pane that have a text, without the pointer.
fn panes(screen: &str) -> Vec<Vec<String>> {
    let mut panes: BTreeMap<(usize, usize), Vec<String>> = BTreeMap::new();
    let mut band = 0;
    for line in screen.lines() {
        band += usize::from(!line.starts_with('│'));
        for (column, row) in line.split('│').enumerate().skip(1) {
            let row = row.trim_start_matches([' ', '▸']).trim_end();
            if !row.is_empty() {
                panes.entry((band, column)).or_default().push(row.to_owned());
            }
        }
    }
    panes.into_values().collect()
}

/// The rank of the worst mark in a text.
fn alarm(text: &str) -> usize {
    ["◐▲", "✖"].iter().rposition(|marks| text.contains(|c| marks.contains(c))).map_or(0, |at| at + 1)
}

fn green_rows(screen: &str) -> usize {
    panes(screen).first().map_or(0, |rows| rows.iter().filter(|row| row.starts_with(['●', '★'])).count())
}

#[test]
fn no_screen_is_greener_for_a_worse_cluster() {
    for seed in 0..SEEDS {
        let cluster = Cluster::draw(seed);
        let mut before = BTreeMap::new();
        for count in 0..=cluster.faults.len() {
            let scenario = cluster.play(count);
            let faults = &cluster.faults[..count];
            for keys in ["1", "2", "3", "4"] {
                let screen = cluster.screen(&scenario, keys);
                let case = format!("seed {seed}, {faults:?}:\n{screen}");
                let line = screen.lines().nth(2).expect("the verdict");
                let failures: Vec<&str> = line.split('✖').filter_map(|count| count.split_whitespace().nth(1)).collect();
                let has = |word: &str| failures.iter().any(|failure| failure.starts_with(word));
                let has_failed_member = faults.iter().any(|it| matches!(it, Fault::Member(_, MemberStatus::Failed)));
                assert_eq!(has("member"), has_failed_member, "{case}");
                assert_eq!(has("check"), faults.iter().any(|it| matches!(it, Fault::Check(_, "critical"))), "{case}");
                assert_eq!(alarm(line) > 0, count > 0, "{case}");
                // The first pane of the Overview is another one while Raft has a problem.
                let green = if keys == "1" { 0 } else { green_rows(&screen) };
                if let Some((alarm_before, green_before)) = before.insert(keys, (alarm(line), green)) {
                    assert!(alarm(line) >= alarm_before && green <= green_before, "{case}");
                }
            }
        }
    }
}

#[test]
fn no_two_rows_look_alike() {
    for seed in 0..SEEDS {
        let cluster = Cluster::draw(seed);
        let scenario = cluster.play(seed as usize % cluster.faults.len());
        for keys in ["1", "1 z", "2", "3", "4", "4 tab", "4 tab tab", "4 tab tab z", "5", "6", "8"] {
            let screen = cluster.screen(&scenario, keys);
            // These screens begin with a list of names, which must differ without the help of other columns.
            let lists_names = ["2", "3", "4", "8"].contains(&keys);
            for (at, rows) in panes(&screen).iter().enumerate() {
                let mut seen = BTreeSet::new();
                for row in rows {
                    let name = row.split(' ').find(|word| word.chars().count() > 1).unwrap_or(row);
                    let look = if lists_names && at == 0 { name } else { row };
                    assert!(seen.insert(look), "seed {seed}: {look:?} twice:\n{screen}");
                }
            }
        }
    }
}
