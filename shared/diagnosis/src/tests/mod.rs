//! Each test plants one fault in a healthy cluster.

mod conditions;
mod faults;
mod general;
mod losses;
mod manual;
mod recent_past;

use std::collections::BTreeMap;

use shared_api::changes::{Change, RecentChanges};
use shared_api::login::BindingRule;
use shared_api::self_test::{Path, Probe};
use shared_cluster::datacenter::{Acls, Datacenter};
use shared_cluster::election::{ElectionLog, Outcome, TRANSFER};
use shared_cluster::quorum::Verdict;
use shared_cluster::raft::{Leader, LeaderInfo, ObservedRaft, Peer, Report};
use shared_cluster::registration::Unregistered;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_events::{CertificateExpiry, Level, MemberState, MemberStatus, Pool, Protection, StateDifference};
use shared_lists::health::Health;

use super::Severity::{Advice, Critical, Warning};
use super::*;
use crate::attention::concerns;

const MINUTE_US: i64 = 60_000_000;
const DAY_US: i64 = 24 * 60 * MINUTE_US;
const NOW: WallTime = WallTime::from_micros(100 * DAY_US);

fn at(offset_us: i64) -> WallTime {
    WallTime::from_micros(NOW.micros() + offset_us)
}

/// srv-1 leads srv-2 and srv-3, and web-1 is a client. Lists have them in this order.
struct Cluster {
    raft: ObservedRaft,
    servers: Vec<ServerRow>,
    elections: ElectionLog,
    members: Vec<MemberState>,
    checks: Vec<CheckReport<'static>>,
    unregistered: Unregistered,
    culprit: Option<Culprit>,
    survey: Survey,
}

fn member(name: &str, host: usize) -> MemberState {
    let role = if name.starts_with("srv") { "consul" } else { "node" };
    let id = format!("id-{name}");
    let tags = [("role", role), ("id", &id), ("build", "1.19.2:ab"), ("port", "8300"), ("vsn", "2"), ("acls", "0")];
    MemberState {
        pool: Pool::Lan,
        name: name.into(),
        address: format!("10.0.0.{host}"),
        port: 8301,
        status: MemberStatus::Alive,
        incarnation: 1,
        protocol: 2,
        versions: [1, 5, 2, 2, 5, 4],
        tags: tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
    }
}

fn server(state: &MemberState) -> ServerRow {
    ServerRow {
        id: state.tags["id"].clone(),
        node: state.name.clone(),
        address: format!("{}:8300", state.address),
        role: if state.name == "srv-1" { ServerRole::Leader } else { ServerRole::Follower },
        in_raft: true,
        vote: Some(true),
        up: Some(true),
        status: Some(MemberStatus::Alive),
        ..ServerRow::default()
    }
}

fn recent(changes: impl IntoIterator<Item = Change>) -> Option<RecentChanges> {
    Some(RecentChanges { changes: changes.into_iter().collect(), ..RecentChanges::default() })
}

fn healthy() -> Cluster {
    let members: Vec<MemberState> =
        ["srv-1", "srv-2", "srv-3", "web-1"].iter().zip(1..).map(|(name, host)| member(name, host)).collect();
    let servers: Vec<ServerRow> = members[..3].iter().map(server).collect();
    let peer = |row: &ServerRow| Peer {
        id: row.id.clone(),
        node: row.node.clone(),
        address: row.address.clone(),
        voter: row.vote,
    };
    let leader = LeaderInfo { id: Some("id-srv-1".into()), node: Some("srv-1".into()), ..LeaderInfo::default() };
    let agent = |state: &MemberState| AgentFacts {
        node: state.name.clone(),
        id: state.tags["id"].clone(),
        address: state.address.clone(),
        is_server: Some(state.name.starts_with("srv")),
        raft: RaftView { leader: Some(Ok("10.0.0.1:8300".into())), peers: Some(3) },
        gossip: GossipView {
            members: Some(members.iter().map(|it| (it.name.clone(), it.status)).collect()),
            health_score: Some(0),
            ..GossipView::default()
        },
        registrations: Some(Registrations::default()),
        protection: Some(Protection { access_control: true, gossip_key: true, tls: true }),
        tokenless: Some(Tokenless::default()),
        process: Process {
            clock_offset_ms: Some(60_000),
            sync_ms: Some(4.0),
            descriptors: Some((40, 1_024)),
            disk: Some(Disk { path: "/".into(), used_percent: 95.0, free_bytes: 100 << 30 }),
            ..Process::default()
        },
        ..AgentFacts::default()
    };
    let node = |state: &MemberState| CatalogNode {
        has_session: false,
        name: state.name.clone(),
        id: state.tags["id"].clone(),
        zone: String::new(),
        is_external: false,
        is_of_agent: true,
        serf_health: Some(Health::Passing),
    };
    Cluster {
        raft: ObservedRaft {
            peers: servers.iter().map(peer).collect(),
            peers_known: true,
            leader: Leader::Known(leader),
            ..ObservedRaft::default()
        },
        survey: Survey {
            agents: members.iter().map(agent).collect(),
            catalog: Some(members.iter().map(node).collect()),
            keyring: Some(Keyring { members: 4, installed: vec![4], primary: vec![4] }),
            ..Survey::default()
        },
        servers,
        elections: ElectionLog::default(),
        members,
        checks: Vec::new(),
        unregistered: Unregistered::default(),
        culprit: None,
    }
}

