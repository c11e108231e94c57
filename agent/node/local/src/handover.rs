//! Passes the registrations in a data directory between a Consul agent and a Quorate agent, so that only the files of
//! one of them remain. Each function blocks on the disk, and can be repeated after a crash.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_runtime::atomic_file::{self, Options};
use md5::{Digest, Md5};
use serde_json::Value;
use shared_files::Access;

use super::consul_files::{to_check_file, to_report_file, to_service_file};
use super::files::Files;
use super::journal::{self, Journal, Recovered};
use super::record::Registrations;

/// The most files that are written at a time. A file system serves concurrent syncs with one commit.
const WRITERS_MAX: usize = 16;

/// Converts the journal and the TTL reports of the stopped agent `node` to Consul's files. Returns warnings about damaged
/// data.
pub fn export(data_dir: &Path, node: &str) -> io::Result<Vec<String>> {
    let files = Files::new(data_dir);
    let Recovered { registrations: Registrations { services, checks }, mut warnings } = Journal::new(data_dir).open();
    // Files that exist already are newer than the journal, as after a start that has failed before it read them.
    let newer_services: BTreeSet<_> = files.services().items.into_iter().map(|service| service.fields.id).collect();
    let newer_checks: BTreeSet<_> = files.checks().items.into_iter().map(|check| check.id).collect();
    let reports = files.reports();
    // The checks come first, so that Consul finds no service without its checks after a failure.
    let check_files = checks.iter().filter(|(id, _)| !newer_checks.contains(*id)).map(|(id, check)| {
        let service = services.get(&check.service_id).map(|service| &service.fields);
        (id, to_check_file(check, node, service))
    });
    write_all(&files.checks, check_files)?;
    let service_files = services.iter().filter(|(id, _)| !newer_services.contains(*id));
    write_all(&files.services, service_files.map(|(id, service)| (id, to_service_file(service))))?;
    write_all(&files.reports, reports.items.iter().map(|report| (&report.id, to_report_file(report))))?;
    remove_own_files(data_dir)?;
    warnings.extend(reports.warnings);
    Ok(warnings)
}

/// Removes the Consul agent's files that [`crate::Settings::keeps_consul_files`] has kept. Its services and checks stay
/// if there is no journal, which would hold their copies.
pub fn remove_consul_files(data_dir: &Path) -> io::Result<()> {
    let files = Files::new(data_dir);
    if data_dir.join(journal::NAME).exists() {
        files.services().sources.retire()?;
        files.checks().sources.retire()?;
    }
    remove_all(&files.reports, None)
}

/// Removes Quorate's journal and TTL reports before Consul runs here again. A later Quorate agent would otherwise
/// restore from them what the Consul agent has deregistered in the meantime.
pub fn remove_own_files(data_dir: &Path) -> io::Result<()> {
    remove_all(&Files::new(data_dir).reports, Some("json"))?;
    atomic_file::remove(&data_dir.join(journal::NAME))
}

/// Writes files named by the MD5 of their IDs, where Consul 1.8 looks for them. Later releases, which use SHA-256, rename
/// such files.
fn write_all<'a>(dir: &Path, contents: impl Iterator<Item = (&'a String, Value)>) -> io::Result<()> {
    let named = contents.map(|(id, content)| (dir.join(hex::encode(Md5::digest(id))), content.to_string()));
    let files: Vec<(PathBuf, String)> = named.collect();
    if files.is_empty() {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    atomic_file::sync_parent(dir)?;
    std::thread::scope(|scope| {
        let start = |part| std::thread::Builder::new().spawn_scoped(scope, move || write_each(part));
        let writers: Vec<_> = files.chunks(files.len().div_ceil(WRITERS_MAX)).map(start).collect::<io::Result<_>>()?;
        writers
            .into_iter()
            .try_for_each(|writer| writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    shared_files::sync_directory(dir)
}

/// Syncs the files, but leaves their directory to the caller.
fn write_each(files: &[(PathBuf, String)]) -> io::Result<()> {
    let options = Options { access: Access::Owner, is_synced: false };
    for (path, text) in files {
        atomic_file::replace_with(path, options, |file| {
            file.write_all(text.as_bytes()).and_then(|()| file.sync_all())
        })?;
    }
    Ok(())
}

fn remove_all(dir: &Path, extension: Option<&str>) -> io::Result<()> {
    if !dir.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        // Remove only files whose name is a hash, which is how both Consul and Quorate name them.
        let stem = path.file_stem().unwrap_or_default().as_encoded_bytes();
        let is_hash = stem.len() >= 32 && stem.iter().all(u8::is_ascii_hexdigit);
        if is_hash && path.is_file() && path.extension() == extension.map(OsStr::new) {
            fs::remove_file(path)?;
        }
    }
    shared_files::sync_directory(dir)
}
