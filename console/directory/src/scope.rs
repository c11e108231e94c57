//! The objects that a directory claims, or that flags select: kinds, folders of keys, and patterns of names.

use std::collections::BTreeSet;

use console_plan::object::{Kind, Name};
use shared_cluster::mark::Mark;
use shared_cluster::wording::first_names;
use wildmatch::WildMatch;

use crate::Error;
use crate::layout::{JSON, RULES};

pub(crate) const KINDS: [Kind; 5] = [Kind::Key, Kind::Policy, Kind::Role, Kind::BindingRule, Kind::PreparedQuery];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scope {
    pub(crate) kinds: BTreeSet<Kind>,
    /// The folders of keys, as prefixes that end with a slash, or the empty prefix for all keys. No folder is within
    /// another.
    pub(crate) folders: Vec<String>,
    /// If a kind has patterns here, only the names that match one of them are in the scope.
    pub(crate) only: Vec<Pattern>,
    pub(crate) exclude: Vec<Pattern>,
    /// The folder for which the patterns were written, if the only one of `folders` has taken its place.
    pub(crate) origin: Option<String>,
}

/// `KIND/NAME`, where `*` in the name stands for any text, and `?` for one character.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Pattern {
    kind: Kind,
    name: WildMatch,
    pub(crate) text: String,
}

#[derive(Debug, thiserror::Error)]
#[error("the pattern {text:?} must begin with one of {} and a slash", kind_names().join(", "), text = .0)]
pub struct InvalidPattern(String);

impl Pattern {
    pub(crate) fn parse_all(texts: &[String]) -> Result<Vec<Self>, InvalidPattern> {
        let parse = |text: &String| {
            let (kind, name) = text.split_once('/')?;
            let kind = kind_named(kind)?;
            let name = match name.trim_end_matches('/') {
                "" => "*",
                name if kind == Kind::Key => name,
                name => name.trim_end_matches(RULES).trim_end_matches(JSON),
            };
            Some(Self { kind, name: WildMatch::new(&folded(kind, name)), text: text.clone() })
        };
        texts.iter().map(|text| parse(text).ok_or_else(|| InvalidPattern(text.clone()))).collect()
    }

    /// As in `.gitignore`, the name of a folder stands for all that is in it. So does that of an auth method for its
    /// binding rules, and that of a rule for all with the same grant.
    fn matches(&self, kind: Kind, name: &str) -> bool {
        let separator = match kind {
            _ if kind != self.kind => return false,
            Kind::Key => Some('/'),
            Kind::BindingRule => Some(' '),
            Kind::Policy | Kind::Role | Kind::PreparedQuery | Kind::ById(_) => None,
        };
        let name = folded(kind, name);
        let ends = name.match_indices(|letter| Some(letter) == separator).map(|(at, _)| at);
        ends.chain([name.len()]).any(|end| self.name.matches(&name[..end]))
    }
}

impl Scope {
    /// The scope of `--kind`, `--folder`, `--only` and `--exclude`. A folder and a pattern of `--only` imply their kind.
    pub fn of_flags(kinds: &[String], folders: &[String], only: &[String], exclude: &[String]) -> Result<Self, Error> {
        let known = |name: &String| kind_named(name).ok_or_else(|| Error::UnknownKind(name.clone()));
        let only = Pattern::parse_all(only)?;
        let kinds = kinds.iter().map(known).chain(only.iter().map(|it| Ok(it.kind))).collect::<Result<_, _>>()?;
        Ok(Self { only, exclude: Pattern::parse_all(exclude)?, ..Self::new(kinds, folders) })
    }

    /// Creates a scope. `folders` may be spelled as people type them: `app`, `/app/`, or `/` for all keys.
    pub(crate) fn new(mut kinds: BTreeSet<Kind>, folders: &[String]) -> Self {
        if !folders.is_empty() {
            kinds.insert(Kind::Key);
        }
        Self { kinds, folders: outermost(folders.iter().map(|typed| prefix_of(typed))), ..Self::default() }
    }

    /// Takes from the claim what the flags have left open, and all its exclusions.
    pub(crate) fn within(mut self, claim: &Self) -> Self {
        if self.kinds.is_empty() {
            self.kinds.clone_from(&claim.kinds);
        }
        if self.kinds.contains(&Kind::Key) && self.folders.is_empty() {
            self.folders = if claim.folders.is_empty() { vec![String::new()] } else { claim.folders.clone() };
        }
        let inherited = Vec::from_iter(claim.only.iter().filter(|it| !self.has_patterns(it.kind)).cloned());
        self.only.extend(inherited);
        Self { exclude: merged(&claim.exclude, &self.exclude), ..self }
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self {
            kinds: &self.kinds | &other.kinds,
            folders: outermost(self.folders.iter().chain(&other.folders).cloned()),
            only: merged(&self.only, &other.only),
            exclude: merged(&self.exclude, &other.exclude),
            origin: None,
        }
    }

