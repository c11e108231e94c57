//! Compares a folder with the same one in another datacenter, another context or a backup.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use console_ui::messages::backup::Entry;
use shared_client::{Client, Settings};
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;
use shared_values::diff;

use super::backup_file;
use super::folder::{self, Folder};
use super::reader::{datacenters, hidden_rows};
use crate::base::inquiry_error::InquiryError;
use crate::base::settings::Contexts;

#[derive(Clone, Copy)]
enum Side<'a> {
    Datacenter(&'a str),
    Context(&'a str, &'a Settings),
    File(&'a str),
}

impl<'a> Side<'a> {
    fn find(typed: &'a str, datacenters: &'a [String], contexts: &'a Contexts) -> Result<Self, InquiryError> {
        let mut known: Vec<Self> = datacenters.iter().map(|name| Self::Datacenter(name)).collect();
        known.extend(contexts.iter().map(|(name, settings)| Self::Context(name, settings)));
        let path = typed.strip_prefix("file:").unwrap_or(typed);
        known.extend(shared_files::pipe::is_file_or_pipe(Path::new(path)).then_some(Self::File(path)));
        let named: Vec<Self> =
            known.iter().copied().filter(|it| it.name() == typed || it.qualified() == typed).collect();
        match named[..] {
            [side] => Ok(side),
            [] => Err(InquiryError::UnknownSide {
                name: typed.to_owned(),
                known: known.into_iter().map(Self::qualified).collect(),
            }),
            _ => Err(InquiryError::AmbiguousSide(named.into_iter().map(Self::qualified).collect())),
        }
    }

    fn name(self) -> &'a str {
        match self {
            Self::Datacenter(name) | Self::Context(name, _) | Self::File(name) => name,
        }
    }

    fn qualified(self) -> String {
        match self {
            Self::Datacenter(name) => format!("dc:{name}"),
            Self::Context(name, _) => format!("context:{name}"),
            Self::File(path) => format!("file:{path}"),
        }
    }

    async fn read(self, client: &Client, prefix: &str) -> Result<Folder, InquiryError> {
        match self {
            Self::Datacenter(name) => folder::read(client, prefix, Some(name)).await,
            Self::Context(_, settings) => folder::read(&Client::new(settings)?, prefix, None).await,
            Self::File(path) => {
                let path = PathBuf::from(path);
                let backup = tokio::task::spawn_blocking(move || backup_file::read(&path)).await;
                let mut entries =
                    backup.map_err(color_eyre::Report::from).flatten().map_err(InquiryError::Backup)?.keys;
                entries.retain(|key, _| key.starts_with(prefix));
                Ok(Folder { entries, visibility: Visibility::Complete })
            }
        }
    }
}

pub(super) async fn ask(client: &Client, argument: &str, contexts: &Contexts) -> Result<Answer, InquiryError> {
    // Split after a slash first, so that a folder with blanks in its name can be given with its final slash.
    let parts = argument.split_once("/ ").or_else(|| argument.split_once(' '));
    let (name, other) = parts.ok_or(InquiryError::Usage(Question::CompareFolder))?;
    let prefix = folder::prefix(name);
    let datacenters = datacenters(client).await?;
    let side = Side::find(other.trim(), &datacenters, contexts)?;
    let other = side.name();
    let (here, there) = tokio::join!(folder::read(client, &prefix, None), side.read(client, &prefix));
    let here = here?;
    let there = there.map_err(|cause| InquiryError::OtherSide { name: other.to_owned(), cause: Box::new(cause) })?;
    let keys: BTreeSet<&String> = here.entries.keys().chain(there.entries.keys()).collect();
    let mut rows = Vec::new();
    for key in &keys {
        rows.extend(row(key, here.entries.get(*key), there.entries.get(*key)));
        // Yield now and then, because the screen is drawn on the same thread.
        tokio::task::consume_budget().await;
    }
    let omission = |(name, folder): (&str, &Folder)| {
        hidden_rows(&folder.visibility).map(|(mark, text)| (mark, format!("{name}: {text}")))
    };
    let omissions: Vec<_> = [(t!("here"), &here), (other, &there)].into_iter().filter_map(omission).collect();
    let all = keys.len();
    let mut summary = Vec::new();
    if all == 0 {
        summary.push((Mark::Quiet, t!("no keys below /{prefix}, here or in {other}", prefix, other)));
    } else if rows.is_empty() {
        let mark = if omissions.is_empty() { Mark::Good } else { Mark::Unknown };
        summary.push((mark, t!("all {all} keys below /{prefix} are the same in {other}", all, prefix, other)));
    } else {
        let count = rows.len();
        let only_here = all - there.entries.len();
        let only_there = all - here.entries.len();
        let changed = count - only_here - only_there;
        summary.push((
            Mark::Warning,
            t!("{count} of {all} keys below /{prefix} differ in {other}", count, all, prefix, other),
        ));
        summary.push((
            Mark::Quiet,
            t!("{changed} changed, {only_here} only here, {only_there} only there", changed, only_here, only_there),
        ));
    }
    summary.extend(omissions);
    Ok(Answer { summary, titles: ["KEY", "HERE", "THERE"].map(str::to_owned), rows })
}

