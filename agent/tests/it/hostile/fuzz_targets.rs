//! Fuzz targets for everything that decodes untrusted input. Each must return without a panic, and what was decoded
//! must survive a round trip.
//!
//! The tests of this module call them with damaged captures in every build, `.ci/fuzz` with libFuzzer's input.

#[path = "../support/in_memory.rs"]
mod in_memory;

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use agent_backend::{AccessControl, Backend, Options, ServerPool};
use agent_dns::Context;
use agent_gossip::Gossip;
use agent_gossip::keyring::{Key, Keyring};
use agent_login::Validator;
use agent_login::testing::Issuer;
use agent_prepared_query::PreparedQueries;
use agent_rpc::msgpack;
use agent_runtime::tasks::Tasks;
use agent_state_file::{StateReader, StateWriter};
use agent_swim::codec::{Message, kind};
use agent_swim::member::{to_meta, to_tags};
use agent_swim::packet::{PACKET_BYTES_MAX, unpack};
use agent_swim::stream::{Scan, StreamMessage, decompress_message, push_pull};
use agent_swim::timing::Timing;
use agent_swim::{Config, Input, Operation, Output, Swim};
use agent_tls::ca::{self, Signer};
use agent_tls::settings::{Tls, TlsInterface};
use agent_tls::{Certificates, pki};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::{FutureExt, StreamExt};
use hickory_server::net::BufDnsStreamHandle;
use hickory_server::net::runtime::TokioTime;
use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::Message as DnsMessage;
use hickory_server::server::{Request, RequestHandler, ResponseHandle};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde_json::{Value, json};
use shared_acl::{Access, Authorizer, DefaultPolicy, Resource, Rules};
use shared_events::Pool;
use shared_lists::field::{Field, Kind};
use shared_lists::filter::Filter;
use shared_lists::value::{Now, Value as Cell};
use shared_time::{Moment, WallTime};
use shared_x509::verifier::Verifier;
use tokio::sync::mpsc;

pub(crate) fn packet(bytes: &[u8]) {
    let _ = unpack(bytes, &mut |bare| {
        if let Ok(message) = Message::read(bare) {
            assert_eq!(Message::read(&message.to_bytes()), Ok(message));
        }
    });
}

/// Fuzzes a gossip stream that arrives in pieces. [`Scan`] must find its end at the same place, whatever the pieces.
pub(crate) fn stream(bytes: &[u8]) {
    let at_once = Scan::default().is_whole(bytes);
    let mut scan = Scan::default();
    let in_pieces = (0..=bytes.len()).map(|end| scan.is_whole(&bytes[..end])).find(|found| *found != Ok(false));
    assert_eq!(in_pieces.unwrap_or(Ok(false)), at_once);
    let Ok(bytes) = decompress_message(bytes.to_vec()) else { return };
    if let Ok(StreamMessage::PushPull(state)) = StreamMessage::read(&bytes) {
        let written = push_pull(state.join, state.members.clone().into_iter(), state.user);
        let written = decompress_message(written).expect("our own bytes");
        assert_eq!(StreamMessage::read(&written), Ok(StreamMessage::PushPull(state)));
    }
}

/// A server for HashiCorp's agents, alone in its pool. It keeps what earlier calls wrote.
static SERVER: LazyLock<(tokio::runtime::Runtime, Tasks, agent_consul_rpc::Context)> = LazyLock::new(|| {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let tasks = Tasks::new();
    let Config { pool, name, tags, timing, coordinates, .. } = config();
    let options = agent_gossip::Options {
        pool,
        name,
        tags,
        timing,
        coordinates,
        keyring: Keyring::new(Vec::new(), true, true),
        bind: ([127, 0, 0, 1], 0).into(),
        also_bind: Vec::new(),
        advertise: [127, 0, 0, 1].into(),
        advertise_port: 0,
        server: true,
        admission: None,
        membership: None,
        has_join_addresses: false,
        standing: None,
        catalog: None,
        snapshot: None,
        keyring_file: None,
        serf_events: mpsc::channel(1).0,
    };
    let lan = runtime.block_on(Gossip::open(options, &tasks, mpsc::channel(1).0)).expect("a pool on loopback");
    let backend = runtime.block_on(in_memory::server(&tasks));
    runtime.block_on(backend.raft_peers(Default::default())).expect("a leader");
    (
        runtime,
        tasks,
        agent_consul_rpc::Context {
            audit: None,
            backend,
            lan,
            datacenter: "dc1".to_owned(),
            cache: agent_cache::AgentCache::new(usize::MAX, false),
            feeds: Some(Default::default()),
            no_mesh: Default::default(),
            certificates: Default::default(),
        },
    )
});

