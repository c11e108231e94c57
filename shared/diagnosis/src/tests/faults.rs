//! Symptoms, their end, and the merging of effects.

use super::*;

const WRONG_KEY: &str =
    "memberlist: failed to receive: No installed keys could decrypt the message from=10.0.0.9:41764";
const NO_TOKEN: &str = "agent: Coordinate update error: error=\"ACL not found\"";

impl Cluster {
    fn log(&mut self, seconds_ago: i64, line: &str) {
        self.log_at(at(-seconds_ago * 1_000_000), Level::Warn, line);
    }

    pub(super) fn merged(&self) -> Vec<Finding> {
        merge_effects(&self.facts(), diagnose(&self.facts()))
    }
}

fn only_tcp(peer: &str) -> String {
    format!("memberlist: Was able to connect to {peer} but other probes failed, network may be misconfigured")
}

/// Checks the findings after srv-1 has logged these lines, three seconds apart.
#[track_caller]
fn check_log(lines: &[&str], expected: &str) {
    let mut cluster = healthy();
    lines.iter().zip(0..).for_each(|(line, at)| cluster.log(4 - 3 * at, line));
    let known = cluster.merged().into_iter().filter(|it| it.id != Rule::LogError);
    let found: Vec<String> = known.map(|it| format!("{} {}", it.id, it.subject)).collect();
    assert_eq!(found.join(", "), expected);
}

#[test]
fn known_lines_name_their_cause_and_its_node() {
    check_log(&[WRONG_KEY], "gossip-key-mismatch 10.0.0.9");
    check_log(&[&WRONG_KEY.replace("10.0.0.9", "[fd00::9]")], "gossip-key-mismatch fd00::9");
    check_log(&["memberlist: Failed push/pull merge: Member 'n6' part of wrong datacenter 'x'"], "wrong-datacenter n6");
    check_log(&["memberlist: Failed push/pull merge: Member 'a' has conflicting node ID 'b'"], "duplicate-identity a");
    check_log(
        &["memberlist: Was able to connect to web-1 over TCP but UDP probes failed"; 2],
        "gossip-udp-blocked web-1",
    );
    check_log(&["memberlist: Got ping for unexpected node 'a' from=10.0.0.2:1"; 2], "advertised-address-unreachable a");
    check_log(&["failed to read byte: conn=from=10.0.0.4:5 error=\"tls: bad certificate\""], "tls-mismatch web-1");
    check_log(&["failed to accept RPC conn: error=\"accept4: too many open files\""], "descriptors-near-limit srv-1");
    check_log(&["serf: Failed to update snapshot: write: no space left on device"], "disk-nearly-full srv-1");
    check_log(&[NO_TOKEN], "agent-token-refused srv-1");
}

#[test]
fn quoted_lines_port_scans_and_single_lost_packets_are_no_findings() {
    check_log(&[&format!("agent.http: Request error: method=GET url=/v1/kv/{WRONG_KEY}")], "");
    check_log(&["failed to read byte: conn=from=10.0.0.9:1 error=\"connection reset by peer\""], "");
    check_log(&[&only_tcp("web-1")], "");
}

#[test]
fn an_agent_that_reaches_nobody_by_udp_is_itself_the_cause() {
    check_log(&[&only_tcp("srv-2"), &only_tcp("web-1")], "gossip-udp-blocked srv-1");
}

#[test]
fn a_problem_that_has_ended_is_no_warning() {
    let id = "gossip-key-mismatch";
    check(id, |it| it.log(90, WRONG_KEY), &[(Warning, "its gossip key")]);
    check(id, |it| it.log(120, WRONG_KEY), &[(Advice, "probably over")]);
    check(id, |it| it.log(1_000, WRONG_KEY), &[]);
    let joined = |offset_us| {
        move |it: &mut Cluster| {
            it.log(10, WRONG_KEY);
            it.survey.joins.insert("10.0.0.9".into(), at(offset_us));
        }
    };
    check(id, joined(0), &[]);
    check(id, joined(-MINUTE_US), &[(Warning, "its gossip key")]);
    check_log(&[NO_TOKEN, "agent: Synced node info"], "");
    check_log(&["agent: (LAN) couldn't join: number_of_nodes=0"], "");
}

