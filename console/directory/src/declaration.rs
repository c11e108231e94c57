//! Reads the objects that a directory, a plain tree or the file of `kv export` wants a cluster to have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use console_plan::Step;
use console_plan::document::secrets::HIDDEN;
use console_plan::object::{Content, Kind, Name};
use serde_json::{Value, json};
use shared_cluster::mark::Mark;

use crate::current::document_of;
use crate::document::{self, Source};
use crate::error::{AtPath, Error, FileError};
use crate::file_name;
use crate::last_export::{self, Hashes};
use crate::layout::{self, GIT_ATTRIBUTES, JSON, RULES};
use crate::manifest::{MANIFEST, Manifest};
use crate::scope::{Scope, folder_name, prefix_of};
use crate::tree::Tree;
use crate::unread::Unread;

#[derive(Debug, Default)]
pub struct Declaration {
    /// The scope that contains the declared objects, and in which `--prune` deletes. For the file of `kv export`, it may
    /// have no folder.
    pub(crate) scope: Scope,
    pub(crate) objects: BTreeMap<Name, Content>,
    /// The declared binding rules. They have no names until they are matched with those of a cluster.
    pub(crate) binding_rules: Vec<Value>,
    /// The queries that had a token when they were exported.
    pub(crate) queries_with_token: BTreeSet<Name>,
    /// The kinds of which the export may have missed objects.
    pub(crate) partial: BTreeSet<Kind>,
    /// The excluded objects that have a file all the same.
    pub(crate) excluded: BTreeSet<Name>,
    pub(crate) notes: Vec<(Mark, String)>,
    /// The directory, or the file of `kv export`.
    root: PathBuf,
    /// The declared files of a directory, each with its key, object or auth method, and its path below the root.
    files: Vec<(Name, String)>,
    hashes: Hashes,
    /// `None` for the file of `kv export`.
    unread: Option<Unread>,
}

impl Declaration {
    /// Reads a directory, or the file of `kv export`. `selection` restricts the result. With `into`, the keys of one
    /// folder are declared for this other one, and a directory needs no manifest.
    pub fn read(path: &Path, mut selection: Scope, into: Option<&str>) -> Result<Self, Error> {
        let is_file = !std::fs::metadata(path).at(path)?.is_dir();
        if (is_file || into.is_some()) && selection.kinds.iter().any(|kind| *kind != Kind::Key) {
            return Err(Error::OnlyKeys);
        }
        let manifest = if is_file { None } else { Manifest::read(path)? };
        let Some(into) = into else {
            if is_file {
                return Self::of_export_file(path, selection);
            }
            let manifest = manifest.ok_or(FileError::NoManifest).at(&path.join(MANIFEST))?;
            return Self::of_directory(path, &manifest, selection);
        };
        selection.kinds.insert(Kind::Key);
        let declaration = match manifest {
            None if is_file => Self::of_export_file(path, selection)?,
            None => Self::of_plain_tree(path, selection)?,
            Some(manifest) => Self::of_directory(path, &manifest, selection)?,
        };
        declaration.moved(prefix_of(into))
    }

    /// Notes that the cluster of `agent` has the content of the files, so that its next export may replace them.
    pub fn record_applied(&self, agent: &str) -> Result<(), Error> {
        if self.hashes.is_empty() {
            return Ok(());
        }
        let Some(mut record) = last_export::read(&self.root)?.filter(|record| record.agent == agent) else {
            return Ok(());
        };
        record.hashes.extend(self.hashes.clone());
        last_export::write(&self.root, &record)
    }