/// The row that describes how a key differs between the two sides, or `None` if it is equal on both.
fn row(key: &str, here: Option<&Entry>, there: Option<&Entry>) -> Option<AnswerRow> {
    let both = here.zip(there);
    if both.is_some_and(|(here, there)| here.has_content_of(there)) {
        return None;
    }
    let values = [here, there].map(|entry| entry.map_or(&[][..], |entry| &entry.value));
    let first_difference = values[0].iter().zip(values[1]).take_while(|(one, other)| one == other).count();
    let cell = |entry: Option<&Entry>| match entry {
        None => t!("(missing)").to_owned(),
        Some(entry) if both.is_some() && values[0] == values[1] => format!("flags {}", entry.flags),
        Some(entry) => {
            folder::placeholder(key, &entry.value).unwrap_or_else(|| line_at(&entry.value, first_difference))
        }
    };
    let can_be_shown = values.iter().all(|value| folder::placeholder(key, value).is_none());
    Some(AnswerRow {
        mark: if both.is_some() { Mark::Warning } else { Mark::Failed },
        cells: [key.to_owned(), cell(here), cell(there)],
        subject: here.map_or(Subject::None, |_| Subject::Key(key.to_owned())),
        details: if can_be_shown { changed_lines(values) } else { Vec::new() },
    })
}

/// The excerpt around a byte of a value. A line break at that place is shown, since it may be the only difference.
fn line_at(value: &[u8], at: usize) -> String {
    let text = String::from_utf8_lossy(value);
    let at = text.floor_char_boundary(at);
    let start = text[..at].rfind('\n').map_or(0, |before| before + 1);
    let line_break = text[at..].chars().next().filter(|next| matches!(next, '\r' | '\n'));
    let mut shown = folder::excerpt(text[start..].lines().next().unwrap_or_default(), at - start);
    shown.extend(line_break);
    shown
}

fn changed_lines(values: [&[u8]; 2]) -> Vec<(String, String)> {
    let [here, there] = values.map(String::from_utf8_lossy);
    let mut lines = Vec::new();
    for hunk in diff::hunks(&here, &there) {
        lines.extend(hunk.removed.into_iter().map(|line| (t!("here"), line)));
        lines.extend(hunk.added.into_iter().map(|line| (t!("there"), line)));
    }
    folder::first_lines(&lines, |(side, line)| ((*side).to_owned(), folder::excerpt(line, 0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_of_both_a_datacenter_and_a_context_needs_its_kind() {
        let datacenters = ["east".to_owned(), "west".to_owned()];
        let contexts = Contexts::from([("west".to_owned(), Settings::default())]);
        let find =
            |typed| Side::find(typed, &datacenters, &contexts).map_or_else(|error| error.to_string(), Side::qualified);
        assert_eq!(find("east"), "dc:east");
        assert_eq!(find("context:west"), "context:west");
        assert_eq!(find("west"), "the name is ambiguous; use one of: dc:west, context:west");
        assert!(find("north").ends_with("dc:east, dc:west, context:west"));
    }
}
