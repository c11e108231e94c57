//! The rules that need no known cause: paths, proportions and errors in logs.

use shared_api::changes::{Action, Change, Kind, Object};
use shared_api::kv_history::Author;
use shared_api::self_test::{DnsAnswer, Miss, Outcome};
use shared_api::top::{Caller, Rate};

use super::*;

const UNKNOWN: &str = "agent.watch: handler failed: id=7 error=\"exit status 3\"";

fn logged(line: &'static str, seconds_ago: &'static [i64]) -> impl FnOnce(&mut Cluster) {
    move |it| seconds_ago.iter().for_each(|ago| it.log_at(at(-ago * 1_000_000), Level::Warn, line))
}

fn probe(node: &str, error: Option<&str>) -> Probe {
    let error = error.map(str::to_owned);
    Probe { path: Path::GossipTcp, node: node.into(), address: "10.0.0.9:8301".into(), error, milliseconds: None }
}

#[test]
fn an_unknown_line_is_a_warning_while_it_repeats() {
    let id = "log-error";
    check(id, logged(UNKNOWN, &[50, 30, 10]), &[(Warning, "handler failed: 3x at srv-1, first 50s ago, last 10s ago")]);
    check(id, logged(UNKNOWN, &[8, 3]), &[(Warning, "exit status 3")]);
    check(id, logged(UNKNOWN, &[3, 3, 3, 3]), &[(Advice, "4x")]);
    check(id, logged(UNKNOWN, &[3; 100]), &[(Warning, "100x")]);
    check(id, logged(UNKNOWN, &[42, 41, 40]), &[(Advice, "3x")]);
    check(id, logged(UNKNOWN, &[1_000]), &[]);
    check(id, logged("agent.tls: TLS handshake failed: error=\"the peer closed the connection\"", &[8, 3]), &[]);
    check(id, logged("agent.tls: TLS handshake failed: error=\"connection reset by peer\"", &[8, 3]), &[]);
    check(id, logged("agent: Check is now critical: check=web", &[3, 2, 1]), &[]);
}

#[test]
fn a_known_line_that_repeats_is_reported_exactly_once() {
    let line = "agent.anti_entropy: failed to sync remote state: error=\"ACL not found\"";
    let mut cluster = healthy();
    logged(line, &[60, 40, 20])(&mut cluster);
    assert_eq!(cluster.merged().iter().map(|it| it.id).collect::<Vec<_>>(), [Rule::AgentTokenRefused]);
}

#[test]
fn a_sample_has_no_secret_of_a_url() {
    let line = "agent: failed: url=/v1/acl/info/0b1e5f3a-cafe-4d2b-9c1d-abcdefabcdef?x to=https://me:pw@hook/a?key=k";
    check("log-error", logged(line, &[1]), &[(Advice, "url=/v1/acl/info/<hidden>?x to=https://hook/a =>")]);
}

#[test]
fn a_log_with_an_error_is_not_well() {
    let mut cluster = healthy();
    cluster.agent(0).log.is_read = true;
    logged(UNKNOWN, &[5])(&mut cluster);
    let well = passed_checks(&cluster.facts(), &cluster.merged());
    assert!(!well.iter().any(|line| line.starts_with("logs")), "{well:?}");
}

#[test]
fn a_failed_path_names_the_end_that_its_failures_share() {
    let probes = |second| move |it: &mut Cluster| it.agent(3).probes = vec![probe("srv-1", Some("timeout")), second];
    check("path-failed", probes(probe("srv-2", None)), &[(Warning, "srv-1: gossip over TCP fails from web-1 to")]);
    check("path-failed", probes(probe("srv-2", Some("timeout"))), &[(Warning, "web-1: gossip over TCP fails")]);
}

