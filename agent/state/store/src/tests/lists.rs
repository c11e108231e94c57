//! Pages of lists: filters, orders, counts and the rows that leave the state.

use shared_acl::{Authorizer, DefaultPolicy, ReadFilter, Resource, Rules};
use shared_api::registration::AGENT_METADATA;
use shared_events::MemberStatus;
use uuid::Uuid;

use super::super::command::{Deregistration, LockFields, SessionCommand, SessionFields};
use super::*;
use crate::list::{HealthCounts, ListOf, ListPage, ListQuery, ListRows, ListedMember, ListedNode};
use crate::query::NodeHealth;

/// Three nodes in two racks: `web` runs on all of them, `db` on the last.
fn replica() -> Replica {
    let mut replica = Replica::default();
    for (name, rack, web) in [("n1", "1", "passing"), ("n2", "1", "warning"), ("n3", "3", "critical")] {
        let mut registration = node(name, "10.0.0.1");
        registration.node.meta = [("Rack".to_owned(), rack.to_owned())].into();
        registration.service = Some(service("web", "web", &["v1", name]));
        let status = match web {
            "passing" => CheckStatus::Passing,
            "warning" => CheckStatus::Warning,
            _ => CheckStatus::Critical,
        };
        registration.checks = vec![check("serfHealth", "", CheckStatus::Passing), check("up", "web", status)];
        replica.register(registration);
    }
    let mut registration = node("n3", "10.0.0.1");
    registration.skip_node_update = true;
    registration.service = Some(service("db-1", "db", &[]));
    replica.register(registration);
    replica
}

fn query(of: ListOf, filter: &str, order: &str) -> ListQuery {
    ListQuery { of, filter: filter.to_owned(), order: order.to_owned(), skip: 0, rows_max: 100 }
}

fn list(replica: &Replica, query: ListQuery) -> ListPage {
    replica.store.list(&query)
}

/// The rows as `name` or `name passing/warning/critical`.
fn names(page: &ListPage) -> Vec<String> {
    let counts = |HealthCounts { passing, warning, critical }: HealthCounts| format!("{passing}/{warning}/{critical}");
    match &page.rows {
        ListRows::Services(rows) => rows.iter().map(|row| format!("{} {}", row.name, counts(row.counts))).collect(),
        ListRows::Instances(rows) => {
            rows.iter().map(|row| format!("{} {}", row.node.fields.name, row.service.fields.id)).collect()
        }
        ListRows::Nodes(rows) => rows.iter().map(|row| row.name.clone()).collect(),
        ListRows::Node(row) => row.iter().map(|row| row.node.fields.name.clone()).collect(),
        ListRows::Problems(rows) => rows.iter().map(|row| format!("{} {}", row.node, row.fields.id)).collect(),
        ListRows::Keys(rows) => rows.iter().map(|row| row.key.clone()).collect(),
        ListRows::Sessions(rows) => {
            rows.iter().map(|row| format!("{} {}", row.session.fields.name, row.locks)).collect()
        }
        ListRows::Locks(rows) => rows.iter().map(|row| format!("{} {}", row.key, row.session.fields.name)).collect(),
    }
}

#[track_caller]
fn check_rows(replica: &Replica, of: ListOf, (filter, order): (&str, &str), expected: &[&str]) {
    assert_eq!(names(&list(replica, query(of, filter, order))), expected, "{filter:?} {order:?}");
}

#[test]
fn services_are_counted_by_status_and_filtered() {
    let replica = replica();
    let check = |filter: &str, order: &str, expected: &[&str]| {
        check_rows(&replica, ListOf::Services, (filter, order), expected);
    };
    check("", "", &["web 1/1/1", "db 1/0/0"]);
    check("", "-status", &["db 1/0/0", "web 1/1/1"]);
    check("", "service", &["db 1/0/0", "web 1/1/1"]);
    check("status=critical", "", &["web 1/1/1"]);
    check("v1", "", &["web 1/1/1"]);
    check("tag=n2", "", &["web 1/1/1"]);
    check("status=nothing", "", &[]);
    // Terms about nodes select the instances that count.
    check("status=critical meta.rack=3", "", &["web 0/0/1"]);
    check("status=critical meta.rack=1", "", &[]);
    check("meta.rack=1", "", &["web 1/1/0"]);
    check("node=n3", "", &["web 0/0/1", "db 1/0/0"]);
    check("node=n1 or service=db", "", &["db 1/0/0", "web 1/0/0"]);
    check("node=n1 or node=n3", "", &["web 1/0/1", "db 1/0/0"]);
    check("status=degraded", "", &["web 1/1/1"]);
    check("status=down node=n3", "", &["web 0/0/1"]);
}