impl Cluster {
    fn facts(&self) -> Facts<'_> {
        Facts {
            now: NOW,
            here: "srv-1",
            verdict: Verdict::of(&self.servers, &self.raft),
            raft: &self.raft,
            servers: &self.servers,
            elections: &self.elections,
            members: self.members.iter().map(|state| MemberReport { state, since: None, note: None }).collect(),
            checks: self.checks.clone(),
            unregistered: &self.unregistered,
            culprit: self.culprit.clone(),
            survey: &self.survey,
        }
    }

    fn agent(&mut self, at: usize) -> &mut AgentFacts {
        &mut self.survey.agents[at]
    }

    /// Adds a line to the log of srv-1.
    fn log_at(&mut self, at: WallTime, level: Level, line: &str) {
        self.agent(0).log.read(&LogEntry { at, level, text: line.to_owned(), times: 1 }, true);
    }

    /// Adds a service with an instance on each of these nodes.
    fn serve(&mut self, service: &str, nodes: &[&str], is_down: bool) {
        let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
        let instances = Instances { nodes, is_down, ..Instances::default() };
        self.survey.services.get_or_insert_default().insert(service.to_owned(), instances);
    }

    fn catalog(&mut self) -> &mut Vec<CatalogNode> {
        self.survey.catalog.as_mut().expect("a catalog")
    }

    fn tag(&mut self, at: usize, key: &str, value: &str) {
        self.members[at].tags.insert(key.into(), value.into());
    }

    fn block_forwarding(&mut self, at: usize) {
        let error = Some("timed out".to_owned());
        self.agent(at).probes.push(Probe {
            path: Path::Rpc,
            node: String::new(),
            address: String::new(),
            error,
            milliseconds: None,
        });
    }

    fn lose_leader(&mut self) {
        self.raft.leader = Leader::None { since: None };
        self.survey.agents.iter_mut().for_each(|agent| agent.raft.leader = Some(Ok(String::new())));
    }

    fn unform(&mut self, expects: &[usize]) {
        self.lose_leader();
        self.raft.peers.clear();
        self.servers.truncate(expects.len());
        for (row, count) in self.servers.iter_mut().zip(expects) {
            (row.in_raft, row.vote, row.expects) = (false, Some(false), Some(*count).filter(|count| *count > 0));
        }
    }

    fn lose(&mut self, at: usize, role: ServerRole, status: Option<MemberStatus>) {
        (self.servers[at].role, self.servers[at].up, self.servers[at].status) = (role, Some(false), status);
    }

    fn elect(&mut self, count: u64, cause: &str) {
        for term in 2..2 + count {
            let election = self.elections.entry(term, "srv-1", at(-MINUTE_US));
            (election.outcome, election.cause) = (Outcome::Won, cause.into());
        }
    }
}

/// Plants a fault, and asserts that the rule has exactly these findings, with these words in subject, evidence or fix.
#[track_caller]
fn check(id: &str, plant: impl FnOnce(&mut Cluster), expected: &[(Severity, &str)]) {
    let mut cluster = healthy();
    plant(&mut cluster);
    assert!(Rule::ALL.iter().any(|rule| rule.id() == id), "{id} is no rule");
    let found: Vec<Finding> = diagnose(&cluster.facts()).into_iter().filter(|finding| finding.id.id() == id).collect();
    found.iter().for_each(|finding| losses::assert_named(&finding.fix));
    let matches = |(it, (severity, words)): (&Finding, &(Severity, &str))| {
        it.severity == *severity && format!("{}: {} => {}", it.subject, it.evidence, it.fix).contains(words)
    };
    assert!(found.len() == expected.len() && found.iter().zip(expected).all(matches), "{found:#?}");
}

#[test]
fn a_healthy_cluster_has_no_finding() {
    assert_eq!(diagnose(&healthy().facts()), []);
}

