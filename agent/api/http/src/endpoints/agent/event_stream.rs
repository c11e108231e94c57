//! `GET /v1/agent/events`: the live event stream as `text/event-stream`. Quorate's own endpoint, not Consul's.
//!
//! The event bus provides encoded frames. This file parses the parameters, sends the frames and keep-alive comments,
//! and ends the response at shutdown.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use agent_stream::{Bus, Filter, Item, Reader, Subscription};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use shared_events::{EventId, KINDS, Level};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::event_access::StreamAccess;

/// Interval of comments on an idle stream. They keep proxies from closing it.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const COMMENT: Bytes = Bytes::from_static(b": alive\n\n");

/// Opens an event stream, which ends when the client disconnects or `end` is cancelled. `pairs` are the decoded query
/// parameters.
pub(super) fn open(
    bus: &Bus,
    pairs: &[(String, String)],
    headers: &HeaderMap,
    access: StreamAccess,
    end: CancellationToken,
) -> Response {
    let (filter, start) = match parse_params(pairs, headers) {
        Ok(params) => params,
        Err(error) => return (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    };
    let since = match start {
        Start::Snapshot => None,
        Start::After(id) => Some(id),
        Start::Past(count) => {
            let frames = bus.past(&filter, count).into_iter().filter_map(move |frame| access.readable(frame));
            return response(Body::from_stream(stream::iter(frames.map(Ok::<_, Infallible>))));
        }
    };
    let Subscription { frames, reader } = match bus.subscribe(filter, since.as_ref()) {
        Ok(opening) => opening,
        Err(error) => return (StatusCode::SERVICE_UNAVAILABLE, error.to_string()).into_response(),
    };
    let state = EventStream { backlog: frames.into_iter(), reader, bus: bus.clone(), access, end };
    let body = Body::from_stream(stream::unfold(state, |mut state| async move {
        let chunk = state.next().await?;
        Some((Ok::<_, Infallible>(chunk), state))
    }));
    response(body)
}

/// The events with which a response begins.
#[derive(Debug)]
enum Start {
    Snapshot,
    After(EventId),
    /// The last buffered events, at most this many. The response ends after them.
    Past(usize),
}

fn response(body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    // Tells nginx and similar proxies not to buffer the response.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

struct EventStream {
    backlog: std::vec::IntoIter<Bytes>,
    reader: Reader,
    bus: Bus,
    access: StreamAccess,
    end: CancellationToken,
}

impl EventStream {
    async fn next(&mut self) -> Option<Bytes> {
        let access = &self.access;
        if let Some(frame) = self.backlog.find_map(|frame| access.readable(frame)) {
            return Some(frame);
        }
        // The deadline is set outside the loop, so that a keep-alive is also sent while the token may read none of the
        // events.
        let keep_alive = Instant::now() + KEEP_ALIVE;
        loop {
            if !self.access.is_valid().await {
                return None;
            }
            tokio::select! {
                biased;
                item = self.reader.next() => match item? {
                    Item::Frame(frame) => {
                        if let Some(frame) = self.access.readable(frame) {
                            return Some(frame);
                        }
                    }
                    Item::Lagged(missed) => return Some(self.bus.lagged_frame(missed)),
                },
                () = self.end.cancelled() => return None,
                () = sleep_until(keep_alive) => return Some(COMMENT),
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ParameterError {
    #[error("unknown kind {0:?}: use {kinds}", kinds = KINDS.join(", "))]
    Kind(String),
    #[error("invalid level {0:?}: use TRACE, DEBUG, INFO, WARN or ERROR")]
    Level(String),
    #[error("invalid past {0:?}: use a number of events")]
    Past(String),
    #[error("invalid {name} {text:?}: {cause}")]
    EventId { name: &'static str, text: String, cause: <EventId as std::str::FromStr>::Err },
    #[error("past cannot be used with since or Last-Event-ID")]
    PastAndSince,
}

fn parse_params(pairs: &[(String, String)], headers: &HeaderMap) -> Result<(Filter, Start), ParameterError> {
    let mut kinds = BTreeSet::new();
    let mut level = Level::Info;
    let mut node = None;
    let mut since = None;
    let mut past = None;
    for (name, value) in pairs {
        match name.as_str() {
            "kind" => {
                for kind in value.split(',').filter(|kind| !kind.is_empty()) {
                    kinds.insert(parse_kind(kind)?);
                }
            }
            "level" => {
                level = value.parse().map_err(|()| ParameterError::Level(value.clone()))?;
            }
            "node" => node = Some(value.clone()),
            "since" => since = Some(parse_event_id("since", value)?),
            "past" => past = Some(value.parse().map_err(|_| ParameterError::Past(value.clone()))?),
            _ => {}
        }
    }
    if let Some(value) = headers.get("last-event-id") {
        since = Some(parse_event_id("Last-Event-ID", value.to_str().unwrap_or_default())?);
    }
    if kinds.is_empty() {
        kinds.extend(KINDS.into_iter().filter(|kind| *kind != "log"));
    }
    let start = match (since, past) {
        (None, None) => Start::Snapshot,
        (Some(id), None) => Start::After(id),
        (None, Some(count)) => Start::Past(count),
        (Some(_), Some(_)) => return Err(ParameterError::PastAndSince),
    };
    Ok((Filter { kinds, level, node, own_only: false }, start))
}

fn parse_kind(text: &str) -> Result<&'static str, ParameterError> {
    KINDS.into_iter().find(|kind| *kind == text).ok_or_else(|| ParameterError::Kind(text.to_owned()))
}

fn parse_event_id(name: &'static str, text: &str) -> Result<EventId, ParameterError> {
    text.parse().map_err(|cause| ParameterError::EventId { name, text: text.to_owned(), cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(query: &[(&str, &str)], expected: Result<(&[&str], Level), &str>) {
        let pairs: Vec<_> = query.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let result = parse_params(&pairs, &HeaderMap::new()).map_err(|error| error.to_string());
        match (result, expected) {
            (Ok((filter, _)), Ok((kinds, level))) => {
                assert_eq!(filter.kinds.into_iter().collect::<Vec<_>>(), kinds);
                assert_eq!(filter.level, level);
            }
            (Err(text), Err(part)) => assert!(text.contains(part), "{text}"),
            (result, expected) => panic!("{result:?} is not {expected:?}"),
        }
    }

    #[test]
    fn default_is_all_kinds_except_log() {
        let kinds =
            ["agent", "check", "election", "lock", "member", "raft", "replication", "service", "session", "user"];
        check(&[], Ok((&kinds, Level::Info)));
    }

    #[test]
    fn kind_can_be_repeated_or_be_a_list() {
        check(
            &[("kind", "raft"), ("kind", "log,election"), ("level", "warn")],
            Ok((&["election", "log", "raft"], Level::Warn)),
        );
    }

    #[test]
    fn invalid_parameters_are_named() {
        check(&[("kind", "rift")], Err("unknown kind \"rift\": use member, raft"));
        check(&[("level", "loud")], Err("\"loud\""));
        check(&[("since", "x")], Err("since \"x\""));
        check(&[("past", "-1")], Err("invalid past \"-1\""));
        check(&[("past", "1"), ("since", "ab-1")], Err("past cannot be used with since"));
    }

    #[test]
    fn last_event_id_header_overrides_since() {
        let headers = HeaderMap::from_iter([(
            header::HeaderName::from_static("last-event-id"),
            HeaderValue::from_static("ab-12"),
        )]);
        let (_, start) = parse_params(&[("since".into(), "ab-1".into())], &headers).expect("parameters");
        assert!(matches!(start, Start::After(id) if id.seq == 12));
    }
}
