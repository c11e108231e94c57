//! PURE: the content of `peers.json`, with which an operator replaces a server's Raft configuration after an outage.
//! Consul's file is read as well. `peers.info.json` has the same form, and `peers.info` explains it. `recovery` reads
//! and writes the files.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use shared_events::RaftPeer;
use uuid::Uuid;

/// One server in the file. Consul reads field names in any letter case; the aliases are the spellings in use.
#[derive(Debug, Serialize, Deserialize)]
struct ServerRecord {
    #[serde(alias = "ID", alias = "Id")]
    id: String,
    #[serde(alias = "Address")]
    address: String,
    #[serde(default, alias = "NonVoter", alias = "Non_Voter")]
    non_voter: bool,
}

/// A server of the new configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedServer {
    pub(crate) id: Uuid,
    pub(crate) address: String,
    pub(crate) is_voter: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PeersFileError {
    #[error("invalid JSON array: {0}")]
    Json(serde_json::Error),
    #[error("invalid server {value}: {cause}")]
    Server { value: serde_json::Value, cause: serde_json::Error },
    #[error("invalid server ID \"{0}\": it has to be a UUID")]
    Id(String),
    #[error("invalid address \"{address}\" of server {id}: it has to be an IP address and port")]
    Address { address: String, id: Uuid },
    #[error(
        "{address} has no \"id\", which may be left out only for addresses in the current configuration ({current})"
    )]
    NoId { address: String, current: String },
    #[error("server {0} is in it twice")]
    ServerTwice(Uuid),
    #[error("address {0} is in it twice")]
    AddressTwice(String),
    #[error("it has no voter, and at least one is needed")]
    NoVoter,
    #[error("it does not have this server, {0}")]
    LacksThisServer(Uuid),
}

/// Returns the new configuration, or why `text` is refused. `own` is this server. `current` is the current
/// configuration, which the form with addresses alone takes the IDs from.
pub(crate) fn parse(text: &str, own: Uuid, current: &[RaftPeer]) -> Result<Vec<ListedServer>, PeersFileError> {
    let all: Vec<serde_json::Value> = serde_json::from_str(text).map_err(PeersFileError::Json)?;
    let listed: Vec<ListedServer> = all.iter().map(|one| parse_server(one, current)).collect::<Result<_, _>>()?;
    let mut ids = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for server in &listed {
        if !ids.insert(server.id) {
            return Err(PeersFileError::ServerTwice(server.id));
        }
        if !addresses.insert(&server.address) {
            return Err(PeersFileError::AddressTwice(server.address.clone()));
        }
    }
    if !listed.iter().any(|server| server.is_voter) {
        return Err(PeersFileError::NoVoter);
    }
    if !ids.contains(&own) {
        return Err(PeersFileError::LacksThisServer(own));
    }
    Ok(listed)
}

fn parse_server(value: &serde_json::Value, current: &[RaftPeer]) -> Result<ListedServer, PeersFileError> {
    if let Some(address) = value.as_str() {
        let peer = current.iter().find(|peer| peer.address == address);
        let id = peer.and_then(|peer| peer.id.parse().ok()).ok_or_else(|| {
            let current = current.iter().map(|peer| peer.address.as_str()).collect::<Vec<_>>().join(", ");
            PeersFileError::NoId { address: address.to_owned(), current }
        })?;
        return Ok(ListedServer { id, address: address.to_owned(), is_voter: true });
    }
    let record: ServerRecord = serde_json::from_value(value.clone())
        .map_err(|cause| PeersFileError::Server { value: value.clone(), cause })?;
    let id = record.id.parse().map_err(|_| PeersFileError::Id(record.id.clone()))?;
    if record.address.parse::<SocketAddr>().is_err() {
        return Err(PeersFileError::Address { address: record.address, id });
    }
    Ok(ListedServer { id, address: record.address, is_voter: !record.non_voter })
}

/// The configuration in the form of `peers.json`.
pub(crate) fn render(peers: &[RaftPeer]) -> String {
    let record =
        |peer: &RaftPeer| ServerRecord { id: peer.id.clone(), address: peer.address.clone(), non_voter: !peer.voter };
    let all: Vec<ServerRecord> = peers.iter().map(record).collect();
    let mut text = serde_json::to_string_pretty(&all).expect("strings and bools are written to memory");
    text.push('\n');
    text
}

/// The number of voters in a rendered configuration.
pub(crate) fn count_voters(text: &str) -> usize {
    serde_json::from_str::<Vec<ServerRecord>>(text).unwrap_or_default().iter().filter(|it| !it.non_voter).count()
}

/// The content of `peers.info`.
pub(crate) const EXPLANATION: &str = r#"This file explains peers.json, which is not here while all is well.

When so many servers are lost for good that the others have no quorum, use it to
give those that remain a new configuration:

1. Stop all servers that remain.
2. On one of them copy peers.info.json, which is beside this file and has that
   server's current configuration, to peers.json; remove the lost servers from
   it, and correct the addresses of those that moved.
3. Put the same peers.json into the raft directory of each server that remains.
4. Start them.