#[test]
fn backups_are_judged_by_the_newest_of_all_servers() {
    let hourly = |minutes: u64| {
        Some(Backups { interval_us: Some(3_600_000_000), age_us: Some(minutes * 60_000_000), is_failing: false })
    };
    let off = Some(Backups::default());
    let plant = |all: [Option<Backups>; 3]| {
        move |it: &mut Cluster| {
            it.survey.agents.iter_mut().zip(all).for_each(|(agent, own)| agent.process.backups = own)
        }
    };
    let id = "backup-overdue";
    check(id, plant([hourly(900), hourly(121), None]), &[(Warning, "srv-1: the last good backup is 2h01m old")]);
    check(id, plant([hourly(900), hourly(119), None]), &[]);
    check(id, plant([None, hourly(900), hourly(900)]), &[]);
    check(id, plant([off; 3]), &[]);
    let id = "backup-not-on-all-servers";
    check(id, plant([hourly(1), None, off]), &[(Warning, "srv-3: no backup")]);
    check(id, plant([hourly(1), None, hourly(1)]), &[]);
    check(id, plant([off; 3]), &[]);
    let failing = hourly(1).map(|it| Backups { is_failing: true, ..it });
    check("backup-failing", plant([failing, hourly(1), off]), &[(Warning, "srv-1: its last attempt")]);
}

#[test]
fn lost_audit_events_are_a_warning_while_a_sink_fails() {
    let id = "audit-events-lost";
    check(
        id,
        |it| it.agent(3).process.audit = Audit { dropped: 0, is_failing: true },
        &[(Warning, "web-1: it cannot write")],
    );
    check(
        id,
        |it| it.agent(3).process.audit = Audit { dropped: 7, is_failing: false },
        &[(Advice, "since its start: 7")],
    );
}

#[test]
fn a_cluster_that_has_not_formed_says_what_it_waits_for() {
    let id = "bootstrap-waiting";
    check(id, |it| it.unform(&[3, 3]), &[(Critical, "waiting for 3 servers, 2 are here: srv-1, srv-2")]);
    check(id, |it| it.unform(&[3, 2, 3]), &[(Critical, "differ in bootstrap_expect: srv-1 3, srv-2 2")]);
    check(id, |it| it.unform(&[3, 3, 3]), &[(Critical, "open port 8300")]);
    check(id, |it| it.unform(&[0]), &[(Critical, "no server has bootstrap_expect")]);
    let alone = |it: &mut Cluster| {
        it.unform(&[0]);
        it.members.truncate(1);
    };
    check(id, alone, &[(Critical, "srv-1 has joined no other agent")]);
    let without_token = |it: &mut Cluster| {
        it.unform(&[]);
        it.agent(0).raft.peers = Some(0);
    };
    check(id, without_token, &[(Critical, "no leader has been elected yet")]);
    check("no-leader", |it| it.unform(&[3, 3]), &[]);
}

#[test]
fn a_missing_leader_is_critical() {
    check("no-leader", Cluster::lose_leader, &[(Critical, "enough voters run")]);
    let lose_two = |it: &mut Cluster| {
        it.lose_leader();
        (1..3).for_each(|at| it.lose(at, ServerRole::Down, Some(MemberStatus::Failed)));
    };
    check(
        "no-leader",
        lose_two,
        &[(Critical, "2 of 3 voters are down, and it takes 2 that run; missing: srv-2, srv-3")],
    );
    let at_a_client = |it: &mut Cluster| {
        lose_two(it);
        it.servers[0].up = None;
    };
    let evidence = "2 of 3 voters are down, and it takes 2 that run; missing: srv-2, srv-3";
    check("no-leader", at_a_client, &[(Critical, evidence)]);
}

#[test]
fn agents_that_follow_different_leaders_are_two_clusters() {
    let plant = |it: &mut Cluster| it.agent(2).raft.leader = Some(Ok("10.0.0.3:8300".into()));
    check("two-leaders", plant, &[(Critical, "srv-1 leads srv-1, srv-2, web-1; srv-3 leads srv-3")]);
}

#[test]
fn a_client_without_servers_is_named() {
    let plant = |it: &mut Cluster| it.agent(3).raft.leader = Some(Err("500 No known Consul servers".into()));
    check("no-known-servers", plant, &[(Warning, "web-1: this client reaches no server: 500 No known")]);
}

