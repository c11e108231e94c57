//! A text that goes through the operator's editor, while somebody else may change its original.

use shared_i18n::t;

/// The lines around the two texts of a conflict, as in Git.
const MINE: &str = "<<<<<<< your text";
const MIDDLE: &str = "=======";
const THEIRS: &str = ">>>>>>> text of the ";

pub(crate) struct Document {
    /// The name of the file, by which editors recognise the syntax.
    pub(crate) name: String,
    pub(crate) text: String,
    /// Whether the text differs from its original, so that closing the dialog would lose it.
    pub(crate) is_edited: bool,
}

/// Puts both texts between conflict markers, for the operator to merge. `owner` is the type of the object, such as
/// `key`.
pub(crate) fn conflict(mine: &str, theirs: &str, owner: &str) -> String {
    let ended = |text: &str| if text.is_empty() { String::new() } else { format!("{}\n", text.trim_end_matches('\n')) };
    format!("{MINE}\n{}{MIDDLE}\n{}{THEIRS}{owner} now\n", ended(mine), ended(theirs))
}

/// The objection to a text whose conflict is not resolved.
pub(crate) fn unresolved(text: &str) -> Option<String> {
    let has_marker = text.lines().any(|line| line == MINE || line.starts_with(THEIRS));
    has_marker.then(|| t!("the text still has conflict markers: edit it again, and keep one version").to_owned())
}
