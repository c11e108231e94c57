//! Writes the objects of a cluster into a directory, and removes the files of those that are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use console_client::inquiry::token_access;
use console_plan::object::{Content, Kind, Name};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::Visibility;
use shared_cluster::wording::first_names;
use shared_values::secret::Hidden;

use crate::current::Current;
use crate::error::{AtPath, Error, FileError};
use crate::last_export;
use crate::layout::{self, GIT_ATTRIBUTES};
use crate::manifest::{MANIFEST, Manifest};
use crate::scope::{KINDS, Scope, folder_name, is_acl, listed};
use crate::tree::{self, Tree};

/// The git attribute that keeps git from converting the line ends of values. It overrides the attributes of the folders
/// above.
const NO_CONVERSION: &str = "* -text";

#[derive(Debug, Default)]
pub struct Exported {
    /// The number of objects of each exported kind.
    pub counts: BTreeMap<Kind, usize>,
    /// The paths of the written files, below the directory.
    pub written: Vec<String>,
    pub removed: Vec<String>,
    pub notes: Vec<(Mark, String)>,
    /// ACLs have kept objects out of the export.
    pub is_cut: bool,
}

/// A directory before an export.
pub(crate) struct Destination {
    root: PathBuf,
    manifest: Manifest,
    /// The kinds and folders that this export refreshes. The rest of what the directory claims stays as it is.
    scope: Scope,
    tree: Tree,
}

/// Exports the objects of `selection`. Without a kind, it exports what the directory already claims, or everything into a
/// new directory.
pub fn export<'a>(client: &'a Client, root: &'a Path, mut selection: Scope) -> BoxFuture<'a, Result<Exported, Error>> {
    async move {
        let manifest = Manifest::read(root)?;
        if manifest.is_none() && selection.kinds.is_empty() {
            let has_acls = token_access::has_acls(client).await?;
            selection.kinds.extend(KINDS.into_iter().filter(|kind| has_acls || !is_acl(*kind)));
        }
        let destination = Destination::open(root, manifest.unwrap_or_default(), selection)?;
        let current = Current::read(client, &destination.scope).await?;
        let mut is_cut = current.partial.values().any(|visibility| *visibility == Visibility::Filtered);
        if let Some(visibility) = current.partial.get(&Kind::Key) {
            let are_keys_cut = token_access::are_keys_cut(client, visibility, &destination.scope.folders).await;
            is_cut |= are_keys_cut.map_err(|cause| Error::of_read(Kind::Key, cause.into()))?;
        }
        Ok(Exported { is_cut, ..destination.write(&current)? })
    }
    .boxed()
}

impl Destination {
    pub(crate) fn open(root: &Path, manifest: Manifest, scope: Scope) -> Result<Self, Error> {
        let scope = scope.within(&manifest.claim);
        let claim = &manifest.claim;
        claim.require_room_for(&scope)?;
        let tree = Tree::read(root, &claim.union(&scope).kinds, &[], &manifest.long_names)?;
        for logical in tree.files.keys() {
            let is_of_claimed_kind = claim.kinds.iter().any(|kind| logical.starts_with(folder_name(*kind)));
            let refusal = match layout::owner(logical) {
                Ok(name) if claim.claims_file(&name) || (is_of_claimed_kind && scope.excludes(&name)) => continue,
                Err(_) if is_of_claimed_kind => continue,
                Ok(name) if is_of_claimed_kind && !scope.claims_file(&name) => FileError::OutsideOfClaim,
                _ => FileError::InTheWay,
            };
            return Err(refusal.at(&tree.path(logical)));
        }
        Ok(Self { root: root.to_owned(), manifest, scope, tree })
    }

    /// The names of the objects that have files in the scope.
    fn names(&self) -> impl Iterator<Item = Name> {
        self.tree.files.keys().filter_map(|logical| layout::owner(logical).ok()).filter(|name| self.scope.has(name))
    }

