//! Finds a text in the objects of all kinds, or in the values below a folder.

mod matches;

use console_plan::document::{ObjectType, text_of};
use console_plan::object::{Kind, Name};
use console_plan::summary::tally;
use console_ui::messages::answer::{Answer, AnswerRow, Found, Subject};
use console_ui::messages::backup::Entry;
use shared_client::Client;
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;
use shared_lists::shown;

use self::matches::{Match, Needle};
use super::folder::{self, Folder};
use super::inventory::{self, Listed};
use super::reader::hidden_rows;
use crate::base::inquiry_error::InquiryError;
use crate::base::job_error::JobError;

pub(super) async fn ask(client: &Client, argument: &str) -> Result<Answer, InquiryError> {
    match parse(argument).ok_or(InquiryError::Usage(Question::Search))? {
        (Some(prefix), text) => in_folder(client, &prefix, Needle::new(text)).await,
        (None, text) => everywhere(client, Needle::new(text)).await,
    }
}

/// Splits the argument into the folder to search and the text to find. The first word is the folder if it ends in a
/// slash.
fn parse(argument: &str) -> Option<(Option<String>, &str)> {
    let split = argument.split_once(' ').filter(|(first, _)| first.ends_with('/'));
    let (prefix, text) = split.map_or((None, argument), |(name, text)| (Some(folder::prefix(name)), text));
    (!text.is_empty()).then(|| (prefix, text.trim_start()))
}

async fn in_folder(client: &Client, prefix: &str, needle: Needle<'_>) -> Result<Answer, InquiryError> {
    let found = folder::read(client, prefix, None).await?;
    let mut rows = Vec::new();
    for (key, entry) in &found.entries {
        rows.extend(needle.in_value(key, &entry.value).map(|Match { line, excerpt, details }| AnswerRow {
            mark: Mark::Good,
            cells: [key.clone(), line.to_string(), excerpt],
            subject: Subject::Found(found_key(key, entry, false)),
            details,
        }));
        // Yield now and then, because the screen is drawn on the same thread.
        tokio::task::consume_budget().await;
    }
    let verdict =
        t!("found in {count} of {all} values below /{prefix}", count = rows.len(), all = found.entries.len(), prefix);
    let mut summary = vec![(if rows.is_empty() { Mark::Quiet } else { Mark::Good }, verdict)];
    summary.extend(hidden_rows(&found.visibility));
    Ok(Answer { summary, titles: ["KEY", "LINE", "TEXT"].map(str::to_owned), rows })
}

async fn everywhere(client: &Client, needle: Needle<'_>) -> Result<Answer, InquiryError> {
    let mut rows = Vec::new();
    let keys = all_keys(client).await?;
    let mut visibilities = vec![(Kind::Key, keys.visibility)];
    for object in ObjectType::ALL {
        let inventory = inventory::read_whole(client, object).await?;
        visibilities.push((Kind::ById(object), inventory.visibility));
        for listed in &inventory.objects {
            rows.extend(object_row(object, listed, needle));
            tokio::task::consume_budget().await;
        }
    }
    for (key, entry) in &keys.entries {
        rows.extend(key_row(key, entry, needle));
        tokio::task::consume_budget().await;
    }
    rows.sort_by_key(|row| row.mark != Mark::Good);
    let summary = verdict(&rows).into_iter().chain(omissions(&visibilities)).collect();
    Ok(Answer { summary, titles: ["NAME", "KIND", "TEXT"].map(str::to_owned), rows })
}

/// Consul: with `acl.enable_key_list_policy`, the agent refuses to list the keys instead of filtering them.
async fn all_keys(client: &Client) -> Result<Folder, InquiryError> {
    match folder::read(client, "", None).await {
        Err(InquiryError::Request(error)) if matches!(&*error, JobError::Request(it) if inventory::is_denial(it)) => {
            Ok(Folder { entries: [].into(), visibility: Visibility::Unreadable(error.to_string()) })
        }
        keys => keys,
    }
}

fn key_row(key: &str, entry: &Entry, needle: Needle<'_>) -> Option<AnswerRow> {
    if needle.find(key).is_some() {
        return Some(row(found_key(key, entry, false), String::new(), Vec::new()));
    }
    let Match { line, excerpt, details } = needle.in_value(key, &entry.value)?;
    let place = t!("line {number}", number = line);
    Some(row(found_key(key, entry, true), format!("{place}: {excerpt}"), details))
}

