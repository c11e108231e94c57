//! The reads with which a secondary datacenter copies from its primary.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::query::{AclPolicy, AclTokenRow};
use agent_store::{Store, Topic};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::acl::{Policy, Token};
use uuid::Uuid;

use super::acl::without_secret;
use super::{AskConsul, Attempt, ConsulMethod, Read};
use crate::requests::consul::{ReplyError, Server, reply, unsupported};
use crate::requests::permission::Permission;
use crate::requests::{AttemptError, Error, ReadOptions, Reply};

fn texts(ids: &[Uuid]) -> Vec<String> {
    ids.iter().map(Uuid::to_string).collect()
}

/// The policies with these IDs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolicyBatch(pub Vec<Uuid>);

impl Read for PolicyBatch {
    type Reply = Vec<Arc<AclPolicy>>;
    const METHOD: &'static str = "ACL.PolicyBatchRead";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.0.iter().filter_map(|id| store.acl_policy(*id)).collect()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for PolicyBatch {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("PolicyIDs", &texts(&self.0))
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows(body, "Policies", |policy: Policy| policy.try_into().map(Arc::new))
    }
}

/// The tokens with these accessors.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TokenBatch(pub Vec<Uuid>);

impl Read for TokenBatch {
    type Reply = Vec<AclTokenRow>;
    const METHOD: &'static str = "ACL.TokenBatchRead";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.0.iter().filter_map(|id| store.acl_token(*id)).collect()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).into_iter().map(without_secret).collect())
    }
}

impl ConsulMethod for TokenBatch {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("AccessorIDs", &texts(&self.0))
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows::<Token, _>(body, "Tokens", AclTokenRow::try_from)
    }
}

/// Reads one type of the service mesh's records from the last restored archive, in the form that they have in the
/// archive.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum MeshRecords {
    Intentions = 12,
    ConfigEntries = 22,
    FederationStates = 30,
}

impl Read for MeshRecords {
    type Reply = Vec<Bytes>;
    const METHOD: &'static str = "Quorate.MeshRecords";

    /// Requires `acl:read` instead of filtering, because the secondary would delete the records that a filtered list
    /// lacks.
    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    /// Any topic will do, since these records change only with a restore, which touches every topic.
    fn topic(&self) -> Topic {
        Topic::Ca
    }

    fn index(&self, store: &Store) -> u64 {
        store.restore_index().max(1)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.unused_records().filter(|(kind, _)| *kind == *self as u8).map(|(_, value)| value.clone()).collect()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl AskConsul for MeshRecords {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(unsupported("the list of unused records")))
    }
}

/// The index of the last restore of a snapshot, by which a secondary datacenter notices that its primary has gone back
/// in time. It is 0 without one. Consul refuses the call; its indexes go back instead.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LastRestore;

impl Read for LastRestore {
    type Reply = u64;
    const METHOD: &'static str = "Quorate.LastRestore";

    fn permission(&self) -> Permission<'_> {
        Permission::Public
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> u64 {
        store.restore_index()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<u64, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for LastRestore {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<u64>, ReplyError> {
        reply::field(body, "RestoreIndex")
    }
}
