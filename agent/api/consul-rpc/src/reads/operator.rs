//! Reads of autopilot's configuration, the usage and the last restore.

use agent_backend::calls::operator::{AutopilotGet, Usage};
use agent_backend::calls::replication::LastRestore;
use agent_rpc::msgpack::encode;
use serde::Deserialize;
use shared_api::operator::AutopilotConfiguration;

use crate::Context;
use crate::incoming::{Answered, Incoming, MethodError};

pub(crate) async fn autopilot_get(_: &Context, incoming: Incoming) -> Answered {
    let entry = incoming.backend.call(AutopilotGet, incoming.args.without_blocking()).await?.answer;
    Ok(encode(&AutopilotConfiguration::from(&*entry.ok_or(MethodError::AutopilotNotInitialized)?)))
}

pub(crate) async fn usage(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Args {
        global: bool,
    }
    let Args { global } = incoming.take_arguments()?;
    let (meta, usage) = incoming.read(Usage).await?;
    Ok(meta.with("Usage", &incoming.backend.usage_by_datacenter(usage, global).await?))
}

pub(crate) async fn last_restore(_: &Context, incoming: Incoming) -> Answered {
    let (meta, index) = incoming.read(LastRestore).await?;
    Ok(meta.with("RestoreIndex", &index))
}
