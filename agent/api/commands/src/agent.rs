//! The commands `info`, `leave` and `reload`.

use std::collections::BTreeMap;

use serde::Deserialize;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Output, Target, failure, format};

pub(super) const INFO: Command = Command {
    path: "info",
    synopsis: "Shows debugging information of the agent",
    arguments: "[options]",
    description: "  Prints the agent's version and the state of its checks, Raft and gossip pools.",
    flags: &[format::FLAG],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(info(call).await) }),
};

pub(super) const LEAVE: Command = Command {
    path: "leave",
    synopsis: "Makes the agent leave the cluster and stop",
    arguments: "[options]",
    description: "  Makes the agent leave the cluster and stop. A leader first transfers its\n  \
            leadership. A server refuses to leave if the other servers would lose their\n  quorum.",
    flags: &[Flag::new("lose-quorum", Kind::Bool, "Leave even if the other servers lose their quorum.")],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(leave(call).await) }),
};

pub(super) const RELOAD: Command = Command {
    path: "reload",
    synopsis: "Makes the agent reload its configuration",
    arguments: "",
    description: "  Makes the agent reload its configuration files, as the signal SIGHUP does.",
    flags: &[],
    target: Target::Agent,
    run: |call| Box::pin(async move { Output::from_result(reload(call).await) }),
};

/// The part of `/v1/agent/self` that `info` prints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentSelf {
    #[serde(default)]
    stats: BTreeMap<String, BTreeMap<String, serde_json::Value>>,
}

async fn info(call: &Call) -> Result<Output, Output> {
    let is_json = format::is_json(call)?;
    let client = call.client()?;
    let agent: AgentSelf = client.get("/v1/agent/self").json().await.map_err(failure("Error querying agent"))?;
    if is_json {
        return format::json(&agent.stats);
    }
    let mut text = String::new();
    for (section, values) in &agent.stats {
        text += &format!("{section}:\n");
        for (name, value) in values {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text += &format!("\t{name} = {value}\n");
        }
    }
    Ok(Output::success(text))
}

async fn leave(call: &Call) -> Result<Output, Output> {
    let rest = call.flags.rest();
    if !rest.is_empty() {
        let stderr = format!("Error found unexpected args: [{}]", rest.join(" "));
        return Err(Output { stdout: call.help().into(), stderr, code: 1 });
    }
    let client = call.client()?;
    let lose_quorum = call.flags.is_on("lose-quorum").then_some("yes");
    let request = client.put("/v1/agent/leave").query_some("lose-quorum", lose_quorum);
    request.send().await.map_err(failure("Error leaving"))?;
    Ok(Output::success("Graceful leave complete\n"))
}

async fn reload(call: &Call) -> Result<Output, Output> {
    call.client()?.put("/v1/agent/reload").send().await.map_err(failure("Error reloading"))?;
    Ok(Output::success("Configuration reload triggered\n"))
}
