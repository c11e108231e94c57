//! Passes the registrations in a data directory between a Consul agent and a Quorate agent, so that only the files of
//! one of them remain. Each function blocks on the disk, and can be repeated after a crash.

use std::ffi::OsStr;
use std::path::Path;
use std::{fs, io};

use agent_runtime::atomic_file;
use md5::{Digest, Md5};
use serde_json::Value;

use super::consul_files::{to_check_file, to_report_file, to_service_file};
use super::files::Files;
use super::journal::{self, Journal, Recovered};

/// Converts the journal and the TTL reports of a stopped agent to Consul's files. Returns warnings about damaged data.
pub fn export(data_dir: &Path) -> io::Result<Vec<String>> {
    let files = Files::new(data_dir);
    let Recovered { registrations, mut warnings } = Journal::new(data_dir).open();
    let reports = files.reports();
    remove_consul_files(data_dir)?;
    for (id, service) in &registrations.services {
        write(&files.services, id, &to_service_file(service))?;
    }
    for (id, check) in &registrations.checks {
        let service = registrations.services.get(&check.service_id).map(|service| &service.fields);
        write(&files.checks, id, &to_check_file(check, service))?;
    }
    for report in &reports.items {
        write(&files.reports, &report.id, &to_report_file(report))?;
    }
    remove_own_files(data_dir)?;
    warnings.extend(reports.warnings);
    Ok(warnings)
}

/// Removes the Consul agent's files that [`crate::Settings::keeps_consul_files`] has kept. Its services and checks stay
/// if there is no journal, which would hold their copies.
pub fn remove_consul_files(data_dir: &Path) -> io::Result<()> {
    let files = Files::new(data_dir);
    if data_dir.join(journal::NAME).exists() {
        remove_all(&files.services, None)?;
        remove_all(&files.checks, None)?;
    }
    remove_all(&files.reports, None)
}

/// Removes Quorate's journal and TTL reports before Consul runs here again. A later Quorate agent would otherwise
/// restore from them what the Consul agent has deregistered in the meantime.
pub fn remove_own_files(data_dir: &Path) -> io::Result<()> {
    remove_all(&Files::new(data_dir).reports, Some("json"))?;
    atomic_file::remove(&data_dir.join(journal::NAME))
}

/// Writes a file named by the MD5 of its ID, where Consul 1.8 looks for it. Later releases, which use SHA-256, rename
/// such files.
fn write(dir: &Path, id: &str, content: &Value) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    atomic_file::replace(&dir.join(format!("{:x}", Md5::digest(id))), content.to_string().as_bytes())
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