    /// The files with the content that a step writes. A deletion has none.
    pub fn files_of(&self, step: &Step) -> Vec<PathBuf> {
        let Some(content) = &step.after else { return Vec::new() };
        if self.files.is_empty() {
            return vec![self.root.clone()];
        }
        let Name { kind, text } = &step.name;
        let is_owner = |owner: &Name| match kind {
            Kind::ById(_) => false,
            Kind::Key => owner.text == self.scope.name_in_files(&step.name),
            Kind::BindingRule => owner.text == document::text(document_of(content), "AuthMethod"),
            Kind::Policy | Kind::Role | Kind::PreparedQuery => owner.text.to_lowercase() == text.to_lowercase(),
        };
        let files = self.files.iter().filter(|(owner, _)| owner.kind == *kind && is_owner(owner));
        files.map(|(_, path)| self.root.join(path)).collect()
    }

    /// Fails if the files of these objects may be missing only by accident.
    pub(crate) fn refuse_prune(&self, pruned: &[(&Name, &Content)]) -> Result<(), Error> {
        if let Some((name, _)) = pruned.iter().find(|(name, _)| self.partial.contains(&name.kind)) {
            return Err(Error::PartialExport((*name).clone()));
        }
        if self.scope.origin.is_some() && self.objects.is_empty() && !pruned.is_empty() {
            return Err(FileError::EmptyTree.at(&self.root));
        }
        let Some(unread) = self.unread.as_ref().filter(|_| !pruned.is_empty()) else { return Ok(()) };
        let file_of = |name: &Name, content: &Content| match name.kind {
            Kind::Key => layout::logical_path(name.kind, &self.scope.name_in_files(name), ""),
            Kind::Policy => layout::logical_path(name.kind, &name.text, RULES),
            Kind::BindingRule => {
                layout::logical_path(name.kind, document::text(document_of(content), "AuthMethod"), JSON)
            }
            Kind::Role | Kind::PreparedQuery | Kind::ById(_) => layout::logical_path(name.kind, &name.text, JSON),
        };
        unread.refuse_prune(&Vec::from_iter(pruned.iter().map(|(name, content)| (*name, file_of(name, content)))))
    }

    fn of_export_file(path: &Path, selection: Scope) -> Result<Self, Error> {
        let scope = Scope { exclude: selection.exclude, ..Scope::new(BTreeSet::new(), &selection.folders) };
        let keys = console_client::plan::export_file::read(path).map_err(|cause| Error::ExportFile(cause.into()))?;
        let is_selected = |name: &Name| (scope.folders.is_empty() || scope.claims(name)) && !scope.excludes(name);
        let count = keys.len();
        let selected = keys.into_iter().filter(|(name, _)| is_selected(name));
        let objects: BTreeMap<_, _> = selected.filter_map(|(name, content)| Some((name, content?))).collect();
        let others = count - objects.len();
        let note = format!("keys of the file outside of --folder, or excluded: {others}");
        let notes = Vec::from_iter((others > 0).then_some((Mark::Quiet, note)));
        Ok(Self { scope, objects, notes, root: path.to_owned(), ..Self::default() })
    }

    /// Reads a tree without a manifest. One in the keys of an export is read through that export, which knows its
    /// escapes, flags and exclusions.
    fn of_plain_tree(path: &Path, selection: Scope) -> Result<Self, Error> {
        let whole = path.canonicalize().at(path)?;
        for root in whole.ancestors() {
            let Ok(below) = whole.strip_prefix(root.join(folder_name(Kind::Key))) else { continue };
            let Some(manifest) = Manifest::read(root)? else { continue };
            let segments: Vec<_> = below.iter().map(|segment| segment.to_string_lossy()).collect();
            let folder = file_name::decode(&segments.join("/")).ok_or(FileError::InvalidName).at(path)?;
            let inner = selection.clone().within(&Scope::default()).folders;
            let folders = Vec::from_iter(inner.iter().map(|inner| prefix_of(&format!("{folder}/{inner}"))));
            return Self::of_directory(root, &manifest, Scope { folders, ..selection });
        }
        let manifest = Manifest { claim: Scope::new(BTreeSet::new(), &[String::new()]), ..Manifest::default() };
        let tree = Tree::of_plain_keys(path)?;
        let paths =
            tree.files.keys().map(|logical| tree.relative_path(logical)).chain(tree.foreign.iter().map(String::as_str));
        if let Some(part) = paths.map(Path::new).find(|it| it.ends_with(MANIFEST) || it.ends_with(GIT_ATTRIBUTES)) {
            return Err(FileError::ExportInPlainTree.at(&path.join(part)));
        }
        Self::of_tree(path, &tree, &manifest, selection.within(&manifest.claim))
    }

