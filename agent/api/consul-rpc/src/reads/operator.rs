//! Reads of autopilot's configuration and the usage.

use agent_backend::calls::operator::{AutopilotGet, Usage};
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
