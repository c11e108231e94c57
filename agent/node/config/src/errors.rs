//! Errors of the configuration: Consul's text, and below it the key, its value and its source.
//!
//! Each step of `load` adds to them. The agent and the commands print [`Errors`] and exit.

use std::collections::BTreeMap;
use std::fmt;

use shared_hcl::Outline;

use super::lookup;

/// How Consul prints a single problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Printed as `==> TEXT`.
    Bare,
    /// Printed as `==> 1 error occurred:` and `* TEXT`, the form for values that cannot be converted.
    Listed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    /// The invalid key; empty when no single key is to blame.
    pub key: String,
    pub text: String,
    pub form: Form,
    /// A line below Consul's text: the value and its source, or a hint. May be empty.
    pub detail: String,
}

/// The errors of one file that was read but could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BadFile {
    pub name: String,
    /// The JSON or HCL syntax error.
    pub syntax: Option<String>,
    /// Keys with a value of the wrong type, each with Consul's text: `'KEY' expected type …`.
    pub types: Vec<(String, String)>,
    /// Unknown keys, each with the most similar known one.
    pub unknown: Vec<(String, Option<&'static str>)>,
    /// Keys whose number has lost its fraction. These cause a warning, not an error.
    pub truncated: Vec<String>,
    /// The line of each key in `types` and `unknown`.
    lines: BTreeMap<String, usize>,
}

impl BadFile {
    pub(super) fn new(name: &str) -> BadFile {
        BadFile {
            name: name.to_owned(),
            syntax: None,
            types: Vec::new(),
            unknown: Vec::new(),
            truncated: Vec::new(),
            lines: BTreeMap::new(),
        }
    }

    pub(super) fn add_type_errors(&mut self, key: &str, texts: impl IntoIterator<Item = String>) {
        self.types.extend(texts.into_iter().map(|text| (key.to_owned(), text)));
    }

    /// Looks up the line number of each key for which an error was recorded so far.
    pub(super) fn locate(&mut self, outline: &Outline) {
        let keys = self.types.iter().map(|(key, _)| key).chain(self.unknown.iter().map(|(key, _)| key));
        self.lines = keys.map(|key| (key.clone(), outline.line(key))).collect();
    }

    /// `KEY (FILE:LINE)`, indented as a line below Consul's text.
    fn location(&self, key: &str) -> String {
        let line = self.lines.get(key).map_or(String::new(), |line| format!(":{line}"));
        format!("    {key} ({}{line})", self.name)
    }

    pub(super) fn is_good(&self) -> bool {
        self.syntax.is_none() && self.types.is_empty() && self.unknown.is_empty()
    }

    fn messages(&self) -> Vec<String> {
        let mut all = Vec::new();
        if let Some(syntax) = &self.syntax {
            all.push(format!("failed to parse {}: {syntax}", self.name));
        }
        if !self.types.is_empty() {
            // Consul prints type errors sorted by their text.
            let mut types: Vec<_> = self.types.iter().collect();
            types.sort_by(|a, b| a.1.cmp(&b.1));
            let lines: String = types.iter().map(|(_, text)| format!("\n* {text}")).collect();
            let mut locations: Vec<_> = types.iter().map(|(key, _)| self.location(key)).collect();
            locations.dedup();
            let count = types.len();
            let locations = locations.join("\n");
            all.push(format!("failed to parse {}: {count} error(s) decoding:\n{lines}\n{locations}", self.name));
        }
        if !self.unknown.is_empty() {
            let texts: Vec<String> = self.unknown.iter().map(|(key, _)| format!("invalid config key {key}")).collect();
            let mut text = format!("failed to parse {}: {}", self.name, listed(&texts));
            for (key, nearest) in &self.unknown {
                let hint = nearest.map_or(String::new(), |nearest| format!(": did you mean {nearest}?"));
                text += &format!("{}{hint}\n", self.location(key));
            }
            all.push(text);
        }
        all
    }
}

/// Why the agent does not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Errors {
    /// `-h` was given: print this help to standard output and exit with 0.
    Help(String),
    /// An invalid flag and the list of flags: print to standard error and exit with 1.
    Usage(String),
    /// Every error in files and values: print to standard error and exit with 1.
    Refused(Refusal),
}

impl Errors {
    /// Whether the same configuration may be valid later: only addresses are wrong, and interfaces can still come up.
    pub fn is_temporary(&self) -> bool {
        let Self::Refused(refusal) = self else { return false };
        let is_address = |key: &str| lookup::key(key).is_some_and(|key| key.kind.depends_on_interfaces());
        refusal.files.is_empty() && refusal.problems.iter().all(|problem| is_address(&problem.key))
    }

    /// Returns the error messages without the `==>` with which the agent prints them.
    pub fn plain(&self) -> String {
        match self {
            Self::Refused(refusal) => refusal.messages().join("\n"),
            other => other.to_string(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Refusal {
    pub(super) files: Vec<BadFile>,
    pub(super) problems: Vec<Problem>,
    /// A message for each file that was skipped. They are printed with the errors, because a key that is reported as
    /// missing may be in such a file.
    pub(super) skipped: Vec<String>,
}

impl Refusal {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.problems.is_empty()
    }

    /// Adds a text that Consul prints on its own.
    pub(super) fn add(&mut self, text: &str) {
        let key = String::new();
        let text = text.to_owned();
        let detail = String::new();
        self.problems.push(Problem { key, text, form: Form::Bare, detail });
    }

    /// The texts without the arrow `==>`, as `validate` prints them after `Config validation failed: `.
    pub fn messages(&self) -> Vec<String> {
        let mut all: Vec<String> = self.files.iter().flat_map(BadFile::messages).collect();
        let mut text = match self.problems.as_slice() {
            [] => {
                all.extend(self.skipped.iter().cloned());
                return all;
            }
            [one] if one.form == Form::Bare => format!("{}\n", one.text),
            many => listed(&many.iter().map(|p| p.text.clone()).collect::<Vec<_>>()),
        };
        for problem in self.problems.iter().filter(|p| !p.detail.is_empty()) {
            text += &format!("    {}\n", problem.detail);
        }
        for skipped in &self.skipped {
            text += &format!("    {skipped}\n");
        }
        all.push(text.trim_end_matches('\n').to_owned() + if self.problems.len() > 1 { "\n" } else { "" });
        all
    }
}

/// The format of HashiCorp's `multierror`: a count and a list.
fn listed(texts: &[String]) -> String {
    let plural = if texts.len() == 1 { "error" } else { "errors" };
    let lines: String = texts.iter().map(|t| format!("\t* {t}\n")).collect();
    format!("{} {plural} occurred:\n{lines}\n", texts.len())
}

impl fmt::Display for Errors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Errors::Help(text) | Errors::Usage(text) => f.write_str(text),
            Errors::Refused(refusal) => {
                let lines: Vec<String> = refusal.messages().iter().map(|m| format!("==> {m}")).collect();
                f.write_str(&lines.join("\n"))
            }
        }
    }
}

impl std::error::Error for Errors {}
