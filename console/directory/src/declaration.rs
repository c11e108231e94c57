//! Reads the objects that a directory, or the file of `kv export`, wants a cluster to have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use console_plan::Step;
use console_plan::document::secrets::HIDDEN;
use console_plan::object::{Content, Kind, Name};
use serde_json::{Value, json};
use shared_cluster::wording::first_names;

use crate::current::document_of;
use crate::document::{self, Source};
use crate::error::{AtPath, Error, FileError};
use crate::file_name;
use crate::layout::{self, GIT_ATTRIBUTES, JSON, RULES};
use crate::manifest::{MANIFEST, Manifest};
use crate::scope::{KINDS, Scope, folder_name};
use crate::tree::Tree;

#[derive(Debug, Default)]
pub struct Declaration {
    /// The kinds and folders that contain the declared objects, and in which `--prune` deletes. For the file of
    /// `kv export`, it may have no folder.
    pub(crate) scope: Scope,
    pub(crate) objects: BTreeMap<Name, Content>,
    /// The declared binding rules. They have no names until they are matched with those of a cluster.
    pub(crate) binding_rules: Vec<Value>,
    /// The queries that had a token when they were exported.
    pub(crate) queries_with_token: BTreeSet<Name>,
    /// The kinds of which the export may have missed objects.
    pub(crate) partial: BTreeSet<Kind>,
    /// Lines about files that were not read.
    pub(crate) notes: Vec<String>,
    /// The directory, or the file of `kv export`.
    root: PathBuf,
    /// The files of a directory, each with its key, object or auth method.
    files: Vec<(Name, PathBuf)>,
    /// The paths below the root of the files and folders that were skipped because of their names.
    foreign: BTreeSet<String>,
}

impl Declaration {
    /// Reads a directory, or the file of `kv export`. `selection` restricts the result to some kinds and folders.
    pub fn read(path: &Path, selection: Option<Scope>) -> Result<Self, Error> {
        if std::fs::metadata(path).at(path)?.is_dir() {
            Self::of_directory(path, selection)
        } else {
            Self::of_export_file(path, selection)
        }
    }

    /// The files with the content that a step writes. A deletion has none.
    pub fn files_of(&self, step: &Step) -> Vec<&Path> {
        let Some(content) = &step.after else { return Vec::new() };
        if self.files.is_empty() {
            return vec![self.root.as_path()];
        }
        let Name { kind, text } = &step.name;
        let is_owner = |owner: &Name| match kind {
            Kind::Key => owner.text == *text,
            Kind::BindingRule => owner.text == document::text(document_of(content), "AuthMethod"),
            Kind::Policy | Kind::Role | Kind::PreparedQuery => owner.text.to_lowercase() == text.to_lowercase(),
        };
        let files = self.files.iter().filter(|(owner, _)| owner.kind == *kind && is_owner(owner));
        files.map(|(_, path)| path.as_path()).collect()
    }

    /// Fails if a skipped file seems to be meant for this object, but its name lacks the escapes. Pruning the object
    /// would then surprise the user.
    pub(crate) fn refuse_unread_file(&self, name: &Name) -> Result<(), Error> {
        for path in &self.foreign {
            let logical = file_name::decode(path).unwrap_or_else(|| path.clone());
            let Ok(owner) = layout::owner(&logical) else { continue };
            let is_below = owner.kind == name.kind && name.text.starts_with(&format!("{}/", owner.text));
            if owner == *name || is_below {
                let escaped = file_name::encode_all([logical.as_str()].into_iter()).into_values().collect();
                return Err(FileError::UnreadButPruned { name: name.clone(), escaped }.at(&self.root.join(path)));
            }
        }
        Ok(())
    }

