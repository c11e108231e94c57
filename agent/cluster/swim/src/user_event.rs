//! Serf's user events: a name and a payload, delivered once to every member.
//!
//! They have a Lamport clock of their own, and spread as broadcasts and in push/pulls.

use std::sync::Arc;

use super::broadcast::BroadcastClass;
use super::codec::Message;
use super::dedup::{DedupBuffer, DedupOutcome};
use super::packet::{COMPOUND_BYTES, COMPOUND_PART_BYTES, CRC_BYTES, PACKET_BYTES_MAX};
use super::serf_codec::EventsAtTime;
use super::serf_event_codec::EventMessage;
use super::{LogEvent, Notice, Output, Swim};

/// Limit on our own events, before and after encoding. Serf's default, which Consul uses.
const EVENT_BYTES_MAX: usize = 512;
/// Limit on received events. Serf's maximum for any configuration.
const RECEIVED_BYTES_MAX: usize = 9 << 10;
/// Limit on the buffer of recent events. 512 events of the default size need far less.
const BUFFER_BYTES_MAX: usize = 8 << 20;
/// Overhead of a buffer entry.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// A delivered user event, our own included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserEvent {
    pub ltime: u64,
    pub name: Arc<str>,
    pub payload: Arc<[u8]>,
    /// The receiver may deliver only the last of several events with this name.
    pub coalesce: bool,
}

/// Why a user event was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FireEventRefusal {
    #[error("user event exceeds configured limit of {EVENT_BYTES_MAX} bytes before encoding")]
    TooLong,
    #[error("encoded user event exceeds configured limit of {EVENT_BYTES_MAX} bytes after encoding")]
    TooLongEncoded,
    #[error("too many user events at once, try again in a moment")]
    TooMany,
}

/// Name and payload. Two events with the same content and Lamport time are one.
pub(super) type EventContent = (Arc<str>, Arc<[u8]>);

pub(super) fn new_buffer() -> DedupBuffer<EventContent> {
    DedupBuffer::new(BUFFER_BYTES_MAX, |(name, payload)| name.len() + payload.len() + ENTRY_OVERHEAD_BYTES)
}

impl Swim {
    /// Delivers the event locally and broadcasts it.
    pub(super) fn fire_event(
        &mut self,
        name: &str,
        payload: &[u8],
        coalesce: bool,
        out: &mut Output,
    ) -> Result<(), FireEventRefusal> {
        if name.len() + payload.len() > EVENT_BYTES_MAX {
            return Err(FireEventRefusal::TooLong);
        }
        let event = EventMessage { ltime: self.event_clock.now(), name, payload, coalesce };
        let body = event.to_bytes();
        if body.len() > EVENT_BYTES_MAX {
            return Err(FireEventRefusal::TooLongEncoded);
        }
        self.event_clock.advance();
        if !self.record_event(&event, out) {
            return Err(FireEventRefusal::TooMany);
        }
        self.rebroadcast(BroadcastClass::Event, &body);
        Ok(())
    }

    /// Delivers and rebroadcasts an event from another member if it is new.
    pub(super) fn on_user_event(&mut self, event: &EventMessage<'_>, body: &[u8], out: &mut Output) {
        if self.record_event(event, out) {
            self.rebroadcast(BroadcastClass::Event, body);
        }
    }

    /// Records and delivers an event unless it is a duplicate, too old or too large. Returns whether it is new.
    fn record_event(&mut self, event: &EventMessage<'_>, out: &mut Output) -> bool {
        if event.name.len() + event.payload.len() > RECEIVED_BYTES_MAX {
            self.counters.refused += 1;
            return false;
        }
        let (name, payload): EventContent = (Arc::from(event.name), Arc::from(event.payload));
        self.record_event_content(event.ltime, event.coalesce, (name, payload), out)
    }

    fn record_event_content(
        &mut self,
        ltime: u64,
        coalesce: bool,
        (name, payload): EventContent,
        out: &mut Output,
    ) -> bool {
        self.event_clock.witness(ltime);
        let now = self.event_clock.now();
        match self.recent_events.insert(now, ltime, (Arc::clone(&name), Arc::clone(&payload))) {
            DedupOutcome::New => {
                self.counters.events += 1;
                out.notices.push(Notice::UserEvent(UserEvent { ltime, name, payload, coalesce }));
                true
            }
            DedupOutcome::TooOld => {
                // Events from before our join are expected in push/pulls and not logged.
                if ltime >= self.recent_events.min_time {
                    out.notices.push(Notice::Log(LogEvent::OldEvent { name, ltime, now }));
                }
                false
            }
            DedupOutcome::Full => {
                self.counters.refused += 1;
                false
            }
            DedupOutcome::Duplicate => false,
        }
    }

    /// Merges the events of a push/pull. After our own join, older events are ignored.
    pub(super) fn merge_events(&mut self, is_join: bool, theirs: u64, past: &[EventsAtTime], out: &mut Output) {
        if is_join {
            self.recent_events.min_time = self.recent_events.min_time.max(theirs);
        }
        for times in past {
            for (name, payload) in &times.events {
                if name.len() + payload.len() > RECEIVED_BYTES_MAX {
                    self.counters.refused += 1;
                    continue;
                }
                self.record_event_content(times.ltime, false, (Arc::clone(name), Arc::clone(payload)), out);
            }
        }
    }

    pub(super) fn recent_events(&self) -> Vec<EventsAtTime> {
        self.recent_events
            .entries()
            .map(|(ltime, events)| EventsAtTime { ltime, events: events.iter().cloned().collect() })
            .collect()
    }

    /// Broadcasts a serf message, unless it is too long for a packet.
    pub(super) fn rebroadcast(&mut self, class: BroadcastClass, body: &[u8]) {
        let message = Message::User(body).to_bytes();
        let around = self.config.encryption_bytes + CRC_BYTES + COMPOUND_BYTES + COMPOUND_PART_BYTES;
        if message.len() + around <= PACKET_BYTES_MAX {
            self.broadcasts.push(class, None, message);
        } else {
            self.counters.refused += 1;
        }
    }
}
