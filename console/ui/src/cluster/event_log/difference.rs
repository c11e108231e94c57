//! The difference of an updated service, policy or role in words: in short for its row, and as lines.

use std::borrow::Cow;

use shared_api::changes::{Change, FieldChange, Kind};
use shared_i18n::t;
use shared_lists::shown;
use shared_values::diff::hunks;
use shared_values::secret::Hidden;

/// A row names this many changed fields.
const SUMMARY_FIELDS_MAX: usize = 3;
/// A row quotes the texts of a field up to this length together.
const SUMMARY_BYTES_MAX: usize = 80;

/// A line of a diff.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiffLine<'a> {
    pub field: &'a str,
    /// `-` for a removed line, `+` for an added one, and a blank for any other.
    pub sign: char,
    pub text: Cow<'a, str>,
}

/// The changed lines of each field, each group after the unchanged line before it.
pub fn lines(change: &Change) -> Vec<DiffLine<'_>> {
    let Some(difference) = &change.difference else { return Vec::new() };
    let mut lines = Vec::new();
    for field in &difference.fields {
        let line = |sign, text| DiffLine { field: &field.name, sign, text: Cow::Borrowed(text) };
        if is_secret(change, field) {
            lines.push(line(' ', t!("changed; hidden, since it may be a secret")));
            continue;
        }
        let hunks = hunks(&field.before, &field.after);
        if hunks.is_empty() {
            lines.push(line(' ', t!("only the ends of lines differ")));
        }
        for hunk in hunks {
            lines.extend(hunk.context.map(|text| line(' ', text)));
            lines.extend(hunk.removed.into_iter().map(|text| line('-', text)));
            lines.extend(hunk.added.into_iter().map(|text| line('+', text)));
        }
    }
    if difference.omitted > 0 {
        let text = t!("changed fields that are too large to keep: {count}", count = difference.omitted);
        lines.push(DiffLine { field: "", sign: ' ', text: text.into() });
    }
    lines
}

/// The lines of a diff as texts, such as `Tags + canary`.
pub(crate) fn texts(change: &Change) -> Vec<String> {
    lines(change).iter().map(|DiffLine { field, sign, text }| format!("{field} {sign} {text}")).collect()
}

/// The lines of a diff as texts, unless its row has all of it.
pub fn beyond_row(change: &Change) -> Vec<String> {
    let Some(difference) = &change.difference else { return Vec::new() };
    let is_quoted = |FieldChange { before, after, .. }: &FieldChange| {
        !before.contains('\n') && !after.contains('\n') && before.len() + after.len() + 2 <= SUMMARY_BYTES_MAX
    };
    let are_all_named = difference.omitted == 0 && difference.fields.len() <= SUMMARY_FIELDS_MAX;
    if are_all_named && difference.fields.iter().all(is_quoted) { Vec::new() } else { texts(change) }
}

/// The first changed fields, as in `Meta.version 2.4.0 to 2.4.1, Tags +canary`. `None` if none is known.
pub(super) fn summary(change: &Change) -> Option<String> {
    let difference = change.difference.as_ref()?;
    let named = difference.fields.iter().take(SUMMARY_FIELDS_MAX);
    let mut parts: Vec<String> = named.map(|field| field_summary(change, field)).collect();
    let others = difference.fields.len() + difference.omitted - parts.len();
    parts.extend((others > 0).then(|| t!("other fields: {count}", count = others)));
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn field_summary(change: &Change, field: &FieldChange) -> String {
    let name = shown::name(&field.name);
    let hunks = hunks(&field.before, &field.after);
    let removed: Vec<&str> = hunks.iter().flat_map(|hunk| &hunk.removed).map(|line| line.trim()).collect();
    let added: Vec<&str> = hunks.iter().flat_map(|hunk| &hunk.added).map(|line| line.trim()).collect();
    let bytes: usize = removed.iter().chain(&added).map(|line| line.len() + 1).sum();
    match (&removed[..], &added[..]) {
        _ if is_secret(change, field) || hunks.is_empty() => name.into_owned(),
        _ if bytes > SUMMARY_BYTES_MAX => {
            t!("{name} -{removed} +{added} lines", name, removed = removed.len(), added = added.len())
        }
        ([before], [after]) => t!("{name} {before} to {after}", name, before, after),
        _ => {
            let signed =
                removed.iter().map(|line| format!(" -{line}")).chain(added.iter().map(|line| format!(" +{line}")));
            format!("{name}{}", signed.collect::<String>())
        }
    }
}

/// Programs put passwords into the metadata of services. The rules of a policy only name secrets.
fn is_secret(change: &Change, FieldChange { name, before, after }: &FieldChange) -> bool {
    let may_be_secret = |text: &String| Hidden::of(name, text.as_bytes()) != Hidden::Nothing;
    change.object.kind == Kind::Service && (may_be_secret(before) || may_be_secret(after))
}
