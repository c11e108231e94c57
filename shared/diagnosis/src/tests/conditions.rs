//! The findings of conditions, and the groups of failing checks.

use shared_api::changes::{self, Action, Object};
use shared_api::conditions::{Condition, Conditions};

use super::*;

const SERVERS: [&str; 3] = ["srv-1", "srv-2", "srv-3"];

impl Cluster {
    fn report(&mut self, node: &str, kind: Kind, subject: &str) -> &mut Condition {
        let all = self.survey.conditions.get_or_insert(Conditions { reporting: 4, ..Conditions::default() });
        let severity = kind.severity();
        let since = at(-MINUTE_US);
        let evidence = "seen".to_owned();
        all.conditions.push(Condition {
            node: node.into(),
            kind,
            severity,
            subject: subject.into(),
            evidence,
            since,
            count: 1,
        });
        all.conditions.last_mut().expect("a condition")
    }

    fn fail(&mut self, node: &'static str, service: &'static str, output: &'static str) {
        let member = Some(MemberStatus::Alive);
        self.checks.push(CheckReport {
            node,
            service,
            service_id: service,
            output,
            member,
            ..failing("ping", None, None)
        });
    }

    fn titles(&self) -> String {
        self.merged().iter().map(|it| format!("{} {}", it.id, it.subject)).collect::<Vec<_>>().join("; ")
    }
}

#[track_caller]
fn check_titles(conditions: &[(&str, Kind, &str)], expected: &str) {
    let mut cluster = healthy();
    cluster.tag(0, "dc", "fra");
    for (node, kind, subject) in conditions {
        cluster.report(node, *kind, subject);
    }
    assert_eq!(cluster.titles(), expected);
}

#[test]
fn the_row_of_a_condition_begins_with_the_words_of_the_agent() {
    let mut cluster = healthy();
    cluster.report("web-1", Kind::RequestsFailing, "GET /v1/kv").evidence = "400 Missing key name".into();
    let expected = "400 Missing key name; the requests of an application fail again and again (GET /v1/kv)";
    assert_eq!(cluster.merged()[0].row_text(), expected);
}

#[test]
fn every_kind_is_one_listed_finding_even_without_its_details() {
    for kind in Kind::ALL.iter().chain(&[Kind::Other]) {
        let mut cluster = healthy();
        cluster.report("web-1", *kind, "").evidence.clear();
        let [finding] = &cluster.merged()[..] else { panic!("{kind:?}: {:#?}", cluster.merged()) };
        let expected = (kind.severity(), Some("web-1"), Some(at(-MINUTE_US)));
        assert_eq!((finding.severity, finding.member.as_deref(), finding.since), expected, "{kind:?}");
        assert!(finding.row.is_some() && !finding.fix.contains('{'), "{finding:#?}");
    }
}

#[test]
fn the_agent_that_all_failing_paths_share_is_their_cause() {
    check_titles(&SERVERS.map(|it| ("web-1", Kind::ServerUnreachable, it)), "path-failed web-1");
    check_titles(&[("web-1", Kind::ServerUnreachable, "srv-2")], "path-failed web-1");
    check_titles(&["srv-1", "web-1"].map(|it| (it, Kind::ServerUnreachable, "srv-2")), "path-failed srv-2");
    check_titles(&["n9", "n9.fra"].map(|it| ("srv-1", Kind::Stranger, it)), "server-of-another-cluster n9");
    check_titles(&SERVERS.map(|it| (it, Kind::Tls, "10.0.0.4")), "tls-mismatch web-1");
    check_titles(&[("srv-1", Kind::Tls, "10.0.0.4"), ("web-1", Kind::Tls, "srv-1")], "tls-mismatch web-1");
    let joiners = ["10.0.0.8", "10.0.0.9"].map(|it| ("srv-1", Kind::GossipKey, it));
    check_titles(&joiners, "gossip-key-mismatch 10.0.0.8, 10.0.0.9");
    check_titles(&["srv-2", "srv-3", "web-1"].map(|it| (it, Kind::Silent, "srv-1")), "agent-silent srv-1");
    check_titles(&["srv-2", "web-1"].map(|it| (it, Kind::Silent, "srv-1")), "agent-silent srv-2, web-1");
}

