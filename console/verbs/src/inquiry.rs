//! The verbs that ask a question: `who-may`, `dns`, `search`, `diff` and `denied`.

use std::fmt::Write;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::inquiry;
use console_client::session::headless::Target;
use console_config::configuration::Configuration;
use console_config::options::Options;
use console_plan::document::{ObjectType, node_and_id};
use console_platform::executor::Executor;
use console_ui::messages::answer::{Answer, AnswerRow, Found, Subject};
use serde_json::{Value, json};
use shared_client::Client;
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_text::format;

use crate::status::Report;

/// The widest that a column is padded to. A longer cell shifts only the rest of its own row.
const COLUMN_WIDTH_MAX: usize = 48;

pub(crate) fn help(question: Question) -> &'static str {
    match question {
        Question::WhoMay => {
            "list the tokens that have a permission\n\
             PERMISSION is such as key:write app/db or service:write web, or the error that names it.\n\
             Exit code: 0 if a token has it, 2 if none has or ACLs are off, 1 on an error."
        }
        Question::Dns => {
            "ask DNS, and explain each instance\n\
             NAME is a service or a DNS name. TYPE is A by default.\n\
             Exit code: 0 if DNS has returned records, 2 if not or if it is out of reach, 1 on an error."
        }
        Question::Search => {
            "find objects of any kind, or values in a folder\n\
             Without FOLDER/, it searches the names and contents of keys, the catalog, sessions, queries and ACLs.\n\
             The case counts only if TEXT has a capital. Values that may be secrets are not printed.\n\
             Exit code: 0 if it was found, 2 if not, 1 on an error."
        }
        Question::CompareFolder => {
            "compare a folder with a datacenter, context or backup\n\
             OTHER is its name or path; if that is ambiguous, dc:NAME, context:NAME or file:PATH.\n\
             Exit code: 0 if all keys are the same, 2 if some differ or are hidden or none exist, 1 on an error."
        }
        Question::Denied => {
            "list the requests that ACLs have refused\n\
             Quorate keeps them for 15 minutes; the log of a Consul agent is followed for 5 seconds.\n\
             Exit code: 0 if there are none, 2 if there are some or an agent cannot tell, 1 on an error."
        }
    }
}

pub(crate) fn report(target: &Target, question: Question, options: &Options) -> Result<Report> {
    let Some(agent) = target.agents.first() else { bail!("no agent is configured") };
    let contexts = Configuration::load(options.config.as_deref())?.contexts();
    let argument = options.arguments.join(" ");
    let asking = async { inquiry::ask(&Client::new(agent)?, question, &argument, &contexts).await };
    let answer = Executor::new()?.block_on(asking).map_err(|error| eyre!("{}", format::clean(&error.to_string())))?;
    let text = if options.json { format!("{:#}\n", to_json(&answer)) } else { to_text(&answer) };
    let is_good = matches!(answer.summary.first(), Some((Mark::Good, _)));
    Ok(Report { text, code: if is_good { 0 } else { 2 } })
}

fn to_text(answer: &Answer) -> String {
    let mut text: String = answer.summary.iter().map(|(mark, line)| format!("{} {line}\n", mark.glyph())).collect();
    if answer.rows.is_empty() {
        return text;
    }
    let lines =
        || std::iter::once((" ", &answer.titles)).chain(answer.rows.iter().map(|row| (row.mark.glyph(), &row.cells)));
    let width =
        |at: usize| lines().map(|(_, cells)| cells[at].chars().count()).max().unwrap_or(0).min(COLUMN_WIDTH_MAX);
    let first_width = width(0);
    let second_width = width(1);
    text.push('\n');
    for (glyph, [first, second, third]) in lines() {
        let _ = writeln!(text, "{glyph} {first:first_width$}  {second:second_width$}  {third}");
    }
    text
}

/// The fields of a row are named after its columns, as in the lists.
fn to_json(answer: &Answer) -> Value {
    let row = |row: &AnswerRow| {
        let subject = match &row.subject {
            Subject::None => Value::Null,
            Subject::Token(accessor) => json!({ "accessor": accessor }),
            Subject::Key(key) => json!({ "key": key }),
            Subject::Node(node) => json!({ "node": node }),
            Subject::Instance { service, node, id } => json!({ "service": service, "node": node, "id": id }),
            Subject::Found(found) => found_json(found),
        };
        let mut fields = json!({ "mark": row.mark, "subject": subject, "details": row.details });
        for (title, cell) in answer.titles.iter().zip(&row.cells) {
            fields[title.to_lowercase()] = cell.as_str().into();
        }
        fields
    };
    let summary: Vec<Value> = answer.summary.iter().map(|(mark, text)| json!({ "mark": mark, "text": text })).collect();
    json!({ "summary": summary, "rows": answer.rows.iter().map(row).collect::<Vec<_>>() })
}

fn found_json(found: &Found) -> Value {
    let id = &found.name.text;
    let mut subject = match found.name.kind.object_type() {
        None => json!({ "key": id }),
        Some(ObjectType::Token) => json!({ "accessor": id }),
        Some(ObjectType::Node) => json!({ "node": id }),
        Some(ObjectType::Instance) => {
            let (node, id) = node_and_id(id);
            json!({ "service": found.service, "node": node, "id": id })
        }
        Some(_) => json!({ "id": id }),
    };
    subject["index"] = found.index.into();
    subject["mention"] = found.is_mention.into();
    subject
}
