//! Encodes and decodes serf's messages. They travel in memberlist's user messages and push/pulls.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::codec::NAME_BYTES_MAX;
use super::msgpack::{DecodeError, Reader, Writer};
use super::name::Name;
use super::serf_event_codec::{self, EventMessage, QueryMessage, RelayMessage, ResponseMessage, check_count};

/// Type bytes.
mod kind {
    pub(super) const LEAVE: u8 = 0;
    pub(super) const JOIN: u8 = 1;
    pub(super) const PUSH_PULL: u8 = 2;
    /// The type of a direct message between Quorate agents, far above serf's own numbers.
    pub(super) const DIRECT: u8 = 0x80;
}

/// Limit on members in one push/pull.
const MEMBERS_MAX: usize = 1 << 20;
/// Limit on event slots in one push/pull. Serf sends 512.
const EVENT_SLOTS_MAX: usize = 4096;
/// Limit on user events in one push/pull.
const EVENTS_MAX: usize = 1 << 16;
/// Size of serf's event buffer. Each slot has the events of one Lamport time.
pub(super) const EVENT_SLOTS: usize = 512;

/// A join or leave intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Intent<'a> {
    pub(super) is_leave: bool,
    pub(super) ltime: u64,
    pub(super) node: &'a str,
    pub(super) prune: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SerfMessage<'a> {
    Intent(Intent<'a>),
    Event(EventMessage<'a>),
    Query(QueryMessage<'a>),
    Response(ResponseMessage<'a>),
    Relay(RelayMessage<'a>),
    /// A payload from one Quorate agent to another.
    Direct(&'a [u8]),
    /// A message type that this version does not handle.
    Other,
}

impl<'a> SerfMessage<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (&first, body) = bytes.split_first().ok_or(DecodeError::Malformed)?;
        match first {
            kind::LEAVE | kind::JOIN => {
                let mut intent = Intent { is_leave: first == kind::LEAVE, ltime: 0, node: "", prune: false };
                Reader::new(body).fields(|r, key| {
                    match key {
                        b"LTime" => intent.ltime = r.uint()?,
                        b"Node" => intent.node = read_name_text(r)?,
                        b"Prune" => intent.prune = r.boolean()?,
                        _ => r.skip()?,
                    }
                    Ok(())
                })?;
                Ok(Self::Intent(intent))
            }
            serf_event_codec::kind::USER_EVENT => EventMessage::read(&mut Reader::new(body)).map(Self::Event),
            serf_event_codec::kind::QUERY => QueryMessage::read(&mut Reader::new(body)).map(Self::Query),
            serf_event_codec::kind::QUERY_RESPONSE => ResponseMessage::read(&mut Reader::new(body)).map(Self::Response),
            serf_event_codec::kind::RELAY => RelayMessage::read(&mut Reader::new(body)).map(Self::Relay),
            kind::DIRECT => Ok(Self::Direct(body)),
            _ => Ok(Self::Other),
        }
    }
}

/// A member's name, refused above memberlist's limit.
fn read_name_text<'a>(reader: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    let name = reader.text()?;
    if name.len() > NAME_BYTES_MAX { Err(DecodeError::Malformed) } else { Ok(name) }
}

fn read_name(reader: &mut Reader<'_>) -> Result<Name, DecodeError> {
    read_name_text(reader).map(Name::from)
}

pub(super) fn write_direct(payload: &[u8]) -> Vec<u8> {
    [&[kind::DIRECT], payload].concat()
}

pub(super) fn write_intent(intent: &Intent<'_>) -> Vec<u8> {
    let mut out = vec![if intent.is_leave { kind::LEAVE } else { kind::JOIN }];
    let mut writer = Writer(&mut out);
    writer.map(if intent.is_leave { 3 } else { 2 });
    writer.field("LTime", |w| w.uint(intent.ltime));
    writer.field("Node", |w| w.text(intent.node));
    if intent.is_leave {
        writer.field("Prune", |w| w.boolean(intent.prune));
    }
    out
}

/// Serf's part of a push/pull.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SerfState {
    pub(super) ltime: u64,
    pub(super) status_ltimes: BTreeMap<Name, u64>,
    pub(super) left: Vec<Name>,
    pub(super) event_ltime: u64,
    pub(super) query_ltime: u64,
    pub(super) events: Vec<EventsAtTime>,
}

/// The user events of one Lamport time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EventsAtTime {
    pub(super) ltime: u64,
    /// The name and the payload of each event.
    pub(super) events: Vec<(Arc<str>, Arc<[u8]>)>,
}

