//! PURE: pages of lists, which HashiCorp's servers do not have. They are made here of the state that a list shows.

use agent_store::Store;
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::{Answer, Query};
use agent_store::restore::PieceWriter;

use crate::wire::Response;

/// The queries for the state that a list shows. A blocking query waits for a change of the first one.
pub(super) fn sources(of: &ListOf) -> Vec<Query> {
    match of {
        ListOf::Keys { prefix } => vec![Query::KvList { prefix: prefix.clone() }],
        ListOf::Sessions => vec![Query::Sessions, Query::KvList { prefix: String::new() }],
        ListOf::Locks => vec![Query::KvList { prefix: String::new() }, Query::Sessions],
        ListOf::Node { node } => vec![Query::NodeHealth { node: Some(node.clone()) }],
        ListOf::Services | ListOf::Instances { .. } | ListOf::Nodes { .. } | ListOf::Problems => {
            vec![Query::NodeHealth { node: None }]
        }
    }
}

/// The page of a list, by the responses to its [`sources`].
pub(super) fn response(list: &ListQuery, sources: Vec<Response>) -> Result<Response, String> {
    let (mut records, mut first, mut keys) = (PieceWriter::default(), None, Vec::new());
    for source in sources {
        let Response::Read { index, answer, known_leader, last_contact_ms } = source else {
            return Err("a list of another kind".to_owned());
        };
        first = first.or(Some((index, known_leader, last_contact_ms)));
        match answer {
            Answer::NodeHealth(nodes) => nodes.iter().for_each(|found| {
                records.node(&found.node);
                found.services.iter().for_each(|service| records.service(service));
                found.checks.iter().for_each(|check| records.check(check));
            }),
            Answer::Sessions(sessions) => sessions.iter().for_each(|session| records.session(session)),
            Answer::KvPairs(entries) => keys = entries,
            _ => return Err("a list of another kind".to_owned()),
        }
    }
    // After the sessions that hold them.
    keys.iter().for_each(|entry| records.key(entry));
    let (index, known_leader, last_contact_ms) = first.unwrap_or((1, false, 0));
    let answer = Store::of(records)?.query(&Query::List(list.clone())).1;
    Ok(Response::Read { index, answer, known_leader, last_contact_ms })
}