#[test]
fn a_broken_path_and_silence_are_effects_of_what_explains_them() {
    let cut_off =
        [("web-1", Kind::ServerUnreachable, ""), ("web-1", Kind::CatalogSync, ""), ("web-1", Kind::Silent, "srv-1")];
    check_titles(&cut_off, "path-failed web-1");
    for (kind, id) in [
        (Kind::Descriptors, "descriptors-near-limit"),
        (Kind::Tls, "tls-mismatch"),
        (Kind::CertificateInvalid, "certificate-expiring"),
    ] {
        check_titles(&[&cut_off[..], &[("web-1", kind, "")]].concat(), &format!("{id} web-1"));
    }
    let forecast = [("web-1", Kind::CertificateExpiring, "a.pem"), ("web-1", Kind::ServerUnreachable, "")];
    check_titles(&forecast, "path-failed web-1; certificate-expiring web-1");
    let mut cluster = healthy();
    cluster.lose(2, ServerRole::Down, Some(MemberStatus::Failed));
    cluster.members[2].status = MemberStatus::Failed;
    cluster.report("web-1", Kind::ServerUnreachable, "srv-3");
    assert_eq!(cluster.titles(), "server-unreachable srv-3");
}

#[test]
fn a_failed_probe_follows_what_has_lasted_and_is_slowness_among_slow_ones() {
    let titles = |milliseconds: u64, error: &str| {
        let mut cluster = healthy();
        cluster.report("srv-2", Kind::RequestsFailing, "");
        cluster.block_forwarding(3);
        let probes = &mut cluster.agent(3).probes;
        probes[0].error = Some(error.to_owned());
        let answered =
            Probe { node: "gone".into(), error: None, milliseconds: Some(milliseconds), ..probes[0].clone() };
        probes.push(answered);
        cluster.titles()
    };
    assert_eq!(titles(2, "timed out"), "requests-failing srv-2; path-failed web-1");
    assert_eq!(titles(900, "timed out"), "requests-failing srv-2; path-slow web-1");
    assert_eq!(titles(900, "refused"), "requests-failing srv-2; path-failed web-1");
}

#[test]
fn the_refused_attempts_of_a_member_explain_its_absence() {
    for kind in [Kind::WrongDatacenter, Kind::WrongAddress, Kind::Tls] {
        for status in [MemberStatus::Left, MemberStatus::Failed] {
            let mut cluster = healthy();
            cluster.survey.catalog = None;
            cluster.members[3].status = status;
            cluster.report("srv-1", kind, "10.0.0.4");
            assert_eq!(cluster.titles(), format!("{} web-1", Rule::of(kind)));
        }
    }
}

#[test]
fn a_node_without_its_metadata_is_not_blamed_on_a_token_that_works() {
    let mut cluster = healthy();
    cluster.unregistered = Unregistered { names: vec!["web-1".into()], count: 1, clients: 1 };
    cluster.catalog()[3].is_of_agent = false;
    (0..4).for_each(|at| cluster.tag(at, "impl", "quorate-0.5.0"));
    cluster.survey.conditions = Some(Conditions { collector: "srv-1".into(), ..Conditions::default() });
    assert!(cluster.merged()[0].fix.contains("no refused token"), "{:#?}", cluster.merged());
    cluster.report("web-1", Kind::RegistrationUndone, "api");
    assert_eq!(cluster.titles(), "registration-undone web-1");
}

#[test]
fn advice_of_an_agent_is_a_warning_where_its_harm_shows() {
    let looks_for = |name: &'static str| {
        move |it: &mut Cluster| {
            it.serve("payments", &["web-1"], false);
            it.report("web-1", Kind::InstanceRemoved, "cart");
            it.report("srv-2", Kind::EmptyLookup, name);
        }
    };
    check("silent-removal", looks_for("cart"), &[(Warning, "cart")]);
    check("silent-removal", looks_for("mail"), &[(Advice, "cart")]);
    check("request-finds-nothing", looks_for("payment"), &[(Warning, "the catalog has payments")]);
    check("request-finds-nothing", looks_for("mail"), &[(Advice, "mail")]);
    for (name, severity) in [("payments", Warning), ("mail", Advice)] {
        let fails = |it: &mut Cluster| {
            looks_for(name)(it);
            it.fail("web-1", "payments", "429 Too Many Requests");
        };
        check("check-failing", fails, &[(severity, "429")]);
    }
}

