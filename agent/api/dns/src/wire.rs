//! PURE: encodes responses with name compression, and computes their sizes.
//!
//! hickory's encoder stops compressing after 120 names and searches them linearly, which makes responses for services
//! with many instances larger and slower than Consul's. This one compresses all names of a message by a hash table of
//! their suffixes. The tests decode its output with hickory.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use smallvec::SmallVec;

use super::domain::Name;
use super::record::{Data, Record};
use super::request::{Edns, HEADER_LENGTH, OPTION_SUBNET, Request, TYPE_OPT};

/// The largest message over TCP, whose length has two bytes.
pub(super) const TCP_SIZE_MAX: usize = u16::MAX as usize;
/// The largest UDP payload over IPv6 without jumbograms.
const UDP_SIZE_MAX: usize = u16::MAX as usize - 68;
/// RFC 1035: the largest UDP response for a client without EDNS.
pub(super) const UDP_SIZE_MIN: usize = 512;
const CLASS_IN: u16 = 1;
/// The largest offset that a compression pointer can hold in its 14 bits.
const POINTER_MAX: usize = 0x3fff;
/// The initial capacity of the table of name suffixes, enough for a usual response.
const SUFFIXES_EXPECTED: usize = 14;
const COMPRESSION: u16 = 0xc000;
/// A pointer to the name of the question, which follows the header.
const QUESTION: u16 = COMPRESSION | 12;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ResponseCode {
    #[default]
    NoError = 0,
    ServerFailure = 2,
    NameError = 3,
    NotImplemented = 4,
    Refused = 5,
}

/// The answer to one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) code: ResponseCode,
    pub(super) authoritative: bool,
    pub(super) recursion_available: bool,
    pub(super) truncated: bool,
    /// Whether the response leaves out instances, because they did not fit or have the same address as another
    /// instance.
    pub(super) is_partial: bool,
    /// False where Consul omits the EDNS record although the client sent one.
    pub(super) with_edns: bool,
    /// Resolvers may cache the answer only for the client subnet of the query (RFC 7871).
    pub(super) depends_on_subnet: bool,
    pub(super) answers: Vec<Record>,
    pub(super) authorities: Vec<Record>,
    pub(super) additionals: Vec<Record>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The largest response to this request, in bytes.
pub(super) fn size_limit(request: &Request, transport: Transport) -> usize {
    match (transport, &request.edns) {
        (Transport::Tcp, _) => TCP_SIZE_MAX,
        (Transport::Udp, None) => UDP_SIZE_MIN,
        (Transport::Udp, Some(edns)) => usize::from(edns.size).clamp(UDP_SIZE_MIN, UDP_SIZE_MAX),
    }
}

/// Encodes a response within `limit`. One that is too large loses its additional records first, then all others, and
/// has the truncation flag.
pub(super) fn encode(request: &Request, response: &Response, limit: usize, compress: bool) -> Vec<u8> {
    let bytes = write(request, response, compress);
    if bytes.len() <= limit {
        return bytes;
    }
    let bare = Response { additionals: Vec::new(), ..response.clone() };
    let bytes = write(request, &bare, compress);
    if bytes.len() <= limit {
        return bytes;
    }
    let empty = Response { truncated: true, answers: Vec::new(), authorities: Vec::new(), ..bare };
    write(request, &empty, compress)
}

pub(super) fn size(request: &Request, response: &Response, compress: bool) -> usize {
    write(request, response, compress).len()
}

/// The encoded size of a response with only these records.
pub(super) fn size_with(request: &Request, answers: &[Record], additionals: &[Record], compress: bool) -> usize {
    let mut writer = Writer::new(compress);
    writer.header(request, &Response::default());
    answers.iter().chain(additionals).for_each(|record| writer.record(record));
    if let Some(edns) = &request.edns {
        writer.edns(edns, false);
    }
    writer.bytes.len()
}

/// Like [`size_with`], for a message without EDNS and name compression, whose size is computed without encoding it.
pub(super) fn plain_size_with(request: &Request, answers: &[Record], additionals: &[Record]) -> usize {
    let records: usize = answers.iter().chain(additionals).map(Record::size).sum();
    HEADER_LENGTH + request.name.wire().len() + 4 + records
}

