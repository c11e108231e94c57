//! A page of a list, for the web UI. The store counts and orders the rows of a page. So for the answers of HashiCorp's
//! servers, a temporary store with just those rows is built first.

use std::sync::Arc;

use agent_store::list::{ListOf, ListPage, ListQuery};
use agent_store::query::{KvEntry, NodeHealth, Session};
use agent_store::{PieceWriter, Store, Topic, fold_name};
use shared_acl::{ReadFilter, Resource};

use super::catalog::{NodeDump, NodeInfo};
use super::kv::KvList;
use super::session::SessionList;
use super::{AskConsul, Attempt, Read};
use crate::requests::consul::{ReplyError, Server};
use crate::requests::permission::Permission;
use crate::requests::{Error, ReadOptions};

impl Read for ListQuery {
    type Reply = ListPage;
    const METHOD: &'static str = "Quorate.ListPage";

    fn permission(&self) -> Permission<'_> {
        Permission::Rows(&[Resource::Node, Resource::Service, Resource::Key, Resource::Session])
    }

    fn topic(&self) -> Topic {
        match &self.of {
            ListOf::Keys { prefix } => Topic::KvPrefix(prefix.clone()),
            ListOf::Instances { service } => Topic::ServiceHealth(fold_name(service)),
            ListOf::Node { node } => Topic::NodeHealth(fold_name(node)),
            ListOf::Sessions => Topic::Sessions,
            ListOf::Locks => Topic::KvPrefix(String::new()),
            ListOf::Services | ListOf::Nodes { .. } | ListOf::Problems => Topic::Catalog,
        }
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.list(self)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(store.readable_list(self, token))
    }

    /// Estimates the work for a token with limited permissions, since filtering visits more rows than the list has.
    fn weight(&self, store: &Store) -> usize {
        match &self.of {
            ListOf::Keys { prefix } => store.weight_of_prefix(prefix),
            ListOf::Sessions | ListOf::Locks => store.weight_of_topic(&Topic::Sessions),
            ListOf::Node { .. } => 0,
            _ => store.weight_of_topic(&Topic::Catalog),
        }
    }

    fn index(&self, store: &Store) -> u64 {
        match self.of {
            ListOf::Keys { .. } => store.kv_index(),
            ListOf::Sessions | ListOf::Locks => store.kv_index().max(store.index_of(&Topic::Sessions)),
            _ => store.index_of(&self.topic()),
        }
    }
}

impl AskConsul for ListQuery {
    /// Builds the list from several reads of a HashiCorp server. Only the first of them blocks.
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let now = ReadOptions { min_index: 0, ..options };
        let all_keys = KvList::default();
        let sources = match &self.of {
            ListOf::Keys { prefix } => {
                let keys = server.read(&KvList { prefix: prefix.clone() }, options).await?;
                keys.map(|keys| Sources { keys, ..Sources::default() })
            }
            ListOf::Sessions => {
                let sessions = server.read(&SessionList, options).await?;
                let keys = server.read(&all_keys, now).await?.answer;
                sessions.map(|sessions| Sources { sessions, keys, ..Sources::default() })
            }
            ListOf::Locks => {
                let keys = server.read(&all_keys, options).await?;
                let sessions = server.read(&SessionList, now).await?.answer;
                keys.map(|keys| Sources { sessions, keys, ..Sources::default() })
            }
            ListOf::Node { node } => {
                let node = server.read(&NodeInfo { node: node.clone() }, options).await?;
                node.map(|node| Sources { nodes: node.into_iter().collect(), ..Sources::default() })
            }
            ListOf::Services | ListOf::Instances { .. } | ListOf::Nodes { .. } | ListOf::Problems => {
                server.read(&NodeDump, options).await?.map(|nodes| Sources { nodes, ..Sources::default() })
            }
        };
        sources.try_map(|sources| sources.page(self)).map_err(|error| server.garbage(&error))
    }
}

/// The rows that a list shows.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) nodes: Vec<NodeHealth>,
    pub(crate) sessions: Vec<Arc<Session>>,
    pub(crate) keys: Vec<Arc<KvEntry>>,
}

impl Sources {
    pub(crate) fn page(&self, list: &ListQuery) -> Result<ListPage, ReplyError> {
        let mut records = PieceWriter::default();
        for found in &self.nodes {
            records.node(&found.node);
            found.services.iter().for_each(|service| records.service(service));
            found.checks.iter().for_each(|check| records.check(check));
        }
        self.sessions.iter().for_each(|session| records.session(session));
        // Keys are added after the sessions that hold their locks.
        self.keys.iter().for_each(|entry| records.key(entry));
        Ok(Store::of(records).map_err(|error| ReplyError::Rows(error.to_string()))?.list(list))
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::NodeFields;
    use agent_store::query::Node;
    use shared_api::registration::{AGENT_METADATA, UNREGISTERED_META};

    use super::*;

    #[test]
    fn a_client_stays_registered_in_the_state_that_lists_are_made_of() {
        let meta = |name: &str| [(name.to_owned(), String::new())].into();
        let fields = NodeFields { name: "n".to_owned(), meta: meta(AGENT_METADATA), ..NodeFields::default() };
        let mut answered = PieceWriter::default();
        answered.node(&Node { fields, ..Node::default() });
        assert_eq!(Store::of(answered).expect("a state").nodes(&meta(UNREGISTERED_META)), []);
    }
}