#[test]
fn an_unreachable_server_comes_with_the_blocked_path() {
    let id = "server-unreachable";
    check(
        id,
        |it| it.lose(2, ServerRole::Down, Some(MemberStatus::Failed)),
        &[(Warning, "srv-3: gossip lists it as failed")],
    );
    let raft_only = |it: &mut Cluster| it.lose(2, ServerRole::CutOff, Some(MemberStatus::Alive));
    check(id, raft_only, &[(Warning, "only its Raft port 10.0.0.3:8300 is blocked")]);
    let moved = |it: &mut Cluster| {
        raft_only(it);
        it.agent(2).address = "10.0.0.33".into();
    };
    check(id, moved, &[(Warning, "it advertises 10.0.0.33, and Raft has it at 10.0.0.3:8300")]);
    check(id, |it| it.lose(2, ServerRole::Silent, None), &[(Warning, "one way only: it hears srv-1")]);
    check(id, |it| it.block_forwarding(1), &[(Warning, "srv-1: one way only: it leads, but requests through srv-2")]);
    let stuck_and_cut_off = |it: &mut Cluster| {
        raft_only(it);
        it.block_forwarding(2);
    };
    check(id, stuck_and_cut_off, &[(Warning, "srv-3: ")]);
    let removed = |expects: usize| {
        move |it: &mut Cluster| {
            it.members[2].status = MemberStatus::Left;
            it.servers.truncate(2);
            it.members[0].tags.insert("expect".into(), format!("{expects}"));
        }
    };
    check(id, removed(3), &[(Warning, "srv-3: it has left, or autopilot has removed it after a failure: 2 of 3")]);
    check(id, removed(3), &[(Warning, "=> start it again")]);
    check(id, removed(2), &[]);
    // Without a token, only `/v1/status` answers.
    check(id, |it| it.agent(2).raft.leader = Some(Ok(String::new())), &[(Warning, "srv-3: it runs and has no leader")]);
    let alone = |it: &mut Cluster| {
        it.lose_leader();
        it.raft.leader = Leader::Unseen { since: None };
    };
    check(id, alone, &[(Critical, "srv-1: it has no leader, and the other servers are out of reach")]);
}

#[test]
fn failure_tolerance_is_lost_with_a_voter_but_not_with_the_sight_of_it() {
    let id = "no-failure-tolerance";
    check(id, |it| it.lose(2, ServerRole::Down, None), &[(Warning, "bring back srv-3")]);
    check(id, |it| it.servers.truncate(2), &[(Warning, "run three or five servers")]);
    check(id, |it| it.servers.truncate(1), &[(Advice, "there is one server")]);
    check(id, |it| it.servers[2].up = None, &[]);
}

#[test]
fn an_even_number_of_voters_is_advice() {
    check(
        "even-voters",
        |it| it.servers.push(server(&member("srv-4", 9))),
        &[(Advice, "4 voters tolerate no more failures than 3")],
    );
}

#[test]
fn a_peer_that_gossip_has_lost_is_dead() {
    let id = "dead-raft-peer";
    check(
        id,
        |it| it.lose(2, ServerRole::Down, Some(MemberStatus::Left)),
        &[(Warning, "consul operator raft remove-peer -id=id-srv-3")],
    );
    check(id, |it| it.lose(2, ServerRole::Silent, None), &[(Warning, "in gossip it is unknown")]);
    check(id, |it| it.lose(2, ServerRole::CutOff, Some(MemberStatus::Failed)), &[]);
}

#[test]
fn an_unhealthy_follower_lags() {
    let plant = |it: &mut Cluster| (it.servers[1].progress.healthy, it.servers[1].behind) = (Some(false), Some(900));
    check("follower-lagging", plant, &[(Warning, "srv-2: unhealthy: 900 entries behind")]);
}

#[test]
fn gossip_raft_and_catalog_are_compared() {
    let id = "membership-mismatch";
    check(id, |it| it.servers[2].role = ServerRole::NotInRaft, &[(Warning, "srv-3: this server is not in the Raft")]);
    check(id, |it| drop(it.catalog().pop()), &[(Warning, "web-1: alive in gossip, missing in the catalog")]);
    check(
        id,
        |it| it.members[3].status = MemberStatus::Failed,
        &[(Warning, "failed in gossip, passing in the catalog")],
    );
    let plant =
        |it: &mut Cluster| it.agent(1).gossip.members = Some(BTreeMap::from([("srv-2".into(), MemberStatus::Alive)]));
    check(id, plant, &[(Warning, "srv-2: it does not list as alive what srv-1 does: srv-1, srv-3, web-1")]);
}

#[test]
fn a_failed_member_has_a_quoted_command() {
    let plant = |it: &mut Cluster| (it.members[3].status, it.members[3].name) = (MemberStatus::Failed, "a;b".into());
    check("member-failed", plant, &[(Warning, "`consul force-leave 'a;b'`")]);
}

