//! `console why`: whether a token has a permission, and which of its policies decides.

use color_eyre::eyre::{Result, bail};
use console_client::jobs;
use console_client::session::headless::Target;
use console_platform::executor::Executor;
use console_ui::messages::job::Job;
use serde_json::json;
use shared_cluster::mark::Mark;
use shared_text::format::clean;

use crate::status::Report;

/// Explains whether a token has a permission. Exit codes: 0 if the token has the permission, 2 if not.
pub fn report(target: &Target, arguments: &[String], is_json: bool) -> Result<Report> {
    let [accessor, permission @ ..] = arguments else {
        bail!("why needs the accessor ID of a token and a permission, such as key:write app/db");
    };
    let Some(agent) = target.agents.first() else { bail!("no agent is configured") };
    let job = Job::ExplainToken { accessor: accessor.clone(), question: permission.join(" ") };
    let executor = Executor::new()?;
    let outcome = executor.block_on(jobs::run(agent, job, &jobs::NewKey::default()));
    let is_granted = match outcome.first() {
        Some((Mark::Failed, error)) => bail!("{}", clean(error)),
        first => first.is_some_and(|(mark, _)| *mark == Mark::Good),
    };
    let lines: Vec<_> = outcome.iter().map(|(_, text)| clean(text)).collect();
    let text =
        if is_json { format!("{:#}", json!({ "Granted": is_granted, "Reasons": lines })) } else { lines.join("\n") };
    Ok(Report { text: text + "\n", code: if is_granted { 0 } else { 2 } })
}
