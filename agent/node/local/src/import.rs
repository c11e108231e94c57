//! Reads the files of single registrations, which Consul, `handover` or an early version has written. Blocks on the disk.

use std::path::Path;

use agent_config::check_definition::Check;

use super::file_error::FileError;
use super::files::{self, Files, Sources};
use super::record::Registrations;
use super::salvage;

/// The files whose contents [`import`] has added.
pub(super) struct Imported {
    pub(super) sources: Vec<Sources>,
    pub(super) warnings: Vec<String>,
}

/// Adds the registrations in `services/` and `checks/`. They take precedence over the journal, because they are newer:
/// had they existed when the journal was written, they would have been moved into it.
pub(super) fn import(files: &Files, registrations: &mut Registrations) -> Imported {
    let services = files.services();
    let checks = files.checks();
    registrations.services.extend(services.items.into_iter().map(|service| (service.fields.id.clone(), service)));
    registrations.checks.extend(checks.items.into_iter().map(|check| (check.id.clone(), check)));
    for (path, why) in &checks.sources.damaged {
        if let Some(check) = placeholder(path, why, registrations) {
            registrations.checks.entry(check.id.clone()).or_insert(check);
        }
    }
    let sources = [services.sources, checks.sources].into_iter().filter(|sources| !sources.is_empty()).collect();
    Imported { sources, warnings: [services.warnings, checks.warnings].concat() }
}

fn placeholder(path: &Path, why: &FileError, registrations: &Registrations) -> Option<Check> {
    let name = path.file_name()?.to_str()?;
    let by_name = || registrations.services.keys().find_map(|service| salvage::from_file_name(name, service));
    let check = files::read(path).ok().and_then(|text| salvage::from_file(&text)).or_else(by_name)?;
    let notes = format!("{}: {}", files::damaged_path(path).display(), why.public_text());
    Some(Check { notes, ..check })
}
