//! An operator's questions that take several reads and change nothing.

pub mod backup_file;
pub mod completeness;
mod denied;
pub mod dependents;
pub mod dns;
pub mod explain_token;
mod folder;
mod folder_diff;
mod grants;
pub(crate) mod inventory;
mod logins;
mod permission;
mod reader;
mod search;
pub mod service_impact;
pub mod token_access;
mod who_may;

use std::time::Duration;

use console_ui::messages::answer::Answer;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use shared_client::Client;
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use crate::base::inquiry_error::InquiryError;
use crate::base::settings::Contexts;

const TIME_LIMIT: Duration = Duration::from_secs(60);
/// The most rows of an answer: enough for a token or an instance on each of 10,000 nodes.
const ROWS_MAX: usize = 20_000;

/// Answers a question. `argument` is the text after its name, and `contexts` has an agent of each other cluster.
pub fn ask<'a>(
    client: &'a Client,
    question: Question,
    argument: &'a str,
    contexts: &'a Contexts,
) -> BoxFuture<'a, Result<Answer, InquiryError>> {
    let argument = argument.trim();
    let answer = match question {
        Question::WhoMay => who_may::ask(client, argument).boxed(),
        Question::Dns => dns::ask(client, argument).boxed(),
        Question::Search => search::ask(client, argument).boxed(),
        Question::CompareFolder => folder_diff::ask(client, argument, contexts).boxed(),
        Question::Denied => denied::ask(client).boxed(),
    };
    reader::within(TIME_LIMIT, answer).map_ok(for_display).boxed()
}

/// Limits the rows, and escapes the control characters of all texts.
fn for_display(mut answer: Answer) -> Answer {
    let all = answer.rows.len();
    if all > ROWS_MAX {
        answer.rows.truncate(ROWS_MAX);
        answer
            .summary
            .push((Mark::Warning, t!("only the first {count} of {all} rows are listed", count = ROWS_MAX, all)));
    }
    let summary = answer.summary.iter_mut().map(|(_, text)| text);
    let rows = answer.rows.iter_mut().flat_map(|row| {
        let details = row.details.iter_mut().flat_map(|(label, text)| [label, text]);
        row.cells.iter_mut().chain(details)
    });
    for text in summary.chain(&mut answer.titles).chain(rows) {
        *text = format::clean(text).into_owned();
    }
    answer
}

/// Turns texts into details under one label. Only the first detail shows the label.
fn labelled(label: &str, texts: impl IntoIterator<Item = String>) -> Vec<(String, String)> {
    std::iter::once(label.to_owned()).chain(std::iter::repeat(String::new())).zip(texts).collect()
}