/// The size of the response's EDNS record, or 0.
pub(super) fn edns_size(request: &Request) -> usize {
    let subnet = |edns: &Edns| edns.subnet.as_ref().map_or(0, |subnet| 4 + subnet.len());
    request.edns.as_ref().map_or(0, |edns| 11 + subnet(edns))
}

/// An upper bound of the encoded size.
pub(super) fn size_max(request: &Request, response: &Response) -> usize {
    let sections = [&response.answers, &response.authorities, &response.additionals];
    let records: usize = sections.into_iter().flatten().map(Record::size).sum();
    HEADER_LENGTH + request.name.wire().len() + 4 + edns_size(request) + records
}

fn write(request: &Request, response: &Response, compress: bool) -> Vec<u8> {
    let mut writer = Writer::new(compress);
    writer.header(request, response);
    for section in [&response.answers, &response.authorities, &response.additionals] {
        section.iter().for_each(|record| writer.record(record));
    }
    if response.with_edns
        && let Some(edns) = &request.edns
    {
        writer.edns(edns, response.depends_on_subnet);
    }
    writer.bytes
}

struct Writer {
    bytes: Vec<u8>,
    compress: bool,
    /// The position at which each name was first written, keyed by the hash of its bytes.
    suffixes: HashMap<u64, u16, BuildHasherDefault<IdentityHasher>>,
}

/// Uses the keys as they are, since they are hashes.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.0 = hash(self.0, &[*byte]));
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

