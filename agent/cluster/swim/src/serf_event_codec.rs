//! Encodes and decodes serf's user events, queries, responses and relayed messages.

use std::net::SocketAddr;

use super::codec::{NAME_BYTES_MAX, ip_bytes, to_ip};
use super::msgpack::{DecodeError, Reader, Writer};

/// Type bytes. `serf_codec` has the others.
pub(super) mod kind {
    pub(crate) const USER_EVENT: u8 = 3;
    pub(crate) const QUERY: u8 = 4;
    pub(crate) const QUERY_RESPONSE: u8 = 5;
    pub(crate) const RELAY: u8 = 9;
}

/// Limit on filters of one query.
const FILTERS_MAX: usize = 64;
/// Limit on names in one filter.
pub(super) const FILTER_NAMES_MAX: usize = 256;

/// Members that match the query send an ack.
pub(super) const FLAG_ACK: u32 = 1;
/// Do not rebroadcast the query.
pub(super) const FLAG_NO_BROADCAST: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EventMessage<'a> {
    pub(super) ltime: u64,
    pub(super) name: &'a str,
    pub(super) payload: &'a [u8],
    /// Receivers may deliver only the last of several events with this name.
    pub(super) coalesce: bool,
}

impl<'a> EventMessage<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut event = Self { ltime: 0, name: "", payload: &[], coalesce: false };
        reader.fields(|r, key| {
            match key {
                b"LTime" => event.ltime = r.uint()?,
                b"Name" => event.name = r.text()?,
                b"Payload" => event.payload = r.bytes()?,
                b"CC" => event.coalesce = r.boolean()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        Ok(event)
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut out = vec![kind::USER_EVENT];
        let mut writer = Writer(&mut out);
        writer.map(4);
        writer.field("CC", |w| w.boolean(self.coalesce));
        writer.field("LTime", |w| w.uint(self.ltime));
        writer.field("Name", |w| w.text(self.name));
        writer.field("Payload", |w| w.bytes_or_nil(self.payload));
        out
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct QueryMessage<'a> {
    pub(super) ltime: u64,
    pub(super) id: u32,
    /// Address for responses.
    pub(super) from: SocketAddr,
    pub(super) node: &'a str,
    /// Encoded [`Filter`]s.
    pub(super) filters: Vec<&'a [u8]>,
    pub(super) flags: u32,
    pub(super) relay_factor: u8,
    pub(super) timeout_nanos: u64,
    pub(super) name: &'a str,
    pub(super) payload: &'a [u8],
}

impl<'a> QueryMessage<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut ip = &[][..];
        let mut port = 0u16;
        let mut ltime = 0;
        let mut id = 0;
        let mut node = "";
        let mut filters = Vec::new();
        let mut flags = 0;
        let mut relay_factor = 0;
        let mut timeout = 0i64;
        let mut name = "";
        let mut payload = &[][..];
        reader.fields(|r, key| {
            match key {
                b"LTime" => ltime = r.uint()?,
                b"ID" => id = r.uint()?,
                b"Addr" => ip = r.bytes()?,
                b"Port" => port = r.uint()?,
                b"SourceNode" => node = r.text()?,
                b"Filters" => {
                    for _ in 0..check_count(r.array()?, FILTERS_MAX)? {
                        filters.push(r.bytes()?);
                    }
                }
                b"Flags" => flags = r.uint()?,
                b"RelayFactor" => relay_factor = r.uint()?,
                b"Timeout" => timeout = r.int()?,
                b"Name" => name = r.text()?,
                b"Payload" => payload = r.bytes()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        let from = SocketAddr::new(to_ip(ip).ok_or(DecodeError::Malformed)?, port);
        let timeout_nanos = u64::try_from(timeout).unwrap_or(0);
        if node.len() > NAME_BYTES_MAX {
            return Err(DecodeError::Malformed);
        }
        Ok(Self { ltime, id, from, node, filters, flags, relay_factor, timeout_nanos, name, payload })
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![kind::QUERY];
        let mut writer = Writer(&mut out);
        writer.map(11);
        writer.field("Addr", |w| w.bytes(&ip_bytes(self.from.ip())));
        writer.field("Filters", |w| {
            if self.filters.is_empty() {
                return w.nil();
            }
            w.array(self.filters.len());
            self.filters.iter().for_each(|filter| w.bytes(filter));
        });
        writer.field("Flags", |w| w.uint(u64::from(self.flags)));
        writer.field("ID", |w| w.uint(u64::from(self.id)));
        writer.field("LTime", |w| w.uint(self.ltime));
        writer.field("Name", |w| w.text(self.name));
        writer.field("Payload", |w| w.bytes_or_nil(self.payload));
        writer.field("Port", |w| w.uint(u64::from(self.from.port())));
        writer.field("RelayFactor", |w| w.uint(u64::from(self.relay_factor)));
        writer.field("SourceNode", |w| w.text(self.node));
        writer.field("Timeout", |w| w.uint(self.timeout_nanos));
        out
    }
}

pub(super) fn check_count(count: usize, limit: usize) -> Result<usize, DecodeError> {
    if count > limit { Err(DecodeError::Malformed) } else { Ok(count) }
}

/// Selects the members that respond to a query. Encoded as a type byte and a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Filter<'a> {
    Nodes(Vec<&'a str>),
    /// The tag's value must match the regular expression.
    Tag {
        tag: &'a str,
        expression: &'a str,
    },
}

impl<'a> Filter<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (&first, body) = bytes.split_first().ok_or(DecodeError::Malformed)?;
        let mut reader = Reader::new(body);
        match first {
            0 => {
                let mut names = Vec::new();
                for _ in 0..check_count(reader.array()?, FILTER_NAMES_MAX)? {
                    names.push(reader.text()?);
                }
                Ok(Self::Nodes(names))
            }
            1 => {
                let mut tag = "";
                let mut expression = "";
                reader.fields(|r, key| {
                    match key {
                        b"Tag" => tag = r.text()?,
                        b"Expr" => expression = r.text()?,
                        _ => r.skip()?,
                    }
                    Ok(())
                })?;
                Ok(Self::Tag { tag, expression })
            }
            _ => Err(DecodeError::Malformed),
        }
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Nodes(names) => {
                let mut out = vec![0];
                let mut writer = Writer(&mut out);
                writer.array(names.len());
                names.iter().for_each(|name| writer.text(name));
                out
            }
            Self::Tag { tag, expression } => {
                let mut out = vec![1];
                let mut writer = Writer(&mut out);
                writer.map(2);
                writer.field("Expr", |w| w.text(expression));
                writer.field("Tag", |w| w.text(tag));
                out
            }
        }
    }
}

