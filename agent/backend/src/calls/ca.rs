//! Reads of the CA. Their replies are none until it exists: `Backend::ca_roots` and its twin have it created.

use agent_rpc::msgpack::{StructWriter, decode, encode};
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::ca::{Configuration, Roots};

use super::{ConsulMethod, Read, calls};
use crate::acl::permission::Permission;
use crate::consul::{ReplyError, reply};
use crate::incoming::{Answered, Incoming, Meta};
use crate::{Error, Reply};

calls!(methods: [RootList, ConfigurationRead], composed: []);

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

    async fn serve(incoming: Incoming) -> Answered {
        Ok(encode_roots(&incoming.backend.ca_roots(incoming.args.options()).await?))
    }
}

/// Consul's `IndexedCARoots`.
pub fn encode_roots(reply: &Reply<Roots>) -> Vec<u8> {
    let Roots { active_root_id, trust_domain, roots } = &reply.answer;
    let out = Meta::new(reply).write().field("ActiveRootID", active_root_id).field("TrustDomain", trust_domain);
    out.field("Roots", roots).finish()
}

/// The configuration, without its private key.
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

    /// Their answer keeps its key: they would take the word in its place for a new one.
    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(Reply::without_index(Some(Configuration { cluster_id: String::new(), ..decode(body)? })))
    }

    async fn serve(incoming: Incoming) -> Answered {
        Ok(encode(&incoming.backend.ca_configuration(incoming.args.without_blocking()).await?))
    }
}
