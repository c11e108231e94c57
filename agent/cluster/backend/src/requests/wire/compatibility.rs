//! PURE: what servers of earlier versions understand. They announce the newest format of the replicated state that they
//! read in a gossip tag; a server without it reads format 1.
//!
//! A command of a later format would stop them, so the leader refuses it until all servers are upgraded.

use std::time::Duration;

use agent_store::Store;
use shared_events::RaftPeer;

use crate::requests::Error;
use crate::requests::wire::released::{Answer, Query};
use crate::requests::wire::{Request, Response};

/// Returns the error of a command of this `format` unless every other server reads it. `format_of` is the format that
/// gossip has for a server ID.
pub(crate) fn check_servers(
    format: u32,
    own_id: &str,
    peers: &[RaftPeer],
    format_of: impl Fn(&str) -> Option<u32>,
) -> Result<(), Error> {
    let names = |matches: fn(Option<u32>, u32) -> bool| {
        let others = peers.iter().filter(|peer| peer.id != own_id);
        others
            .filter(|peer| matches(format_of(&peer.id), format))
            .map(|peer| &*peer.node)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let earlier = names(|found, needed| found.is_some_and(|found| found < needed));
    let unknown = names(|found, _| found.is_none());
    let step = match (earlier.is_empty(), unknown.is_empty()) {
        (true, true) => return Ok(()),
        (false, true) => format!("upgrade {earlier}"),
        (true, false) => format!("start or remove {unknown}, whose version is unknown"),
        (false, false) => format!("upgrade {earlier}; start or remove {unknown}, whose version is unknown"),
    };
    Err(Error::Refused(format!("not every server of this cluster supports this request: {step}")))
}

/// The error of a request that the server named `server` does not understand.
pub(crate) fn unsupported(server: &str) -> Error {
    Error::Refused(format!("the server {server} runs an earlier version without support for this request: upgrade it"))
}

/// Makes up an empty response in place of a server of an earlier version, which has no sessions and prepared queries.
/// Also returns how long a blocking query waits before it gets that response. None if the request has no such
/// substitute.
pub(crate) fn empty_response(request: &Request) -> Option<(Duration, Response)> {
    let Request::Read { query, min_index, wait_ms, .. } = request else { return None };
    // ACL queries get no empty answer, because it would deny what other servers permit.
    let answer = match query {
        Query::Sessions | Query::Session { .. } | Query::NodeSessions { .. } => Answer::Sessions(Vec::new()),
        Query::PreparedQueries | Query::PreparedQuery { .. } | Query::ResolvePreparedQuery { .. } => {
            Answer::PreparedQueries(Vec::new())
        }
        Query::List(list) => Answer::List(Box::new(Store::default().list(list))),
        _ => return None,
    };
    let wait = if *min_index > 0 { Duration::from_millis(*wait_ms) } else { Duration::ZERO };
    Some((wait, Response::Read { index: 1, answer, known_leader: true, last_contact_ms: 0 }))
}

#[cfg(test)]
mod tests {

    use super::*;

    /// The servers `a` (this one), `b` and `c`, with the formats that gossip has for the latter two.
    #[track_caller]
    fn check(formats: [Option<u32>; 2], expected: &str) {
        let peer = |id: &str| RaftPeer { id: id.to_owned(), node: id.to_owned(), address: String::new(), voter: true };
        let format_of = |id: &str| formats[usize::from(id == "c")];
        let checked = check_servers(2, "a", &["a", "b", "c"].map(peer), format_of);
        let text = checked.map_or_else(|error| error.to_string(), |()| String::new());
        assert_eq!(text.trim_start_matches("not every server of this cluster supports this request: "), expected);
    }

    #[test]
    fn a_refusal_names_the_servers_and_the_next_step() {
        check([Some(2), Some(3)], "");
        check([Some(1), Some(2)], "upgrade b");
        check([Some(1), Some(1)], "upgrade b, c");
        check([Some(2), None], "start or remove c, whose version is unknown");
        check([Some(1), None], "upgrade b; start or remove c, whose version is unknown");
    }

    #[test]
    fn a_server_of_an_earlier_version_has_no_sessions() {
        let read = |query, index| {
            let options =
                crate::requests::ReadOptions { min_index: index, wait: Duration::from_secs(5), ..Default::default() };
            empty_response(&Request::read(query, options))
        };
        let Some((wait, Response::Read { index: 1, answer, .. })) = read(Query::Sessions, 0) else {
            panic!("no answer")
        };
        assert_eq!((wait, answer), (Duration::ZERO, Answer::Sessions(Vec::new())));
        assert_eq!(read(Query::PreparedQueries, 1).map(|(wait, _)| wait), Some(Duration::from_secs(5)));
        assert!(read(Query::Txn(Vec::new()), 0).is_none());
        assert!(read(Query::Nodes, 0).is_none());
    }
}
