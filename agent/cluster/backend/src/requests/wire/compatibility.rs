//! PURE: what the servers understand during a rolling upgrade. Each announces the newest format of the replicated state
//! that it reads in a gossip tag.
//!
//! A command of a later format would stop them, so the leader refuses it until all servers are upgraded.

use shared_events::RaftPeer;

use crate::requests::{EARLIER_VERSION, Error, NOT_SUPPORTED};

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
    Err(Error::Refused(format!("{NOT_SUPPORTED}: {step}")))
}

/// The error of a request that the server named `server` does not understand.
pub(crate) fn unsupported(server: &str) -> Error {
    Error::Refused(format!("the server {server} {EARLIER_VERSION}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The servers `a` (this one), `b` and `c`, with the formats that gossip has for the latter two.
    #[track_caller]
    fn check(formats: [Option<u32>; 2], expected: &str) {
        let peer = |id: &str| RaftPeer { id: id.to_owned(), node: id.to_owned(), address: String::new(), voter: true };
        let format_of = |id: &str| formats[usize::from(id == "c")];
        let checked = check_servers(8, "a", &["a", "b", "c"].map(peer), format_of);
        assert!(checked.as_ref().err().is_none_or(Error::is_unsupported));
        let text = checked.map_or_else(|error| error.to_string(), |()| String::new());
        assert_eq!(text.trim_start_matches("not every server of this cluster supports this request: "), expected);
    }

    #[test]
    fn a_refusal_names_the_servers_and_the_next_step() {
        check([Some(8), Some(9)], "");
        check([Some(7), Some(8)], "upgrade b");
        check([Some(7), Some(7)], "upgrade b, c");
        check([Some(8), None], "start or remove c, whose version is unknown");
        check([Some(7), None], "upgrade b; start or remove c, whose version is unknown");
        assert!(unsupported("b").passed(1).is_unsupported());
    }
}
