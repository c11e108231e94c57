//! `console discover`: the HTTP addresses of the other servers, for `--addr`.

use std::fmt::Write;

use color_eyre::eyre::{Result, bail};
use console_client::reach::discovery;
use console_client::session::headless::{Observer, Target};
use console_platform::executor::Executor;
use console_ui::cluster::agent::Agent;
use console_ui::messages::effect::Discover;
use console_ui::model::discovery::others;
use serde_json::json;

use crate::status::Report;

/// Asks the other servers of the member list at the port of the agent that answers.
///
/// Exit codes: 0 all answered, 2 some did not.
pub fn report(target: &Target, is_json: bool) -> Result<Report> {
    if target.discover == Discover::Off {
        bail!("--no-discover cannot be used with discover");
    }
    let agents = &target.agents;
    let with_token = target.discover == Discover::WithToken;
    let model = Observer::quorum(&Target::new(agents.clone(), Discover::Off))?.model;
    let address = model.cluster.agent().map(|agent| agent.address.clone());
    let Some(agent) = agents.iter().find(|agent| Some(&agent.address) == address.as_ref()) else {
        bail!("no agent is configured");
    };
    let executor = Executor::new()?;
    // Servers that were given are listed like the others.
    let servers = executor.block_on(discovery::find(agent, others(&model), with_token));
    let code = if servers.iter().all(|server| server.error.is_none()) { 0 } else { 2 };
    if is_json {
        let rows = servers.iter().map(|server| {
            let error = server.error.as_ref().map(ToString::to_string);
            json!({ "Node": server.node, "Address": server.address, "Error": error })
        });
        return Ok(Report { text: format!("{:#}\n", serde_json::Value::from_iter(rows)), code });
    }
    let node = model.cluster.agent_node();
    let address = &agent.address;
    let node = if model.cluster.agent().is_some_and(Agent::is_balancer) { "(balancer)" } else { node };
    let mut text = format!("{address}  {node}\n");
    for server in &servers {
        let _ = match &server.error {
            None => writeln!(text, "{}  {}", server.address, server.node),
            Some(error) if error.is_denial() && !with_token => {
                writeln!(text, "# {}  {} needs a token: add --send-token", server.address, server.node)
            }
            Some(error) => writeln!(text, "# {}  {} {error}", server.address, server.node),
        };
    }
    Ok(Report { text, code })
}
