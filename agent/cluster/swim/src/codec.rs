//! Encodes and decodes memberlist's messages: a type byte, then a msgpack map with the field names as keys.
//!
//! Decoded messages borrow from the packet. `packet` and `stream` handle the framing around them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

pub use super::msgpack::DecodeError;
use super::msgpack::{Reader, Writer};

/// Type bytes.
pub mod kind {
    pub const PING: u8 = 0;
    pub const INDIRECT_PING: u8 = 1;
    pub const ACK: u8 = 2;
    pub const SUSPECT: u8 = 3;
    pub const ALIVE: u8 = 4;
    pub const DEAD: u8 = 5;
    pub const PUSH_PULL: u8 = 6;
    pub const COMPOUND: u8 = 7;
    pub const USER: u8 = 8;
    pub const COMPRESS: u8 = 9;
    pub const ENCRYPT: u8 = 10;
    pub const NACK: u8 = 11;
    pub const HAS_CRC: u8 = 12;
    pub const ERROR: u8 = 13;
    pub const LABEL: u8 = 244;
}

/// memberlist's limit on the length of a node name.
pub const NAME_BYTES_MAX: usize = 255;
pub const META_BYTES_MAX: usize = 512;

/// The sender of a ping. Acks go to this address, whatever the packet's source address is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingSource<'a> {
    pub address: SocketAddr,
    pub node: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping<'a> {
    pub seq: u32,
    /// Name of the target. Other nodes do not answer.
    pub node: &'a str,
    pub source: Option<PingSource<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndirectPing<'a> {
    pub seq: u32,
    pub target: SocketAddr,
    pub node: &'a str,
    /// The sender wants a nack when the target does not answer.
    pub nack: bool,
    pub source: Option<PingSource<'a>>,
}

/// Body of a suspect or a dead message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accusation<'a> {
    pub incarnation: u32,
    pub node: &'a str,
    pub from: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alive<'a> {
    pub incarnation: u32,
    pub node: &'a str,
    pub address: SocketAddr,
    pub meta: &'a [u8],
    /// memberlist's protocol versions min, max and current, then serf's.
    pub versions: [u8; 6],
}

/// A member's state in a push/pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    Alive,
    Suspect,
    Dead,
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    Ping(Ping<'a>),
    IndirectPing(IndirectPing<'a>),
    Ack { seq: u32, payload: &'a [u8] },
    Nack { seq: u32 },
    Suspect(Accusation<'a>),
    Alive(Alive<'a>),
    Dead(Accusation<'a>),
    User(&'a [u8]),
}

impl<'a> Message<'a> {
    /// Decodes one message without framing.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (&kind, body) = bytes.split_first().ok_or(DecodeError::Malformed)?;
        let mut reader = Reader::new(body);
        match kind {
            kind::PING => read_ping(&mut reader).map(Self::Ping),
            kind::INDIRECT_PING => read_indirect_ping(&mut reader).map(Self::IndirectPing),
            kind::ACK => read_ack(&mut reader).map(|(seq, payload)| Self::Ack { seq, payload }),
            kind::NACK => read_ack(&mut reader).map(|(seq, _)| Self::Nack { seq }),
            kind::SUSPECT => read_accusation(&mut reader).map(Self::Suspect),
            kind::ALIVE => read_member(&mut reader).map(|(alive, _)| Self::Alive(alive)),
            kind::DEAD => read_accusation(&mut reader).map(Self::Dead),
            kind::USER => Ok(Self::User(body)),
            _ => Err(DecodeError::Malformed),
        }
    }

    /// Appends the encoded message.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ping(ping) => write_ping(ping, out),
            Self::IndirectPing(ping) => write_indirect_ping(ping, out),
            Self::Ack { seq, payload } => write_ack(*seq, payload, out),
            Self::Nack { seq } => {
                out.push(kind::NACK);
                let mut writer = Writer(out);
                writer.map(1);
                writer.field("SeqNo", |w| w.uint(u64::from(*seq)));
            }
            Self::Suspect(accusation) => write_accusation(kind::SUSPECT, accusation, out),
            Self::Dead(accusation) => write_accusation(kind::DEAD, accusation, out),
            Self::Alive(alive) => write_alive(alive, out),
            Self::User(body) => {
                out.push(kind::USER);
                out.extend(*body);
            }
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(96);
        self.write(&mut out);
        out
    }
}

/// Decodes 4 or 16 bytes. An IPv4-mapped IPv6 address becomes IPv4.
pub(super) fn to_ip(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::V4(Ipv4Addr::from(four)));
    }
    let sixteen = <[u8; 16]>::try_from(bytes).ok()?;
    Some(IpAddr::V6(Ipv6Addr::from(sixteen)).to_canonical())
}

pub(super) fn ip_bytes(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(four) => four.octets().to_vec(),
        IpAddr::V6(six) => six.octets().to_vec(),
    }
}

fn name<'a>(reader: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    let name = reader.text()?;
    if name.len() > NAME_BYTES_MAX { Err(DecodeError::Malformed) } else { Ok(name) }
}