impl SerfState {
    pub(super) fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut state = Self::default();
        if bytes.is_empty() {
            return Ok(state);
        }
        let (&kind::PUSH_PULL, body) = bytes.split_first().ok_or(DecodeError::Malformed)? else {
            return Err(DecodeError::Malformed);
        };
        Reader::new(body).fields(|r, key| {
            match key {
                b"LTime" => state.ltime = r.uint()?,
                b"EventLTime" => state.event_ltime = r.uint()?,
                b"QueryLTime" => state.query_ltime = r.uint()?,
                b"StatusLTimes" => {
                    for _ in 0..r.map()?.min(MEMBERS_MAX) {
                        let name = read_name(r)?;
                        state.status_ltimes.insert(name, r.uint()?);
                    }
                }
                b"LeftMembers" => {
                    for _ in 0..r.array()?.min(MEMBERS_MAX) {
                        state.left.push(read_name(r)?);
                    }
                }
                b"Events" => {
                    let mut room = EVENTS_MAX;
                    for _ in 0..check_count(r.array()?, EVENT_SLOTS_MAX)? {
                        let events_at_time = read_events_at_time(r, &mut room)?;
                        // An empty slot is nil.
                        if !events_at_time.events.is_empty() {
                            state.events.push(events_at_time);
                        }
                    }
                }
                _ => r.skip()?,
            }
            Ok(())
        })?;
        Ok(state)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![kind::PUSH_PULL];
        let mut writer = Writer(&mut out);
        writer.map(6);
        writer.field("EventLTime", |w| w.uint(self.event_ltime));
        writer.field("Events", |w| write_event_buffer(&self.events, w));
        writer.field("LTime", |w| w.uint(self.ltime));
        writer.field("LeftMembers", |w| {
            w.array(self.left.len());
            self.left.iter().for_each(|name| w.text(name));
        });
        writer.field("QueryLTime", |w| w.uint(self.query_ltime));
        writer.field("StatusLTimes", |w| {
            w.map(self.status_ltimes.len());
            for (name, ltime) in &self.status_ltimes {
                w.field(name, |w| w.uint(*ltime));
            }
        });
        out
    }
}

fn read_events_at_time(reader: &mut Reader<'_>, room: &mut usize) -> Result<EventsAtTime, DecodeError> {
    let mut events_at_time = EventsAtTime::default();
    reader.fields(|r, key| {
        match key {
            b"LTime" => events_at_time.ltime = r.uint()?,
            b"Events" => {
                for _ in 0..r.array()? {
                    *room = room.checked_sub(1).ok_or(DecodeError::Malformed)?;
                    let mut name = "";
                    let mut payload = &[][..];
                    r.fields(|r, key| {
                        match key {
                            b"Name" => name = r.text()?,
                            b"Payload" => payload = r.bytes()?,
                            _ => r.skip()?,
                        }
                        Ok(())
                    })?;
                    events_at_time.events.push((Arc::from(name), Arc::from(payload)));
                }
            }
            _ => r.skip()?,
        }
        Ok(())
    })?;
    Ok(events_at_time)
}

/// Writes the events at their slots, as serf sends its buffer; nil when there were never any.
fn write_event_buffer(events: &[EventsAtTime], w: &mut Writer<'_>) {
    if events.is_empty() {
        return w.nil();
    }
    let mut slots: Vec<Option<&EventsAtTime>> = vec![None; EVENT_SLOTS];
    for events_at_time in events {
        slots[(events_at_time.ltime % EVENT_SLOTS as u64) as usize] = Some(events_at_time);
    }
    w.array(EVENT_SLOTS);
    for slot in slots {
        let Some(events_at_time) = slot else {
            w.nil();
            continue;
        };
        w.map(2);
        w.field("Events", |w| {
            w.array(events_at_time.events.len());
            for (name, payload) in &events_at_time.events {
                w.map(2);
                w.field("Name", |w| w.text(name));
                w.field("Payload", |w| w.bytes_or_nil(payload));
            }
        });
        w.field("LTime", |w| w.uint(events_at_time.ltime));
    }
}
