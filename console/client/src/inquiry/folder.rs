//! Reads the keys below a folder, and makes excerpts of their values that leave secrets out.

use console_ui::subjects::keys::backup::contents::{Entries, Entry};
use console_ui::subjects::keys::restore::query::Selection;
use shared_acl::Resource;
use shared_api::kv::KvPair;
use shared_client::Client;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;
use shared_values::secret::suggests_secret;

use super::InquiryError;
use super::reader::Reader;
use crate::restore;

/// Lines of one value in the details of a row.
const LINES_MAX: usize = 20;
const EXCERPT_BYTES_MAX: usize = 120;
/// The part of an excerpt before the place of interest. A narrow column still shows the place.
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
    if suggests_secret(key) {
        return Some(hidden());
    }
    let Ok(text) = std::str::from_utf8(value) else { return Some(t!("(binary, {count} bytes)", count = value.len())) };
    // A secret may follow the line that names it, as in PEM or a block of YAML.
    text.lines().any(|line| suggests_secret(line) && !is_whole_secret_field(line)).then(hidden)
}

/// Whether a line has both the name of a secret and all of its value, as in `password = "x"`.
fn is_whole_secret_field(line: &str) -> bool {
    let Some((name, value)) = line.split_once([':', '=']) else { return false };
    let value = value.trim().trim_end_matches(',');
    let is_quoted = value.starts_with('"') && value.ends_with('"') && value.matches('"').count() == 2;
    let is_plain = value.starts_with(char::is_alphanumeric) && value.ends_with(char::is_alphanumeric);
    suggests_secret(name) && (is_quoted || is_plain)
}

fn hidden() -> String {
    t!("(hidden: may be a secret)").to_owned()
}

/// The part of a line around the byte `at`. It is hidden if it may have the value of a field such as `password`.
pub(super) fn excerpt(line: &str, at: usize) -> String {
    let start = line.floor_char_boundary(at.saturating_sub(LEAD_BYTES));
    let end = line.floor_char_boundary(start + EXCERPT_BYTES_MAX);
    if suggests_secret(line) || has_password_in_url(line) {
        return hidden();
    }
    let ellipsis = |omitted: &str| if omitted.trim().is_empty() { "" } else { "…" };
    format!("{}{}{}", ellipsis(&line[..start]), line[start..end].trim(), ellipsis(&line[end..]))
}

fn has_password_in_url(line: &str) -> bool {
    let authorities = line.split("://").skip(1).filter_map(|rest| rest.split(['/', ' ', '"']).next());
    authorities.filter_map(|authority| authority.rsplit_once('@')).any(|(user, _)| user.contains(':'))
}

/// The first lines as details, and the number of the others.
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

    #[test]
    fn a_value_is_hidden_whole_if_the_end_of_its_secret_is_unclear() {
        for value in [
            "<password>x</password>",
            "password x",
            "password: |\n  x",
            "\"secrets\": {\n\"db\": \"x\"}",
            "- name: DB_PASSWORD\n  value: x",
            "-----BEGIN PRIVATE KEY-----\nx",
        ] {
            assert_eq!(placeholder("app/settings", value.as_bytes()), Some(hidden()), "{value}");
        }
        assert_eq!(placeholder("app/settings", b"host = db\npassword = \"x\""), None);
    }
}
