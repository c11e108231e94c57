//! Reads the keys below a folder, and makes excerpts of their values that leave secrets out.

use console_ui::messages::backup::{Entries, Entry};
use console_ui::messages::key_query::Selection;
use shared_acl::Resource;
use shared_api::kv::KvPair;
use shared_client::Client;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;
use shared_values::secret::Hidden;

use super::reader::Reader;
use crate::base::inquiry_error::InquiryError;
use crate::history::restore;

/// The most lines of one value that the details of a row show.
const LINES_MAX: usize = 20;
const EXCERPT_BYTES_MAX: usize = 120;
/// The bytes of an excerpt that precede the match or difference. They are few, so that a narrow column still shows that
/// place.
const LEAD_BYTES: usize = 16;

pub(super) struct Folder {
    pub(super) entries: Entries,
    pub(super) visibility: Visibility,
}

/// Turns `/app` and `app/` into `app/`, and `/` into the empty prefix.
pub(super) fn prefix(typed: &str) -> String {
    match typed.trim_matches('/') {
        "" => String::new(),
        name => format!("{name}/"),
    }
}

pub(super) async fn read(client: &Client, prefix: &str, datacenter: Option<&str>) -> Result<Folder, InquiryError> {
    let reader = Reader::new(client).in_datacenter(datacenter);
    let path = restore::path("/v1/kv/", &Selection::prefix(prefix)).map_err(Box::new)?;
    let pairs: Vec<KvPair> = reader.send(client.get(&path).query("recurse", "")).await?;
    let entries = pairs.into_iter().map(Entry::of_key).collect();
    Ok(Folder { entries, visibility: reader.visibility(&[Resource::Key]).await })
}

/// The text that stands for a value that must not be shown, or cannot be.
pub(super) fn placeholder(key: &str, value: &[u8]) -> Option<String> {
    if Hidden::of(key, value) == Hidden::Whole {
        return Some(hidden());
    }
    std::str::from_utf8(value).is_err().then(|| t!("(binary, {count} bytes)", count = value.len()))
}

fn hidden() -> String {
    t!("(hidden: may be a secret)").to_owned()
}

/// The part of a line around the byte `at`. The text is hidden if the line may contain the value of a field such as
/// `password`.
pub(super) fn excerpt(line: &str, at: usize) -> String {
    let start = line.floor_char_boundary(at.saturating_sub(LEAD_BYTES));
    let end = line.floor_char_boundary(start + EXCERPT_BYTES_MAX);
    if Hidden::Lines.includes(line) {
        return hidden();
    }
    let ellipsis = |omitted: &str| if omitted.trim().is_empty() { "" } else { "…" };
    format!("{}{}{}", ellipsis(&line[..start]), line[start..end].trim(), ellipsis(&line[end..]))
}

/// Turns the first [`LINES_MAX`] lines into details, followed by the number of the remaining ones.
pub(super) fn first_lines<T>(lines: &[T], detail: impl Fn(&T) -> (String, String)) -> Vec<(String, String)> {
    let count = lines.len().saturating_sub(LINES_MAX);
    let more = (count > 0).then(|| (String::new(), t!("more lines: {count}", count)));
    lines.iter().take(LINES_MAX).map(detail).chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_cut_between_characters_and_omits_passwords() {
        assert_eq!(excerpt("  url = http://db:5432/a@b", 2), "url = http://db:5432/a@b");
        assert_eq!(excerpt(&"数".repeat(100), 150), format!("…{}…", "数".repeat(40)));
        for line in [r#"{"host": "db", "password": "x"}"#, "API_KEY=x", "postgres://app:x@db/shop"] {
            assert_eq!(excerpt(line, 0), hidden());
        }
    }
}
