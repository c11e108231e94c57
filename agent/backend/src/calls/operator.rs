//! The read of autopilot's configuration.

use std::sync::Arc;

use agent_rpc::msgpack::{StructWriter, decode, encode};
use agent_store::query::AutopilotEntry;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::Authorizer;
use shared_api::operator::AutopilotConfiguration;

use super::{ConsulMethod, Read, calls};
use crate::consul::ReplyError;
use crate::incoming::{Answered, Incoming, MethodError};
use crate::permission::Permission;
use crate::{Error, Reply};

calls!(methods: [AutopilotGet], composed: []);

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

    /// The configuration has no parts.
    fn filter(&self, _: &Store, _: &Authorizer) -> Result<Self::Reply, Error> {
        Err(Error::PermissionDenied)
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
        (text == MethodError::AutopilotNotInitialized.to_string()).then_some(None)
    }

    async fn serve(incoming: Incoming) -> Answered {
        let entry = incoming.backend.call(Self, incoming.args.without_blocking()).await?.answer;
        Ok(encode(&AutopilotConfiguration::from(&*entry.ok_or(MethodError::AutopilotNotInitialized)?)))
    }
}
