//! Queries and their responses. The expected records are those of Consul 1.8.7 for the same catalog, read with dig.
//! hickory decodes the output of [`super::wire`].

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_store::command::{CheckFields, CheckStatus, NodeFields, ServiceFields};
use agent_store::query::{Check, InstanceHealth, Node, NodeServices, Service};
use hickory_proto::op::{Edns as ClientEdns, Message, Query as DnsQuery, ResponseCode};
use hickory_proto::rr::{Name as TheirName, RecordType};
use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::answer::{AnswerBuilder, AnswerConfig};
use super::domain::Name;
use super::lookup::{Lookup, Zone};
use super::record::{Data, Record};
use super::request::Request;
use super::wire::{self, Response, Transport};

fn zone() -> Zone {
    Zone::new("consul.", Some("Alt.Example."), "dc1")
}

fn service(service: &str, tag: Option<&str>, datacenter: &str) -> Lookup {
    Lookup::Service { service: service.into(), tag: tag.map(Into::into), port: None, datacenter: datacenter.into() }
}

fn node(node: &str, datacenter: &str) -> Lookup {
    Lookup::Node { node: node.into(), datacenter: datacenter.into() }
}

#[track_caller]
fn check_name(name: &str, record_type: RecordType, expected: Lookup) {
    let name = Name::from_parts(&[name]).unwrap();
    assert_eq!(zone().parse(&name, record_type), expected, "{name} {record_type}");
}

#[test]
fn names_are_parsed_as_consul_parses_them() {
    use RecordType::{A, AAAA, ANY, AXFR, NS, PTR, SOA, SRV};
    check_name("web1.node.consul", A, node("web1", "dc1"));
    check_name("Web1.NODE.Consul", AAAA, node("web1", "dc1"));
    check_name("web1.node.dc2.consul", A, node("web1", "dc2"));
    check_name("a.b.node.dc1.consul", A, node("a.b", "dc1"));
    check_name("service.web.node.consul", A, node("service.web", "dc1"));
    check_name("web1.node.dc1.x.consul", A, Lookup::Invalid);
    check_name("web1.node.dc2.dc.consul", A, node("web1", "dc2"));
    check_name("web.service.default.ns.default.ap.dc2.dc.consul", A, service("web", None, "dc2"));
    check_name("web.service.other.ns.consul", A, Lookup::Invalid);
    check_name("web.service.east.peer.consul", A, Lookup::Invalid);
    let port =
        Lookup::Service { service: "web".into(), tag: None, port: Some("query".into()), datacenter: "dc1".into() };
    check_name("web.service.query.port.consul", SRV, port);
    check_name("node.consul", A, Lookup::Invalid);
    check_name("web.service.consul", A, service("web", None, "dc1"));
    check_name("web.service.alt.example", A, service("web", None, "dc1"));
    check_name("v1.web.service.dc9.consul", SRV, service("web", Some("v1"), "dc9"));
    check_name("a.b.web.service.consul", A, service("web", Some("a.b"), "dc1"));
    check_name("_web._tcp.service.consul", A, service("web", None, "dc1"));
    check_name("_web._v2.service.dc1.consul", SRV, service("web", Some("v2"), "dc1"));
    check_name("_web._.service.consul", A, service("web", None, "dc1"));
    check_name("_web._tcp.consul", SRV, service("web", None, "dc1"));
    check_name("_web._tcp.consul", A, Lookup::Invalid);
    check_name("_web._tcp.dc1.consul", SRV, service("web", None, "dc1"));
    check_name("_._.service.consul", A, service("", None, "dc1"));
    let query = |name: &str| Lookup::PreparedQuery { name: name.into(), datacenter: "dc1".into() };
    check_name("Web.query.consul", A, query("web"));
    check_name("db.cache.query.dc1.consul", SRV, query("db.cache"));
    check_name("_a.b._tcp.query.consul", SRV, query("a.b"));
    check_name("_tcp.query.consul", SRV, query("_tcp"));
    check_name("web.connect.dc2.consul", A, Lookup::Unsupported { datacenter: "dc2".into() });
    check_name("web.ingress.a.dc1.consul", A, Lookup::Invalid);
    check_name("query.consul", A, Lookup::Invalid);
    check_name("a\\.b.node.consul", A, node("a\\.b", "dc1"));
    check_name("sp ace.service.consul", A, service("sp\\ ace", None, "dc1"));
    check_name("web.service.con\\.sul", A, Lookup::OutsideZone);
    check_name("foo.consul", A, Lookup::Invalid);
    check_name("consul", ANY, Lookup::Invalid);
    check_name("consul", SOA, Lookup::StartOfAuthority);
    check_name("foo.bar.consul", NS, Lookup::NameServers);
    check_name("consul", AXFR, Lookup::ZoneTransfer);
    check_name("xconsul", SOA, Lookup::OutsideZone);
    check_name("www.example.com", A, Lookup::OutsideZone);
    check_name("", NS, Lookup::OutsideZone);
    check_name("0A000001.addr.dc9.x.consul", SRV, Lookup::Address("10.0.0.1".parse().unwrap()));
    check_name("fd000000000000000000000000000006.addr.consul", A, Lookup::Address("fd00::6".parse().unwrap()));
    check_name("0a00000.addr.dc1.consul", A, Lookup::Invalid);
    check_name("0a0000010.addr.dc1.consul", A, Lookup::Invalid);
    check_name("zz000001.addr.dc1.consul", A, Lookup::Invalid);
    check_name("a.0a000001.addr.dc1.consul", A, Lookup::Invalid);
    check_name("1.0.0.10.IN-ADDR.arpa", PTR, Lookup::Reverse(Some("10.0.0.1".parse().unwrap())));
    check_name("0.10.in-addr.arpa", PTR, Lookup::Reverse(None));
    check_name("arpa", PTR, Lookup::Reverse(None));
    let ip6 = "6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa";
    check_name(ip6, PTR, Lookup::Reverse(Some("fd00::6".parse().unwrap())));
}

