//! Counts queries for the list of the heaviest callers, and records those that fail or get no records.

use std::net::IpAddr;
use std::time::Duration;

use agent_backend::traffic::{Attempt, Counted, Direction, Ending, Source, Subject, SubjectKind, Target};
use agent_backend::{Backend, id};
use agent_runtime::conditions;
use hickory_proto::op::{Header, ResponseCode};
use hickory_proto::rr::RecordType;
use hickory_proto::serialize::binary::BinDecodable;
use shared_api::conditions::Kind;
use shared_api::self_test::Outcome;

use super::lookup::{Lookup, Zone};
use super::record::{Data, Record};
use super::request::Request;
use super::wire::Response;

/// A query with its response.
pub(super) struct Exchange<'a> {
    pub(super) request: &'a Request,
    pub(super) client: IpAddr,
    pub(super) packet: &'a [u8],
    /// The response that this agent has built. None if it relays the packet of a recursor.
    pub(super) own: Option<&'a Response>,
    pub(super) took: Duration,
}

impl Exchange<'_> {
    pub(super) fn count(&self, backend: &Backend, zone: &Zone) {
        let Self { request, client, packet, took, .. } = *self;
        let sample = backend.traffic().sample(Direction::Read, packet.len());
        if let Ok(header) = Header::from_bytes(packet) {
            let code = || format!("{:?}", header.metadata.response_code).to_ascii_uppercase();
            let describe = || (self.attempt(zone), code());
            backend.traffic().note_ending(Ending { outcome: self.outcome(&header), took }, sample, &describe);
            if header.metadata.response_code == ResponseCode::NXDomain {
                self.note_missing_name(zone);
            }
        }
        let Some(sample) = sample else { return };
        let lookup = zone.parse(&request.name, request.record_type);
        let operation = if matches!(lookup, Lookup::OutsideZone) { "DNS recursion" } else { "DNS" };
        let subject = subject_of(&lookup);
        backend
            .traffic()
            .count(sample, Counted { operation, subject, source: Source::Program(client), bytes: packet.len() });
    }

    fn note_missing_name(&self, zone: &Zone) {
        let Request { name, record_type, .. } = self.request;
        let (kind, subject) = match zone.parse(name, *record_type) {
            Lookup::Service { service, tag, .. } if is_of_search_domain(&service, tag.as_deref()) => {
                (Kind::EmptyLookup, service)
            }
            Lookup::Service { service, .. } => (Kind::DnsEmpty, service),
            // These names set no condition: a dot in them shows that a resolver has appended its search domain, and the
            // ID of a prepared query is a secret.
            Lookup::Node { node, .. } if node.contains('.') => return,
            Lookup::PreparedQuery { name, .. } if name.contains('.') || id::parse(&name, "query").is_ok() => return,
            Lookup::Node { node, .. } => (Kind::DnsEmpty, format!("{node}.node")),
            Lookup::PreparedQuery { name, .. } => (Kind::DnsEmpty, format!("{name}.query")),
            _ => return,
        };
        conditions::recur(kind, &subject, || format!("DNS answers NXDOMAIN to {} for {name}", self.client));
    }

    fn attempt(&self, zone: &Zone) -> Attempt {
        let Request { name, record_type, .. } = self.request;
        let subjects = match subject_of(&zone.parse(name, *record_type)) {
            Some(subject) => vec![subject],
            // A name that does not parse, for example because of a wrong suffix, may still contain the name of a
            // service or node, so ACLs protect it like both.
            None => [SubjectKind::Service, SubjectKind::Node].map(Subject::any).into(),
        };
        Attempt {
            method: format!("DNS {record_type}"),
            client: self.client,
            target: Target::new(&name.to_lowercase().to_string(), ""),
            subjects,
            outline: Target::new("*", ""),
        }
    }

    fn outcome(&self, header: &Header) -> Option<Outcome> {
        match header.metadata.response_code {
            // A truncated response is no failure, because the client asks again over TCP.
            _ if header.metadata.truncation => None,
            ResponseCode::NoError if header.counts.answers > 0 => self.own.and_then(flaw),
            // An empty AAAA answer is usual: resolvers ask for both IPv4 and IPv6, and most services have only one of
            // them.
            ResponseCode::NoError if self.request.record_type == RecordType::AAAA => None,
            ResponseCode::NoError | ResponseCode::NXDomain => Some(Outcome::Empty),
            _ => Some(Outcome::Failed),
        }
    }
}

/// Whether a resolver has likely appended its search domain to a complete name, as in `example.com.service.consul`.
pub(super) fn is_of_search_domain(service: &str, tag: Option<&str>) -> bool {
    const TOP_LEVEL: [&str; 12] =
        ["arpa", "cn", "com", "consul", "de", "dev", "internal", "io", "local", "localdomain", "net", "org"];
    tag.is_some_and(|tag| tag.contains('.') || TOP_LEVEL.contains(&service))
}

fn subject_of(lookup: &Lookup) -> Option<Subject> {
    match lookup {
        Lookup::Service { service, .. } => Some(Subject::new(SubjectKind::Service, service)),
        Lookup::Node { node, .. } => Some(Subject::new(SubjectKind::Node, node)),
        Lookup::PreparedQuery { name, .. } => Some(Subject::new(SubjectKind::Query, name)),
        _ => None,
    }
}

/// Returns `Empty` for an answer without usable records (SRV records with port 0 are unusable), and `Partial` for one
/// that leaves instances out.
fn flaw(response: &Response) -> Option<Outcome> {
    let has_no_port = |record: &Record| matches!(record.data, Data::Srv { port: 0, .. });
    if response.answers.iter().all(has_no_port) {
        return Some(Outcome::Empty);
    }
    response.is_partial.then_some(Outcome::Partial)
}
