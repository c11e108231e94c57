//! `console datacenters`: all datacenters of a federation at a glance, and a service in each.

use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use shared_client::Client;
use shared_cluster::mark::Mark;

use crate::client::datacenters;
use crate::observe::Target;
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
