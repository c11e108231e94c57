//! The command `maint`: switches the maintenance mode of a node or a service on and off.

use std::collections::BTreeMap;

use agent_config::check_definition::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use serde::Deserialize;
use shared_api::health::HealthCheck;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, failure};

pub(super) const MAINT: Command = Command {
    path: "maint",
    synopsis: "Controls the maintenance mode of a node or a service",
    arguments: "[options]",
    description: "  Switches the maintenance mode of the agent's node or of one of its services on\n  \
            or off. Maintenance mode is a critical check, so that DNS and health queries\n  \
            leave out the node or service. It persists over restarts of the agent.\n\n  \
            Without options, shows what is in maintenance mode.",
    flags: &[
        Flag::new("disable", Kind::Bool, "Switch maintenance mode off."),
        Flag::new("enable", Kind::Bool, "Switch maintenance mode on."),
        Flag::new("reason", Kind::String, "Reason, shown in the notes of the check."),
        Flag::new("service", Kind::String, "ID of the service. The default is the whole node."),
    ],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(maint(call).await) }),
};

async fn maint(call: &Call) -> Result<Output, Output> {
    let enable = call.flags.is_on("enable");
    let disable = call.flags.is_on("disable");
    let service = call.flags.text("service");
    let reason = call.flags.text("reason");
    if enable && disable {
        return Err(Output::failure("Only one of -enable or -disable may be provided"));
    }
    if !enable && !reason.is_empty() {
        return Err(Output::failure("Reason may only be provided with -enable"));
    }
    if !enable && !disable && !service.is_empty() {
        return Err(Output::failure("Service requires either -enable or -disable"));
    }
    if !enable && !disable {
        return status(call).await;
    }
    let path = match service {
        "" => "/v1/agent/maintenance".to_owned(),
        id => format!("/v1/agent/service/maintenance/{id}"),
    };
    let what = if service.is_empty() { "node" } else { "service" };
    let action = if enable { "enabling" } else { "disabling" };
    let client = call.client()?;
    let request = client.put(&path).query("enable", enable).query_some("reason", enable.then_some(reason));
    request.send().await.map_err(failure(&format!("Error {action} {what} maintenance")))?;
    let done = if enable { "enabled" } else { "disabled" };
    Ok(Output::success(match service {
        "" => format!("Node maintenance is now {done}\n"),
        id => format!("Service maintenance is now {done} for {id:?}\n"),
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentSelf {
    config: NodeConfig,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeConfig {
    node_name: String,
}

async fn status(call: &Call) -> Result<Output, Output> {
    let client = call.client()?;
    let agent: AgentSelf = client.get("/v1/agent/self").json().await.map_err(failure("Error querying Consul agent"))?;
    let checks: BTreeMap<String, HealthCheck> =
        client.get("/v1/agent/checks").json().await.map_err(failure("Error getting checks"))?;
    let mut text = String::new();
    for check in checks.values() {
        if check.check_id == NODE_MAINTENANCE {
            text += &format!("Node:\n  Name:   {}\n  Reason: {}\n\n", agent.config.node_name, check.notes);
        } else if check.check_id.starts_with(SERVICE_MAINTENANCE) {
            text += &format!("Service:\n  ID:     {}\n  Reason: {}\n\n", check.service_id, check.notes);
        }
    }
    Ok(Output::success(text))
}
