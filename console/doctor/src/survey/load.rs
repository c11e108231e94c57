//! The part of a survey that tells who writes and reads most, for `console top`.

use color_eyre::eyre::{OptionExt, Result, eyre};
use console_client::session::headless::Target;
use console_platform::executor::Executor;
use shared_api::top::Top;
use tokio::time::Instant;

use super::{AgentApi, Depth, Omissions, Run, agent, callers, census, demand, no_answer, reach};

#[derive(Debug)]
pub struct Load {
    /// The heaviest callers. If the agent keeps no such list, only `rows` is filled, from its log, its metrics and the
    /// indexes.
    pub top: Top,
    pub omissions: Omissions,
}

pub fn load(target: &Target) -> Result<Load> {
    let settings = target.agents.first().ok_or_eyre("no agent is configured")?;
    Executor::new()?.block_on(async {
        let client = reach::given(settings).await?.client;
        let run = Run::new(target, Depth::Whole, Instant::now());
        let api = AgentApi { run: &run, client, node: settings.address.clone(), is_anonymous: false };
        let here = agent::contact(api).await.map_err(|error| eyre!(no_answer(&settings.address, &error)))?;
        let mut top = callers::listed(&here).await.unwrap_or_default();
        if top.agents.is_empty() {
            let metrics = here.api.or_omit("requests", "agent:read", here.api.get("/v1/agent/metrics").json().await);
            top.rows = callers::from_metrics(&here.api.node, &metrics.unwrap_or_default());
            top.rows.extend(demand::watch(&here, demand::WATCH_TIME).await.1);
        }
        if top.agents.is_empty() || !top.missing.is_empty() {
            top.rows.extend(census::churn(&here.api).await.into_iter().map(|(_, row)| row));
            top.rows.sort_by(|a, b| b.rate.requests_per_second.total_cmp(&a.rate.requests_per_second));
        }
        Ok(Load { top, omissions: run.omissions.take() })
    })
}
