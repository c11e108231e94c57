//! Serf's queries: broadcast to all members, or filtered by name and tag. Responses go straight back to the sender.
//!
//! Queries have a Lamport clock of their own. `internal_query` answers serf's own ones, named `_serf_…`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use regex_lite::RegexBuilder;
use shared_time::Moment;

use super::broadcast::BroadcastClass;
use super::codec::{Message, State};
use super::deadlines::Timer;
use super::dedup::{DedupBuffer, DedupOutcome};
use super::member::{Member, to_tags};
use super::name::Name;
use super::serf_event_codec::{
    FILTER_NAMES_MAX, FLAG_ACK, FLAG_NO_BROADCAST, Filter, QueryMessage, RelayMessage, ResponseMessage,
};
use super::{LogEvent, Notice, OperationId, Output, Swim};

/// Prefix of the names of serf's own queries.
pub(super) const INTERNAL_PREFIX: &str = "_serf_";
/// Limits on an encoded query and an encoded response. Serf's defaults, which Consul uses.
const QUERY_BYTES_MAX: usize = 1024;
pub const RESPONSE_BYTES_MAX: usize = 1024;
/// Limit on our own queries that run at the same time.
const RUNNING_MAX: usize = 64;
/// Limit on remembered query IDs.
const RECENT_IDS_MAX: usize = 1 << 16;
/// Default timeout in gossip intervals, times the number of digits of the pool's size. Serf's `QueryTimeoutMult`.
const TIMEOUT_ROUNDS: u32 = 16;
/// Upper bound for the timeout of any query.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// Limit on one compiled regular expression.
const EXPRESSION_BYTES_MAX: usize = 64 << 10;
/// Members of this serf protocol version or later relay responses.
const RELAY_PROTOCOL: u8 = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryParams {
    pub name: String,
    pub payload: Vec<u8>,
    /// Names of the members that should respond; empty for all.
    pub nodes: Vec<String>,
    /// Regular expressions by tag name. Only members whose tags match respond.
    pub tags: BTreeMap<String, String>,
    /// Ask each matching member for an ack.
    pub ack: bool,
    /// Number of other members that relay each response, in addition to the direct one.
    pub relay_factor: u8,
    /// None: derived from the size of the pool.
    pub timeout: Option<Duration>,
    /// End as soon as every member has responded.
    pub until_all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryRefusal {
    #[error("query exceeds limit of {QUERY_BYTES_MAX} bytes")]
    TooLong,
    #[error("too many running queries, the limit is {RUNNING_MAX}")]
    TooMany,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryResult {
    /// Live members when the query was sent, ourselves included.
    pub nodes: usize,
    /// Members that sent an ack.
    pub acks: Vec<Name>,
    /// Each responding member with its payload, in the order of arrival.
    pub responses: Vec<(Name, Vec<u8>)>,
}

/// The destination of the response to a received query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    ltime: u64,
    id: u32,
    to: SocketAddr,
    node: Name,
    relay_factor: u8,
    /// The sender ignores responses after this.
    deadline: Moment,
}

/// A received query that matches this node and is not one of serf's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedQuery {
    pub ltime: u64,
    pub name: String,
    pub payload: Vec<u8>,
    pub from: String,
}

/// The receiver of the result of our own query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryPurpose {
    Operation(OperationId),
    /// The vote about our own name.
    NameConflict,
}

#[derive(Debug)]
struct RunningQuery {
    purpose: QueryPurpose,
    id: u32,
    until_all: bool,
    result: QueryResult,
}

/// Our running queries, by Lamport time. No two of them share one.
#[derive(Debug)]
pub(super) struct Queries {
    running: BTreeMap<u64, RunningQuery>,
    pub(super) recent_ids: DedupBuffer<u32>,
}

impl Queries {
    pub(super) fn new() -> Self {
        Self { running: BTreeMap::new(), recent_ids: DedupBuffer::new(RECENT_IDS_MAX, |_| 1) }
    }
}

impl Swim {
    fn default_timeout(&self) -> Duration {
        let magnitude = ((self.live_count() as f64 + 1.0).log10().ceil() as u32).max(1);
        self.config.timing.gossip_interval * TIMEOUT_ROUNDS * magnitude
    }