#[test]
fn duplicate_names_and_ids_are_found() {
    let id = "duplicate-identity";
    let clone = |it: &mut Cluster| {
        it.survey.agents.push(AgentFacts { node: "web-2".into(), id: "id-web-1".into(), ..AgentFacts::default() })
    };
    check(id, clone, &[(Warning, "web-2: it has the node ID of web-1")]);
    check(
        id,
        |it| it.agent(3).address = "10.0.0.9".into(),
        &[(Warning, "two agents have this name: 10.0.0.9 and 10.0.0.4")],
    );
    let claimed = |it: &mut Cluster| it.agent(0).log.add_symptom(Kind::NodeNameConflict, "srv-2", NOW, "a, b");
    check(id, claimed, &[(Warning, "srv-2: two agents have this name: a, b")]);
    check(id, |it| it.catalog()[3].id = "old".into(), &[(Warning, "the catalog reserves its name for old")]);
}

#[test]
fn a_service_that_is_not_synced_has_its_likely_cause() {
    let with = |more: fn(&mut Cluster)| {
        move |it: &mut Cluster| {
            it.agent(3).registrations =
                Some(Registrations { at_agent: ["web".into()].into(), ..Registrations::default() });
            more(it);
        }
    };
    let id = "service-not-synced";
    check(id, with(|it| it.agent(3).config.acls.is_enabled = Some(true)), &[(Warning, "ACLs block the registration")]);
    check(id, with(|it| it.agent(3).raft.leader = Some(Ok(String::new()))), &[(Warning, "does not reach the leader")]);
    let mut reserved = healthy();
    with(|it| it.catalog()[3].id = "old".into())(&mut reserved);
    assert_eq!(reserved.merged().iter().map(|it| it.id).collect::<Vec<_>>(), [Rule::DuplicateIdentity]);
    check(id, with(|_| {}), &[(Warning, "web-1/web: registered at the agent of web-1, missing in the catalog")]);
}

#[test]
fn clients_that_never_registered_point_to_acls() {
    let plant = |it: &mut Cluster| {
        it.unregistered = Unregistered { names: vec!["web-1".into()], count: 1, clients: 1 };
        it.tag(0, "acls", "1");
        it.catalog()[3].is_of_agent = false;
    };
    check("node-not-synced", plant, &[(Warning, "ACLs probably block them")]);
    let registered_since = |it: &mut Cluster| {
        plant(it);
        it.catalog()[3].is_of_agent = true;
    };
    check("node-not-synced", registered_since, &[]);
}

#[test]
fn catalog_entries_without_an_agent_are_orphans() {
    let id = "orphaned-catalog-entry";
    let add = |serf_health, is_external| {
        move |it: &mut Cluster| {
            it.catalog().push(CatalogNode { name: "db".into(), serf_health, is_external, ..CatalogNode::default() });
        }
    };
    check(id, |it| it.members[3].status = MemberStatus::Left, &[(Warning, "web-1: its agent is gone")]);
    check(id, add(Some(Health::Passing), false), &[]);
    check("membership-mismatch", add(Some(Health::Passing), false), &[(Warning, "may run without servers")]);
    check(id, add(None, false), &[(Advice, "external-node=true")]);
    check(id, add(None, true), &[]);
    let with_lock = CatalogNode { name: "litefs".into(), has_session: true, ..CatalogNode::default() };
    check(id, |it| it.catalog().push(with_lock), &[]);
    let many = (0..9).map(|number| CatalogNode { name: format!("db{number}"), ..CatalogNode::default() });
    check(id, |it| it.catalog().extend(many), &[(Advice, "db0, db1")]);
    let in_catalog = ["consul".to_owned(), "old".to_owned()].into();
    let plant =
        |it: &mut Cluster| it.agent(0).registrations = Some(Registrations { in_catalog, ..Registrations::default() });
    check(id, plant, &[(Warning, "srv-1/old: in the catalog, and unknown to the agent")]);
}

#[test]
fn frequent_elections_have_a_likely_cause() {
    let id = "frequent-elections";
    check(id, |it| it.elect(2, "heartbeat timeout"), &[]);
    check(id, |it| it.elect(3, "heartbeat timeout"), &[(Warning, "3 elections within an hour, the last one 60s")]);
    check(id, |it| it.elect(3, "leader srv-2 died"), &[(Warning, "the leader's process ends")]);
    check(id, |it| it.elect(5, TRANSFER), &[]);
    check(id, |it| it.elect(6, "srv-2 handed its leadership over"), &[(Warning, "transfers of the leadership")]);
}