#[test]
fn instances_have_the_status_of_their_worst_check() {
    let mut replica = replica();
    let of = || ListOf::Instances { service: "WEB".to_owned() };
    check_rows(&replica, of(), ("", ""), &["n3 web", "n2 web", "n1 web"]);
    check_rows(&replica, of(), ("", "node"), &["n1 web", "n2 web", "n3 web"]);
    check_rows(&replica, of(), ("status!=passing meta.rack=1", ""), &["n2 web"]);
    // A failed node makes its instances critical.
    let mut failed = node("n1", "10.0.0.1");
    failed.skip_node_update = true;
    failed.checks = vec![check("serfHealth", "", CheckStatus::Critical)];
    replica.register(failed);
    check_rows(&replica, of(), ("status=critical", ""), &["n1 web", "n3 web"]);
    assert_eq!(names(&list(&replica, query(ListOf::Services, "node=n1", ""))), ["web 0/0/1"]);
    assert_eq!(list(&replica, query(ListOf::Instances { service: "x".to_owned() }, "", "")).total, 0);
}

#[test]
fn members_that_are_not_alive_are_among_the_nodes() {
    let replica = replica();
    let member = |name: &str, status| ListedMember {
        name: name.to_owned(),
        address: "10.0.0.9".to_owned(),
        status,
        is_server: false,
        build: "Consul 1.9".to_owned(),
        role: None,
    };
    let members = vec![member("N2", MemberStatus::Failed), member("gone", MemberStatus::Left)];
    let of = || ListOf::Nodes { members: members.clone(), build: "Consul 1.8.7".to_owned() };
    check_rows(&replica, of(), ("", ""), &["n2", "n3", "n1", "gone"]);
    check_rows(&replica, of(), ("", "node"), &["gone", "n1", "n2", "n3"]);
    check_rows(&replica, of(), ("status=left or meta.rack=3", ""), &["n3", "gone"]);
    check_rows(&replica, of(), ("build!=1.8.7", ""), &["n2", "gone"]);
    check_rows(&replica, of(), ("checks=critical service=db", ""), &["n3"]);
    let ListRows::Nodes(rows) = list(&replica, query(of(), "gone", "")).rows else { panic!("no nodes") };
    let [ListedNode { node: None, status: Some(MemberStatus::Left), services: 0, .. }] = &rows[..] else {
        panic!("{rows:?}")
    };
}

#[test]
fn roles_and_maintenance_are_found_as_statuses() {
    let mut replica = replica();
    let mut drained = node("n2", "10.0.0.1");
    drained.skip_node_update = true;
    drained.checks = vec![check("_node_maintenance", "", CheckStatus::Critical)];
    replica.register(drained);
    let leader = ListedMember {
        name: "n1".to_owned(),
        address: "10.0.0.1".to_owned(),
        status: MemberStatus::Alive,
        is_server: true,
        build: String::new(),
        role: Some("leader".to_owned()),
    };
    let nodes = || ListOf::Nodes { members: vec![leader.clone()], build: String::new() };
    check_rows(&replica, nodes(), ("status=leader status=alive", ""), &["n1"]);
    check_rows(&replica, nodes(), ("status=maint", ""), &["n2"]);
    let instances = || ListOf::Instances { service: "web".to_owned() };
    check_rows(&replica, instances(), ("status=maint status=critical", ""), &["n2 web"]);
    check_rows(&replica, instances(), ("v1 10.0.0.1 n1", ""), &["n1 web"]);
}

#[test]
fn nodes_that_only_the_leader_wrote_are_not_registered() {
    let mut replica = Replica::default();
    for (name, own) in [("late", None), ("known", Some(AGENT_METADATA))] {
        let mut agent = node(name, "10.0.0.1");
        agent.node.meta.extend(own.map(|name| (name.to_owned(), String::new())));
        agent.checks = vec![check("serfHealth", "", CheckStatus::Passing)];
        replica.register(agent);
    }
    replica.register(node("external", "10.0.0.2"));
    let check = |filter: &str, expected: &[&str]| {
        let of = ListOf::Nodes { members: Vec::new(), build: "Consul 1.8.7".to_owned() };
        check_rows(&replica, of, (filter, "node"), expected);
    };
    check("registered=no", &["late"]);
    check("registered=yes agent=consul", &["known"]);
    check("build=1.8.7", &["known", "late"]);
    check("agent=quorate", &[]);
}

