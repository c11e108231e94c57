//! The kinds of objects and the folders of keys that a directory claims, or that flags select.

use std::collections::BTreeSet;

use console_plan::object::{Kind, Name};

use crate::Error;

pub(crate) const KINDS: [Kind; 5] = [Kind::Key, Kind::Policy, Kind::Role, Kind::BindingRule, Kind::PreparedQuery];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub(crate) kinds: BTreeSet<Kind>,
    /// The folders of keys, as prefixes that end with a slash, or the empty prefix for all keys. No folder is within
    /// another.
    pub(crate) folders: Vec<String>,
}

impl Scope {
    /// The scope of `--kind` and `--folder`; `None` without them. A folder implies the kind of keys.
    pub fn of_flags(kinds: &[String], folders: &[String]) -> Result<Option<Self>, Error> {
        if kinds.is_empty() && folders.is_empty() {
            return Ok(None);
        }
        let known = |name: &String| kind_named(name).ok_or_else(|| Error::UnknownKind(name.clone()));
        Ok(Some(Self::new(kinds.iter().map(known).collect::<Result<_, _>>()?, folders)))
    }

    /// Creates a scope. `folders` may be spelled as people type them: `app`, `/app/`, or `/` for all keys.
    pub(crate) fn new(mut kinds: BTreeSet<Kind>, folders: &[String]) -> Self {
        let prefix = |typed: &String| match typed.trim_matches('/') {
            "" => String::new(),
            name => format!("{name}/"),
        };
        if !folders.is_empty() {
            kinds.insert(Kind::Key);
        }
        Self { kinds, folders: outermost(folders.iter().map(prefix)) }
    }

    /// Uses these folders for the keys, unless a flag has already named one.
    pub(crate) fn or_folders(mut self, folders: &[String]) -> Self {
        if self.kinds.contains(&Kind::Key) && self.folders.is_empty() {
            self.folders = if folders.is_empty() { vec![String::new()] } else { folders.to_vec() };
        }
        self
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        let folders = outermost(self.folders.iter().chain(&other.folders).cloned());
        Self { kinds: &self.kinds | &other.kinds, folders }
    }

    pub(crate) fn has(&self, name: &Name) -> bool {
        if name.kind == Kind::Key { self.has_key(&name.text) } else { self.kinds.contains(&name.kind) }
    }

    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.folders.iter().any(|folder| key.starts_with(folder))
    }

    /// Fails if `part` has a kind or a folder that this scope lacks.
    pub(crate) fn require(&self, part: &Self) -> Result<(), Error> {
        if let Some(kind) = part.kinds.difference(&self.kinds).next() {
            return Err(Error::Unclaimed(format!("the kind {}", folder_name(*kind))));
        }
        match part.folders.iter().find(|folder| !self.has_key(folder)) {
            Some(folder) => Err(Error::Unclaimed(format!("the folder {}", typed_folder(folder)))),
            None => Ok(()),
        }
    }
}

/// The name of a kind in flags and in the manifest, and that of its folder.
pub fn folder_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Key => "keys",
        Kind::Policy => "policies",
        Kind::Role => "roles",
        Kind::BindingRule => "binding-rules",
        Kind::PreparedQuery => "queries",
    }
}

pub fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Key => "key",
        Kind::Policy => "policy",
        Kind::Role => "role",
        Kind::BindingRule => "binding rule",
        Kind::PreparedQuery => "query",
    }
}

/// The label of an object in messages, such as `policy web`. A name that could be misread is quoted.
pub fn label(name: &Name) -> String {
    let Name { kind, text } = name;
    let is_plain = !text.is_empty() && text.trim() == text && !text.chars().any(shared_text::format::is_unsafe);
    if is_plain { format!("{} {text}", noun(*kind)) } else { format!("{} {text:?}", noun(*kind)) }
}

pub(crate) fn kind_named(name: &str) -> Option<Kind> {
    KINDS.into_iter().find(|kind| folder_name(*kind) == name)
}

pub(crate) fn kind_names() -> [&'static str; 5] {
    KINDS.map(folder_name)
}

pub(crate) fn is_acl(kind: Kind) -> bool {
    matches!(kind, Kind::Policy | Kind::Role | Kind::BindingRule)
}

pub(crate) fn typed_folder(prefix: &str) -> &str {
    if prefix.is_empty() { "/" } else { prefix }
}

fn outermost(folders: impl Iterator<Item = String>) -> Vec<String> {
    let mut folders: Vec<String> = folders.collect();
    folders.sort();
    folders.dedup_by(|inner, outer| inner.starts_with(outer.as_str()));
    folders
}
