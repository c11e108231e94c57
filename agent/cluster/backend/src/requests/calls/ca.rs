//! Reads of the built-in CA. Their replies are `None` until the CA exists, which `agent-ca` takes care of.

use agent_rpc::msgpack::{StructWriter, decode};
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::ca::{Configuration, Roots};

use super::{ConsulMethod, Read};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::Permission;
use crate::requests::{Error, Reply};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RootList;

impl Read for RootList {
    type Reply = Option<Roots>;
    const METHOD: &'static str = "ConnectCA.Roots";

    fn permission(&self) -> Permission<'_> {
        Permission::Public
    }

    fn topic(&self) -> Topic {
        Topic::Ca
    }

    fn run(&self, store: &Store) -> Self::Reply {
        Some(store.authority().1?.public_roots())
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for RootList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let roots: Roots = decode(body)?;
        Ok(reply::field::<String>(body, "TrustDomain")?.map(|_| Some(roots)))
    }
}

/// Reads the CA's configuration, without its private key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConfigurationRead;

impl Read for ConfigurationRead {
    type Reply = Option<Configuration>;
    const METHOD: &'static str = "ConnectCA.ConfigurationGet";

    fn permission(&self) -> Permission<'_> {
        Permission::OperatorWrite
    }

    fn topic(&self) -> Topic {
        Topic::Ca
    }

    fn run(&self, store: &Store) -> Self::Reply {
        Some(store.authority().1?.config.clone().shown())
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for ConfigurationRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    /// The answer of a HashiCorp server keeps its private key. If a caller wrote the configuration back with a
    /// placeholder, the server would take that for a new key.
    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(Reply::without_index(Some(Configuration { cluster_id: String::new(), ..decode(body)? })))
    }
}
