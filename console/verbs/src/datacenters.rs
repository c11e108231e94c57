//! `console datacenters`: all datacenters of a federation at a glance, and a service in each.

use color_eyre::eyre::{Result, WrapErr, bail};
use console_client::reach::datacenters::{self, REQUEST_LIMIT};
use console_client::session::headless::Target;
use console_config::options::Options;
use console_platform::executor::Executor;
use console_ui::messages::effect::Discover;
use shared_api::address;
use shared_client::{Client, Settings};
use shared_cluster::mark::Mark;
use shared_text::format;

use crate::status::Report;

/// Reports all datacenters. Exit codes: 0 if each has a leader and replicates, 2 if not.
pub fn report(target: &Target, arguments: &[String], is_json: bool) -> Result<Report> {
    if arguments.len() > 1 {
        bail!("datacenters takes one service at most");
    }
    let Some(agent) = target.agents.first() else { bail!("no agent is configured") };
    let executor = Executor::new()?;
    let reading = async { datacenters::read(&Client::new(agent)?.gateway(), &arguments.concat(), REQUEST_LIMIT).await };
    let all = executor.block_on(reading).wrap_err_with(|| format!("list the datacenters at {}", agent.address))?;
    let lines = datacenters::lines(&all);
    let text = if is_json {
        format!("{:#}\n", serde_json::json!(all))
    } else {
        lines.iter().map(|(mark, text)| format!("{} {text}\n", mark.glyph())).collect()
    };
    Ok(Report { text, code: if lines.iter().all(|(mark, _)| *mark == Mark::Good) { 0 } else { 2 } })
}

/// The agents to connect to. For another `--datacenter` these are its servers, or else the given ones with `?dc=`.
pub(crate) fn agents(options: &Options, given: Vec<Settings>) -> Result<Vec<Settings>> {
    let Some(name) = &options.datacenter else { return Ok(given) };
    let Some(agent) = given.first() else { return Ok(given) };
    let executor = Executor::new()?;
    let listing = async { Client::new(agent)?.get("/v1/catalog/datacenters").within(REQUEST_LIMIT).json().await };
    let names: Vec<String> =
        executor.block_on(listing).wrap_err_with(|| format!("list the datacenters at {}", agent.address))?;
    match names.iter().position(|known| known == name) {
        Some(0) if address::datacenter(&agent.address).is_none() => return Ok(given),
        Some(0) => return Ok(given.iter().map(|agent| agent.at(address::gateway(&agent.address))).collect()),
        Some(_) => {}
        None => bail!("there is no datacenter {name:?}; {} knows {}", agent.address, format::clean(&names.join(", "))),
    }
    let is_accepted = options.discover() == Discover::WithToken;
    if is_accepted || !agent.has_secrets() {
        let mut servers = executor.block_on(datacenters::servers(agent, name, REQUEST_LIMIT)).unwrap_or_default();
        if is_accepted {
            servers = agent.given(servers.into_iter().map(|server| server.address));
        }
        if executor.block_on(datacenters::is_any_in_reach(&servers, name, REQUEST_LIMIT)) {
            return Ok(servers);
        }
    }
    Ok(given.iter().map(|agent| agent.at(address::with_datacenter(&agent.address, name))).collect())
}