#[test]
fn the_reason_for_a_missing_leader_comes_before_it() {
    let mut cluster = healthy();
    cluster.lose_leader();
    cluster.report("srv-2", Kind::Tls, "");
    cluster.report("web-1", Kind::CatalogSync, "");
    assert_eq!(cluster.titles(), "tls-mismatch srv-2; no-leader cluster");
}

#[test]
fn the_log_of_an_agent_with_conditions_is_not_matched_and_only_advice() {
    let mut cluster = healthy();
    cluster.agent(0).log.has_conditions = true;
    for seconds in [4, 1] {
        cluster.log_at(at(-seconds * 1_000_000), Level::Warn, "agent.dns: recurse failed: error=timeout");
    }
    let found = |cluster: &Cluster| cluster.merged().iter().map(|it| (it.id, it.severity)).collect::<Vec<_>>();
    assert_eq!(found(&cluster), [(Rule::LogError, Advice)]);
    cluster.report("srv-1", Kind::RepeatedError, "recurse failed");
    assert_eq!(found(&cluster), [(Rule::LogError, Warning)]);
}

#[test]
fn checks_are_not_well_while_the_catalog_may_have_old_results() {
    let is_well = |kinds: &[Kind]| {
        let mut cluster = healthy();
        cluster.survey.checks = Some(9);
        for kind in kinds {
            cluster.report("web-1", *kind, "");
        }
        passed_checks(&cluster.facts(), &cluster.merged()).contains(&"checks: 9 of 9 pass".to_owned())
    };
    assert!(is_well(&[Kind::Recursor]));
    for kind in [Kind::ServerUnreachable, Kind::RegistrationToken, Kind::RateLimit, Kind::CheckFlapping, Kind::Silent] {
        assert!(!is_well(&[kind]), "{kind:?}");
    }
}

#[test]
fn a_check_that_its_agent_reports_as_flapping_is_listed_under_its_service() {
    let mut cluster = healthy();
    cluster.report("web-1", Kind::CheckFlapping, "up");
    cluster.checks.push(CheckReport { service: "shop", health: Health::Passing, ..failing("up", None, None) });
    let rows = concerns(&cluster.facts(), Vec::new());
    assert_eq!(rows.iter().map(|row| (&*row.what, &*row.subject)).collect::<Vec<_>>(), [("check", "shop")]);
}

#[test]
fn an_empty_dns_answer_has_a_similar_name_or_a_cause() {
    let mut cluster = healthy();
    cluster.serve("payments", &["web-1"], true);
    cluster.fail("web-1", "payments", "refused");
    cluster.report("web-1", Kind::DnsEmpty, "payments");
    cluster.report("web-1", Kind::DnsEmpty, "payment");
    assert_eq!(cluster.titles(), "service-down payments; request-finds-nothing payment");
    assert!(cluster.merged()[1].evidence.contains("the catalog has payments"));
}

#[test]
fn the_check_of_a_node_names_the_services_that_it_hides() {
    let mut cluster = healthy();
    cluster.serve("api", &["web-1"], true);
    cluster.serve("db", &["srv-1", "web-1"], false);
    cluster.fail("web-1", "", "disk full");
    let [finding] = &cluster.merged()[..] else { panic!("{:#?}", cluster.merged()) };
    let evidence = "disk full; the node's check ping makes api, db critical there; DNS omits api";
    assert_eq!((finding.severity, &*finding.subject, &*finding.evidence), (Warning, "web-1", evidence));
}

#[test]
fn failures_are_grouped_by_their_node_or_their_service() {
    let mut cluster = healthy();
    ["a", "b", "c"].into_iter().for_each(|service| cluster.fail("web-1", service, "refused"));
    SERVERS.into_iter().for_each(|node| cluster.fail(node, "db", "timeout"));
    assert_eq!(cluster.titles(), "check-failing web-1; check-failing db");
    assert!(cluster.merged().iter().all(|it| it.effects.len() == 3));
}

