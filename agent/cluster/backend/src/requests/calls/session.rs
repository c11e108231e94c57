//! Reads of sessions.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::query::Session;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::{ReadFilter, Resource};
use shared_api::session as api;
use uuid::Uuid;

use super::{ConsulMethod, Read, retained};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::{Permission, reads_session};
use crate::requests::{Error, Reply};

const SESSIONS: Permission<'_> = Permission::Rows(&[Resource::Session]);

/// Reads one session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionGet {
    pub id: Uuid,
}

impl Read for SessionGet {
    type Reply = Option<Arc<Session>>;
    const METHOD: &'static str = "Session.Get";

    fn permission(&self) -> Permission<'_> {
        SESSIONS
    }

    fn topic(&self) -> Topic {
        Topic::Session(self.id)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.session(self.id)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).filter(|session| reads_session(token, &session.fields.node)))
    }
}

impl ConsulMethod for SessionGet {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        let id = self.id.to_string();
        out.field("SessionID", &id).field("Session", &id)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(decode_sessions(body)?.map(|sessions| sessions.into_iter().next()))
    }
}

/// All sessions, ordered by ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionList;

impl Read for SessionList {
    type Reply = Vec<Arc<Session>>;
    const METHOD: &'static str = "Session.List";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        SESSIONS
    }

    fn topic(&self) -> Topic {
        Topic::Sessions
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.sessions()
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |session| reads_session(token, &session.fields.node)))
    }
}

impl ConsulMethod for SessionList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_sessions(body)
    }
}

/// The sessions of a node, ordered by ID.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeSessions {
    pub node: String,
}

impl Read for NodeSessions {
    type Reply = Vec<Arc<Session>>;
    const METHOD: &'static str = "Session.NodeSessions";

    fn permission(&self) -> Permission<'_> {
        SESSIONS
    }

    fn topic(&self) -> Topic {
        Topic::Sessions
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_sessions(&self.node)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |session| reads_session(token, &session.fields.node)))
    }
}

impl ConsulMethod for NodeSessions {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Node", &self.node)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_sessions(body)
    }
}

pub(crate) fn decode_sessions(body: &[u8]) -> Result<Reply<Vec<Arc<Session>>>, ReplyError> {
    reply::rows(body, "Sessions", |session: api::Session| session.try_into().map(Arc::new))
}
