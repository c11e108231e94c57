//! The payloads of version 1 of the RPC protocol: a format number, then postcard.
//!
//! `service` is the number that a request has in its frame.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::schema::backend::{Envelope, EventsRequest, Failure, Query, Request, Response};
use crate::schema::raft;
use crate::translate::{read_positional, read_tagged, write_positional};

const RAFT: u8 = 1;
const BACKEND: u8 = 2;
/// The number of the event service. Its responses are frames of an event stream in every version, and need no
/// translation.
const EVENTS: u8 = 3;
const BOOTSTRAP: u8 = 4;

const FORMAT: u8 = 1;
const EVENTS_WITH_TOKENS: u8 = 2;

/// The most bytes of numbers, lengths and tags in a request whose sender is not authorized yet. The largest request
/// over HTTP has half as many.
const STRUCTURE_BYTES_MAX: usize = 1 << 20;

/// The facts about the sender of a request that decide which form of the response it understands.
#[derive(Clone, Copy, Debug, Default)]
pub struct Caller {
    service: u8,
    wants_sessions: bool,
    /// Whether the caller knows ACL tokens. False for an agent of commit a8fd702, which has no ACLs.
    knows_tokens: bool,
}

pub fn upgrade_request(service: u8, bytes: &[u8]) -> Result<(Vec<u8>, Caller), Error> {
    let mut caller = Caller { service, ..Caller::default() };
    let tagged = match (service, bytes) {
        (RAFT, _) => agent_codec::encode(&read::<raft::Request>(bytes, usize::MAX)?),
        (BOOTSTRAP, _) => agent_codec::encode(&read::<raft::BootstrapRequest>(bytes, STRUCTURE_BYTES_MAX)?),
        (BACKEND, _) => {
            let mut envelope: Envelope = read(bytes, STRUCTURE_BYTES_MAX)?;
            caller.knows_tokens = matches!(envelope.request, Request::WithToken { .. });
            let request = match &mut envelope.request {
                Request::WithToken { request, .. } => request,
                request => request,
            };
            caller.wants_sessions = matches!(request, Request::ReadWithSessions(_));
            *request = match std::mem::replace(request, Request::Health) {
                Request::ReadWithSessions(read) => Request::Read(read),
                request => request,
            };
            agent_codec::encode(&envelope)
        }
        (EVENTS, [EVENTS_WITH_TOKENS, rest @ ..]) => {
            agent_codec::encode(&read_positional::<EventsRequest>(rest, STRUCTURE_BYTES_MAX)?)
        }
        (EVENTS, _) => {
            let (since, own_only, replication) = read(bytes, STRUCTURE_BYTES_MAX)?;
            agent_codec::encode(&EventsRequest { since, own_only, replication, tokens: Vec::new() })
        }
        _ => return Err(Error::Damaged("unknown service")),
    };
    Ok((tagged, caller))
}

pub fn downgrade_request(service: u8, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    match service {
        // The field `stamps` may be omitted for an old release: without it, a follower only skips the comparison of its
        // earlier log entries with the leader's.
        RAFT => write(&read_tagged::<raft::Request>(bytes, |field| field == "stamps")?),
        BOOTSTRAP => write(&read_tagged::<raft::BootstrapRequest>(bytes, |_| false)?),
        BACKEND => {
            let mut envelope: Envelope = read_tagged(bytes, |_| false)?;
            // Ask for the sessions of keys only in a request with a token. Requests without a token go to servers of
            // commit a8fd702, which have no sessions.
            if let Request::WithToken { request, .. } = &mut envelope.request {
                **request = match std::mem::replace(&mut **request, Request::Health) {
                    Request::Read(read) if matches!(read.query, Query::KvGet { .. } | Query::KvList { .. }) => {
                        Request::ReadWithSessions(read)
                    }
                    request => request,
                };
            }
            write(&envelope)
        }
        EVENTS => match read_tagged::<EventsRequest>(bytes, |_| false)? {
            request if request.tokens.is_empty() => write(&(request.since, request.own_only, request.replication)),
            request => write_positional(&request, vec![EVENTS_WITH_TOKENS]),
        },
        _ => Err(Error::Damaged("unknown service")),
    }
}

pub fn upgrade_response(service: u8, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    Ok(match service {
        RAFT => agent_codec::encode(&read::<raft::Response>(bytes, usize::MAX)?),
        BOOTSTRAP => agent_codec::encode(&read::<raft::BootstrapResponse>(bytes, usize::MAX)?),
        BACKEND => agent_codec::encode(&match read(bytes, usize::MAX)? {
            Response::ReadWithSessions(mut reply, sessions) => {
                for (at, session) in sessions {
                    if let Some(entry) = reply.answer.keys().get_mut(at as usize) {
                        *entry.lock().1 = Some(session);
                    }
                }
                Response::Read(reply)
            }
            response => response,
        }),
        _ => bytes.to_vec(),
    })
}