/// Blocking queries are given up after this time.
const CALL_TIME_MAX: Duration = Duration::from_millis(5);

/// Fuzzes an RPC call of a Consul agent. Its header must end at the same place in whatever pieces it arrives, and its
/// answer must be one whole document.
pub(crate) fn call(bytes: &[u8]) {
    let at_once = msgpack::Scan::default().end(bytes);
    let mut scan = msgpack::Scan::default();
    let in_pieces = (0..=bytes.len()).map(|end| scan.end(&bytes[..end])).find(|found| *found != Ok(None));
    assert_eq!(in_pieces.unwrap_or(Ok(None)), at_once);
    let Ok(Some(end)) = at_once else { return };
    let (header, rest) = bytes.split_at(end);
    let Ok(msgpack::Json(header)) = msgpack::decode(header) else { return };
    let (Some(method), Ok(Some(end))) = (header["ServiceMethod"].as_str(), msgpack::Scan::default().end(rest)) else {
        return;
    };
    let (runtime, tasks, context) = &*SERVER;
    let call = agent_consul_rpc::call(context, method, rest[..end].to_vec().into());
    if let Ok(Ok(answer)) = runtime.block_on(async { tokio::time::timeout(CALL_TIME_MAX, call).await }) {
        assert_eq!(msgpack::Scan::default().end(&answer), Ok(Some(answer.len())), "{method}");
    }
    assert_eq!(tasks.failure(), None);
}

/// Fuzzes the rules of a policy. The authorizer's shortcuts must never allow more than a check of one name does.
pub(crate) fn rules(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = shared_acl::translate(&text);
    let Ok(rules) = Rules::parse(&text) else { return };
    let names: Vec<_> = text.split('"').skip(1).step_by(2).take(24).collect();
    for default in [DefaultPolicy::Allow, DefaultPolicy::Deny] {
        let token = Authorizer::new([&rules], default);
        for resource in [Resource::Key, Resource::Node, Resource::Service] {
            for name in names.iter().filter(|name| !token.allows(resource, name, Access::Read)) {
                assert!(!token.reads_all(resource) && !token.allows(resource, name, Access::Write), "{name}");
                let mut prefixes = names.iter().filter(|prefix| name.starts_with(**prefix));
                assert!(!prefixes.any(|prefix| token.allows_all_below(resource, prefix, Access::Read)), "{name}");
            }
        }
    }
}

/// Fuzzes the filter of a list, which any visitor of the web UI can send. The first line is the filter, and the rest is
/// the name in a row. Each highlight must be a part of that name.
pub(crate) fn filter(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (typed, name) = text.split_once('\n').unwrap_or((&*text, ""));
    let fields = [
        Field::text(&["name"]),
        Field::text(&["meta", "meta."]),
        Field::number(&["count"]),
        Field::new(Kind::Duration, &["since"]),
        Field::new(Kind::Time, &["time"]),
    ];
    let meta = BTreeMap::from([("rack".to_owned(), name.to_owned())]);
    let now = Now::default();
    let row = [Cell::from(name), Cell::Pairs(&meta), Cell::Count(1_000), Cell::Age(now.at), Cell::Clock(now.at)];
    let parsed = Filter::parse(typed, &fields);
    let passes = parsed.matches(now, &|at| row[at].clone());
    assert!(passes || parsed.is_active(), "{typed:?} has no term, but hides a row");
    for part in parsed.highlights(0, Kind::Text, name) {
        assert!(name.get(part).is_some(), "{typed:?} in {name:?}");
    }
}

