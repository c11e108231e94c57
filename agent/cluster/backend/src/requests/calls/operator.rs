//! The reads of operators: autopilot's configuration, and the size of the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_rpc::msgpack::{StructWriter, decode};
use agent_store::query::AutopilotEntry;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::{Denial, ReadFilter};
use shared_api::operator::{AutopilotConfiguration, ServiceUsage};

use super::{ConsulMethod, Read};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::Permission;
use crate::requests::{Error, Reply};

/// Consul's error for a cluster without an autopilot configuration.
pub const AUTOPILOT_NOT_INITIALIZED: &str = "autopilot config not initialized yet";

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

impl Read for Usage {
    type Reply = ServiceUsage;
    const METHOD: &'static str = "Operator.Usage";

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