/// FNV-1a. Collisions are harmless: names are compared before a pointer to one is written.
fn hash(from: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(from, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

impl Writer {
    fn new(compress: bool) -> Self {
        let suffixes = HashMap::with_capacity_and_hasher(SUFFIXES_EXPECTED, BuildHasherDefault::default());
        Self { bytes: Vec::with_capacity(UDP_SIZE_MIN), compress, suffixes }
    }

    fn header(&mut self, request: &Request, response: &Response) {
        let bit = |set: bool, at: u16| u16::from(set) << at;
        let flags = bit(true, 15)
            | u16::from(request.opcode) << 11
            | bit(response.authoritative, 10)
            | bit(response.truncated, 9)
            | bit(request.recursion_desired, 8)
            | bit(response.recursion_available, 7)
            | bit(request.checking_disabled, 4)
            | response.code as u16;
        let edns = request.edns.is_some() && response.with_edns;
        let counts =
            [1, response.answers.len(), response.authorities.len(), response.additionals.len() + usize::from(edns)];
        self.u16(request.id);
        self.u16(flags);
        // A message holds fewer than 6,000 records, so a response whose count saturates is truncated later.
        counts.into_iter().for_each(|count| self.u16(u16::try_from(count).unwrap_or(u16::MAX)));
        self.name(&request.name, true);
        self.u16(u16::from(request.record_type));
        self.u16(u16::from(request.class));
    }

    fn record(&mut self, record: &Record) {
        self.name(&record.owner, true);
        self.u16(u16::from(record.data.record_type()));
        self.u16(CLASS_IN);
        self.u32(record.ttl);
        let length_at = self.bytes.len();
        self.u16(0);
        match &record.data {
            Data::A(ip) => self.bytes.extend(ip.octets()),
            Data::Aaaa(ip) => self.bytes.extend(ip.octets()),
            Data::Cname(name) | Data::Ns(name) | Data::Ptr(name) => self.name(name, true),
            Data::Soa(soa) => {
                self.name(&soa.primary, true);
                self.name(&soa.mailbox, true);
                let numbers = [soa.serial, soa.refresh, soa.retry, soa.expire, soa.minimum];
                numbers.into_iter().for_each(|number| self.u32(number));
            }
            Data::Srv { priority, weight, port, target } => {
                [*priority, *weight, *port].into_iter().for_each(|number| self.u16(number));
                // RFC 2782 forbids compressing the target of an SRV record, but later names may point to it.
                self.name(target, false);
            }
            Data::Txt(text) => self.text(text),
        }
        let length = self.bytes.len() - length_at - 2;
        let length = u16::try_from(length).unwrap_or(u16::MAX);
        self.bytes[length_at..length_at + 2].copy_from_slice(&length.to_be_bytes());
    }

    fn text(&mut self, text: &str) {
        const STRING_MAX: usize = 255;
        let mut rest = text.as_bytes();
        loop {
            let (string, after) = rest.split_at(rest.len().min(STRING_MAX));
            self.bytes.push(u8::try_from(string.len()).expect("cut to 255 above"));
            self.bytes.extend(string);
            rest = after;
            if rest.is_empty() {
                return;
            }
        }
    }

    fn edns(&mut self, edns: &Edns, depends_on_subnet: bool) {
        self.bytes.push(0);
        self.u16(TYPE_OPT);
        self.u16(edns.size);
        self.u32(0);
        let Some(subnet) = &edns.subnet else { return self.u16(0) };
        let length = u16::try_from(subnet.len()).expect("an address and four bytes");
        self.u16(length + 4);
        self.u16(OPTION_SUBNET);
        self.u16(length);
        let start = self.bytes.len();
        self.bytes.extend(subnet);
        if depends_on_subnet && let [_, _, prefix, scope, ..] = &mut self.bytes[start..] {
            *scope = *prefix;
        }
    }

    fn name(&mut self, name: &Name, is_compressible: bool) {
        let wire = name.wire();
        if !self.compress {
            return self.bytes.extend(wire);
        }
        // Most records belong to the name of the question, so that name is tried before the table of suffixes.
        if is_compressible && wire.len() > 1 && self.bytes.get(HEADER_LENGTH..HEADER_LENGTH + wire.len()) == Some(wire)
        {
            return self.u16(QUESTION);
        }
        let base = self.bytes.len();
        for (start, key) in suffixes(wire) {
            match self.suffixes.get(&key) {
                Some(&at) if is_compressible && self.is_at(usize::from(at), &wire[start..]) => {
                    self.bytes.extend(&wire[..start]);
                    return self.u16(COMPRESSION | at);
                }
                // The suffix is in the table but cannot be pointed to: its hash collides, or this name must not be
                // compressed.
                Some(_) => {}
                None if base + start <= POINTER_MAX => {
                    let at = u16::try_from(base + start).expect("14 bits, checked above");
                    self.suffixes.insert(key, at);
                }
                None => {}
            }
        }
        self.bytes.extend(wire);
    }

    /// Whether the name written at `at` equals `name`. Pointers lead backwards, so this terminates.
    fn is_at(&self, mut at: usize, mut name: &[u8]) -> bool {
        while let (Some(&length), Some(&wanted)) = (self.bytes.get(at), name.first()) {
            if length >= 0xc0 {
                let Some(low) = self.bytes.get(at + 1) else { return false };
                at = usize::from(u16::from_be_bytes([length, *low]) & !COMPRESSION);
                continue;
            }
            let end = usize::from(length) + 1;
            if length != wanted || self.bytes.get(at..at + end) != name.get(..end) {
                return false;
            }
            if length == 0 {
                return true;
            }
            (at, name) = (at + end, &name[end..]);
        }
        false
    }

    fn u16(&mut self, number: u16) {
        self.bytes.extend(number.to_be_bytes());
    }

    fn u32(&mut self, number: u32) {
        self.bytes.extend(number.to_be_bytes());
    }
}

/// The start of each label of a name, and the hash of the name from there on.
fn suffixes(wire: &[u8]) -> SmallVec<(usize, u64), 16> {
    let mut found = SmallVec::new();
    let mut at = 0;
    while let Some(length @ 1..) = wire.get(at).copied() {
        found.push((at, 0));
        at += 1 + usize::from(length);
    }
    let mut end = at;
    let mut from = 0xcbf2_9ce4_8422_2325;
    for (start, key) in found.iter_mut().rev() {
        from = hash(from, &wire[*start..end]);
        (*key, end) = (from, *start);
    }
    found
}