#[test]
fn both_domains_are_accepted_and_answers_use_that_of_the_query() {
    let zone = zone();
    let nested = Zone::new("consul.", Some("test.consul."), "dc1");
    for (zone, name, domain) in [
        (&zone, "a.consul", "consul."),
        (&zone, "a.ALT.example", "alt.example."),
        (&zone, "alt.example", "alt.example."),
        (&zone, "1.in-addr.arpa", "consul."),
        (&nested, "a.test.consul", "test.consul."),
        (&nested, "a.mytest.consul", "consul."),
    ] {
        assert_eq!(zone.domain_of(&Name::from_parts(&[name]).unwrap()), domain, "{name}");
    }
    assert_eq!(zone.subdomain(&Name::from_parts(&["Web.x.ALT.example."]).unwrap()), "web.x.");
    assert!(zone.contains("web1.node.Consul.") && zone.contains("web1.node.consul"));
    assert!(!zone.contains("www.example.com") && !zone.contains("consul"));
}

fn config() -> AnswerConfig {
    AnswerConfig {
        node_ttl: 0,
        service_ttl: BTreeMap::new(),
        only_passing: false,
        udp_answer_limit: 3,
        a_record_limit: 0,
        enable_truncate: false,
        compress: true,
        node_meta_txt: true,
        soa_refresh: 3600,
        soa_retry: 600,
        soa_expire: 86400,
        soa_min_ttl: 0,
    }
}

/// A service instance on a node of its own.
pub(super) fn instance(
    name: &str,
    address: &str,
    service_address: &str,
    port: u16,
    status: CheckStatus,
) -> InstanceHealth {
    let fields = NodeFields {
        name: name.into(),
        address: address.into(),
        datacenter: "dc1".into(),
        meta: [("k".to_owned(), "v".to_owned()), ("rfc1035-x".to_owned(), "plain".to_owned())].into(),
        ..NodeFields::default()
    };
    let service = ServiceFields {
        id: "web".into(),
        name: "web".into(),
        address: service_address.into(),
        port,
        weights: (5, 2),
        ..ServiceFields::default()
    };
    let check = Check {
        node: name.into(),
        fields: CheckFields { status, ..CheckFields::default() },
        service_name: String::new(),
        service_tags: Vec::new(),
        create_index: 1,
        modify_index: 1,
    };
    InstanceHealth {
        node: Arc::new(Node { fields, create_index: 1, modify_index: 1 }),
        service: Arc::new(Service { node: name.into(), fields: service, create_index: 1, modify_index: 1 }),
        checks: vec![Arc::new(check)],
    }
}