    fn of_directory(root: &Path, manifest: &Manifest, selection: Scope) -> Result<Self, Error> {
        // Without a selection every folder is read, so that a file outside of the claim is found.
        let prefixes = selection.folders.clone();
        let scope = selection.within(&manifest.claim);
        manifest.claim.require(&scope)?;
        Self::of_tree(root, &Tree::read(root, &scope.kinds, &prefixes, &manifest.long_names)?, manifest, scope)
    }

    fn of_tree(root: &Path, tree: &Tree, manifest: &Manifest, scope: Scope) -> Result<Self, Error> {
        let mut declaration =
            Self { scope, partial: manifest.partial.clone(), root: root.to_owned(), ..Self::default() };
        for logical in tree.files.keys() {
            declaration.add(logical, tree, manifest).at(&tree.path(logical))?;
        }
        let lacks_file = |key: &Name| declaration.scope.has(key) && !declaration.objects.contains_key(key);
        if let Some(key) = manifest.flags.keys().map(Name::key).find(lacks_file) {
            return Err(FileError::FlagsWithoutKey(key.text).at(&root.join(MANIFEST)));
        }
        declaration.refuse_twins(tree)?;
        let unread = Unread::new(root, tree, &manifest.claim)?;
        declaration.notes.extend(unread.notes(declaration.files.iter().map(|(_, path)| path.as_str())));
        Ok(Self { unread: Some(unread), ..declaration })
    }

    fn moved(mut self, into: String) -> Result<Self, Error> {
        let from = match self.scope.folders.as_slice() {
            [] => String::new(),
            [folder] => folder.clone(),
            _ => return Err(Error::SeveralFolders),
        };
        let renamed = |(name, content): (Name, Content)| {
            (Name::key(format!("{into}{}", name.text.strip_prefix(&from).unwrap_or(&name.text))), content)
        };
        self.objects = self.objects.into_iter().map(renamed).collect();
        self.scope = self.scope.moved(from, into);
        self.objects.retain(|name, _| !name.text.is_empty() && self.scope.has(name));
        Ok(Self { hashes: Hashes::new(), ..self })
    }

    fn add(&mut self, logical: &str, tree: &Tree, manifest: &Manifest) -> Result<(), FileError> {
        let name = layout::owner(logical)?;
        let bytes = &tree.files[logical];
        if name.kind != Kind::BindingRule && self.scope.excludes(&name) {
            self.excluded.insert(name);
            return Ok(());
        }
        if !manifest.claim.claims_file(&name) {
            return Err(FileError::OutsideOfClaim);
        }
        if !self.scope.claims_file(&name) {
            return Ok(());
        }
        self.files.push((name.clone(), tree.relative_path(logical).to_owned()));
        self.hashes.insert(logical.to_owned(), last_export::hash(bytes));
        let content = match name.kind {
            Kind::ById(_) => return Err(FileError::InvalidName),
            Kind::Key if name.text.is_empty() => return Err(FileError::InvalidName),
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
                    let rule = layout::to_document(&name, rule)?;
                    let name = Name { kind: Kind::BindingRule, text: document::rule_name(&rule, |_| false) };
                    match (self.scope.excludes(&name), self.scope.claims(&name)) {
                        (true, _) => drop(self.excluded.insert(name)),
                        (false, false) => return Err(FileError::OutsideOfClaim),
                        (false, true) => self.binding_rules.push(rule),
                    }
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