#[test]
fn a_dead_member_explains_only_the_errors_that_name_it() {
    let mut cluster = healthy();
    cluster.members[3].status = MemberStatus::Failed;
    cluster.agent(0).probes = vec![probe("web-1", Some("timeout"))];
    logged("agent: dial failed: peer=10.0.0.4:8301", &[4, 1])(&mut cluster);
    logged("agent: send failed: peer=10.0.0.40:8301", &[4, 1])(&mut cluster);
    assert_eq!(cluster.merged().iter().map(|it| &it.subject).collect::<Vec<_>>(), ["web-1", "send failed"]);
}

#[test]
fn a_service_that_dns_does_not_resolve_is_named() {
    let trial = |resolved| {
        let answer = DnsAnswer { service: "go.micro".into(), code: "NXDOMAIN".into(), ..DnsAnswer::default() };
        let mismatches = vec![DnsMismatch { answer, healthy: 2, is_hidden_by_warnings: false }];
        move |it: &mut Cluster| it.agent(0).dns.trial = DnsTrial { resolved, mismatches, port_error: None }
    };
    check("dns-mismatch", trial(5), &[(Warning, "the part before a dot")]);
    check("dns-mismatch", trial(0), &[(Advice, "srv-1: its DNS answers no service")]);
}

#[test]
fn many_services_with_closed_ports_are_one_finding() {
    let closed = |count: u16| {
        let bad = |port| BadAddress {
            service: format!("s{port}"),
            fault: AddressFault::Closed,
            address: format!("10.0.0.4:{port}"),
            nodes: ["web-1".to_owned()].into(),
        };
        move |it: &mut Cluster| it.survey.bad_addresses = (1..=count).map(bad).collect()
    };
    let id = "service-address-unusable";
    check(id, closed(2), &[(Advice, "s1: registered at 10.0.0.4:1"), (Advice, "s2: registered at 10.0.0.4:2")]);
    check(id, closed(30), &[(Advice, "s5 and 25 more: registered at 10.0.0.4:1 on web-1")]);
}

#[test]
fn a_group_is_weighed_against_its_nodes_and_its_growth() {
    let group = |record, count, nodes, growth| {
        let groups =
            vec![RecordGroup { record, by: GroupedBy::Name, label: "job-*".into(), count, nodes, growth, bytes: 0 }];
        let totals = [(record, count + 1)].into();
        move |it: &mut Cluster| it.survey.census = Census { totals, groups, seconds: 3, churn: Vec::new() }
    };
    let id = "too-many-records";
    check(id, group(Record::Session, 5_000, 1, 0), &[(Warning, "5,000 of 5,001 sessions belong to job-*")]);
    check(id, group(Record::Session, 5_000, 5_000, 0), &[]);
    check(id, group(Record::Session, 60, 1, 0), &[]);
    check(id, group(Record::Session, 60, 1, 9), &[(Advice, "9 more within 3 s")]);
    check(id, group(Record::Key, 300_000, 0, 30), &[(Advice, "300,000")]);
    check(id, group(Record::Key, 300_000, 0, 900), &[(Warning, "300,000")]);
}

#[test]
fn a_heavy_writer_is_a_warning_if_it_dominates_on_one_subject() {
    let writer = |subject: &'static str, requests_per_second, share: f64| {
        move |it: &mut Cluster| {
            let rate = Rate { requests_per_second, bytes_per_second: 3e6 };
            let address = "10.0.0.4".to_owned();
            it.survey.top.rows =
                vec![Caller { is_write: true, subject: subject.into(), rate, address, ..Caller::default() }];
            it.survey.top.writes = Rate { requests_per_second: 1_000.0, bytes_per_second: 3e6 / share };
        }
    };
    check("heavy-load", writer("app/state", 10.0, 0.9), &[(Warning, "10.0/s, 3.0 MB/s")]);
    check("heavy-load", writer("app/state", 10.0, 0.1), &[(Advice, "app/state")]);
    check("heavy-load", writer("blobs/*", 10.0, 0.9), &[(Warning, "blobs/*")]);
    check("heavy-load", writer("app/state", 0.1, 0.9), &[]);
}

