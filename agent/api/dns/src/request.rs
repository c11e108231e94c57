//! PURE: parses a packet into a [`Request`], or into the rejection to send back.
//!
//! Written by hand rather than with hickory's parser: it runs for every packet and allocates only what a query needs.

use std::net::IpAddr;

use hickory_proto::rr::{DNSClass, RecordType};

use super::domain::Name;

pub(super) const HEADER_LENGTH: usize = 12;
pub(super) const TYPE_OPT: u16 = 41;
const OPCODE_QUERY: u8 = 0;
/// Consul: a NOTIFY is answered like a query.
const OPCODE_NOTIFY: u8 = 4;
const FORMAT_ERROR: u8 = 1;
const NOT_IMPLEMENTED: u8 = 4;
const OPTION_LLQ: u16 = 1;
const OPTION_UPDATE_LEASE: u16 = 2;
pub(super) const OPTION_SUBNET: u16 = 8;

/// A client's query.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) id: u16,
    pub(super) opcode: u8,
    pub(super) recursion_desired: bool,
    pub(super) checking_disabled: bool,
    /// The AD flag, which is only passed on to recursors.
    pub(super) authentic_data: bool,
    pub(super) name: Name,
    pub(super) record_type: RecordType,
    pub(super) class: DNSClass,
    /// The client's EDNS record. None if the client does not support EDNS.
    pub(super) edns: Option<Edns>,
}

/// A client's EDNS record. Size and subnet are repeated in responses; all of it is passed on to recursors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Edns {
    /// The largest UDP payload that the client accepts, as it was sent.
    pub(super) size: u16,
    /// The client subnet (RFC 7871) with scope 0.
    pub(super) subnet: Option<Vec<u8>>,
    pub(super) version: u8,
    pub(super) flags: u16,
    /// All options in their wire format.
    pub(super) options: Vec<u8>,
}

impl Edns {
    /// The address in the client subnet, with zeros after its prefix. None for a subnet of length 0.
    pub(super) fn client_address(&self) -> Option<IpAddr> {
        let (head, address) = self.subnet.as_deref()?.split_at_checked(4)?;
        let mut bytes = [0; 16];
        bytes.get_mut(..address.len())?.copy_from_slice(address);
        let [a, b, c, d, ..] = bytes;
        match head[1] {
            _ if address.is_empty() => None,
            1 => Some([a, b, c, d].into()),
            _ => Some(bytes.into()),
        }
    }
}

/// The reaction to a packet that is no valid query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// No response: the packet is shorter than a header, or is a response itself, and answering it could loop.
    Ignore,
    /// A header with the error code.
    Respond([u8; HEADER_LENGTH]),
}

impl Request {
    pub(super) fn parse(packet: &[u8]) -> Result<Self, Rejection> {
        let header: [u8; HEADER_LENGTH] =
            packet.get(..HEADER_LENGTH).and_then(|head| head.try_into().ok()).ok_or(Rejection::Ignore)?;
        let is_response = header[2] & 0x80 != 0;
        let opcode = header[2] >> 3 & 0x0f;
        if is_response {
            return Err(Rejection::Ignore);
        }
        if !matches!(opcode, OPCODE_QUERY | OPCODE_NOTIFY) {
            return Err(Rejection::Respond(error_header(header, opcode, NOT_IMPLEMENTED)));
        }
        // Accept the same section counts as Consul's DNS library: one question, at most one answer, at most one
        // authority record and at most two additional records.
        let count = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
        if count(4) != 1 || count(6) > 1 || count(8) > 1 || count(10) > 2 {
            return Err(Rejection::Respond(error_header(header, OPCODE_QUERY, FORMAT_ERROR)));
        }
        Self::read(packet, header).ok_or(Rejection::Respond(error_header(header, OPCODE_QUERY, FORMAT_ERROR)))
    }

    /// Parses a packet with one question. None when it is incomplete or malformed.
    fn read(packet: &[u8], header: [u8; HEADER_LENGTH]) -> Option<Self> {
        let (name, at) = Name::read(packet, HEADER_LENGTH)?;
        let record_type = read_u16(packet, at)?;
        let class = read_u16(packet, at + 2)?;
        let opcode = header[2] >> 3 & 0x0f;
        let bit = |at: usize, mask: u8| header[at] & mask != 0;
        // Consul repeats these flags in its response only for the opcode QUERY.
        let is_query = opcode == OPCODE_QUERY;
        Some(Self {
            id: u16::from_be_bytes([header[0], header[1]]),
            opcode,
            recursion_desired: is_query && bit(2, 0x01),
            checking_disabled: is_query && bit(3, 0x10),
            authentic_data: bit(3, 0x20),
            name,
            record_type: RecordType::from(record_type),
            class: DNSClass::from(class),
            edns: edns(packet, at + 4)?,
        })
    }