A server that finds peers.json when it starts makes it its configuration,
deletes the file and continues with all that is in its own log. An invalid file
is refused with the reason, and nothing is changed.

The file is a JSON array with one object for each server:

[
  {
    "id": "5c3bf3b5-1f2b-4d8c-9a63-0d6a51f5c1a1",
    "address": "10.1.10.38:8300",
    "non_voter": false
  },
  {
    "id": "e2a7c6a4-7d0f-4f7b-8a55-3b1f0c9d2e02",
    "address": "10.1.10.39:8300",
    "non_voter": false
  }
]

id         the server's node ID: in the file node-id of its data directory, and
           in the lines it prints when it starts
address    the IP address and the port of its server RPC
non_voter  true for a server that gets the log and has no vote; false when left
           out

The form of Raft protocol 2 and earlier, addresses alone, is read too if each of
them is in the current configuration:

["10.1.10.38:8300", "10.1.10.39:8300"]
"#;

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "00000000-0000-0000-0000-000000000001";
    const OTHER: &str = "00000000-0000-0000-0000-000000000002";

    fn peers() -> Vec<RaftPeer> {
        let peer = |id: &str, node: &str, address: &str, voter| RaftPeer {
            id: id.to_owned(),
            node: node.to_owned(),
            address: address.to_owned(),
            voter,
        };
        vec![peer(OWN, "one", "10.0.0.1:8300", true), peer(OTHER, "two", "10.0.0.2:8300", false)]
    }

    fn read(text: &str) -> Result<Vec<ListedServer>, String> {
        parse(text, Uuid::from_u128(1), &peers()).map_err(|error| error.to_string())
    }

    fn listed(id: u128, address: &str, is_voter: bool) -> ListedServer {
        ListedServer { id: Uuid::from_u128(id), address: address.to_owned(), is_voter }
    }

    #[track_caller]
    fn check(text: &str, expected: &[ListedServer]) {
        assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
    }

    #[track_caller]
    fn refuses(text: &str, words: &str) {
        let why = read(text).expect_err("refused");
        assert!(why.contains(words), "{text}: {why}");
    }

    #[test]
    fn both_forms_are_read() {
        let one = format!(r#"{{"id":"{OWN}","address":"10.0.0.1:8300"}}"#);
        let two = format!(r#"{{"ID":"{OTHER}","Address":"10.0.0.9:8300","non_voter":true,"more":1}}"#);
        check(&format!("[{one}]"), &[listed(1, "10.0.0.1:8300", true)]);
        check(&format!("[{one},\n{two}]"), &[listed(1, "10.0.0.1:8300", true), listed(2, "10.0.0.9:8300", false)]);
        let both = [listed(1, "10.0.0.1:8300", true), listed(2, "10.0.0.2:8300", true)];
        check(r#"["10.0.0.1:8300", "10.0.0.2:8300"]"#, &both);
    }

    #[test]
    fn an_error_names_the_invalid_part() {
        refuses("", "invalid JSON array");
        refuses("[{", "invalid JSON array: EOF");
        refuses("{}", "invalid JSON array");
        refuses("[]", "no voter");
        refuses("[1]", "invalid server 1");
        refuses(&format!(r#"[{{"id":"{OWN}"}}]"#), "missing field `address`");
        refuses(r#"[{"id":"one","address":"10.0.0.1:8300"}]"#, "invalid server ID \"one\"");
        let one = format!(r#"{{"id":"{OWN}","address":"10.0.0.1:8300"}}"#);
        let again = format!(r#"{{"id":"{OWN}","address":"10.0.0.2:8300"}}"#);
        refuses(&format!("[{one},{again}]"), &format!("server {OWN} is in it twice"));
        let same = format!(r#"{{"id":"{OTHER}","address":"10.0.0.1:8300"}}"#);
        refuses(&format!("[{one},{same}]"), "address 10.0.0.1:8300 is in it twice");
        refuses(&format!("[{same}]"), &format!("does not have this server, {OWN}"));
        let mute = format!(r#"[{{"id":"{OWN}","address":"10.0.0.1:8300","non_voter":true}}]"#);
        refuses(&mute, "no voter");
        let named = format!(r#"[{{"id":"{OWN}","address":"one:8300"}}]"#);
        refuses(&named, "invalid address \"one:8300\" of server");
        refuses(r#"["10.0.0.1:8300", "10.0.0.7:8300"]"#, "10.0.0.7:8300 has no \"id\"");
    }

    #[test]
    fn rendered_peers_are_parsed_back() {
        check(&render(&peers()), &[listed(1, "10.0.0.1:8300", true), listed(2, "10.0.0.2:8300", false)]);
    }

    #[test]
    fn the_example_in_the_explanation_is_valid() {
        let example =
            EXPLANATION.split_once("\n[\n").and_then(|(_, rest)| rest.split_once("\n]\n")).expect("an example").0;
        let own = "5c3bf3b5-1f2b-4d8c-9a63-0d6a51f5c1a1".parse().expect("an ID");
        assert_eq!(parse(&format!("[{example}]"), own, &[]).map(|all| all.len()).ok(), Some(2));
    }
}