#[test]
fn a_watcher_is_not_told_to_use_blocking_queries() {
    for (operation, fix) in [("GET /v1/kv", "if that application polls"), ("GET /v1/kv?index", "each change wakes")] {
        let rate = Rate { requests_per_second: 40.0, bytes_per_second: 0.0 };
        let row = Caller { operation: operation.into(), subject: "app/state".into(), rate, ..Caller::default() };
        check("heavy-load", |it| it.survey.top.rows = vec![row], &[(Advice, fix)]);
    }
}

#[test]
fn a_folder_that_gains_a_megabyte_a_second_is_a_warning_and_has_no_ttl() {
    let group = |record, bytes| {
        let groups = vec![RecordGroup {
            record,
            by: GroupedBy::Name,
            label: "a/".into(),
            count: 400,
            nodes: 1,
            growth: 30,
            bytes,
        }];
        let mut cluster = healthy();
        cluster.survey.census = Census { groups, seconds: 3, ..Census::default() };
        let finding = cluster.merged().remove(0);
        (finding.severity, finding.fix.contains("TTL"))
    };
    assert_eq!(group(Record::Key, 160_000_000), (Warning, false));
    assert_eq!(group(Record::Key, 30_000_000), (Advice, false));
    assert_eq!(group(Record::Session, 0), (Warning, true));
}

#[test]
fn logged_heartbeats_repeat_only_for_the_same_check() {
    let heartbeats = |ids: &'static [(&str, i64)]| {
        move |it: &mut Cluster| {
            for (id, ago) in ids {
                let request = format!("method=PUT url=/v1/agent/check/pass/{id} from=127.0.0.1:1");
                let line = format!(r#"agent.http: Request error: {request} error="Unknown check ID \"{id}\".""#);
                it.log_at(at(-ago * 1_000_000), Level::Error, &line);
            }
        }
    };
    check("log-error", heartbeats(&[("web-1", 8), ("web-2", 3)]), &[(Advice, "web-1"), (Advice, "web-2")]);
    check("log-error", heartbeats(&[("a", 8), ("b", 8), ("a", 3), ("b", 3)]), &[(Warning, "/a "), (Warning, "/b ")]);
}

#[test]
fn script_checks_are_open_if_the_anonymous_token_may_register() {
    let plant = |it: &mut Cluster| {
        it.agent(3).config.has_remote_script_checks = true;
        it.agent(3).tokenless =
            Some(Tokenless { of_anonymous: ["service:write".into()].into(), ..Tokenless::default() });
    };
    check("script-checks-open", plant, &[(Warning, "web-1: ")]);
    check("access-without-token", plant, &[(Warning, "gives every caller service:write")]);
    check("script-checks-open", |it| it.agent(3).config.has_remote_script_checks = true, &[]);
}

#[test]
fn a_folder_is_also_weighed_by_its_bytes() {
    let plant = |it: &mut Cluster| {
        let label = "blobs/".to_owned();
        let bytes = 90_000_000;
        let group =
            RecordGroup { record: Record::Key, by: GroupedBy::Name, label, count: 400, nodes: 0, growth: 0, bytes };
        it.survey.census.groups.push(group);
    };
    check("too-many-records", plant, &[(Advice, "about 90.0 MB")]);
}

#[test]
fn a_notice_counts_only_if_it_repeats_word_for_word() {
    let log = |services: [&'static str; 3]| {
        move |it: &mut Cluster| {
            for (service, ago) in services.iter().zip([9, 6, 3]) {
                it.log_at(at(-ago * 1_000_000), Level::Info, &format!("agent: Deregistered: id={service}"));
            }
        }
    };
    check("log-repeats", log(["web-1"; 3]), &[(Advice, "id=web-1")]);
    check("log-repeats", log(["web-1", "web-2", "web-3"]), &[]);
    let joins = |it: &mut Cluster| {
        let line = "agent.server.serf.lan: serf: EventMemberJoin: web-1 10.0.0.4";
        [9, 5, 1].into_iter().for_each(|seconds| it.log_at(at(-seconds * 1_000_000), Level::Info, line));
    };
    check("log-repeats", joins, &[]);
}