    /// A query of the agent itself, to resolve an alias.
    pub(super) fn internal(name: Name, record_type: RecordType) -> Self {
        Self {
            id: 0,
            opcode: OPCODE_QUERY,
            recursion_desired: false,
            checking_disabled: false,
            authentic_data: false,
            name,
            record_type,
            class: DNSClass::IN,
            edns: None,
        }
    }
}

/// Finds the EDNS record after the question. None when a record is malformed.
/// RFC 6891: there is at most one such record, in the additional section, and its owner is the root.
fn edns(packet: &[u8], mut at: usize) -> Option<Option<Edns>> {
    let count = |at: usize| read_u16(packet, at).map(usize::from);
    let before = count(6)? + count(8)?;
    let mut found = None;
    for index in 0..before + count(10)? {
        let owner = *packet.get(at)?;
        at = skip_name(packet, at)?;
        let fixed = packet.get(at..at + 10)?;
        let field = |at: usize| u16::from_be_bytes([fixed[at], fixed[at + 1]]);
        let data = packet.get(at + 10..at + 10 + usize::from(field(8)))?;
        at += 10 + data.len();
        if field(0) != TYPE_OPT {
            continue;
        }
        if index < before || owner != 0 || found.is_some() {
            return None;
        }
        let subnet = client_subnet(data)?;
        found = Some(Edns { size: field(2), subnet, version: fixed[5], flags: field(6), options: data.to_vec() });
    }
    Some(found)
}

/// Finds the client subnet among the EDNS options. None when an option is malformed.
fn client_subnet(mut rest: &[u8]) -> Option<Option<Vec<u8>>> {
    let mut found = None;
    while !rest.is_empty() {
        let code = read_u16(rest, 0)?;
        let length = usize::from(read_u16(rest, 2)?);
        let (option, after) = rest.get(4..)?.split_at_checked(length)?;
        match (code, length) {
            // Like Consul's DNS library, reject an LLQ option below 18 bytes and an update lease option below 4 bytes.
            (OPTION_LLQ, ..18) | (OPTION_UPDATE_LEASE, ..4) => return None,
            (OPTION_SUBNET, _) => {
                let subnet = normalize_subnet(option)?;
                found.get_or_insert(subnet);
            }
            _ => {}
        }
        rest = after;
    }
    Some(found)
}

/// The client subnet as the response repeats it, with the address cut to its prefix.
fn normalize_subnet(option: &[u8]) -> Option<Vec<u8>> {
    let [family_high, family, prefix, scope, given @ ..] = option else { return None };
    let bits_max = match (family_high, family) {
        // Consul: family 0 has an empty address.
        (0, 0) => 0,
        (0, 1) => 32,
        (0, 2) => 128,
        _ => return None,
    };
    if *prefix > bits_max || *scope > bits_max {
        return None;
    }
    let mut out = vec![0, *family, *prefix, 0];
    let bytes = usize::from(prefix.div_ceil(8));
    out.extend(given.iter().copied().chain(std::iter::repeat(0)).take(bytes));
    if let (1.., Some(last)) = (prefix % 8, out.last_mut()) {
        *last &= u8::MAX << (8 - prefix % 8);
    }
    Some(out)
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

/// The end of the name at `at`. Compression pointers are not followed, so this cannot loop.
pub(super) fn skip_name(packet: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *packet.get(at)? {
            0 => return Some(at + 1),
            0xc0.. => return Some(at + 2),
            length @ 1..=63 => at += 1 + usize::from(length),
            _ => return None,
        }
    }
}

/// A response of a header alone, with the client's ID and flags.
fn error_header(mut header: [u8; HEADER_LENGTH], opcode: u8, code: u8) -> [u8; HEADER_LENGTH] {
    const RESPONSE: u8 = 0x80;
    const KEPT_FLAGS: u8 = 0x03;
    header[2] = RESPONSE | opcode << 3 | header[2] & KEPT_FLAGS;
    header[3] = header[3] & 0xb0 | code;
    header[4..].fill(0);
    header
}