#[test]
fn a_folder_shows_what_is_directly_in_it() {
    let mut replica = Replica::default();
    for key in ["a", "a/1", "a/2/x", "a/2/y", "a0", "b/", "b/c", "é/x"] {
        replica.apply(set(key, "value"));
    }
    let of = |prefix: &str| ListOf::Keys { prefix: prefix.to_owned() };
    check_rows(&replica, of(""), ("", ""), &["a", "a/", "a0", "b/", "é/"]);
    check_rows(&replica, of("a/"), ("", ""), &["a/1", "a/2/"]);
    check_rows(&replica, of("a/"), ("2", ""), &["a/2/"]);
    check_rows(&replica, of("b/"), ("", ""), &["b/", "b/c"]);
    check_rows(&replica, of("c/"), ("", ""), &[]);
    check_rows(&replica, of(""), ("", "-key"), &["é/", "b/", "a0", "a/", "a"]);
    let page = list(&replica, ListQuery { skip: 1, rows_max: 2, ..query(of(""), "", "") });
    assert_eq!((names(&page), page.total, page.matched), (vec!["a/".to_owned(), "a0".to_owned()], 5, 5));
}

#[test]
fn sessions_are_listed_with_their_locks() {
    let mut replica = replica();
    for (number, name, node, ttl) in [(1, "job", "n2", "10s"), (2, "backup", "n1", ""), (3, "idle", "n1", "5s")] {
        let name = name.to_owned();
        let node = node.to_owned();
        let ttl = ttl.to_owned();
        let fields = SessionFields { id: Uuid::from_u128(number), name, node, ttl, ..SessionFields::default() };
        replica.apply(Command::Session(SessionCommand::Create(Box::new(fields))));
    }
    for (key, session) in [("b", 1), ("a", 1), ("c", 2)] {
        let key = key.to_owned();
        let value = "1".into();
        let session = Uuid::from_u128(session);
        replica.apply(Command::Kv(KvCommand::Lock(Box::new(LockFields { key, value, flags: 0, session }))));
    }
    let sessions = |filter: &str, order: &str, expected: &[&str]| {
        check_rows(&replica, ListOf::Sessions, (filter, order), expected);
    };
    sessions("", "", &["backup 1", "idle 0", "job 2"]);
    sessions("", "locks", &["job 2", "backup 1", "idle 0"]);
    sessions("", "ttl", &["job 2", "idle 0", "backup 1"]);
    sessions("ttl>5s locks>1 key=b", "", &["job 2"]);
    sessions("node=n1 locks!=0", "", &["backup 1"]);
    sessions("00000000-0000-0000-0000-000000000003", "", &["idle 0"]);
    let locks = |filter: &str, order: &str, expected: &[&str]| {
        check_rows(&replica, ListOf::Locks, (filter, order), expected);
    };
    locks("", "", &["a job", "b job", "c backup"]);
    locks("", "session", &["c backup", "a job", "b job"]);
    locks("node=n2 key=b", "", &["b job"]);
}

#[test]
fn status_changes_of_a_check_are_counted_and_dated() {
    let mut replica = replica();
    for status in [CheckStatus::Critical, CheckStatus::Critical, CheckStatus::Passing, CheckStatus::Warning] {
        let mut registration = node("n1", "10.0.0.1");
        registration.skip_node_update = true;
        registration.checks = vec![check("up", "web", status)];
        replica.register(registration);
    }
    let page = list(&replica, query(ListOf::Problems, "", ""));
    assert_eq!(names(&page), ["n3 up", "n1 up", "n2 up"]);
    assert_eq!(page.counts, HealthCounts { passing: 3, warning: 2, critical: 1 });
    let [registered, history, _] = &page.histories[..] else { panic!("{:?}", page.histories) };
    assert_eq!((&*registered.node, registered.recent), ("n3", 0));
    let index = i64::try_from(replica.index).expect("small");
    assert_eq!((&*history.node, &*history.check, history.changed_at, history.recent), ("n1", "up", index * 1000, 3));
    let ages = replica.store.check_ages(&|check| check.node == "n1" && check.fields.id == "up");
    let [age] = &ages.checks[..] else { panic!("{ages:?}") };
    assert_eq!((&*age.status, age.time.micros()), ("warning", index * 1000));
    assert!(ages.since < age.time);
}

#[test]
fn health_changes_outlast_their_check_and_keep_the_start_of_its_output() {
    let mut replica = replica();
    for (status, output) in [(CheckStatus::Critical, "é".repeat(200)), (CheckStatus::Passing, "ok\nmore".to_owned())] {
        let mut registration = node("n1", "10.0.0.1");
        registration.skip_node_update = true;
        registration.checks = vec![CheckFields { output, ..check("up", "web", status) }];
        replica.register(registration);
    }
    replica.apply(Command::Deregister(crate::command::Deregistration::Node { node: "n1".to_owned() }));
    let changes = replica.store.health_changes().changes;
    let rows: Vec<_> = changes.iter().map(|it| [&*it.service_name, &*it.from, &*it.status, &*it.output]).collect();
    assert_eq!(rows, [["web", "passing", "critical", &"é".repeat(128)], ["web", "critical", "passing", "ok"]]);
}