#[test]
fn a_state_that_differs_is_blamed_on_a_server_only_by_a_majority() {
    let reports = |found: &'static [(&str, bool)]| {
        move |it: &mut Cluster| {
            for &(node, is_outvoted) in found {
                let difference =
                    StateDifference { id: node.into(), node: node.into(), tables: vec!["kv".into()], is_outvoted };
                it.raft.reports.push(Report { differences: vec![difference], ..Report::default() });
            }
        }
    };
    let outvoted = [(Critical, "srv-3: state differs from the majority's in kv")];
    check("state-differs", reports(&[("srv-3", true), ("srv-3", true), ("srv-1", false)]), &outvoted);
    let undecided = [(Critical, "srv-1, srv-3: state differs from another server's in kv; no majority")];
    check("state-differs", reports(&[("srv-3", false), ("srv-1", false)]), &undecided);
}

#[test]
fn widened_timeouts_are_reported_with_their_causes() {
    let cause = |server: &str, ms| Some(shared_events::SlowestServer { server: server.into(), ms });
    let timing = shared_events::WidenedTiming {
        lease_ms: 1_500,
        election_ms: 2_800,
        round_trip: cause("srv-2", 400),
        sync: cause("srv-3", 500),
    };
    let report = Report { node: "srv-1".into(), widened_timing: Some(timing.into()), ..Report::default() };
    let evidence = "2.8s: round trip to srv-2 400ms, sync on srv-3 500ms";
    check("timing-widened", |it| it.raft.reports.push(report), &[(Advice, evidence)]);
}

#[test]
fn the_limits_of_hosts_are_reported() {
    check(
        "slow-disk",
        |it| it.agent(1).process.sync_ms = Some(150.0),
        &[(Warning, "srv-2: a sync of the Raft log takes 150ms")],
    );
    let report = Report { node: "srv-3".into(), is_disk_slow: true, ..Report::default() };
    check(
        "slow-disk",
        |it| it.raft.reports.push(report),
        &[(Warning, "srv-3: writes of the Raft log take over a second")],
    );
    let of_client = Report { node: "web-1".into(), is_disk_slow: true, ..Report::default() };
    check("slow-disk", |it| it.raft.reports.push(of_client), &[]);
    let free = |bytes| {
        move |it: &mut Cluster| {
            it.agent(0).process.disk = Some(Disk { path: "/".into(), used_percent: 93.2, free_bytes: bytes })
        }
    };
    check("disk-nearly-full", free(1 << 30), &[(Warning, "93 % full, 1,024 MiB are free")]);
    check("disk-nearly-full", free(1 << 20), &[(Critical, "1 MiB")]);
    check(
        "descriptors-near-limit",
        |it| it.agent(3).process.descriptors = Some((900, 1_024)),
        &[(Warning, "900 of 1024")],
    );
}

#[test]
fn a_clock_is_compared_with_those_of_the_other_agents() {
    check("clock-skew", |it| it.agent(2).process.clock_offset_ms = Some(0), &[(Warning, "srv-3: its clock is 60s")]);
    check("clock-skew", |it| it.agent(2).process.clock_offset_ms = Some(62_000), &[]);
    let of_two = |it: &mut Cluster| {
        it.survey.agents.truncate(2);
        it.agent(1).process.clock_offset_ms = Some(0);
    };
    check("clock-skew", of_two, &[(Warning, "srv-1: its clock is 60s")]);
}

#[test]
fn the_node_that_suspects_others_wrongly_is_named() {
    let culprit = Culprit::Accuser { node: "web-1".into(), refuted: 5, total: 6, targets: 3 };
    check(
        "wrong-suspicions",
        |it| it.culprit = Some(culprit),
        &[(Warning, "web-1: it suspects members that are alive")],
    );
    check(
        "wrong-suspicions",
        |it| it.agent(1).gossip.health_score = Some(6),
        &[(Warning, "srv-2: its own probes fail")],
    );
}