/// The fields of [`PingSource`] while they are decoded.
#[derive(Default)]
struct PingSourceFields<'a> {
    address: &'a [u8],
    port: u16,
    node: &'a str,
}

impl<'a> PingSourceFields<'a> {
    fn read(&mut self, reader: &mut Reader<'a>, key: &[u8]) -> Result<(), DecodeError> {
        match key {
            b"SourceAddr" => self.address = reader.bytes()?,
            b"SourcePort" => self.port = reader.uint()?,
            b"SourceNode" => self.node = name(reader)?,
            _ => reader.skip()?,
        }
        Ok(())
    }

    fn finish(self) -> Option<PingSource<'a>> {
        let ip = to_ip(self.address)?;
        (self.port != 0).then_some(PingSource { address: SocketAddr::new(ip, self.port), node: self.node })
    }
}

fn read_ping<'a>(reader: &mut Reader<'a>) -> Result<Ping<'a>, DecodeError> {
    let mut seq = 0;
    let mut node = "";
    let mut source = PingSourceFields::default();
    reader.fields(|r, key| {
        match key {
            b"SeqNo" => seq = r.uint()?,
            b"Node" => node = name(r)?,
            _ => source.read(r, key)?,
        }
        Ok(())
    })?;
    Ok(Ping { seq, node, source: source.finish() })
}

fn read_indirect_ping<'a>(reader: &mut Reader<'a>) -> Result<IndirectPing<'a>, DecodeError> {
    let mut seq = 0;
    let mut node = "";
    let mut target = &[][..];
    let mut port = 0;
    let mut nack = false;
    let mut source = PingSourceFields::default();
    reader.fields(|r, key| {
        match key {
            b"SeqNo" => seq = r.uint()?,
            b"Node" => node = name(r)?,
            b"Target" => target = r.bytes()?,
            b"Port" => port = r.uint()?,
            b"Nack" => nack = r.boolean()?,
            _ => source.read(r, key)?,
        }
        Ok(())
    })?;
    let ip = to_ip(target).ok_or(DecodeError::Malformed)?;
    Ok(IndirectPing { seq, node, target: SocketAddr::new(ip, port), nack, source: source.finish() })
}

fn read_ack<'a>(reader: &mut Reader<'a>) -> Result<(u32, &'a [u8]), DecodeError> {
    let mut seq = 0;
    let mut payload = &[][..];
    reader.fields(|r, key| {
        match key {
            b"SeqNo" => seq = r.uint()?,
            b"Payload" => payload = r.bytes()?,
            _ => r.skip()?,
        }
        Ok(())
    })?;
    Ok((seq, payload))
}

fn read_accusation<'a>(reader: &mut Reader<'a>) -> Result<Accusation<'a>, DecodeError> {
    let mut accusation = Accusation { incarnation: 0, node: "", from: "" };
    reader.fields(|r, key| {
        match key {
            b"Incarnation" => accusation.incarnation = r.uint()?,
            b"Node" => accusation.node = name(r)?,
            b"From" => accusation.from = name(r)?,
            _ => r.skip()?,
        }
        Ok(())
    })?;
    Ok(accusation)
}