    /// Writes the files of the objects. Only a complete list proves that an object is gone, so no file is removed for a
    /// kind whose list may be incomplete.
    pub(crate) fn write(&self, current: &Current) -> Result<Exported, Error> {
        let claim = self.manifest.claim.union(&self.scope);
        let is_refreshed = |name: &Name| self.scope.claims_file(name) && !current.may_hide(name);
        let is_of_refreshed = |logical: &str| layout::owner(logical).is_ok_and(|name| is_refreshed(&name));
        let mut files = self.tree.files.clone();
        files.retain(|logical, _| !is_of_refreshed(logical));
        // A file has all binding rules of its auth method, so it gets those of the whole claim.
        files.extend(layout::files(current, &claim).into_iter().filter(|(logical, _)| is_of_refreshed(logical)));

        let record = last_export::read(&self.root)?;
        let edits = last_export::edits(&self.root, &self.tree, &files, record.as_ref());
        let mut record = record.unwrap_or_default();
        record.agent.clone_from(&current.agent);
        record.hashes.retain(|logical, _| !is_of_refreshed(logical) || edits.contains(logical));
        let exported = files.iter().filter(|(logical, _)| is_of_refreshed(logical) && !edits.contains(logical));
        record.hashes.extend(exported.map(|(logical, bytes)| (logical.clone(), last_export::hash(bytes))));
        files.extend(edits.iter().map(|logical| ((*logical).clone(), self.tree.files[*logical].clone())));
        let edited: BTreeSet<Name> = edits.iter().filter_map(|logical| layout::owner(logical).ok()).collect();
        let is_replaced = |name: &Name| is_refreshed(name) && !edited.contains(name);
        let update = self.tree.update_to(&files, &claim)?;
        let attributes = self.new_attributes()?;

        let mut flags = self.manifest.flags.clone();
        flags.retain(|key, _| !is_replaced(&Name::key(key)));
        let mut counts: BTreeMap<Kind, usize> = self.scope.kinds.iter().map(|kind| (*kind, 0)).collect();
        for (name, stored) in current.managed(&self.scope) {
            *counts.entry(name.kind).or_default() += 1;
            if let Content::Value { flags: bits @ 1.., .. } = stored.content
                && is_replaced(name)
            {
                flags.insert(name.text.clone(), bits);
            }
        }
        let partial = self.partial_kinds(current, &claim);
        let manifest = Manifest { claim, partial, flags, long_names: update.long_names.clone() };

        // Mark the export as unfinished first. An interrupted export must not pass for a complete one, or `--prune`
        // would delete the rest.
        let mut unfinished = manifest.clone();
        unfinished.partial.extend(&self.scope.kinds);
        unfinished.long_names.extend(self.manifest.long_names.iter().cloned());
        unfinished.write(&self.root)?;
        self.tree.apply(&update)?;
        if let Some(attributes) = attributes {
            tree::write_plain(&self.root.join(GIT_ATTRIBUTES), &attributes)?;
        }
        last_export::write(&self.root, &record)?;
        manifest.write(&self.root)?;

        let written = update.written.into_iter().map(|(path, _)| path).collect();
        Ok(Exported { counts, written, removed: update.removed, notes: self.notes(current, &edits), is_cut: false })
    }

    /// The new content of [`GIT_ATTRIBUTES`], or `None` if it needs no change. Existing lines are kept.
    fn new_attributes(&self) -> Result<Option<Vec<u8>>, Error> {
        if !self.scope.kinds.contains(&Kind::Key) {
            return Ok(None);
        }
        let path = self.root.join(GIT_ATTRIBUTES);
        let mut bytes = tree::read_plain(&path).at(&path)?.unwrap_or_default();
        if String::from_utf8_lossy(&bytes).lines().any(|line| line == NO_CONVERSION) {
            return Ok(None);
        }
        if !bytes.is_empty() && !bytes.ends_with(b"\n") {
            bytes.push(b'\n');
        }
        bytes.extend(format!("{NO_CONVERSION}\n").bytes());
        Ok(Some(bytes))
    }

    fn partial_kinds(&self, current: &Current, claim: &Scope) -> BTreeSet<Kind> {
        let is_refreshed = |kind: &Kind| {
            self.scope.kinds.contains(kind)
                && (*kind != Kind::Key || self.scope.folders == claim.folders)
                && self.scope.patterns(*kind) == claim.patterns(*kind)
        };
        let still_partial = self.manifest.partial.iter().filter(|kind| !is_refreshed(kind));
        still_partial.chain(current.partial.keys()).copied().collect()
    }

    fn notes(&self, current: &Current, edits: &BTreeSet<&String>) -> Vec<(Mark, String)> {
        let mut notes = Vec::new();
        for hidden in current.hidden_kinds() {
            notes.push((
                Mark::Warning,
                format!("{hidden}; {MANIFEST} marks the export as partial, which stops --prune"),
            ));
        }
        let hidden = Vec::from_iter(self.names().filter(|name| current.may_hide(name)));
        notes.extend(listed(Mark::Warning, "hidden or deleted, so their files stay as they are", hidden.iter()));
        let locked = current.state.keys().filter(|name| self.scope.has(name) && current.is_locked(name));
        notes.extend(listed(Mark::Quiet, "held by a session, and left out", locked));
        let edits = first_names(edits.iter().map(|logical| self.tree.relative_path(logical)), 5);
        if !edits.is_empty() {
            let text = format!(
                "kept, as edits that are not applied: {edits}; to take the cluster's version, remove the file and export"
            );
            notes.push((Mark::Warning, text));
        }
        let partly_known =
            current.managed(&self.scope).map(|(name, _)| name).filter(|name| current.has_unknown_fields(name));
        let what = "have fields that this console does not know, so an object made from their files would lack them";
        notes.extend(listed(Mark::Warning, what, partly_known));
        let secrets = current.managed(&self.scope).filter(|(name, stored)| match &stored.content {
            Content::Value { bytes, .. } => !bytes.is_empty() && Hidden::of(&name.text, bytes) != Hidden::Nothing,
            Content::Document(_) | Content::Recorded => false,
        });
        let secrets: Vec<&str> = secrets.map(|(name, _)| name.text.as_str()).collect();
        if let Some(first) = secrets.first() {
            let names = first_names(secrets.iter().copied(), 3);
            let pattern = layout::logical_path(Kind::Key, first, "").replace('\'', "?");
            let text = format!(
                "check these values for secrets before you commit: {names}; export with --exclude '{pattern}' leaves one out"
            );
            notes.push((Mark::Warning, text));
        }
        notes
    }
}