/// Fuzzes a certificate in DER, as a peer shows it or a file has it, and a whole file. An error about a file must name
/// the file.
pub(crate) fn certificate(bytes: &[u8]) {
    const KEY: &str = include_str!("../../../../shared/x509/tests/certificates/authority.key");
    const NOW_SECONDS: u32 = 1_800_000_000;
    let shown = CertificateDer::from(bytes.to_vec());
    let name = "localhost".try_into().expect("a name");
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_SECONDS.into()));
    let _ = Verifier::with_roots([shown.clone()]).verify_server_cert(&shown, &[], &name, &[], now);
    assert!(Verifier::with_roots([]).for_any_name().verify_server_cert(&shown, &[], &name, &[], now).is_err());

    let pem =
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n{KEY}", BASE64_STANDARD.encode(bytes));
    let request =
        pki::Request { role: pki::Role::Cli, name: "cli".to_owned(), dns_names: Vec::new(), addresses: Vec::new() };
    let validity = pki::Validity { now: WallTime::from_micros(i64::from(NOW_SECONDS) * 1_000_000), days: 1 };
    for content in [bytes, pem.as_bytes()] {
        let _ = pki::sign(content, content, &request, validity);
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(content).expect("written");
        let path = || Some(file.path().to_owned());
        let rpc = TlsInterface {
            ca_file: path(),
            cert_file: path(),
            key_file: path(),
            verify_incoming: true,
            ..TlsInterface::default()
        };
        match Certificates::open(&Tls { rpc, server_name: "server.dc1.consul".to_owned(), ..Tls::default() }) {
            Ok(certificates) => drop(certificates.expiries()),
            Err(error) => assert!(error.to_string().contains(&*file.path().to_string_lossy()), "{error}"),
        }
    }
}

/// Fuzzes a login. The input is used as a bearer token, which must be refused, and as the claims of a correctly signed
/// token.
pub(crate) fn bearer(bytes: &[u8]) {
    static METHOD: LazyLock<(Issuer, Validator)> = LazyLock::new(|| {
        let issuer = Issuer::new("key");
        let config = json!({"JWTValidationPubKeys": [issuer.pem()], "ClaimMappings": {"a": "a", "/b/0": "b"}, "ListClaimMappings": {"c": "c"}});
        let method = serde_json::from_value(json!({"Type": "jwt", "Config": config})).expect("a method");
        (issuer, Validator::new(&method).expect("valid"))
    });
    let (issuer, validator) = &*METHOD;
    let verify = |token: &str| validator.verify(token).now_or_never().expect("its keys are there");
    assert!(verify(&String::from_utf8_lossy(bytes)).is_err());
    if let Ok(claims @ Value::Object(_)) = serde_json::from_slice(bytes)
        && let Ok(claims) = verify(&issuer.sign(claims))
    {
        let rule = json!({"Selector": "value.a != b or x in list.c", "BindType": "service", "BindName": "${value.b}"});
        let _ = validator.bind(&serde_json::from_value(rule).expect("a rule"), &claims);
    }
}

/// Fuzzes the parsing and signing of a certificate signing request in DER.
pub(crate) fn signing_request(bytes: &[u8]) {
    static SIGNER: LazyLock<Signer> = LazyLock::new(|| {
        let config = ca::initial_configuration("consul", Default::default());
        Signer::new(&ca::configure(None, config, WallTime::from_micros(0)).expect("a CA")).expect("its key")
    });
    let pem = format!(
        "-----BEGIN CERTIFICATE REQUEST-----\n{}\n-----END CERTIFICATE REQUEST-----\n",
        BASE64_STANDARD.encode(bytes)
    );
    if let Ok(request) = ca::Request::parse(&pem, "consul") {
        let _ = SIGNER.sign(&request, "dc1", WallTime::from_micros(0));
    }
}

/// Fuzzes the state in a snapshot archive. Each record that is read must be written back as it was.
pub(crate) fn archive(bytes: &[u8]) {
    let Ok(mut reader) = StateReader::new(bytes) else { return };
    while let Ok(Some(record)) = reader.next_record() {
        let mut written = Vec::new();
        StateWriter::new(&mut written, 1).and_then(|mut writer| writer.write(&record)).expect("memory");
        let again = StateReader::new(&*written).and_then(|mut reader| reader.next_record());
        assert_eq!(again.expect("our own bytes"), Some(record));
    }
}

/// Fuzzes the msgpack value of an unknown field, which must be skipped or refused.
pub(crate) fn unknown_field(bytes: &[u8]) {
    for of in [kind::PING, kind::ACK, kind::SUSPECT, kind::ALIVE, kind::ERROR, kind::PUSH_PULL] {
        let mut message = vec![of, 0x81, 0xa1, b'?'];
        message.extend(bytes);
        let _ = Message::read(&message);
        let _ = StreamMessage::read(&message);
        let _ = Scan::default().is_whole(&message);
    }
}

pub(crate) fn tags(meta: &[u8]) {
    let tags = to_tags(meta);
    assert_eq!(to_tags(&to_meta(&tags)), tags);
}

