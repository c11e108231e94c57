//! Finds a text in the values below a folder. The case of ASCII letters counts only if the text has a capital.

use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use shared_client::Client;
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::folder;
use super::reader::hidden_rows;
use crate::base::inquiry_error::InquiryError;

pub(super) async fn ask(client: &Client, argument: &str) -> Result<Answer, InquiryError> {
    let (prefix, text) = parse(argument).ok_or(InquiryError::Usage(Question::Search))?;
    let found = folder::read(client, &prefix, None).await?;
    let mut rows = Vec::new();
    for (key, entry) in &found.entries {
        rows.extend(row(key, &entry.value, text));
        // Yield now and then, because the screen is drawn on the same thread.
        tokio::task::consume_budget().await;
    }
    let verdict =
        t!("found in {count} of {all} values below /{prefix}", count = rows.len(), all = found.entries.len(), prefix);
    let mut summary = vec![(if rows.is_empty() { Mark::Quiet } else { Mark::Good }, verdict)];
    summary.extend(hidden_rows(&found.visibility));
    Ok(Answer { summary, titles: ["KEY", "LINE", "TEXT"].map(str::to_owned), rows })
}

/// Splits the argument into the folder to search and the text to find. The first word is the folder if it ends in a
/// slash.
fn parse(argument: &str) -> Option<(String, &str)> {
    let (name, text) = argument.split_once(' ').filter(|(first, _)| first.ends_with('/')).unwrap_or(("", argument));
    (!text.is_empty()).then(|| (folder::prefix(name), text.trim_start()))
}

fn row(key: &str, value: &[u8], text: &str) -> Option<AnswerRow> {
    let has_capital = text.bytes().any(|byte| byte.is_ascii_uppercase());
    let find = |line: &str| if has_capital { line.find(text) } else { line.to_ascii_lowercase().find(text) };
    // Skip lines that are shorter than the text, because `find` would read the whole text for each of them.
    let is_long_enough = |(_, line): &(usize, &str)| line.len() >= text.len();
    let content = String::from_utf8_lossy(value);
    let lines = (1..).zip(content.lines()).filter(is_long_enough);
    let matches: Vec<(usize, &str, usize)> =
        lines.filter_map(|(number, line)| Some((number, line, find(line)?))).collect();
    let &(number, line, at) = matches.first()?;
    let detail = |&(number, line, at): &(usize, &str, usize)| (t!("line {number}", number), folder::excerpt(line, at));
    let (shown, details) = match folder::placeholder(key, value) {
        Some(placeholder) => (placeholder, Vec::new()),
        None => (folder::excerpt(line, at), folder::first_lines(&matches, detail)),
    };
    let cells = [key.to_owned(), number.to_string(), shown];
    Some(AnswerRow { mark: Mark::Good, cells, subject: Subject::Key(key.to_owned()), details })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_optional() {
        assert_eq!(parse("/app/ two words"), Some(("app/".into(), "two words")));
        assert_eq!(parse("two words"), Some((String::new(), "two words")));
        assert_eq!(parse("/ a/ b"), Some((String::new(), "a/ b")));
        assert_eq!(parse(""), None);
    }
}