fn failing(id: &'static str, since_us: Option<i64>, flaps: Option<usize>) -> CheckReport<'static> {
    let health = Health::Critical;
    let since = since_us.map(at);
    CheckReport {
        node: "web-1",
        id,
        service: "",
        service_id: "",
        health,
        output: "refused",
        since,
        is_dated_by_sight: false,
        has_changed: false,
        flaps,
        member: Some(MemberStatus::Failed),
    }
}

#[test]
fn a_check_is_a_warning_if_it_flaps_or_stays_critical() {
    let with = |report| move |it: &mut Cluster| it.checks.push(report);
    check(
        "check-flapping",
        with(failing("disk", None, Some(4))),
        &[(Warning, "disk: flapped 4x in 10m; refused, on web-1")],
    );
    check("check-failing", with(failing("disk", None, Some(4))), &[]);
    check("check-failing", with(failing("disk", Some(-2 * MINUTE_US), None)), &[(Warning, "disk: refused")]);
    check("check-failing", with(failing("disk", Some(-MINUTE_US / 2), None)), &[(Advice, "disk: refused")]);
    check(
        "check-failing",
        with(failing("_service_maintenance:a", Some(-DAY_US), None)),
        &[(Advice, "maint -disable -service=a")],
    );
    check("check-failing", with(failing("serfHealth", None, None)), &[]);
}

#[test]
fn versions_are_compared_as_numbers_and_within_one_program() {
    let id = "version-skew";
    check(
        id,
        |it| it.tag(1, "build", "1.9.0:x"),
        &[(Warning, "the servers differ; Consul 1.19.2: web-1, srv-1, srv-3; Consul 1.9.0: srv-2")],
    );
    check(id, |it| it.tag(3, "build", "1.20.0:x"), &[(Warning, "clients are newer than the servers")]);
    check(id, |it| it.tag(3, "build", "1.9.0:x"), &[(Advice, "upgrade the clients")]);
    check(id, |it| (0..3).for_each(|at| it.tag(at, "impl", "quorate-0.1.0")), &[(Advice, "Quorate 0.1.0")]);
}

#[test]
fn mistakes_of_configuration_are_found() {
    check("bootstrap-flag", |it| it.tag(0, "bootstrap", "1"), &[(Warning, "srv-1: it runs with `bootstrap`")]);
    check(
        "bootstrap-flag",
        |it| (0..2).for_each(|at| it.tag(at, "bootstrap", "1")),
        &[(Warning, "srv-1, srv-2: each")],
    );
    check(
        "loopback-advertised",
        |it| it.members[3].address = "127.0.0.1".into(),
        &[(Warning, "web-1: it advertises 127.0.0.1")],
    );
    check("loopback-advertised", |it| it.members.iter_mut().for_each(|it| it.address = "::1".into()), &[]);
    check("node-name-invalid", |it| it.members[3].name = "a_b".into(), &[(Advice, "'_' is invalid in DNS names")]);
}

#[test]
fn an_unfinished_rotation_names_its_next_step() {
    let id = "keyring-rotation-unfinished";
    let keys = |installed: [usize; 2], primary: &[usize]| {
        let keyring = Keyring { members: 4, installed: installed.into(), primary: primary.into() };
        move |it: &mut Cluster| it.survey.keyring = Some(keyring)
    };
    check(id, keys([4, 1], &[4]), &[(Warning, "only 1 of 4 members")]);
    check(id, keys([4, 4], &[1, 3]), &[(Warning, "encrypt with different ones")]);
    check(id, keys([4, 4], &[]), &[(Warning, "keyring -remove OLD")]);
}

#[test]
fn certificates_and_tokens_are_reported_before_their_end() {
    let end = |file: &str, days: i64| CertificateExpiry { file: file.into(), until: at(days * DAY_US) };
    let plant = |it: &mut Cluster| it.agent(0).certificates = vec![end("a", 40), end("b", 10), end("c", -10)];
    check("certificate-expiring", plant, &[(Critical, "c: it has expired"), (Warning, "b: it expires in 10d0h")]);
    let plant = |it: &mut Cluster| {
        it.agent(0).certificates = vec![end(CertificateExpiry::CA_ROOT, -1), end(CertificateExpiry::AUTOMATIC, 1)];
        it.agent(1).certificates = vec![end(CertificateExpiry::CA_ROOT, -1)];
    };
    let expected =
        [(Critical, "root of the built-in CA: it has expired"), (Warning, "auto_encrypt certificate of srv-1")];
    check("certificate-expiring", plant, &expected);
    let token = |days: i64| ExpiringToken { accessor: "1a".into(), description: "CI".into(), until: at(days * DAY_US) };
    check(
        "token-expiring",
        |it| it.survey.tokens = vec![token(2), token(8)],
        &[(Advice, "CI: the token 1a expires in 2d0h")],
    );
}

#[test]
fn a_binding_rule_needs_a_role_or_policy_that_it_can_name() {
    let rule = |kind: &str, name: &str| BindingRule {
        auth_method: "nomad".into(),
        bind_type: kind.into(),
        bind_name: name.into(),
        ..Default::default()
    };
    let plant = |it: &mut Cluster| {
        let rules = vec![
            rule("role", "nomad-${value.ns}-tasks"),
            rule("role", "ci-${value.ns}"),
            rule("policy", "Read"),
            rule("service", "web"),
        ];
        it.survey.logins = Logins { rules, roles: vec!["nomad-default-tasks".into()], policies: vec!["read".into()] };
    };
    check("binding-rule-binds-nothing", plant, &[(Warning, "nomad: a binding rule grants role:ci-${value.ns}, which")]);
}

#[test]
fn datacenters_that_are_cut_off_independent_or_behind_are_named() {
    let plant = |it: &mut Cluster| {
        let named = |name: &str, acls| Datacenter { name: name.into(), acls, ..Datacenter::default() };
        let failing =
            |name, alive| Datacenter { error: "timed out".into(), servers_alive: Some(alive), ..named(name, None) };
        let stalled = Acls::Stalled { primary: "a".into(), cause: "ACL not found".into() };
        let primary = Some(Acls::Primary);
        it.survey.datacenters = vec![
            named("a", primary.clone()),
            named("b", primary),
            named("c", Some(stalled)),
            failing("d", 0),
            Datacenter { reverse_error: Some("timed out".into()), ..failing("e", 3) },
            Datacenter { reverse_error: Some(String::new()), ..failing("f", 3) },
            Datacenter { reverse_error: Some("refused".into()), ..named("g", None) },
            Datacenter { reverse_error: Some(String::new()), ..named("h", None) },
        ];
    };
    check("datacenter-unreachable", plant, &[(Warning, "d: all of its servers"), (Warning, "e: requests to it fail")]);
    check("datacenter-one-way", plant, &[(Warning, "f: its requests arrive here"), (Warning, "g: requests reach it")]);
    check("two-primaries", plant, &[(Warning, "a, b: each has")]);
    check("replication-stalled", plant, &[(Critical, "c: tokens that a has revoked")]);
}

#[test]
fn what_is_open_is_said_once_and_weighed_by_the_network() {
    let open = |address: &'static str| {
        move |it: &mut Cluster| {
            for agent in &mut it.survey.agents {
                (agent.protection, agent.address) = (Some(Protection::default()), address.into());
                agent.config.has_remote_script_checks = true;
                agent.config.http.is_exposed = true;
            }
        }
    };
    check("unprotected", open("10.0.0.1"), &[(Advice, "no ACLs, no gossip key, no TLS between agents")]);
    check("unprotected", |it| it.agent(3).config.allows_plain_gossip = true, &[(Advice, "also works without the key")]);
    check(
        "unprotected",
        |it| it.agent(0).config.tls.verifies_outgoing = true,
        &[(Advice, "RPC without a certificate")],
    );
    check("unprotected", open("100.64.0.1"), &[(Advice, "no ACLs")]);
    check("unprotected", open("203.0.113.1"), &[(Warning, "203.0.113.1 is a public address")]);
    check("unprotected", open("127.0.0.1"), &[]);
    check("script-checks-open", open("fd00::1"), &[(Advice, "srv-1, srv-2, srv-3, web-1: whoever")]);
    check("script-checks-open", open("2001:db8::1"), &[(Critical, "enable_local_script_checks")]);
}