#[test]
fn a_removal_that_nobody_asked_for_counts_once_it_has_happened() {
    let log = |minutes_ago: i64| {
        let line = format!("agent: {}: service=web", shared_events::consul_server::CRITICAL_SERVICE_MESSAGE);
        move |it: &mut Cluster| it.log_at(at(-minutes_ago * MINUTE_US), Level::Info, &line)
    };
    check("silent-removal", log(1), &[(Advice, "service=web")]);
    check("silent-removal", log(20), &[]);
}

#[test]
fn a_member_is_slow_only_if_all_its_probes_are() {
    let took = |times: [u64; 2]| {
        move |it: &mut Cluster| {
            it.agent(3).probes = times.map(|ms| Probe { milliseconds: Some(ms), ..probe("srv-1", None) }).into()
        }
    };
    check("path-slow", took([400, 200]), &[(Advice, "srv-1: ")]);
    check("path-slow", took([400, 2]), &[]);
}

#[test]
fn a_slow_request_of_a_program_names_the_agent() {
    let miss = Miss { method: "PUT".into(), outcome: Outcome::Slow, milliseconds: 4_000, count: 2, ..Miss::default() };
    let slow = MissedRequest { miss, subject: "/v1/kv/a".into(), outcome: String::new() };
    check("path-slow", |it| it.agent(3).requests = vec![slow], &[(Advice, "web-1: PUT /v1/kv/a took 4")]);
}

#[test]
fn many_empty_requests_of_one_kind_are_one_finding() {
    let request = |count: u64| MissedRequest {
        miss: Miss {
            method: "DNS A".into(),
            address: "::1".into(),
            count,
            age_milliseconds: count * 1_000,
            ..Miss::default()
        },
        subject: format!("s{count}.consul."),
        outcome: "NXDOMAIN".into(),
    };
    let sent = |count: u64| {
        move |it: &mut Cluster| {
            [0, 3].into_iter().for_each(|at| it.agent(at).requests = (1..=count).map(request).collect())
        }
    };
    let id = "request-finds-nothing";
    let first = "DNS A s2.consul.: 4x from ::1 at srv-1, web-1: NXDOMAIN; the last one 2s ago";
    check(id, sent(2), &[(Advice, first), (Advice, "DNS A s1.consul.: 2x")]);
    check(id, sent(7), &[(Advice, "s4.consul., s3.consul. and 2 more: 56x")]);
}

#[test]
fn a_refused_call_names_its_client_unless_that_has_shown_its_log() {
    let refused = |is_log_read| {
        move |it: &mut Cluster| {
            let miss = Miss { method: "RPC".into(), address: "10.0.0.4".into(), ..Miss::default() };
            it.agent(0).requests = vec![MissedRequest { miss, ..MissedRequest::default() }];
            it.agent(3).log.is_read = is_log_read;
        }
    };
    check("request-finds-nothing", refused(false), &[(Advice, "from 10.0.0.4 (web-1)")]);
    check("request-finds-nothing", refused(true), &[]);
}

