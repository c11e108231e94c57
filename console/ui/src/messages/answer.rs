//! The form that the answers to all questions share: a summary and a list.

use console_plan::object::Name;
use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;

/// The answer to a question. It can contain parts of values, so it must not be recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The first line is the verdict. It has [`Mark::Good`] if something was found, or if nothing differs or
    /// was refused.
    pub summary: Vec<(Mark, String)>,
    pub titles: [String; 3],
    pub rows: Vec<AnswerRow>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerRow {
    pub mark: Mark,
    pub cells: [String; 3],
    pub subject: Subject,
    /// Labels and texts. A text without a label continues the one before it.
    pub details: Vec<(String, String)>,
}

/// The object that a row links to.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Subject {
    #[default]
    None,
    /// A token, by its accessor.
    Token(String),
    Key(String),
    Node(String),
    Instance {
        service: String,
        node: String,
        id: String,
    },
    Found(Found),
}

/// An object in the version that a search has found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Found {
    pub name: Name,
    /// The `ModifyIndex`.
    pub index: u64,
    pub label: String,
    /// The service of an instance; empty for other objects.
    pub service: String,
    /// Whether the text is only in the object's content, and not in its name.
    pub is_mention: bool,
}