#[test]
fn a_url_is_masked_before_the_output_of_a_health_change_is_cut() {
    let mut replica = replica();
    let output = format!("HTTP GET http://me:hush@a/?signature={}: 503 Service Unavailable", "f".repeat(300));
    let mut registration = node("n1", "10.0.0.1");
    registration.checks = vec![CheckFields { output, ..check("up", "web", CheckStatus::Critical) }];
    replica.register(registration);
    let changes = replica.store.health_changes().changes;
    assert_eq!(changes[0].output, "HTTP GET http://***@a/?signature=***: 503 Service Unavailable");
}

/// Not a measurement: only that a large catalog is listed at all, and that no more rows than asked for leave it.
#[test]
fn a_page_of_a_large_catalog_is_short() {
    let mut replica = Replica::default();
    for at in 0..500 {
        let name = format!("node-{at}");
        for instance in 0..10 {
            let mut registration = node(&name, "10.0.0.1");
            let id = format!("s{instance}");
            registration.service = Some(service(&id, &format!("service-{}", (at + instance) % 50), &["a"]));
            registration.checks = vec![check(&format!("check-{id}"), &id, CheckStatus::Passing)];
            replica.register(registration);
        }
    }
    for (of, total) in [
        (ListOf::Services, 50),
        (ListOf::Nodes { members: Vec::new(), build: String::new() }, 500),
        (ListOf::Instances { service: "service-7".to_owned() }, 100),
    ] {
        let page = list(&replica, ListQuery { skip: 20, rows_max: 30, ..query(of, "", "") });
        assert_eq!((page.total, page.matched, names(&page).len()), (total, total, 30));
    }
}

/// Removes what a token may not read, as commands would.
fn without_hidden_rows(mut replica: Replica, token: &ReadFilter<'_>) -> Replica {
    for NodeHealth { node, services, .. } in replica.store.node_dump() {
        let node = &node.fields.name;
        for service in services.iter().filter(|service| !token.reads(Resource::Service, &service.fields.name)) {
            let service_id = service.fields.id.clone();
            replica.apply(Command::Deregister(Deregistration::Service { node: node.clone(), service_id }));
        }
        if !token.reads(Resource::Node, node) {
            replica.apply(Command::Deregister(Deregistration::Node { node: node.clone() }));
        }
    }
    for entry in replica.store.kv_entries("").iter().filter(|entry| !token.reads(Resource::Key, &entry.key)) {
        replica.apply(Command::Kv(KvCommand::Delete { key: entry.key.clone() }));
    }
    replica
}

#[test]
fn each_token_gets_the_lists_of_a_state_without_its_hidden_rows() {
    let with_keys = || {
        let mut replica = replica();
        for key in ["a/1", "a/2", "b/1", "c"] {
            replica.apply(set(key, "v"));
        }
        replica
    };
    let whole = with_keys().store;
    let subjects =
        [r#"node "n1""#, r#"node "n3""#, r#"service "web""#, r#"service "db""#, r#"key "a/1""#, r#"key_prefix "b""#];
    let lists = [
        ListOf::Services,
        ListOf::Instances { service: "web".to_owned() },
        ListOf::Nodes { members: Vec::new(), build: String::new() },
        ListOf::Node { node: "n3".to_owned() },
        ListOf::Problems,
        ListOf::Keys { prefix: String::new() },
        ListOf::Keys { prefix: "a/".to_owned() },
    ];
    for subset in 0..1 << subjects.len() {
        let denied = subjects.iter().enumerate().filter(|(bit, _)| subset & (1 << bit) != 0);
        let rules: Vec<_> = denied.map(|(_, subject)| format!(r#"{subject} {{ policy = "deny" }}"#)).collect();
        let token = Authorizer::new([&Rules::parse(&rules.join("\n")).expect("rules")], DefaultPolicy::Allow);
        let visible = without_hidden_rows(with_keys(), &ReadFilter::new(&token)).store;
        for (of, filter) in lists.iter().flat_map(|of| ["", "meta.rack=3", "web", "tag=n3"].map(|it| (of, it))) {
            let query = query(of.clone(), filter, "");
            let page = whole.readable_list(&query, &ReadFilter::new(&token));
            assert_eq!(page, visible.list(&query), "{query:?} with {rules:?}");
        }
        let filter = ReadFilter::new(&token);
        assert_eq!(whole.readable_kv_keys("", "/", &filter), visible.kv_keys("", "/"), "{rules:?}");
        assert_eq!(filter.is_filtered(), visible.key_count() < whole.key_count(), "{rules:?}");
        assert_eq!(whole.instance_counts(&filter), visible.instance_counts(&filter), "{rules:?}");
    }
}