#[test]
fn a_change_repeats_while_it_is_recent() {
    let change = |kind, action, count, seconds_ago: i64| {
        let change =
            Change::new(Object::on_node(kind, "web-1", "api-1", "api"), action, 1, at(-seconds_ago * 1_000_000));
        Change { count, author: Some(Default::default()), ..change }
    };
    let made = |changes: Vec<Change>| move |it: &mut Cluster| it.survey.recent = recent(changes);
    let id = "change-repeats";
    let deleted = |kind, count, seconds_ago| made(vec![change(kind, Action::Deleted, count, seconds_ago)]);
    check(id, deleted(Kind::Service, 3, 9), &[(Advice, "api: it comes and goes: deleted 3 times within 9s; on web-1")]);
    let one_by_one = [400, 30, 9].map(|seconds_ago| change(Kind::Service, Action::Deleted, 1, seconds_ago));
    check(id, made(one_by_one.into()), &[(Advice, "api: it comes and goes: deleted 3 times within 6m")]);
    check(id, deleted(Kind::Service, 2, 9), &[]);
    check(id, deleted(Kind::Service, 3, 400), &[]);
    check(id, deleted(Kind::Key, 30, 9), &[]);
    check(id, made(vec![change(Kind::Policy, Action::Updated, 5, 9)]), &[(Advice, "changed 5 times")]);
    let after = |accessor_id: &str| {
        let earlier_authors = vec![Author { accessor_id: accessor_id.into(), ..Author::default() }.into()];
        made(vec![Change { earlier_authors, ..change(Kind::Service, Action::Updated, 2, 9) }])
    };
    check(id, after("another"), &[(Advice, "api: several tokens have changed it")]);
    check(id, after(""), &[]);
    let created =
        |seconds_ago: [i64; 5]| made(seconds_ago.map(|ago| change(Kind::Token, Action::Created, 1, ago)).into());
    check(id, created([50, 40, 30, 20, 10]), &[(Advice, "5 tokens of this name were created within 50s")]);
    check(id, created([10; 5]), &[]);
    check(id, created([110, 107, 104, 102, 100]), &[]);
}

#[test]
fn a_setting_differs_from_that_of_most_peers() {
    let set = |name: &'static str, values: [&'static str; 4]| {
        move |it: &mut Cluster| (0..4).for_each(|at| drop(it.agent(at).settings.insert(name.into(), values[at].into())))
    };
    let id = "settings-differ";
    check(id, set("DNSDomain", ["a", "a", "a", "b"]), &[(Advice, "web-1: DNSDomain is b (a at 3 others)")]);
    check(id, set("RaftTrailingLogs", ["1", "2", "1", "3"]), &[(Advice, "srv-2: RaftTrailingLogs is 2 (1 at 2")]);
    check(id, set("LeaveOnTerm", ["false", "false", "false", "true"]), &[]);
    check(id, set("NodeName", ["a", "b", "c", "d"]), &[]);
    let of_another_version = |it: &mut Cluster| {
        set("DNSDomain", ["a", "a", "a", "b"])(it);
        set("Version", ["1", "1", "1", "2"])(it);
    };
    check(id, of_another_version, &[]);
    check(id, |it| it.tag(2, "port", "8305"), &[(Advice, "srv-3: gossip tag port is 8305 (8300 at 2 others)")]);
}

#[test]
fn only_a_server_has_room_for_the_open_requests_of_other_members() {
    let running = |agent, count| move |it: &mut Cluster| it.agent(agent).process.goroutines = Some(count);
    check("heavy-load", running(3, 2_000), &[]);
    check("heavy-load", running(3, 2_100), &[(Advice, "web-1: it runs 2,100")]);
    check("heavy-load", running(0, 2_100), &[]);
    check("heavy-load", running(0, 9_000), &[(Advice, "srv-1: it runs 9,000")]);
}

#[test]
fn a_caller_with_many_subjects_is_advice_if_it_dominates() {
    let reader = |total| {
        move |it: &mut Cluster| {
            let rate = |requests_per_second| Rate { requests_per_second, bytes_per_second: 0.0 };
            it.survey.top.rows = vec![Caller { subject: "web-*".into(), rate: rate(60.0), ..Caller::default() }];
            it.survey.top.reads = rate(total);
        }
    };
    check("heavy-load", reader(100.0), &[(Advice, "web-*")]);
    check("heavy-load", reader(1_000.0), &[]);
}