#[test]
fn the_fix_of_dead_instances_has_a_command_and_all_their_ids() {
    let mut cluster = healthy();
    cluster.fail("web-1", "db", "refused");
    assert!(cluster.merged()[0].fix.ends_with("on web-1: `consul services deregister -id=db`"));
    losses::assert_named(&cluster.merged()[0].fix);
    SERVERS.into_iter().for_each(|node| cluster.fail(node, "db", "refused"));
    assert!(cluster.merged()[0].fix.ends_with("each of db (srv-1), db (srv-2), db (srv-3), db (web-1)"));
}

#[test]
fn the_first_instance_of_a_new_service_has_a_minute_to_start() {
    let worst = |age_us: i64, is_replacement: bool, is_dated_by_sight: bool| {
        let mut cluster = healthy();
        cluster.serve("api", &["web-1"], true);
        cluster.fail("web-1", "api", "refused");
        let check = cluster.checks.last_mut().expect("a check");
        (check.since, check.is_dated_by_sight) = (Some(at(-2_000_000)), is_dated_by_sight);
        // Deployments of other services fail their checks on the same node.
        ["db", "cache"].into_iter().for_each(|service| cluster.fail("web-1", service, "refused"));
        let change = |action| {
            Change::new(Object::on_node(changes::Kind::Service, "web-1", "api", "api"), action, 1, at(-age_us))
        };
        let changes =
            [Action::Created].into_iter().chain(is_replacement.then_some(Action::Deleted)).map(change).collect();
        cluster.survey.recent = Some(RecentChanges { changes, ..RecentChanges::default() });
        let found = cluster.merged().into_iter().filter(|it| matches!(it.id, Rule::ServiceDown | Rule::CheckFailing));
        found.map(|it| it.severity).min()
    };
    assert_eq!(worst(2_000_000, false, false), Some(Advice));
    assert_eq!(worst(7_000_000, false, true), Some(Advice));
    assert_eq!(worst(7_000_000, false, false), Some(Warning), "it has passed meanwhile");
    assert_eq!(worst(7_000_000, true, true), Some(Warning));
    assert_eq!(worst(2 * MINUTE_US, false, true), Some(Warning));
}

