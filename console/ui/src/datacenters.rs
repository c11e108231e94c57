//! `console datacenters`: all datacenters of a federation at a glance, and a service in each.

use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use shared_client::{Client, Settings};
use shared_cluster::mark::Mark;
use shared_text::{format, t};

use crate::client::datacenters;
use crate::observe::Target;
use crate::options::Options;
use crate::status::Report;

/// Far above the round trip to another continent.
pub(crate) const REQUEST_LIMIT: Duration = Duration::from_secs(3);

/// Exit codes: 0 if each has a leader and replicates, 2 if not.
pub fn report(target: &Target, arguments: &[String], is_json: bool) -> Result<Report> {
    let ([] | [_], [agent, ..]) = (arguments, &target.agents[..]) else {
        bail!("datacenters takes one service at most")
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().wrap_err("start the runtime")?;
    let reading = async { datacenters::read(&Client::new(agent)?, &arguments.concat(), REQUEST_LIMIT).await };
    let all = runtime.block_on(reading).wrap_err_with(|| format!("list the datacenters at {}", agent.address))?;
    let lines = datacenters::lines(&all);
    let text = match is_json {
        true => format!("{:#}\n", serde_json::json!(all)),
        false => lines.iter().map(|(mark, text)| format!("{} {text}\n", mark.glyph())).collect(),
    };
    Ok(Report { text, code: if lines.iter().all(|(mark, _)| *mark == Mark::Good) { 0 } else { 2 } })
}

/// Whether the agents have credentials that only they may get.
pub(crate) fn keeps_token(options: &Options, agents: &[Settings]) -> bool {
    !options.send_token
        && agents.iter().any(|it| it.token.is_some() || it.token_file.is_some() || it.basic_auth.is_some())
}

pub(crate) fn needs_consent(name: &str) -> String {
    t!("the servers of {name} would get the token: start with --send-token", name)
}

/// The agents to connect to: the given ones, or the servers that they name for another `--datacenter`.
pub(crate) fn agents(options: &Options, given: Vec<Settings>) -> Result<Vec<Settings>> {
    let (Some(name), Some(agent)) = (&options.datacenter, given.first()) else { return Ok(given) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().wrap_err("start the runtime")?;
    let listing = async { Client::new(agent)?.get("/v1/catalog/datacenters").within(REQUEST_LIMIT).json().await };
    let names: Vec<String> =
        runtime.block_on(listing).wrap_err_with(|| format!("list the datacenters at {}", agent.address))?;
    match names.iter().position(|known| known == name) {
        Some(0) => return Ok(given),
        Some(_) => {}
        None => bail!("there is no datacenter {name:?}; {} knows {}", agent.address, format::clean(&names.join(", "))),
    }
    if keeps_token(options, &given) {
        bail!(needs_consent(name));
    }
    let servers = runtime.block_on(datacenters::servers(agent, name, REQUEST_LIMIT));
    let servers = servers.wrap_err_with(|| format!("ask {} for the servers of {name}", agent.address))?;
    if servers.is_empty() {
        bail!("{name} lists no servers: the token needs service:read on consul, and node:read");
    }
    Ok(servers)
}
