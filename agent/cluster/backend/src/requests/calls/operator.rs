//! The reads of operators: autopilot's configuration, and the size of the catalog.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use agent_rpc::msgpack::{StructWriter, decode};
use agent_store::query::AutopilotEntry;
use agent_store::{Store, Topic};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use shared_acl::{Denial, ReadFilter};
use shared_api::operator::{AutopilotConfiguration, ServiceUsage};

use super::{ConsulMethod, Read, calls};
use crate::Backend;
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::Permission;
use crate::requests::{Error, ReadOptions, Reply};

/// Consul's error for a cluster without an autopilot configuration.
pub const AUTOPILOT_NOT_INITIALIZED: &str = "autopilot config not initialized yet";

calls!(methods: [AutopilotGet, Usage], composed: []);

/// Autopilot's configuration. None until the first leader has written it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AutopilotGet;

impl Read for AutopilotGet {
    type Reply = Option<Arc<AutopilotEntry>>;
    const METHOD: &'static str = "Operator.AutopilotGetConfiguration";

    fn permission(&self) -> Permission<'_> {
        Permission::Operator
    }

    fn topic(&self) -> Topic {
        Topic::Autopilot
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.autopilot()
    }

    /// Always refuses: a token reads either the whole autopilot configuration or none of it.
    fn filter(&self, _: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Err(Denial::default().into())
    }
}

impl ConsulMethod for AutopilotGet {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let entry = AutopilotEntry::from(decode::<AutopilotConfiguration>(body)?);
        Ok(Reply { index: entry.modify_index.max(1), ..Reply::without_index(Some(Arc::new(entry))) })
    }

    fn reply_for_error(text: &str) -> Option<Self::Reply> {
        (text == AUTOPILOT_NOT_INITIALIZED).then_some(None)
    }
}

/// The numbers of nodes, services and instances.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Usage;

impl Usage {
    /// Returns the usage by datacenter: `own` for the backend's datacenter and, with `is_global`, what the other
    /// datacenters report. Consul: a datacenter that does not answer is logged and left out.
    pub async fn by_datacenter(
        backend: &Backend,
        own: ServiceUsage,
        is_global: bool,
    ) -> Result<BTreeMap<String, ServiceUsage>, Error> {
        let mut others = if is_global { backend.datacenters().await? } else { Vec::new() };
        others.retain(|name| name != backend.datacenter());
        let read = |datacenter: String| async move {
            match backend.clone().in_datacenter(&datacenter).call(Self, ReadOptions::default()).await {
                Ok(reply) => Some((datacenter, reply.answer)),
                Err(error) => {
                    tracing::warn!(target: "agent.server", datacenter, %error, "failed to read the usage of a datacenter");
                    None
                }
            }
        };
        let others = join_all(others.into_iter().map(read)).await;
        Ok(others.into_iter().flatten().chain([(backend.datacenter().to_owned(), own)]).collect())
    }
}

impl Read for Usage {
    type Reply = ServiceUsage;
    const METHOD: &'static str = "Operator.Usage";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::Operator
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.usage()
    }

    /// Always refuses: a token reads either all the numbers or none of them.
    fn filter(&self, _: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Err(Denial::default().into())
    }
}

impl ConsulMethod for Usage {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let all = reply::field::<BTreeMap<String, ServiceUsage>>(body, "Usage")?;
        Ok(all.map(|mut all| all.remove(datacenter).unwrap_or_default()))
    }
}