#[test]
fn a_request_for_an_unknown_id_names_the_right_agent_and_explains_its_check() {
    let heartbeat = ("PUT /v1/agent/check/pass/", r#"Unknown check ID "ping". Ensure"#);
    let removal = ("PUT /v1/agent/service/deregister/", r#"Unknown service ID "a…". Ensure"#);
    for ((subject, error), alone) in [(heartbeat, Warning), (removal, Advice)] {
        let mut cluster = healthy();
        cluster.report("srv-2", Kind::RequestsFailing, subject).evidence = error.to_owned();
        assert_eq!(cluster.merged()[0].severity, alone);
        cluster.serve("api", &["web-1"], true);
        cluster.fail("web-1", "api", "TTL expired");
        let [finding] = &cluster.merged()[..] else { panic!("{:#?}", cluster.merged()) };
        assert!(finding.severity == Warning && finding.evidence.contains("the agent web-1 has it"), "{finding:#?}");
    }
}

#[test]
fn a_deregistration_at_the_wrong_agent_is_a_warning_if_one_other_node_has_the_instance() {
    let found = |id: &str, registered: &[(&str, &str)]| {
        let mut cluster = healthy();
        let condition = cluster.report("srv-2", Kind::RequestsFailing, "PUT /v1/agent/service/deregister/");
        condition.evidence = format!(r#"Unknown service ID "{id}". Ensure"#);
        for (id, node) in registered {
            cluster.survey.nodes_by_id.entry((*id).to_owned()).or_default().insert((*node).to_owned());
        }
        let [finding] = &cluster.merged()[..] else { panic!("{:#?}", cluster.merged()) };
        (finding.severity, finding.evidence.contains("the agent web-1 has it"))
    };
    assert_eq!(found("api-1", &[("api-1", "web-1"), ("api-12", "srv-1")]), (Warning, true));
    assert_eq!(found("api…", &[("api-1", "web-1"), ("db", "srv-1")]), (Warning, true));
    assert_eq!(found("api-1", &[("api-12", "web-1")]), (Advice, false));
    assert_eq!(found("api", &[("api", "srv-2")]), (Advice, false), "the catalog lags");
    assert_eq!(found("api", &[("api", "web-1"), ("api", "srv-1")]), (Advice, false), "each node uses this ID");
}

#[test]
fn the_refused_programs_of_one_host_are_findings_with_their_own_ages() {
    let mut cluster = healthy();
    cluster.report("web-1", Kind::CallerRefused, "127.0.0.1 a1 key:read");
    cluster.report("web-1", Kind::CallerRefused, "127.0.0.1 b2 key:read").since = at(-1);
    assert_eq!(Vec::from_iter(cluster.merged().iter().filter_map(|it| it.since)), [at(-MINUTE_US), at(-1)]);
}

#[test]
fn a_check_without_output_is_new_unless_consul_may_have_deferred_it() {
    let on_quorate = |it: &mut Cluster| {
        it.members[3].tags.insert("impl".into(), "quorate-0.7.0".into());
        it.fail("web-1", "api", "");
    };
    let awaits = "has not passed yet, on web-1 => the check ping is critical until it first passes";
    check("check-failing", on_quorate, &[(Advice, awaits)]);
    let after_a_pass = |it: &mut Cluster| {
        it.fail("web-1", "api", "");
        it.checks[0].has_changed = true;
    };
    check("check-failing", after_a_pass, &[(Advice, "critical, without output, on web-1 => ")]);
    let deferred = "critical, reason only at its agent, on web-1 => on web-1, `/v1/agent/checks` has the output";
    check("check-failing", |it| it.fail("web-1", "api", ""), &[(Advice, deferred)]);
}

#[test]
fn a_name_conflict_lasts_while_both_agents_run_and_the_claimant_is_no_member() {
    let claimed = |status, address: &'static str| {
        move |it: &mut Cluster| {
            (it.members[3].status, it.members[3].address) = (status, address.into());
            it.report("srv-1", Kind::NodeNameConflict, "web-1").evidence =
                "both 10.0.0.4:8301 and 10.0.0.9:8301 claim this name".into();
            it.survey.agents.truncate(3);
        }
    };
    let id = "duplicate-identity";
    check(id, claimed(MemberStatus::Alive, "10.0.0.4"), &[(Warning, "another `node_name`")]);
    let waits = "10.0.0.9 waits for this name; 10.0.0.4 does not answer => nothing, if the host was replaced";
    check(id, claimed(MemberStatus::Suspect, "10.0.0.4"), &[(Warning, waits)]);
    check(id, claimed(MemberStatus::Failed, "10.0.0.4"), &[(Warning, waits)]);
    check(id, claimed(MemberStatus::Alive, "10.0.0.9"), &[]);
    let renamed = |it: &mut Cluster| {
        claimed(MemberStatus::Alive, "10.0.0.4")(it);
        it.members.push(super::member("web-2", 9));
    };
    check(id, renamed, &[]);
}

#[test]
fn maintenance_is_a_warning_if_it_leaves_no_instance() {
    let plant = |it: &mut Cluster| {
        it.serve("api", &["web-1"], true);
        it.checks.push(failing("_node_maintenance", None, None));
    };
    check("check-failing", plant, &[(Warning, "DNS omits api")]);
    check("service-down", plant, &[]);
}

#[test]
fn each_failing_heartbeat_is_a_finding_and_advice_in_its_first_minute() {
    let mut cluster = healthy();
    for (id, age_us) in [("lost", 2 * MINUTE_US), ("stopping", MINUTE_US / 2)] {
        let condition = cluster.report("web-1", Kind::RequestsFailing, &format!("PUT /v1/agent/check/pass/{id}"));
        condition.evidence = format!("Unknown check ID {id:?}. Ensure");
        condition.since = at(-age_us);
    }
    let findings = cluster.merged();
    let found = Vec::from_iter(findings.iter().map(|it| (it.severity, it.evidence.contains("stopping"))));
    assert_eq!(found, [(Warning, false), (Advice, true)]);
}