pub(super) fn many(count: u8) -> Vec<InstanceHealth> {
    let one = |n| instance(&format!("many{n}"), &format!("10.3.0.{n}"), "", 1000 + u16::from(n), CheckStatus::Passing);
    (1..=count).map(one).collect()
}

fn request(name: &str, record_type: RecordType, edns: Option<u16>) -> Request {
    let mut message = Message::query();
    message.add_query(DnsQuery::query(TheirName::from_ascii(name).unwrap(), record_type));
    if let Some(size) = edns {
        let mut edns = ClientEdns::new();
        edns.set_max_payload(size);
        message.set_edns(edns);
    }
    Request::parse(&message.to_vec().unwrap()).unwrap()
}

/// Builds a response with `answer`, encodes it, and decodes it with hickory.
fn exchange(
    request: &Request,
    transport: Transport,
    config: &AnswerConfig,
    answer: impl FnOnce(AnswerBuilder<'_>) -> Response,
) -> Message {
    let aliases = [(
        "web1.node.consul".to_owned(),
        vec![Record {
            owner: Name::from_parts(&["web1.node.consul"]).unwrap(),
            ttl: 9,
            data: Data::A([10, 0, 0, 1].into()),
        }],
    )]
    .into();
    let response = answer(AnswerBuilder {
        request,
        transport,
        config,
        domain: "consul.",
        datacenter: "dc1",
        is_translated: false,
        now: 1_700_000_000,
        aliases: &aliases,
    });
    let limit = wire::size_limit(request, transport);
    let bytes = wire::encode(request, &response, limit, config.compress);
    assert!(bytes.len() <= limit, "{} bytes, the client takes {limit}", bytes.len());
    Message::from_vec(&bytes).unwrap()
}

fn rng() -> SmallRng {
    SmallRng::seed_from_u64(8600)
}

/// The message as lines: response code and flags, then the records of each section in alphabetical order.
fn lines(message: &Message) -> Vec<String> {
    let mut lines = vec![format!(
        "{:?}{}{}",
        message.metadata.response_code,
        if message.metadata.authoritative { " aa" } else { "" },
        if message.metadata.truncation { " tc" } else { "" },
    )];
    for (section, records) in
        [("answer", &message.answers), ("authority", &message.authorities), ("additional", &message.additionals)]
    {
        let mut of_section: Vec<_> = records.iter().map(|record| format!("{section} {record}")).collect();
        of_section.sort();
        lines.extend(of_section);
    }
    lines
}

#[track_caller]
fn check_service(name: &str, record_type: RecordType, instances: &[InstanceHealth], expected: &[&str]) {
    let message = exchange(&request(name, record_type, Some(1232)), Transport::Udp, &config(), |builder| {
        builder.service("web", instances, &mut rng())
    });
    assert_eq!(lines(&message), expected, "{name} {record_type}");
}

#[test]
fn a_and_srv_answers_have_the_wan_address_that_the_backend_chooses() {
    let mut found = instance("far", "10.0.0.1", "", 80, CheckStatus::Passing);
    let tags = [("lan", "10.0.0.1"), ("lan_ipv4", "10.0.0.1"), ("wan", "10.0.0.1"), ("wan_ipv4", "192.0.2.1")];
    let node = Arc::make_mut(&mut found.node);
    node.fields.meta.clear();
    node.fields.tagged_addresses = tags.map(|(tag, address)| (tag.to_owned(), address.to_owned())).into();
    node.fields.address = agent_backend::wan_address(node).unwrap().to_owned();
    let answer = |record_type| {
        let request = request("web.service.consul.", record_type, None);
        lines(&exchange(&request, Transport::Udp, &config(), |builder| {
            AnswerBuilder { is_translated: true, ..builder }.service("web", std::slice::from_ref(&found), &mut rng())
        }))
    };
    assert!(answer(RecordType::A)[1].ends_with(" A 192.0.2.1"));
    let srv = answer(RecordType::SRV);
    assert!(srv[1].ends_with(" 80 c0000201.addr.dc1.consul."), "{srv:?}");
    assert!(srv[2].ends_with(" A 192.0.2.1"), "{srv:?}");
}

#[test]
fn only_the_answer_of_a_prepared_query_is_scoped_to_the_client_subnet() {
    let mut request = request("web.query.consul.", RecordType::A, Some(1232));
    request.edns.as_mut().unwrap().subnet = Some(vec![0, 1, 24, 0, 10, 1, 2]);
    let check = |answer: fn(AnswerBuilder<'_>) -> Response, scope: u8| {
        let bytes = exchange(&request, Transport::Udp, &config(), answer).to_vec().unwrap();
        assert!(bytes.ends_with(&[24, scope, 10, 1, 2]), "{bytes:?}");
    };
    check(|builder| builder.prepared_query("web", None, &many(1)), 24);
    check(|builder| builder.prepared_query("web", None, &[]), 0);
    check(|builder| builder.service("web", &many(1), &mut SmallRng::seed_from_u64(1)), 0);
}

#[test]
fn a_truncated_srv_response_keeps_the_aliases_up_to_an_address() {
    let name = |text| Name::from_parts(&[text]).unwrap();
    let chain = vec![
        Record { owner: name("a.example"), ttl: 0, data: Data::Cname(name("b.example")) },
        Record { owner: name("b.example"), ttl: 0, data: Data::A([10, 0, 0, 1].into()) },
    ];
    let aliases = [("a.example".to_owned(), chain)].into();
    let instances = [1, 2].map(|port| instance("n", "10.0.0.9", "a.example", port, CheckStatus::Passing));
    let config = AnswerConfig { udp_answer_limit: 1, ..config() };
    let message = exchange(&request("web.query.consul.", RecordType::SRV, None), Transport::Udp, &config, |builder| {
        AnswerBuilder { aliases: &aliases, ..builder }.prepared_query("web", None, &instances)
    });
    let types: Vec<_> = message.additionals.iter().map(|record| record.record_type()).collect();
    assert_eq!(types, [RecordType::CNAME, RecordType::A]);
}

const SOA_LINE: &str = "authority consul. 0 IN SOA ns.consul. hostmaster.consul. 1700000000 3600 600 86400 0";

#[test]
fn a_service_resolves_to_its_instances_that_are_not_critical() {
    use CheckStatus::{Critical, Passing, Warning};
    use RecordType::{A, AAAA, ANY, MX, SRV, TXT};
    let web = [
        instance("web1", "10.0.0.1", "", 801, Passing),
        instance("web2", "10.0.0.2", "10.2.0.2", 802, Warning),
        instance("down", "10.0.0.3", "", 803, Critical),
    ];
    let addresses =
        ["NoError aa", "answer Web.service.consul. 0 IN A 10.0.0.1", "answer Web.service.consul. 0 IN A 10.2.0.2"];
    for record_type in [A, ANY, TXT] {
        check_service("Web.service.consul.", record_type, &web, &addresses);
    }
    check_service("web.service.consul.", AAAA, &web, &["NoError aa", SOA_LINE]);
    check_service("web.service.consul.", MX, &web, &["NoError aa", SOA_LINE]);
    check_service("web.service.consul.", A, &web[2..], &["NXDomain aa", SOA_LINE]);
    check_service("web.service.consul.", A, &[], &["NXDomain aa", SOA_LINE]);
    let locations = [
        "NoError aa",
        "answer web.service.consul. 0 IN SRV 1 2 802 0a020002.addr.dc1.consul.",
        "answer web.service.consul. 0 IN SRV 1 5 801 web1.node.dc1.consul.",
        "additional 0a020002.addr.dc1.consul. 0 IN A 10.2.0.2",
        "additional web1.node.dc1.consul. 0 IN A 10.0.0.1",
        "additional web1.node.dc1.consul. 0 IN TXT k=v",
        "additional web1.node.dc1.consul. 0 IN TXT plain",
        "additional web2.node.dc1.consul. 0 IN TXT k=v",
        "additional web2.node.dc1.consul. 0 IN TXT plain",
    ];
    check_service("web.service.consul.", SRV, &web, &locations);
}

#[test]
fn a_service_without_ip_addresses_is_an_alias() {
    use CheckStatus::Passing;
    use RecordType::{A, AAAA, SRV};
    let outside = instance("ext", "www.example.com", "", 80, Passing);
    let inside = instance("ext", "10.0.0.9", "Web1.node.consul", 80, Passing);
    let itself = instance("ext", "10.0.0.9", "web.service.consul", 80, Passing);
    let six = instance("six", "fd00::6", "", 80, Passing);
    let name = "web.service.consul.";
    let alias = "answer web.service.consul. 0 IN CNAME www.example.com.";
    check_service(name, A, std::slice::from_ref(&outside), &["NoError aa", alias]);
    check_service(
        name,
        A,
        std::slice::from_ref(&inside),
        &[
            "NoError aa",
            "answer web.service.consul. 0 IN CNAME Web1.node.consul.",
            "answer web1.node.consul. 0 IN A 10.0.0.1",
        ],
    );
    check_service(
        name,
        SRV,
        &[inside],
        &[
            "NoError aa",
            "answer web.service.consul. 0 IN SRV 1 5 80 Web1.node.consul.",
            "additional ext.node.dc1.consul. 0 IN TXT k=v",
            "additional ext.node.dc1.consul. 0 IN TXT plain",
            "additional web1.node.consul. 0 IN A 10.0.0.1",
        ],
    );
    check_service(name, A, &[itself], &["NoError aa", "answer web.service.consul. 0 IN A 10.0.0.9"]);
    // The comparison is case-sensitive.
    let other = instance("itself", "10.0.0.9", "Web.service.consul", 80, CheckStatus::Passing);
    let alias = "answer web.service.consul. 0 IN CNAME Web.service.consul.";
    check_service(name, A, &[other], &["NoError aa", alias]);
    let both = [outside, six];
    check_service(name, AAAA, &both, &["NoError aa", "answer web.service.consul. 0 IN AAAA fd00::6"]);
}

#[track_caller]
fn check_node(record_type: RecordType, address: &str, expected: &[&str]) {
    let on = instance("web1", address, "", 80, CheckStatus::Passing);
    let found = NodeServices { node: on.node, services: Vec::new() };
    let message = exchange(&request("Web1.node.consul.", record_type, None), Transport::Udp, &config(), |builder| {
        builder.node(Some(&found))
    });
    assert_eq!(lines(&message), expected, "{record_type} {address}");
}

#[test]
fn a_node_resolves_to_its_address_and_metadata() {
    use RecordType::{A, AAAA, ANY, TXT};
    let additional = ["additional Web1.node.consul. 0 IN TXT k=v", "additional Web1.node.consul. 0 IN TXT plain"];
    let texts = ["answer Web1.node.consul. 0 IN TXT k=v", "answer Web1.node.consul. 0 IN TXT plain"];
    let four = "answer Web1.node.consul. 0 IN A 10.0.0.1";
    let six = "answer Web1.node.consul. 0 IN AAAA fd00::6";
    let alias = "answer Web1.node.consul. 0 IN CNAME www.example.com.";
    check_node(A, "10.0.0.1", &["NoError aa", four, additional[0], additional[1]]);
    check_node(AAAA, "10.0.0.1", &["NoError aa", additional[0], additional[1]]);
    check_node(ANY, "10.0.0.1", &["NoError aa", four, texts[0], texts[1]]);
    check_node(TXT, "10.0.0.1", &["NoError aa", texts[0], texts[1]]);
    check_node(AAAA, "fd00::6", &["NoError aa", six, additional[0], additional[1]]);
    check_node(A, "www.example.com", &["NoError aa", alias, additional[0], additional[1]]);
    let gone = exchange(&request("no.node.consul.", A, None), Transport::Udp, &config(), |builder| builder.node(None));
    assert_eq!(lines(&gone), ["NXDomain aa", SOA_LINE]);
    assert!(!AnswerBuilder::answers_node(RecordType::MX) && !AnswerBuilder::answers_node(RecordType::SRV));
}

#[test]
fn ns_answers_have_three_servers_at_most_and_skip_invalid_host_names() {
    let mut servers = many(5);
    servers.push(instance("under_score", "10.9.9.9", "", 8300, CheckStatus::Passing));
    for seed in 0..20 {
        let message = exchange(&request("consul.", RecordType::NS, Some(1232)), Transport::Udp, &config(), |builder| {
            builder.name_servers(&servers, &mut SmallRng::seed_from_u64(seed))
        });
        assert_eq!((message.answers.len(), message.additionals.len()), (3, 3));
        assert!(message.answers.iter().all(|record| !record.to_string().contains("under_score")));
    }
    let message = exchange(&request("x.consul.", RecordType::SOA, Some(1232)), Transport::Udp, &config(), |builder| {
        builder.soa(&servers[..1], &mut rng())
    });
    let expected = [
        "NoError aa",
        &SOA_LINE.replace("authority", "answer"),
        "authority consul. 0 IN NS many1.node.dc1.consul.",
        "additional many1.node.dc1.consul. 0 IN A 10.3.0.1",
    ];
    assert_eq!(lines(&message), expected);
}

#[test]
fn a_reverse_lookup_returns_the_node_or_the_service() {
    let one = instance("a", "10.0.0.1", "10.0.0.2", 80, CheckStatus::Critical);
    let pointer = |services: &[Arc<Service>]| {
        let request = request("1.0.0.10.in-addr.arpa.", RecordType::PTR, None);
        let found = NodeServices { node: one.node.clone(), services: services.to_vec() };
        let message = exchange(&request, Transport::Udp, &config(), |builder| builder.pointer(Some(&found)).unwrap());
        message.answers.iter().map(|record| record.data.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(pointer(&[]), ["a.node.dc1.consul."]);
    assert_eq!(pointer(std::slice::from_ref(&one.service)), ["web.service.dc1.consul."]);
    let request = request("1.0.0.10.in-addr.arpa.", RecordType::PTR, None);
    exchange(&request, Transport::Udp, &config(), |builder| {
        assert_eq!(builder.pointer(None), None);
        builder.no_such_name()
    });
}

#[track_caller]
fn check_size(record_type: RecordType, edns: Option<u16>, transport: Transport, answers: usize, additionals: usize) {
    let mut plain = many(120);
    for one in &mut plain {
        let node = Arc::make_mut(&mut one.node);
        node.fields.meta.clear();
    }
    let truncating = AnswerConfig { enable_truncate: true, ..config() };
    for (config, sets_flag) in [(&config(), false), (&truncating, true)] {
        let message = exchange(&request("many.service.consul.", record_type, edns), transport, config, |builder| {
            builder.service("many", &plain, &mut rng())
        });
        let counts = (message.answers.len(), message.additionals.len());
        assert!(
            counts.0.abs_diff(answers) <= 1 && counts.1.abs_diff(additionals) <= 1,
            "{record_type} {edns:?} {counts:?}"
        );
        assert_eq!(message.metadata.truncation, sets_flag && answers < 120, "{record_type} {edns:?}");
    }
}

#[test]
fn the_number_of_answers_is_consuls() {
    use RecordType::{A, SRV};
    use Transport::{Tcp, Udp};
    check_size(A, None, Udp, 3, 0);
    check_size(A, Some(512), Udp, 3, 0);
    check_size(A, Some(1232), Udp, 74, 0);
    check_size(A, Some(4096), Udp, 120, 0);
    check_size(A, None, Tcp, 120, 0);
    check_size(SRV, None, Udp, 3, 3);
    check_size(SRV, Some(1232), Udp, 20, 20);
    check_size(SRV, Some(4096), Udp, 69, 69);
    check_size(SRV, None, Tcp, 120, 120);
}

#[test]
fn answers_limited_by_number_are_measured_without_compression() {
    let config = AnswerConfig { udp_answer_limit: 8, ..config() };
    let counts = |record_type, edns| {
        let message =
            exchange(&request("many.service.consul.", record_type, edns), Transport::Udp, &config, |builder| {
                builder.service("many", &many(120), &mut rng())
            });
        (message.answers.len(), message.additionals.len())
    };
    assert_eq!(counts(RecordType::A, None), (8, 0));
    for edns in [None, Some(512)] {
        assert_eq!(counts(RecordType::SRV, edns), (4, 4), "{edns:?}");
    }
}

#[test]
fn a_truncated_srv_answer_keeps_one_address_for_each_target() {
    let message =
        exchange(&request("many.service.consul.", RecordType::SRV, None), Transport::Udp, &config(), |builder| {
            builder.service("many", &many(4), &mut rng())
        });
    let kinds: Vec<_> = message.additionals.iter().map(|record| record.record_type()).collect();
    assert_eq!(kinds, [RecordType::A; 3]);
}

#[test]
fn instances_of_one_node_share_its_address_in_a_truncated_srv_answer() {
    let on_three_nodes = |port: u16| {
        let node = port % 3;
        instance(&format!("node-{node}"), &format!("10.0.0.{node}"), "", port, CheckStatus::Passing)
    };
    let instances: Vec<_> = (1..=24).map(on_three_nodes).collect();
    // Go's resolver announces this size.
    let request = request("web.service.consul.", RecordType::SRV, Some(1232));
    let config = AnswerConfig { enable_truncate: true, ..config() };
    let message = exchange(&request, Transport::Udp, &config, |builder| builder.service("web", &instances, &mut rng()));
    assert_eq!((message.answers.len(), message.additionals.len(), message.metadata.truncation), (24, 3, false));
}

#[test]
fn an_instance_on_a_node_whose_name_is_no_label_has_its_address_as_target() {
    let web = [instance(&"n".repeat(64), "10.0.0.1", "", 80, CheckStatus::Passing)];
    let expected = [
        "NoError aa",
        "answer web.service.consul. 0 IN SRV 1 5 80 0a000001.addr.dc1.consul.",
        "additional 0a000001.addr.dc1.consul. 0 IN A 10.0.0.1",
    ];
    check_service("web.service.consul.", RecordType::SRV, &web, &expected);
}

#[test]
fn an_uncompressed_srv_answer_leaves_room_for_edns_and_keeps_its_addresses() {
    let config = AnswerConfig { compress: false, udp_answer_limit: 8, ..config() };
    for length in 1..=63 {
        let request = request(&format!("{}.service.consul.", "s".repeat(length)), RecordType::SRV, Some(512));
        let message = exchange(&request, Transport::Udp, &config, |builder| builder.service("s", &many(9), &mut rng()));
        assert_eq!(message.additionals.len(), message.answers.len(), "a name of {length} letters");
    }
}

#[test]
fn an_answer_that_is_limited_by_number_may_have_505_uncompressed_bytes() {
    let config = AnswerConfig { udp_answer_limit: 4, ..config() };
    let on_own_node = |at: u16| instance(&format!("n{at}"), &format!("fd00::{at}"), "", 80, CheckStatus::Passing);
    let instances: Vec<_> = (1..=5).map(on_own_node).collect();
    // Four answers have 505 bytes with the first name, and 510 with the second.
    for (length, expected) in [(60, 4), (61, 3)] {
        let request = request(&format!("{}.service.consul.", "s".repeat(length)), RecordType::AAAA, None);
        let message = exchange(&request, Transport::Udp, &config, |it| it.service("s", &instances, &mut rng()));
        assert_eq!(message.answers.len(), expected, "a name of {length} letters");
    }
}

#[test]
fn the_a_record_limit_applies_to_every_transport() {
    let config = AnswerConfig { a_record_limit: 2, ..config() };
    for transport in [Transport::Udp, Transport::Tcp] {
        let message =
            exchange(&request("many.service.consul.", RecordType::A, Some(4096)), transport, &config, |builder| {
                builder.service("many", &many(9), &mut rng())
            });
        assert_eq!(message.answers.len(), 2);
    }
}

#[test]
fn instances_are_shuffled() {
    let instances = many(4);
    let mut first = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let message =
            exchange(&request("m.service.consul.", RecordType::A, None), Transport::Udp, &config(), |builder| {
                builder.service("m", &instances, &mut SmallRng::seed_from_u64(seed))
            });
        first.insert(message.answers[0].data.to_string());
    }
    assert_eq!(first.len(), 4);
}

#[test]
fn the_longest_matching_pattern_sets_the_ttl_of_a_service() {
    let ttl = [("web", 1), ("we*", 2), ("*", 3), ("w*", 4)];
    let config = AnswerConfig { service_ttl: ttl.map(|(name, ttl)| (name.to_owned(), ttl)).into(), ..config() };
    let of = ["web", "webx", "wx", "db"].map(|name| config.service_ttl(name));
    assert_eq!(of, [1, 2, 4, 3]);
}

#[test]
fn responses_repeat_the_edns_size_and_subnet() {
    use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
    let mut message = Message::query();
    message.add_query(DnsQuery::query(TheirName::from_ascii("x.consul.").unwrap(), RecordType::A));
    let mut edns = ClientEdns::new();
    edns.set_max_payload(4000).set_dnssec_ok(true);
    edns.options_mut().insert(EdnsOption::Subnet(ClientSubnet::new([1, 2, 3, 0].into(), 24, 7)));
    message.set_edns(edns);
    let request = Request::parse(&message.to_vec().unwrap()).unwrap();
    let reply = exchange(&request, Transport::Udp, &config(), |builder| builder.no_such_name());
    let edns = reply.edns.as_ref().unwrap();
    assert_eq!((edns.max_payload(), edns.flags().dnssec_ok), (4000, false));
    let expected = EdnsOption::Subnet(ClientSubnet::new([1, 2, 3, 0].into(), 24, 0));
    assert_eq!(edns.option(EdnsCode::Subnet), Some(&expected));
    assert_eq!((reply.metadata.id, reply.metadata.response_code), (message.metadata.id, ResponseCode::NXDomain));
}

#[test]
fn a_response_that_does_not_fit_is_truncated() {
    let mut on = instance("web1", "10.0.0.1", "", 80, CheckStatus::Passing);
    let node = Arc::make_mut(&mut on.node);
    node.fields.meta = (0..20).map(|n| (format!("key{n}"), "v".repeat(300))).collect();
    let found = NodeServices { node: on.node, services: Vec::new() };
    let ask = |record_type| {
        exchange(&request("web1.node.consul.", record_type, None), Transport::Udp, &config(), |builder| {
            builder.node(Some(&found))
        })
    };
    let plain = ask(RecordType::A);
    let text = ask(RecordType::TXT);
    assert_eq!((plain.answers.len(), plain.additionals.len(), plain.metadata.truncation), (1, 0, false));
    assert_eq!((text.answers.len(), text.metadata.truncation), (0, true));
}

proptest! {
    #[test]
    fn no_query_panics_and_every_response_decodes(
        name in "[a-zA-Z_0-9]{1,12}(\\.[a-zA-Z_0-9]{1,12}){0,5}",
        tail in prop::sample::select(&[".node.consul.", ".service.consul.", ".addr.dc1.consul.", ".in-addr.arpa."]),
        record_type in any::<u16>(),
        size in any::<u16>(),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        cut in any::<prop::sample::Index>(),
        seed in any::<u64>(),
    ) {
        let mut message = Message::query();
        let name = TheirName::from_ascii(&(name + tail)).unwrap();
        message.add_query(DnsQuery::query(name, RecordType::from(record_type)));
        let mut edns = ClientEdns::new();
        edns.set_max_payload(size);
        message.set_edns(edns);
        let mut packet = message.to_vec().unwrap();
        for (at, byte) in &flips {
            let at = at.index(packet.len());
            packet[at] = *byte;
        }
        if flips.len() > 3 {
            packet.truncate(cut.index(packet.len()));
        }
        let Ok(request) = Request::parse(&packet) else { return Ok(()) };
        let instances = many(40);
        let found = NodeServices { node: instances[0].node.clone(), services: Vec::new() };
        let zone = zone();
        for transport in [Transport::Udp, Transport::Tcp] {
            let mut rng = SmallRng::seed_from_u64(seed);
            exchange(&request, transport, &config(), |builder| match zone.parse(&request.name, request.record_type) {
                Lookup::Service { service, .. } => builder.service(&service, &instances, &mut rng),
                Lookup::Node { .. } => builder.node(Some(&found)),
                Lookup::Address(ip) => builder.address(ip),
                _ => builder.soa(&instances, &mut rng),
            });
        }
    }
}