    /// Broadcasts a query. The result follows as a notice when its timeout has passed.
    pub(super) fn start_query(
        &mut self,
        now: Moment,
        purpose: QueryPurpose,
        params: &QueryParams,
        out: &mut Output,
    ) -> Result<(), QueryRefusal> {
        if self.queries.running.len() >= RUNNING_MAX {
            return Err(QueryRefusal::TooMany);
        }
        let timeout = params.timeout.unwrap_or_else(|| self.default_timeout()).min(TIMEOUT_MAX);
        let filters = filters(params);
        let me = Name::clone(&self.me);
        let query = QueryMessage {
            ltime: self.query_clock.now(),
            // Serf sends a non-negative `int32`.
            id: self.rng.random_range(0..=i32::MAX as u32),
            from: self.config.address,
            node: &me,
            filters: filters.iter().map(Vec::as_slice).collect(),
            flags: if params.ack { FLAG_ACK } else { 0 },
            relay_factor: params.relay_factor,
            timeout_nanos: u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX),
            name: &params.name,
            payload: &params.payload,
        };
        let body = query.to_bytes();
        if body.len() > QUERY_BYTES_MAX {
            return Err(QueryRefusal::TooLong);
        }
        let result = QueryResult { nodes: self.live_count(), ..QueryResult::default() };
        let running = RunningQuery { purpose, id: query.id, until_all: params.until_all, result };
        self.queries.running.insert(query.ltime, running);
        self.deadlines.arm(Timer::Query(query.ltime), now + timeout);
        self.on_query(now, &query, &body, out);
        Ok(())
    }

    /// Handles a query from another member or ourselves. Every new one is rebroadcast, also when it does not match.
    pub(super) fn on_query(&mut self, now: Moment, query: &QueryMessage<'_>, body: &[u8], out: &mut Output) {
        self.query_clock.witness(query.ltime);
        let time = self.query_clock.now();
        match self.queries.recent_ids.insert(time, query.ltime, query.id) {
            DedupOutcome::New => {}
            DedupOutcome::TooOld => {
                let name = Arc::from(query.name);
                out.notices.push(Notice::Log(LogEvent::OldQuery { name, ltime: query.ltime, now: time }));
                return;
            }
            DedupOutcome::Duplicate => return,
            DedupOutcome::Full => {
                self.counters.refused += 1;
                return;
            }
        }
        self.counters.queries += 1;
        if query.flags & FLAG_NO_BROADCAST == 0 {
            self.rebroadcast(BroadcastClass::Query, body);
        }
        if !self.matches_filters(query, out) {
            return;
        }
        let timeout = Duration::from_nanos(query.timeout_nanos).min(TIMEOUT_MAX);
        let reply = ReplyTo {
            ltime: query.ltime,
            id: query.id,
            to: query.from,
            node: Name::from(query.node),
            relay_factor: query.relay_factor,
            deadline: now + timeout,
        };
        if query.flags & FLAG_ACK != 0 {
            self.respond(now, &reply, FLAG_ACK, &[], out);
        }
        match query.name.strip_prefix(INTERNAL_PREFIX) {
            Some(name) => self.answer_internal_query(now, name, query.payload, reply, out),
            None => out.notices.push(Notice::Query(ReceivedQuery {
                ltime: query.ltime,
                name: query.name.to_owned(),
                payload: query.payload.to_vec(),
                from: query.node.to_owned(),
            })),
        }
    }

    /// Whether this member matches all filters of a query. A filter that cannot be decoded does not match.
    fn matches_filters(&self, query: &QueryMessage<'_>, out: &mut Output) -> bool {
        query.filters.iter().all(|bytes| match Filter::read(bytes) {
            Ok(Filter::Nodes(names)) => names.contains(&&*self.me),
            Ok(Filter::Tag { tag, expression }) => {
                let compiled = RegexBuilder::new(expression).size_limit(EXPRESSION_BYTES_MAX).build();
                let us = self.members.get(&self.me);
                let value = us.and_then(|us| to_tags(&us.meta).remove(tag)).unwrap_or_default();
                compiled.is_ok_and(|compiled| compiled.is_match(&value))
            }
            Err(_) => {
                out.notices.push(Notice::Log(LogEvent::InvalidFilter { query: Arc::from(query.name) }));
                false
            }
        })
    }

    /// Sends a response directly and through relays. Returns false if it is too long or too late.
    pub(super) fn respond(
        &mut self,
        now: Moment,
        reply: &ReplyTo,
        flags: u32,
        payload: &[u8],
        out: &mut Output,
    ) -> bool {
        let me = Name::clone(&self.me);
        let response = ResponseMessage { ltime: reply.ltime, id: reply.id, from: &me, flags, payload };
        let body = response.to_bytes();
        if body.len() > RESPONSE_BYTES_MAX || now > reply.deadline {
            self.counters.refused += 1;
            return false;
        }
        if reply.to == self.config.address {
            self.on_response(now, &response, out);
            return true;
        }
        self.send(reply.to, &[Message::User(&body)], out);
        self.relay_response(reply, &body, out);
        true
    }

    fn relay_response(&mut self, reply: &ReplyTo, body: &[u8], out: &mut Output) {
        let wanted = usize::from(reply.relay_factor);
        if wanted == 0 || self.members.len() < wanted + 1 {
            return;
        }
        let relay = RelayMessage { to: reply.to, node: &reply.node, body }.to_bytes();
        if relay.len() > RESPONSE_BYTES_MAX {
            self.counters.refused += 1;
            return;
        }
        let can_relay = |member: &Member| {
            member.state == State::Alive && member.versions[4] >= RELAY_PROTOCOL && member.address != reply.to
        };
        for name in self.random_members(wanted, can_relay) {
            let Some(member) = self.members.get(&name) else { continue };
            let to = member.address;
            self.send(to, &[Message::User(&relay)], out);
        }
    }

    /// Forwards a relayed response. The target must be a member, so that nobody can make us send packets to other
    /// hosts.
    pub(super) fn on_relay(&mut self, relay: &RelayMessage<'_>, out: &mut Output) {
        if !self.members.values().any(|member| member.address == relay.to && !member.is_dead_or_left()) {
            self.counters.refused += 1;
            return;
        }
        self.counters.responses_relayed += 1;
        self.send(relay.to, &[Message::User(relay.body)], out);
    }

    /// Adds a response to our running query. Responses from other hosts, to unknown queries, and repeated ones are
    /// ignored.
    pub(super) fn on_response(&mut self, now: Moment, response: &ResponseMessage<'_>, out: &mut Output) {
        let member = self.members.get(response.from).filter(|member| !member.is_dead_or_left());
        let Some(name) = member.map(|member| Name::clone(&member.name)) else {
            self.counters.refused += 1;
            return;
        };
        let Some(running) = self.queries.running.get_mut(&response.ltime).filter(|r| r.id == response.id) else {
            return;
        };
        let result = &mut running.result;
        if response.flags & FLAG_ACK != 0 {
            if !result.acks.contains(&name) {
                result.acks.push(name);
            }
        } else if !result.responses.iter().any(|(from, _)| *from == name) {
            result.responses.push((name, response.payload.to_vec()));
        }
        if running.until_all && result.responses.len() >= result.nodes {
            self.finish_query(now, response.ltime, out);
        }
    }

    /// Called after the timeout, or when all members have responded.
    pub(super) fn finish_query(&mut self, now: Moment, ltime: u64, out: &mut Output) {
        self.deadlines.disarm(&Timer::Query(ltime));
        let Some(running) = self.queries.running.remove(&ltime) else { return };
        match running.purpose {
            QueryPurpose::Operation(id) => out.notices.push(Notice::QueryEnded { id, outcome: Ok(running.result) }),
            QueryPurpose::NameConflict => self.finish_conflict_vote(now, &running.result, out),
        }
    }
}

fn filters(params: &QueryParams) -> Vec<Vec<u8>> {
    let names: Vec<&str> = params.nodes.iter().map(String::as_str).take(FILTER_NAMES_MAX).collect();
    let nodes = (!names.is_empty()).then(|| Filter::Nodes(names).to_bytes());
    let tags = params.tags.iter().map(|(tag, expression)| Filter::Tag { tag, expression }.to_bytes());
    nodes.into_iter().chain(tags).collect()
}