#[test]
fn an_agent_has_joined_if_the_pool_lists_it() {
    let failed_join = |status| {
        move |it: &mut Cluster| {
            it.log(5, "agent: (LAN) couldn't join: number_of_nodes=0");
            it.agent(0).raft.leader = None;
            it.agent(0).gossip.members = None;
            it.members[0].status = status;
        }
    };
    check("join-failed", failed_join(MemberStatus::Alive), &[]);
    check("join-failed", failed_join(MemberStatus::Failed), &[(Warning, "it cannot join")]);
}

#[test]
fn a_refused_first_sync_of_a_server_warns_only_after_its_retry() {
    let line = "failed to sync remote state: error=\"ACL not found\"";
    check("agent-token-refused", |it| it.log(5, line), &[(Advice, "ACL not found")]);
    check("agent-token-refused", |it| it.log(40, line), &[(Warning, "srv-1: ")]);
}

#[test]
fn a_counter_is_evidence_while_it_grows() {
    let grow = |by| move |it: &mut Cluster| it.agent(3).log.read_counter(NOW, "consul.client.rpc.exceeded", by);
    check("rate-limit", grow(7.0), &[(Warning, "consul.client.rpc.exceeded +7")]);
    check("rate-limit", grow(0.0), &[]);
}

#[test]
fn denied_dns_is_a_warning_only_if_it_is_used_and_certain() {
    let dns = |has_own_token, is_used| {
        move |it: &mut Cluster| {
            it.agent(0).dns.token = Some(DnsToken { is_default_denied: true, has_own_token });
            it.agent(0).dns.has_queries = is_used;
        }
    };
    check(
        "dns-denied",
        dns(Some(false), true),
        &[(Warning, "`acl.tokens.dns` to a token with node:read and service:read, then `consul reload`")],
    );
    check("dns-denied", dns(Some(false), false), &[(Advice, "no query was seen")]);
    check("dns-denied", dns(None, true), &[(Advice, "unless `acl.tokens.dns` is set")]);
    check("dns-denied", dns(Some(true), true), &[]);
}

#[test]
fn a_client_without_any_round_trip_has_blocked_udp_or_a_wrong_address() {
    let mut cluster = healthy();
    cluster.survey.unmeasured = ["srv-1".to_owned(), "web-1".to_owned()].into();
    let ids = |cluster: &Cluster| cluster.merged().iter().map(|it| it.id.id()).collect::<Vec<_>>();
    assert_eq!(ids(&cluster), ["gossip-udp-blocked"]);
    cluster.members[3].status = MemberStatus::Failed;
    assert_eq!(ids(&cluster), ["advertised-address-unreachable"]);
    (0..4).for_each(|at| cluster.tag(at, "impl", "quorate-0.2.0"));
    assert_eq!(ids(&cluster), ["member-failed"]);
}

#[test]
fn a_dead_server_is_one_finding_with_its_consequences() {
    let mut cluster = healthy();
    cluster.lose(2, ServerRole::Down, Some(MemberStatus::Failed));
    cluster.members[2].status = MemberStatus::Failed;
    cluster.serve("db", &["srv-3"], true);
    cluster.checks.push(CheckReport { node: "srv-3", ..failing("serfHealth", None, None) });
    let [finding] = &cluster.merged()[..] else { panic!("{:#?}", cluster.merged()) };
    assert_eq!((finding.id.id(), finding.subject.as_str()), ("server-unreachable", "srv-3"));
    assert!(finding.evidence.ends_with("stops all writes; DNS omits db"), "{finding:#?}");
    assert!(finding.fix.contains("remove-peer") && finding.effects.iter().any(|it| it.id == Rule::MemberFailed));
}

#[test]
fn only_what_was_read_and_has_no_finding_is_well() {
    let topics = |cluster: &Cluster| {
        let lines = passed_checks(&cluster.facts(), &cluster.merged());
        lines.iter().filter_map(|line| line.split(':').next()).collect::<Vec<_>>().join(" ")
    };
    let mut cluster = healthy();
    assert_eq!(topics(&cluster), "Raft gossip security");
    cluster.agent(0).log.is_read = true;
    assert_eq!(topics(&cluster), "Raft gossip security logs");
    [4, 1].into_iter().for_each(|ago| cluster.log(ago, &only_tcp("web-1")));
    assert_eq!(topics(&cluster), "Raft security");
}