    fn of_export_file(path: &Path, selection: Option<Scope>) -> Result<Self, Error> {
        let scope = selection.unwrap_or_default();
        if scope.kinds.iter().any(|kind| *kind != Kind::Key) {
            return Err(Error::OnlyKeys);
        }
        let keys = console_client::plan::export_file::read(path).map_err(|cause| Error::ExportFile(cause.into()))?;
        let (selected, others): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|(name, _)| scope.folders.is_empty() || scope.has(name));
        let objects = selected.into_iter().filter_map(|(name, content)| Some((name, content?))).collect();
        let note = (!others.is_empty()).then(|| format!("keys of the file outside of --folder: {}", others.len()));
        let scope = Scope::new(BTreeSet::new(), &scope.folders);
        Ok(Self { scope, objects, notes: note.into_iter().collect(), root: path.to_owned(), ..Self::default() })
    }

    fn of_directory(root: &Path, selection: Option<Scope>) -> Result<Self, Error> {
        let manifest = Manifest::read(root)?.ok_or(FileError::NoManifest).at(&root.join(MANIFEST))?;
        let Manifest { claim, partial, flags, long_names } = &manifest;
        let scope = selection.map_or_else(|| claim.clone(), |selection| selection.or_folders(&claim.folders));
        claim.require(&scope)?;
        let tree = Tree::read(root, &scope.kinds, long_names)?;
        let foreign = tree.foreign.iter().filter(|path| *path != GIT_ATTRIBUTES).cloned().collect();
        let notes = unread(root, claim, &foreign);
        let mut declaration =
            Self { scope, partial: partial.clone(), notes, root: root.to_owned(), foreign, ..Self::default() };
        for logical in tree.files.keys() {
            declaration.add(logical, &tree, &manifest).at(&tree.path(logical))?;
        }
        let lacks_file = |key: &&String| !declaration.objects.contains_key(&Name::key(*key));
        if let Some(key) = flags.keys().filter(|key| declaration.scope.has_key(key)).find(lacks_file) {
            return Err(FileError::FlagsWithoutKey(key.clone()).at(&root.join(MANIFEST)));
        }
        declaration.refuse_twins(&tree)?;
        Ok(declaration)
    }

    fn add(&mut self, logical: &str, tree: &Tree, manifest: &Manifest) -> Result<(), FileError> {
        let name = layout::owner(logical)?;
        let bytes = &tree.files[logical];
        self.files.push((name.clone(), tree.path(logical)));
        let content = match name.kind {
            Kind::Key if name.text.is_empty() => return Err(FileError::InvalidName),
            Kind::Key if !manifest.claim.has(&name) => return Err(FileError::OutsideOfClaim),
            Kind::Key if !self.scope.has(&name) => return Ok(()),
            Kind::Key => {
                Content::Value { bytes: bytes.clone(), flags: manifest.flags.get(&name.text).copied().unwrap_or(0) }
            }
            Kind::Policy if logical.ends_with(RULES) => {
                let policy = json!({ "Rules": layout::parse_text(bytes)? });
                Content::Document(layout::to_document(&name, &policy)?)
            }
            Kind::Policy => Content::Document(self.with_rules(&name, &layout::parse_json(bytes)?)?),
            Kind::Role => Content::Document(layout::to_document(&name, &layout::parse_json(bytes)?)?),
            Kind::PreparedQuery => Content::Document(self.without_token(&name, layout::parse_json(bytes)?)?),
            Kind::BindingRule => {
                for rule in layout::parse_json(bytes)?.as_array().ok_or(FileError::NotAList)? {
                    self.binding_rules.push(layout::to_document(&name, rule)?);
                }
                return Ok(());
            }
        };
        self.objects.insert(name, content);
        Ok(())
    }

    /// Combines a policy's `.json` file with the rules of its `.hcl` file. The rules are known already, because files
    /// are read in the order of their names.
    fn with_rules(&self, name: &Name, details: &Value) -> Result<Value, FileError> {
        let Some(Content::Document(known)) = self.objects.get(name) else {
            return Err(FileError::NoRules(layout::logical_path(Kind::Policy, &name.text, RULES)));
        };
        let mut policy = layout::to_document(name, details)?;
        if policy.get("Rules").is_some() {
            return Err(FileError::RulesInJson);
        }
        policy["Rules"] = known["Rules"].clone();
        Ok(document::normalize(Kind::Policy, &policy, Source::File)?)
    }

    fn without_token(&mut self, name: &Name, mut query: Value) -> Result<Value, FileError> {
        let fields = query.as_object_mut().into_iter().flatten();
        for (_, token) in fields.filter(|(field, _)| field.eq_ignore_ascii_case("Token")) {
            match token.take().as_str() {
                None | Some("") => {}
                Some(HIDDEN) => drop(self.queries_with_token.insert(name.clone())),
                Some(_) => return Err(FileError::QueryToken),
            }
        }
        layout::to_document(name, &query)
    }

    /// Fails if two files name the same object. Consul: the names of policies, roles and queries are unique without
    /// regard to case.
    fn refuse_twins(&self, tree: &Tree) -> Result<(), Error> {
        let mut known = BTreeMap::new();
        for Name { kind, text } in self.objects.keys().filter(|name| name.kind != Kind::Key) {
            let path = tree.path(&layout::logical_path(*kind, text, if *kind == Kind::Policy { RULES } else { JSON }));
            if let Some(other) = known.insert((*kind, text.to_lowercase()), path.clone()) {
                return Err(FileError::Duplicate(other).at(&path));
            }
        }
        Ok(())
    }
}

/// Notes about the skipped files that a user may mistake for declared objects.
fn unread(root: &Path, claim: &Scope, foreign: &BTreeSet<String>) -> Vec<String> {
    let unclaimed = KINDS.into_iter().filter(|kind| !claim.kinds.contains(kind)).map(folder_name);
    let unclaimed = unclaimed.filter(|folder| root.join(folder).is_dir());
    let mut notes: Vec<String> =
        unclaimed.map(|folder| format!("not read, since {MANIFEST} does not claim the kind: {folder}/")).collect();
    if !foreign.is_empty() {
        let names = first_names(foreign.iter().map(String::as_str), 5);
        notes.push(format!("not read, as hidden files, backups or READMEs: {names}"));
    }
    notes
}