/// A response to a query, or with [`FLAG_ACK`] an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResponseMessage<'a> {
    pub(super) ltime: u64,
    pub(super) id: u32,
    pub(super) from: &'a str,
    pub(super) flags: u32,
    pub(super) payload: &'a [u8],
}

impl<'a> ResponseMessage<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut response = Self { ltime: 0, id: 0, from: "", flags: 0, payload: &[] };
        reader.fields(|r, key| {
            match key {
                b"LTime" => response.ltime = r.uint()?,
                b"ID" => response.id = r.uint()?,
                b"From" => response.from = r.text()?,
                b"Flags" => response.flags = r.uint()?,
                b"Payload" => response.payload = r.bytes()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        if response.from.len() > NAME_BYTES_MAX { Err(DecodeError::Malformed) } else { Ok(response) }
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut out = vec![kind::QUERY_RESPONSE];
        let mut writer = Writer(&mut out);
        writer.map(5);
        writer.field("Flags", |w| w.uint(u64::from(self.flags)));
        writer.field("From", |w| w.text(self.from));
        writer.field("ID", |w| w.uint(u64::from(self.id)));
        writer.field("LTime", |w| w.uint(self.ltime));
        writer.field("Payload", |w| w.bytes_or_nil(self.payload));
        out
    }
}

/// A message to forward unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RelayMessage<'a> {
    pub(super) to: SocketAddr,
    pub(super) node: &'a str,
    pub(super) body: &'a [u8],
}

impl<'a> RelayMessage<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut ip = &[][..];
        let mut port = 0u16;
        let mut node = "";
        reader.fields(|r, key| {
            match key {
                b"DestAddr" => r.fields(|r, key| {
                    match key {
                        b"IP" => ip = r.bytes()?,
                        b"Port" => port = r.uint()?,
                        _ => r.skip()?,
                    }
                    Ok(())
                })?,
                b"DestName" => node = r.text()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        let to = SocketAddr::new(to_ip(ip).ok_or(DecodeError::Malformed)?, port);
        Ok(Self { to, node, body: reader.rest() })
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut out = vec![kind::RELAY];
        let mut writer = Writer(&mut out);
        writer.map(2);
        writer.field("DestAddr", |w| {
            w.map(3);
            w.field("IP", |w| w.bytes(&ip_bytes(self.to.ip())));
            w.field("Port", |w| w.uint(u64::from(self.to.port())));
            w.field("Zone", |w| w.text(""));
        });
        writer.field("DestName", |w| w.text(self.node));
        out.extend(self.body);
        out
    }
}
