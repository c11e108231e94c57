//! PURE: the messages to recursors and the validation of their responses. [`super::recursor`] sends and receives.
//!
//! A query keeps the client's name, flags and EDNS and gets a new ID. A response is accepted when it has that ID,
//! repeats the question and is complete; anything else may be forged. Its records are relayed to the client
//! unchanged, so record types unknown here work too.

use hickory_proto::op::Message;
use hickory_proto::rr::RData;

use super::domain::Name;
use super::error::RecursorError;
use super::record::{Data, Record};
use super::request::{HEADER_LENGTH, Request, TYPE_OPT, skip_name};
use super::wire::{self, Response, ResponseCode};

/// The default port of a recursor.
const PORT: u16 = 53;
const SUCCESS: u16 = 0;
const NAME_ERROR: u16 = 3;
const TRUNCATED: u8 = 0x02;

/// The kind of a packet that arrives from a recursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The recursor has answered with NOERROR or NXDOMAIN.
    Answer { is_truncated: bool },
    /// The recursor failed, with this response code.
    Failure(u16),
    /// The packet is no response to this query.
    Unrelated,
}

/// Parses the address of a recursor: `10.0.0.1`, `10.0.0.1:53`, `::1`, `[::1]:53`, `dns.example.com`.
pub(super) fn parse_address(text: &str) -> Result<(String, u16), RecursorError> {
    if text.parse::<std::net::Ipv6Addr>().is_ok() {
        return Ok((text.to_owned(), PORT));
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, "")) => (host, None),
        Some((host, rest)) => (host, Some(rest.strip_prefix(':').ok_or(RecursorError::MissingPort)?)),
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    if port.is_some_and(|port| port.contains(':')) {
        return Err(RecursorError::TooManyColons(text.to_owned()));
    }
    let port = match port {
        // Consul also accepts the name of a service as the port, and `domain` is the name of port 53.
        None | Some("domain") => PORT,
        Some(port) if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) => {
            return Err(RecursorError::UnknownPort(port.to_owned()));
        }
        Some(port) => port.parse().map_err(|_| RecursorError::InvalidPort(port.to_owned()))?,
    };
    match host {
        // Consul: an empty host is the local one, as in Go.
        "" => Ok(("127.0.0.1".to_owned(), port)),
        host => Ok((host.to_owned(), port)),
    }
}

/// Encodes the query for a recursor.
pub(super) fn encode_query(request: &Request, id: u16) -> Vec<u8> {
    let bit = |set: bool, at: u16| u16::from(set) << at;
    let flags = u16::from(request.opcode) << 11
        | bit(request.recursion_desired, 8)
        | bit(request.authentic_data, 5)
        | bit(request.checking_disabled, 4);
    let mut packet = Vec::with_capacity(wire::UDP_SIZE_MIN);
    for number in [id, flags, 1, 0, 0, u16::from(request.edns.is_some())] {
        packet.extend(number.to_be_bytes());
    }
    packet.extend(request.name.wire());
    packet.extend(u16::from(request.record_type).to_be_bytes());
    packet.extend(u16::from(request.class).to_be_bytes());
    if let Some(edns) = &request.edns {
        let length = u16::try_from(edns.options.len()).unwrap_or(0);
        packet.push(0);
        packet.extend(TYPE_OPT.to_be_bytes());
        packet.extend(edns.size.to_be_bytes());
        packet.extend([0, edns.version]);
        packet.extend(edns.flags.to_be_bytes());
        packet.extend(length.to_be_bytes());
        packet.extend(edns.options.iter().take(usize::from(length)));
    }
    packet
}

/// Classifies a packet that arrived for `request`, which was sent with `id`.
pub(super) fn classify(request: &Request, id: u16, packet: &[u8]) -> Verdict {
    match response_code(request, id, packet) {
        None => Verdict::Unrelated,
        Some(SUCCESS | NAME_ERROR) => Verdict::Answer { is_truncated: packet[2] & TRUNCATED != 0 },
        Some(code) => Verdict::Failure(code),
    }
}

/// The response code including its EDNS part. None when the packet does not answer `request`.
fn response_code(request: &Request, id: u16, packet: &[u8]) -> Option<u16> {
    let head = packet.get(..HEADER_LENGTH)?;
    let number = |at: usize| u16::from_be_bytes([head[at], head[at + 1]]);
    let is_response = head[2] & 0x80 != 0;
    let opcode = head[2] >> 3 & 0x0f;
    if number(0) != id || !is_response || opcode != request.opcode {
        return None;
    }
    let code = number(2) & 0x0f;
    // A server that could not parse the question cannot repeat it.
    if number(4) == 0 && !matches!(code, SUCCESS | NAME_ERROR) {
        return Some(code);
    }
    let (name, mut at) = Name::read(packet, HEADER_LENGTH)?;
    let is_same_question = number(4) == 1
        && name.to_lowercase() == request.name.to_lowercase()
        && packet.get(at..at + 2)? == u16::from(request.record_type).to_be_bytes()
        && packet.get(at + 2..at + 4)? == u16::from(request.class).to_be_bytes();
    if !is_same_question {
        return None;
    }
    at += 4;
    let mut extended = 0;
    for _ in 0..usize::from(number(6)) + usize::from(number(8)) + usize::from(number(10)) {
        at = skip_name(packet, at)?;
        let fixed = packet.get(at..at + 10)?;
        if u16::from_be_bytes([fixed[0], fixed[1]]) == TYPE_OPT {
            extended = u16::from(fixed[4]) << 4;
        }
        at += 10 + usize::from(u16::from_be_bytes([fixed[8], fixed[9]]));
        packet.get(..at)?;
    }
    Some(extended | code)
}

/// A recursor's response for the client: with the client's ID, and truncated when it exceeds `limit`.
pub(super) fn relay(request: &Request, mut packet: Vec<u8>, limit: usize, compress: bool) -> Vec<u8> {
    if packet.len() > limit {
        let code = if packet[3] & 0x0f == 3 { ResponseCode::NameError } else { ResponseCode::NoError };
        let empty =
            Response { code, recursion_available: true, truncated: true, with_edns: true, ..Response::default() };
        return wire::encode(request, &empty, limit, compress);
    }
    packet[..2].copy_from_slice(&request.id.to_be_bytes());
    packet
}

/// Whether a response says that its name does not exist.
pub(super) fn is_nxdomain(packet: &[u8]) -> bool {
    packet.get(3).is_some_and(|flags| u16::from(flags & 0x0f) == NAME_ERROR)
}

/// The A, AAAA and CNAME records of a recursor's response.
pub(super) fn alias_records(packet: &[u8]) -> Vec<Record> {
    let Ok(message) = Message::from_vec(packet) else { return Vec::new() };
    let record = |record: &hickory_proto::rr::Record| {
        let data = match &record.data {
            RData::A(ip) => Data::A(ip.0),
            RData::AAAA(ip) => Data::Aaaa(ip.0),
            RData::CNAME(name) => Data::Cname(convert_name(&name.0)?),
            _ => return None,
        };
        Some(Record { owner: convert_name(&record.name)?, ttl: record.ttl, data })
    };
    message.answers.iter().filter_map(record).collect()
}

fn convert_name(name: &hickory_proto::rr::Name) -> Option<Name> {
    let mut wire = Vec::with_capacity(name.len() + 1);
    for label in name.iter() {
        wire.push(u8::try_from(label.len()).ok()?);
        wire.extend(label);
    }
    wire.push(0);
    Name::read(&wire, 0).map(|(name, _)| name)
}