/// The DNS interface of a client agent that knows no server.
static DNS: LazyLock<(tokio::runtime::Runtime, agent_dns::Handle)> = LazyLock::new(|| {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let entered = runtime.enter();
    let tasks = Tasks::new();
    let backend = Backend::client(ServerPool::empty(&tasks), Options::default(), AccessControl::off(&tasks));
    let prepared_queries = PreparedQueries { backend: backend.clone(), lan: None, node_name: "n1".to_owned() };
    let settings = agent_config::Dns::default();
    let context = Context {
        backend,
        cache: agent_cache::AgentCache::new(usize::MAX, false),
        prepared_queries,
        settings,
        recursors: Vec::new(),
        datacenter: "dc1".to_owned(),
    };
    let handle = agent_dns::Handle::new(context);
    drop(entered);
    (runtime, handle)
});

/// Fuzzes a DNS query over TLS or HTTPS, as hickory-server passes it on. Each query must get at most one response,
/// which hickory must be able to read.
pub(crate) fn query(bytes: &[u8]) {
    let client = SocketAddr::from(([127, 0, 0, 1], 5353));
    let Ok(request) = Request::from_bytes(bytes.to_vec(), client, Protocol::Tcp) else { return };
    let (runtime, handle) = &*DNS;
    let (sender, mut sent) = BufDnsStreamHandle::new(client);
    let replies = ResponseHandle::new(client, sender, Protocol::Tcp);
    runtime.block_on(handle.handle_request::<_, TokioTime>(&request, replies));
    if let Some(Some(response)) = sent.next().now_or_never() {
        let (response, _) = response.into_parts();
        assert_eq!(DnsMessage::from_vec(&response).expect("a response").metadata.id, request.metadata.id);
    }
    assert!(!matches!(sent.next().now_or_never(), Some(Some(_))), "two responses");
}

/// Fuzzes gossip encryption with a keyring of three keys. Decrypting arbitrary bytes must not panic, and a packet that
/// the keyring has encrypted must decrypt to the input.
pub(crate) fn sealed(bytes: &[u8]) {
    let keys = [16, 24, 32].map(|size| Key::new(&vec![7; size]).expect("a key's size"));
    for verify in [true, false] {
        let keyring = Keyring::new(keys.to_vec(), verify, true);
        let _ = keyring.open_packet(bytes);
        let _ = keyring.open_stream(bytes.to_vec());
        let packet = keyring.encrypt_packet(bytes.to_vec());
        assert_eq!(keyring.open_packet(&packet).ok().flatten().as_deref(), Some(bytes));
    }
}

/// Feeds a sequence of inputs to one member, while time passes. Each input is a byte for its kind, two for the length,
/// and the payload.
pub(crate) fn member(bytes: &[u8]) {
    let mut now = Moment::from_micros(1_000_000);
    let mut rest = bytes;
    let mut dial = 0;
    let from = ([127, 0, 0, 92], 7946).into();
    let mut swim = Swim::new(config(), now, 7, &mut Output::default());
    while let [kind, low, high, others @ ..] = rest {
        let (payload, left) = others.split_at(others.len().min(usize::from(u16::from_le_bytes([*low, *high]))));
        rest = left;
        now = now + Duration::from_millis(u64::from(*kind >> 3) * 40);
        let name = String::from_utf8_lossy(payload).into_owned();
        let high_bit = *kind > 127;
        let input = match kind & 7 {
            0 | 1 => Input::Packet { from, bytes: payload },
            2 => Input::StreamRequest { stream: 1, from, bytes: payload },
            3 => Input::DialAnswered { dial, bytes: payload },
            4 => Input::DialFailed { dial, reason: "connection reset".to_owned(), refused: high_bit },
            5 => Input::Operation(Operation::ForceLeave { id: 1, name, prune: high_bit, unresponsive: false }),
            6 => Input::Operation(Operation::Join { id: 2, to: from, cause: agent_swim::JoinCause::Configured }),
            _ => Input::Wake,
        };
        let mut out = Output::default();
        swim.handle(now, input, &mut out);
        dial = out.dials.last().map_or(dial, |dial| dial.id);
        assert!(out.packets.iter().all(|packet| packet.bytes.len() <= PACKET_BYTES_MAX));
        assert!(swim.member("n1").is_some(), "we are listed");
    }
}

fn config() -> Config {
    Config {
        pool: Pool::Lan,
        name: "n1".to_owned(),
        address: ([127, 0, 0, 91], 7946).into(),
        tags: BTreeMap::from([("role".to_owned(), "node".to_owned())]),
        timing: Timing::lan(),
        coordinates: true,
        encryption_bytes: 0,
    }
}
