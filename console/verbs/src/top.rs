//! `console top`: the heaviest writers and readers.

use std::fmt::Write;

use color_eyre::eyre::Result;
use console_client::session::headless::Target;
use console_doctor::survey::{self, Load};
use console_ui::text::text_width;
use serde_json::json;
use shared_api::top::{Caller, Top};
use shared_cluster::wording::names;
use shared_diagnosis::{Finding, rate_text};
use shared_text::format::clean;

use crate::status::Report;

/// The most rows that are printed for writes, and for reads. `--json` has all.
const PRINTED_MAX: usize = 10;

/// Reports the heaviest callers. Exit codes: 0, or 2 if nothing could be measured.
pub(crate) fn report(target: &Target, is_json: bool) -> Result<Report> {
    let Load { top, omissions } = survey::load(target)?;
    let omissions: Vec<Finding> = omissions.into_findings().collect();
    let text = if is_json {
        let mut fields = json!(top);
        fields["NotChecked"] = json!(omissions);
        format!("{fields:#}\n")
    } else {
        to_text(&top, &omissions)
    };
    Ok(Report { text, code: if top.agents.is_empty() && top.rows.is_empty() { 2 } else { 0 } })
}

fn to_text(top: &Top, omissions: &[Finding]) -> String {
    let mut text = String::new();
    if top.agents.is_empty() {
        text.push_str("requests by the log and the metrics of this agent; changes by indexes, as lower bounds\n");
    } else {
        let agents = names(top.agents.iter().map(String::as_str));
        let _ = writeln!(text, "the last {} s at {}", top.seconds, clean(&agents));
        let _ = writeln!(text, "writes {}; reads {}", rate_text(top.writes), rate_text(top.reads));
    }
    for (title, is_write) in [("WRITES", true), ("READS", false)] {
        let mut rows = vec![[title, "OPERATION", "SUBJECT", "AGENT", "FROM", "TOKEN"].map(String::from)];
        rows.extend(top.rows.iter().filter(|caller| caller.is_write == is_write).take(PRINTED_MAX).map(cells));
        text.push('\n');
        text.push_str(&text_width::table(&rows));
    }
    for Finding { subject, evidence, fix, .. } in omissions {
        let _ = writeln!(text, "\nnot checked: {subject}: {}\n  {fix}", clean(evidence));
    }
    text
}

fn cells(caller: &Caller) -> [String; 6] {
    let token = if caller.token_description.is_empty() { &caller.accessor_id } else { &caller.token_description };
    [&rate_text(caller.rate), &caller.operation, &caller.subject, &caller.agent, &caller.address, token]
        .map(|cell| if cell.is_empty() { "-".to_owned() } else { clean(cell).into_owned() })
}
