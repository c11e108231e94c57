//! Watches the agents return to the new servers.

use std::collections::BTreeSet;
use std::time::Duration;

use console_client::base::job_error::JobError;
use console_client::base::member_status::ALIVE;
use serde_json::Value;
use shared_api::agent::AgentMember;
use shared_api::registration::UNREGISTERED_META;
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_cluster::wording::names;
use shared_i18n::t;
use tokio::time::{Instant, sleep};

use crate::Operator;

const PERIOD: Duration = Duration::from_secs(1);

/// The names of the members that are alive.
pub(crate) async fn alive(client: &Client) -> Result<BTreeSet<String>, JobError> {
    let members: Vec<AgentMember> = client.get("/v1/agent/members").json().await?;
    Ok(members.into_iter().filter(|member| member.status == ALIVE).map(|member| member.name).collect())
}

/// Waits for the agents to rejoin the new servers. An absent agent is only a warning, because hosts come and go during
/// any migration.
pub(crate) async fn await_return(client: &Client, agents: &BTreeSet<String>, limit: Duration, operator: &dyn Operator) {
    let began = Instant::now();
    let count = agents.len();
    operator.report(Mark::Quiet, t!("waiting for {count} agents to gossip and register", count));
    loop {
        let complaint = match returned(client).await {
            Ok(returned) if agents.is_subset(&returned) => {
                return operator.report(Mark::Good, t!("all {count} agents are back", count));
            }
            Ok(returned) => {
                let absent = names(agents.difference(&returned).map(String::as_str));
                t!("not back yet: {absent}; the Overview lists them until they are", absent)
            }
            Err(error) => error.to_string(),
        };
        if began.elapsed() >= limit || operator.is_interrupted() {
            return operator.report(Mark::Warning, complaint);
        }
        sleep(PERIOD).await;
    }
}

async fn returned(client: &Client) -> Result<BTreeSet<String>, JobError> {
    let mut agents = alive(client).await?;
    let unregistered: Vec<Value> = client.get("/v1/catalog/nodes").query("node-meta", UNREGISTERED_META).json().await?;
    for node in unregistered.iter().filter_map(|node| node["Node"].as_str()) {
        agents.remove(node);
    }
    Ok(agents)
}