#[test]
fn values_near_the_limit_are_reported() {
    let size =
        |kib: usize| move |it: &mut Cluster| it.survey.values = vec![ValueSize { key: "a/b".into(), bytes: kib << 10 }];
    check("large-value", size(100), &[]);
    check("large-value", size(300), &[(Advice, "a/b has 300 KiB")]);
    check("large-value", size(500), &[(Warning, "a/b has 500 KiB")]);
}

#[test]
fn the_list_of_a_screen_is_sorted_limited_and_without_repetitions() {
    let rows = |cluster: &Cluster| -> Vec<String> {
        concerns(&cluster.facts(), Vec::new())
            .iter()
            .map(|row| format!("{} {}: {}", row.what, row.subject, row.text))
            .collect()
    };
    let mut cluster = healthy();
    cluster.survey = Survey::default();
    cluster.members.extend((0..2).map(|at| member(&format!("a.{at}"), 100 + at)));
    assert_eq!(rows(&cluster), ["name a.0 and 1 more: '.' is invalid in DNS names"]);
    cluster.members.extend((2..300).map(|at| member(&format!("a.{at}"), 100 + at)));
    assert_eq!(rows(&cluster), ["name a.0, a.1, a.2, a.3, a.4 and 295 more: '.' is invalid in DNS names"]);
    cluster.lose(2, ServerRole::Down, Some(MemberStatus::Failed));
    (cluster.members[2].status, cluster.members[3].name) = (MemberStatus::Failed, "a_b".into());
    cluster.checks.push(failing("_node_maintenance", None, None));
    let expected = [
        "failed srv-3: gossip lists it as failed; 2 of 3 voters are healthy, 2 are needed: the next failure stops all writes",
        "maint web-1: in maintenance: refused, on web-1",
    ];
    assert_eq!(rows(&cluster), expected);
    cluster
        .members
        .extend((0..500).map(|at| MemberState { status: MemberStatus::Failed, ..member(&format!("web-{at}"), at) }));
    assert_eq!(rows(&cluster).len(), FINDINGS_MAX);
}