#[test]
fn a_peculiarity_counts_if_only_some_instances_have_it() {
    let service = |names: &'static [&str], count| {
        let instances = Instances {
            nodes: vec![String::new(); count],
            peculiar: [(Peculiarity::Unchecked, vec!["web-1".to_owned()])].into(),
            ..Instances::default()
        };
        move |it: &mut Cluster| {
            it.survey.services = Some(names.iter().map(|it| (it.to_string(), instances.clone())).collect())
        }
    };
    check("instances-differ", service(&["api"], 3), &[(Advice, "api: 1 of 3 instances have no check, on web-1")]);
    check("instances-differ", service(&["api"], 1), &[]);
    check("instances-differ", service(&["api", "API"], 1), &[(Advice, "API, api: these names differ only in case")]);
    check("service-unchecked", service(&["api", "consul", "db"], 1), &[(Advice, "api, db: no instance has a check")]);
    check("service-unchecked", service(&["api"], 3), &[]);
}

#[test]
fn a_zone_is_named_with_the_quorum_and_the_services_that_depend_on_it() {
    let plant = |zones: [&'static str; 3], healthy: &'static [&str]| {
        move |it: &mut Cluster| {
            for (name, zone) in ["srv-1", "srv-2", "srv-3"].into_iter().zip(zones) {
                it.catalog().iter_mut().find(|node| node.name == name).expect("a server").zone = zone.into();
            }
            let healthy_nodes = healthy.iter().map(|node| node.to_string()).collect();
            it.survey.services = Some([("api".into(), Instances { healthy_nodes, ..Instances::default() })].into());
        }
    };
    let id = "single-zone";
    check(id, plant(["a", "b", "c"], &["srv-1", "srv-2"]), &[]);
    check(id, plant(["a", "b", "c"], &[]), &[]);
    check(id, plant(["a", "", ""], &["srv-1", "srv-2"]), &[]);
    check(id, plant(["a", "b", "c"], &["srv-2", "srv-2"]), &[(Advice, "zone b: it has all healthy instances of api")]);
    check(id, plant(["a", "b", "b"], &["srv-2", "srv-3"]), &[(Advice, "2 of 3 voters; it has all healthy")]);
}

#[test]
fn the_output_of_a_passing_check_may_tell_of_a_failure() {
    for output in
        [r#"{"status":"DOWN"}"#, "DISK CRITICAL - 1 % free", "sh: 1: curl: not found", "200 OK Output: Unhealthy"]
    {
        assert!(tells_of_failure(output), "{output}");
    }
    for output in [r#"{"status":"UP","unhealthy_nodes":0}"#, "SHUTDOWN_GRACE=5", "DOWNLOADS: 7", "0 failed"] {
        assert!(!tells_of_failure(output), "{output}");
    }
    let doubtful =
        Some(DoubtfulCheck { node: "web-1".into(), id: "ping".into(), output: "GET http://a/?key=k\nDOWN".into() });
    let plant = |it: &mut Cluster| {
        it.survey.services = Some([("api".into(), Instances { doubtful, ..Instances::default() })].into())
    };
    check(
        "check-passes-wrongly",
        plant,
        &[(Advice, "api: the check ping on web-1 passes with this output: GET http://a/ DOWN")],
    );
}

#[test]
fn an_http_api_is_expected_at_the_default_address() {
    let listens = |address: &'static str| {
        move |it: &mut Cluster| it.agent(3).config.http.plain = vec![address.parse().expect("an address")]
    };
    for usual in ["127.0.0.1:8500", "0.0.0.0:8500", "[::]:8500"] {
        check("http-not-on-loopback", listens(usual), &[]);
    }
    for other in ["10.0.0.4:8500", "0.0.0.0:80"] {
        check("http-not-on-loopback", listens(other), &[(Advice, other)]);
    }
}

#[test]
fn a_failed_server_of_the_wan_pool_is_named_unless_its_datacenter_is() {
    let failed = |error: &'static str| {
        move |it: &mut Cluster| {
            it.agent(0).gossip.failed_in_wan = vec!["far-1.sin".into()];
            it.survey.datacenters =
                vec![Datacenter { name: "sin".into(), error: error.into(), ..Datacenter::default() }];
        }
    };
    check("wan-member-failed", failed(""), &[(Advice, "far-1.sin: it has failed in the WAN pool of srv-1")]);
    check("wan-member-failed", failed("no path"), &[]);
}