pub fn downgrade_response(caller: Caller, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    let refused = |hops, text: &str| Response::Failed { hops, error: Failure::Refused(text.to_owned()) };
    match caller.service {
        RAFT => write(&read_tagged::<raft::Response>(bytes, |_| true)?),
        BOOTSTRAP => write(&read_tagged::<raft::BootstrapResponse>(bytes, |_| true)?),
        BACKEND => write(&match read_tagged(bytes, |_| true)? {
            Response::Read(mut reply) if caller.wants_sessions => {
                let keys = (0..).zip(reply.answer.keys());
                let sessions = keys.filter_map(|(at, entry)| Some((at, (*entry.lock().1)?))).collect();
                Response::ReadWithSessions(reply, sessions)
            }
            Response::Failed { hops, error: Failure::PermissionDenied } if !caller.knows_tokens => {
                refused(hops, "Permission denied")
            }
            Response::Failed { hops, error: Failure::AclNotFound } if !caller.knows_tokens => {
                refused(hops, "ACL not found")
            }
            response => response,
        }),
        _ => Ok(bytes.to_vec()),
    }
}

fn read<T: DeserializeOwned>(bytes: &[u8], room: usize) -> Result<T, Error> {
    read_positional(bytes.strip_prefix(&[FORMAT]).ok_or(Error::Damaged("unknown format number"))?, room)
}

fn write(value: &impl Serialize) -> Result<Vec<u8>, Error> {
    write_positional(value, vec![FORMAT])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_request_may_have_long_values_but_not_many() {
        // `many` is a transaction of very many operations `Invalid("")`. `long` sets a key to a value of 2 MiB.
        let many = [&[FORMAT, 0, 1, 5, 0x80, 0x80, 0x40][..], &[0; 3 << 20]].concat();
        assert!(matches!(upgrade_request(BACKEND, &many), Err(Error::TooManyValues)));
        let long = [&[FORMAT, 0, 1, 2, 0, 0, 0x80, 0x80, 0x80, 0x01][..], &[0; 2 << 20], &[0]].concat();
        assert!(upgrade_request(BACKEND, &long).is_ok());
    }

    #[test]
    fn deeply_nested_requests_are_refused() {
        let decodes = |tokens: usize, filters: usize| {
            // Nest a `Read` in `tokens` levels of `WithToken`, and its query in `filters` levels of `OnNodes`.
            let bytes = [&[FORMAT, 0][..], &[10, 0, 0].repeat(tokens), &[0], &[13, 0].repeat(filters), &[0; 4]];
            upgrade_request(BACKEND, &bytes.concat()).is_ok()
        };
        assert_eq!([decodes(100_000, 0), decodes(0, 100_000), decodes(1, 1)], [false, false, true]);
    }

    #[test]
    fn another_format_number_and_trailing_bytes_are_refused() {
        let decodes = |bytes: &[u8]| upgrade_request(BACKEND, bytes).is_ok();
        assert_eq!([&[1, 0, 5][..], &[2, 0, 5], &[1, 0, 5, 0], &[]].map(decodes), [true, false, false, false]);
    }

    #[test]
    fn a_later_field_fails_a_request_and_is_omitted_from_a_response() {
        let request = serde_json::json!({"from_server": false, "request": {"RaftPeers": {"stale": true, "later": 1}}});
        let refused = downgrade_request(BACKEND, &agent_codec::encode(&request)).expect_err("refused");
        assert_eq!(refused.to_string(), "earlier versions do not know the field `later`");
        let response = serde_json::json!({"RaftPeers": {"leader": "a", "peers": [], "later": 1}});
        let sent =
            downgrade_response(Caller { service: BACKEND, ..Caller::default() }, &agent_codec::encode(&response));
        assert_eq!(sent.expect("translated"), b"\x01\x02\x01a\x00");
    }

    proptest! {
        /// Small numbers are favoured, since they are valid variants and lengths, and so take the decoder further.
        #[test]
        fn no_payload_panics(service in 1..=4_u8, rest in prop::collection::vec(prop_oneof![0..4_u8, 0..25_u8], 0..64)) {
            let bytes = [&[FORMAT][..], &rest].concat();
            let _ = upgrade_response(service, &bytes);
            if let Ok((tagged, _)) = upgrade_request(service, &bytes) {
                prop_assert!(downgrade_request(service, &tagged).is_ok());
            }
        }
    }
}