    /// The scope of the keys of the folder `from` after they have moved to the folder `into`.
    pub(crate) fn moved(self, from: String, into: String) -> Self {
        Self { kinds: [Kind::Key].into(), folders: vec![into], origin: Some(from), ..self }
    }

    pub(crate) fn has(&self, name: &Name) -> bool {
        self.claims(name) && !self.excludes(name)
    }

    /// Whether the name is in the scope, or would be without the exclusions.
    pub(crate) fn claims(&self, name: &Name) -> bool {
        let is_listed = if name.kind == Kind::Key { self.has_key(&name.text) } else { self.kinds.contains(&name.kind) };
        let is_matched = || self.only.iter().any(|pattern| pattern.matches(name.kind, &self.name_in_files(name)));
        is_listed && (!self.has_patterns(name.kind) || is_matched())
    }

    /// Like [`Self::claims`] for the owner of a file. The file of an auth method may have any binding rules.
    pub(crate) fn claims_file(&self, owner: &Name) -> bool {
        if owner.kind == Kind::BindingRule { self.kinds.contains(&owner.kind) } else { self.claims(owner) }
    }

    pub(crate) fn excludes(&self, name: &Name) -> bool {
        let is_match =
            |it: &Pattern| it.matches(name.kind, &name.text) || it.matches(name.kind, &self.name_in_files(name));
        self.exclude.iter().any(is_match)
    }

    /// The name that an object has in the directory.
    pub(crate) fn name_in_files(&self, name: &Name) -> String {
        let rest = self.folders.first().and_then(|folder| name.text.strip_prefix(folder.as_str()));
        self.origin.as_ref().zip(rest).map_or_else(|| name.text.clone(), |(origin, rest)| format!("{origin}{rest}"))
    }

    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.folders.iter().any(|folder| key.starts_with(folder))
    }

    fn has_patterns(&self, kind: Kind) -> bool {
        self.only.iter().any(|pattern| pattern.kind == kind)
    }

    pub(crate) fn patterns(&self, kind: Kind) -> BTreeSet<&str> {
        self.only.iter().filter(|pattern| pattern.kind == kind).map(|pattern| pattern.text.as_str()).collect()
    }

    /// Fails unless the [union](Self::union) with `part` has exactly the objects of both. The patterns of keys apply to
    /// all folders, and those of any kind would narrow a claim that has none.
    pub(crate) fn require_room_for(&self, part: &Self) -> Result<(), Error> {
        let has_room = |kind: Kind| {
            let has_same_place = kind != Kind::Key || self.folders == part.folders;
            self.patterns(kind) == part.patterns(kind) || (self.has_patterns(kind) && has_same_place)
        };
        let conflict = self.kinds.intersection(&part.kinds).find(|kind| !has_room(**kind));
        conflict.map_or(Ok(()), |kind| Err(Error::ClaimedOtherwise(*kind)))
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

/// Consul: the names of all objects but keys are unique without regard to case.
fn folded(kind: Kind, name: &str) -> String {
    if kind == Kind::Key { name.to_owned() } else { name.to_lowercase() }
}

fn merged(one: &[Pattern], other: &[Pattern]) -> Vec<Pattern> {
    one.iter().chain(other.iter().filter(|pattern| !one.contains(pattern))).cloned().collect()
}

pub(crate) fn prefix_of(typed: &str) -> String {
    match typed.trim_matches('/') {
        "" => String::new(),
        name => format!("{name}/"),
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
        Kind::ById(object) => object.plural(),
    }
}

pub fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Key => "key",
        Kind::Policy => "policy",
        Kind::Role => "role",
        Kind::BindingRule => "binding rule",
        Kind::PreparedQuery => "query",
        Kind::ById(object) => object.word(),
    }
}

/// The label of an object in messages, such as `policy web`. A name that could be misread is quoted.
pub fn label(name: &Name) -> String {
    let Name { kind, text } = name;
    let is_plain = !text.is_empty() && text.trim() == text && !text.chars().any(shared_text::format::is_unsafe);
    if is_plain { format!("{} {text}", noun(*kind)) } else { format!("{} {text:?}", noun(*kind)) }
}

/// A line that names the first of these objects, if there are any.
pub(crate) fn listed<'a>(mark: Mark, what: &str, names: impl Iterator<Item = &'a Name>) -> Option<(Mark, String)> {
    let labels: Vec<String> = names.map(label).collect();
    (!labels.is_empty()).then(|| (mark, format!("{what}: {}", first_names(labels.iter().map(String::as_str), 5))))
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