/// Decodes an alive message, or one member of a push/pull. The latter calls the field `Name` instead of `Node`.
pub(super) fn read_member<'a>(reader: &mut Reader<'a>) -> Result<(Alive<'a>, State), DecodeError> {
    let mut incarnation = 0;
    let mut node = "";
    let mut ip = &[][..];
    let mut port = 0;
    let mut meta = &[][..];
    let mut versions = [0; 6];
    let mut state = 0u8;
    reader.fields(|r, key| {
        match key {
            b"Incarnation" => incarnation = r.uint()?,
            b"Node" | b"Name" => node = name(r)?,
            b"Addr" => ip = r.bytes()?,
            b"Port" => port = r.uint()?,
            b"Meta" => meta = r.bytes()?,
            b"State" => state = r.uint()?,
            b"Vsn" => versions = <[u8; 6]>::try_from(r.bytes()?).unwrap_or_default(),
            _ => r.skip()?,
        }
        Ok(())
    })?;
    let state = match state {
        0 => State::Alive,
        1 => State::Suspect,
        2 => State::Dead,
        3 => State::Left,
        _ => return Err(DecodeError::Malformed),
    };
    if meta.len() > META_BYTES_MAX || node.is_empty() {
        return Err(DecodeError::Malformed);
    }
    let address = SocketAddr::new(to_ip(ip).ok_or(DecodeError::Malformed)?, port);
    Ok((Alive { incarnation, node, address, meta, versions }, state))
}

fn write_source(source: &Option<PingSource<'_>>, writer: &mut Writer<'_>) {
    if let Some(source) = source {
        writer.field("SourceAddr", |w| w.bytes(&ip_bytes(source.address.ip())));
        writer.field("SourceNode", |w| w.text(source.node));
        writer.field("SourcePort", |w| w.uint(u64::from(source.address.port())));
    }
}

fn write_ping(ping: &Ping<'_>, out: &mut Vec<u8>) {
    out.push(kind::PING);
    let mut writer = Writer(out);
    writer.map(if ping.source.is_some() { 5 } else { 2 });
    writer.field("Node", |w| w.text(ping.node));
    writer.field("SeqNo", |w| w.uint(u64::from(ping.seq)));
    write_source(&ping.source, &mut writer);
}

fn write_indirect_ping(ping: &IndirectPing<'_>, out: &mut Vec<u8>) {
    out.push(kind::INDIRECT_PING);
    let mut writer = Writer(out);
    writer.map(if ping.source.is_some() { 8 } else { 5 });
    writer.field("Nack", |w| w.boolean(ping.nack));
    writer.field("Node", |w| w.text(ping.node));
    writer.field("Port", |w| w.uint(u64::from(ping.target.port())));
    writer.field("SeqNo", |w| w.uint(u64::from(ping.seq)));
    write_source(&ping.source, &mut writer);
    writer.field("Target", |w| w.bytes(&ip_bytes(ping.target.ip())));
}

fn write_ack(seq: u32, payload: &[u8], out: &mut Vec<u8>) {
    out.push(kind::ACK);
    let mut writer = Writer(out);
    writer.map(2);
    writer.field("Payload", |w| if payload.is_empty() { w.nil() } else { w.bytes(payload) });
    writer.field("SeqNo", |w| w.uint(u64::from(seq)));
}

fn write_accusation(kind: u8, accusation: &Accusation<'_>, out: &mut Vec<u8>) {
    out.push(kind);
    let mut writer = Writer(out);
    writer.map(3);
    writer.field("From", |w| w.text(accusation.from));
    writer.field("Incarnation", |w| w.uint(u64::from(accusation.incarnation)));
    writer.field("Node", |w| w.text(accusation.node));
}

fn write_alive(alive: &Alive<'_>, out: &mut Vec<u8>) {
    out.push(kind::ALIVE);
    let mut writer = Writer(out);
    writer.map(6);
    writer.field("Addr", |w| w.bytes(&ip_bytes(alive.address.ip())));
    writer.field("Incarnation", |w| w.uint(u64::from(alive.incarnation)));
    writer.field("Meta", |w| w.bytes(alive.meta));
    writer.field("Node", |w| w.text(alive.node));
    writer.field("Port", |w| w.uint(u64::from(alive.address.port())));
    writer.field("Vsn", |w| w.bytes(&alive.versions));
}

/// Encodes one member of a push/pull.
pub(super) fn write_member(member: &Alive<'_>, state: State, out: &mut Vec<u8>) {
    let mut writer = Writer(out);
    writer.map(7);
    writer.field("Addr", |w| w.bytes(&ip_bytes(member.address.ip())));
    writer.field("Incarnation", |w| w.uint(u64::from(member.incarnation)));
    writer.field("Meta", |w| w.bytes(member.meta));
    writer.field("Name", |w| w.text(member.node));
    writer.field("Port", |w| w.uint(u64::from(member.address.port())));
    writer.field("State", |w| w.uint(state as u64));
    writer.field("Vsn", |w| w.bytes(&member.versions));
}