fn found_key(key: &str, entry: &Entry, is_mention: bool) -> Found {
    Found { name: Name::key(key), index: entry.modify_index, label: key.to_owned(), service: String::new(), is_mention }
}

fn object_row(object: ObjectType, listed: &Listed, needle: Needle<'_>) -> Option<AnswerRow> {
    let fields = needle.in_fields(&listed.fields);
    let named = fields.iter().find(|(path, _)| name_fields(object).contains(&path.as_str()));
    let (path, excerpt) = named.or(fields.first())?;
    let service = if object == ObjectType::Instance { text_of(&listed.fields, "Service") } else { "" };
    let found = Found {
        name: Name::by_id(object, &listed.id),
        index: listed.index(),
        label: listed.label.clone(),
        service: service.to_owned(),
        is_mention: named.is_none(),
    };
    let is_in_label = named.is_some() && needle.find(&listed.label).is_some();
    let text = if is_in_label { String::new() } else { format!("{path}: {excerpt}") };
    Some(row(found, text, folder::first_lines(&fields, Clone::clone)))
}

/// The fields that say whose object it is. A text in any other field may be a reference to another's object.
fn name_fields(object: ObjectType) -> &'static [&'static str] {
    match object {
        ObjectType::Token => &["Name", "Description", "AccessorID"],
        ObjectType::Instance => &["Service", "ID"],
        ObjectType::Node => &["Node", "ID"],
        ObjectType::BindingRule => &["BindName", "AuthMethod", "ID"],
        ObjectType::Intention => &["SourceName", "DestinationName"],
        ObjectType::Policy
        | ObjectType::Role
        | ObjectType::AuthMethod
        | ObjectType::Query
        | ObjectType::Session
        | ObjectType::ConfigEntry => &["Name", "ID"],
    }
}

fn row(found: Found, text: String, details: Vec<(String, String)>) -> AnswerRow {
    let (mark, text) = if found.is_mention { (Mark::Quiet, t!("mention in {text}", text)) } else { (Mark::Good, text) };
    let cells = [shown::name(&found.label).into_owned(), found.name.kind.word().to_owned(), text];
    AnswerRow { mark, cells, subject: Subject::Found(found), details }
}

fn verdict(rows: &[AnswerRow]) -> Vec<(Mark, String)> {
    if rows.is_empty() {
        return vec![(Mark::Quiet, t!("nothing found").to_owned())];
    }
    let kind = |row: &AnswerRow| if let Subject::Found(found) = &row.subject { Some(found.name.kind) } else { None };
    let counts = tally(rows.iter().filter_map(kind));
    let mut lines = vec![(Mark::Good, t!("found {count}: {counts}", count = rows.len(), counts))];
    let count = rows.iter().filter(|row| row.mark != Mark::Good).count();
    lines.extend((count > 0).then(|| (Mark::Quiet, t!("mentions, without the text in their names: {count}", count))));
    lines
}

/// The kinds that were not searched, or only in part.
fn omissions(visibilities: &[(Kind, Visibility)]) -> impl Iterator<Item = (Mark, String)> {
    let kinds = |has: fn(&Visibility) -> bool| {
        let kinds: Vec<&str> = visibilities.iter().filter(|(_, it)| has(it)).map(|(kind, _)| kind.plural()).collect();
        (!kinds.is_empty()).then(|| kinds.join(t!(", ")))
    };
    let denied = kinds(|it| matches!(it, Visibility::Unreadable(_)));
    let filtered = kinds(|it| *it == Visibility::Filtered);
    let doubtful = kinds(|it| *it == Visibility::MayBeFiltered);
    let lines = [
        denied.map(|kinds| t!("not searched, since this token may not read them: {kinds}", kinds)),
        filtered.map(|kinds| t!("not all searched, since ACLs hide rows: {kinds}", kinds)),
        doubtful.map(|kinds| t!("maybe not all searched, since ACLs may hide rows: {kinds}", kinds)),
    ];
    lines.into_iter().flatten().map(|text| (Mark::Unknown, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_optional() {
        assert_eq!(parse("/app/ two words"), Some((Some("app/".into()), "two words")));
        assert_eq!(parse("two words"), Some((None, "two words")));
        assert_eq!(parse("/ a/ b"), Some((Some(String::new()), "a/ b")));
        assert_eq!(parse(""), None);
    }
}
