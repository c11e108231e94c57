//! Small JSON files in the data directory.
//!
//! `checks/state/` has the last report of each TTL check. `services/` and `checks/` have one file for each
//! registration, as HashiCorp's agent and early versions of this one wrote them: they are read once, and `restore`
//! moves their contents to the journal. Blocks on the disk.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use agent_config::check_definition::Check;
use agent_runtime::atomic_file::{self, replace_with};
use parking_lot::{Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_files::Access;

use super::check_report::CheckReport;
use super::consul_files;
use super::file_error::FileError;
use super::record::{LINE_BYTES_MAX, StoredService};

/// The format that this version writes, and the newest it reads.
const FORMAT: u32 = 1;

/// The size limit of a file, in which `handover` may have to write any line of the journal.
const FILE_BYTES_MAX: u64 = 2 * LINE_BYTES_MAX as u64;

#[derive(Debug)]
pub(super) struct Files {
    pub(super) services: PathBuf,
    pub(super) checks: PathBuf,
    pub(super) reports: PathBuf,
    pub(super) keeps_consul_files: bool,
    /// Held while the file of a TTL report is written or removed.
    reports_lock: Mutex<()>,
}

/// The contents of one file.
#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    kept: T,
}

/// The contents of one directory.
#[derive(Debug)]
pub(super) struct Loaded<T> {
    pub(super) items: Vec<T>,
    /// A warning for each file that could not be read.
    pub(super) warnings: Vec<String>,
    pub(super) sources: Sources,
}

/// The files that were found in a directory.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The files of the items, in their order.
    read: Vec<PathBuf>,
    pub(super) damaged: Vec<(PathBuf, FileError)>,
}

impl Sources {
    pub(super) fn is_empty(&self) -> bool {
        self.read.is_empty() && self.damaged.is_empty()
    }

    /// Removes the files, once their contents are stored elsewhere, and keeps the damaged ones for the operator under
    /// names that are not read. Tries all files, and returns the first error.
    pub(super) fn retire(&self) -> io::Result<()> {
        let named = |path: &Path, problem: io::Error| {
            io::Error::new(problem.kind(), format!("failed to remove {}: {problem}", path.display()))
        };
        let removed = self.read.iter().map(|path| (path, fs::remove_file(path)));
        let renamed = self.damaged.iter().map(|(path, _)| (path, fs::rename(path, damaged_path(path))));
        let outcomes: Vec<_> = removed.chain(renamed).collect();
        // A file that returned after a power failure would undo later changes.
        outcomes.first().map_or(Ok(()), |(path, _)| atomic_file::sync_parent(path))?;
        outcomes.into_iter().try_for_each(|(path, outcome)| outcome.map_err(|problem| named(path, problem)))
    }
}

/// The name under which a damaged file is kept.
pub(super) fn damaged_path(path: &Path) -> PathBuf {
    path.with_extension("bad")
}

impl Files {
    pub(super) fn new(data_dir: &Path) -> Self {
        let checks = data_dir.join("checks");
        let services = data_dir.join("services");
        let reports = checks.join("state");
        Self { services, checks, reports, keeps_consul_files: false, reports_lock: Mutex::default() }
    }

    pub(super) fn keeping_consul_files(self, keeps_consul_files: bool) -> Self {
        Self { keeps_consul_files, ..self }
    }

    fn lock_reports(&self) -> MutexGuard<'_, ()> {
        self.reports_lock.lock()
    }

    /// Writes the TTL report that the closure `report` returns, if any. The closure runs under the lock that
    /// [`Self::remove_report`] takes. So if it finds the check still registered, the check's removal comes later and
    /// deletes the file.
    pub(super) fn save_report(&self, report: impl FnOnce() -> Option<CheckReport>) -> io::Result<()> {
        let _lock = self.lock_reports();
        report().map_or(Ok(()), |report| write(&self.reports, &report.id, &report))
    }

    pub(super) fn remove_report(&self, check_id: &str) -> io::Result<()> {
        let _lock = self.lock_reports();
        match fs::remove_file(self.reports.join(file_name(check_id))) {
            Err(problem) if problem.kind() != io::ErrorKind::NotFound => Err(problem),
            _ => Ok(()),
        }
    }

    /// Services that HashiCorp's agent or an early version stored.
    pub(super) fn services(&self) -> Loaded<StoredService> {
        load(&self.services, parse_service, consul_files::service)
    }

    /// Checks that HashiCorp's agent or an early version stored.
    pub(super) fn checks(&self) -> Loaded<Check> {
        load(&self.checks, parse, consul_files::check)
    }

    /// Loads the reports of TTL checks. Those that a Consul agent wrote are converted to Quorate's format, so that
    /// later reports replace them.
    pub(super) fn reports(&self) -> Loaded<CheckReport> {
        let mut loaded = load(&self.reports, parse, consul_files::report);
        let damaged = Sources { read: Vec::new(), damaged: std::mem::take(&mut loaded.sources.damaged) };
        loaded.warnings.extend(damaged.retire().err().map(|problem| problem.to_string()));
        let with_paths = loaded.items.iter().zip(&loaded.sources.read);
        for (report, path) in with_paths.filter(|(_, path)| path.extension().is_none()) {
            let remove = |()| if self.keeps_consul_files { Ok(()) } else { fs::remove_file(path) };
            let converted = self.save_report(|| Some(report.clone())).and_then(remove);
            if let Err(problem) = converted {
                loaded.warnings.push(format!("failed to convert the check report {}: {problem}", path.display()));
            }
        }
        loaded
    }
}

/// Returns the file name for an ID: a 128-bit FNV-1a hash, because IDs may have any length and contain any character.
fn file_name(id: &str) -> String {
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    let hash = id.bytes().fold(BASIS, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME));
    format!("{hash:032x}.json")
}

/// Writes a report without syncing it: the next report replaces it soon, and a lost one only makes the check critical
/// until then.
fn write<T: Serialize>(dir: &Path, id: &str, item: &T) -> io::Result<()> {
    let text = serde_json::to_vec(&Stored { format: FORMAT, kept: item })?;
    fs::create_dir_all(dir)?;
    // Only the owner may read the file, because the output of a check may be secret.
    let options = atomic_file::Options { access: Access::Owner, is_synced: false };
    replace_with(&dir.join(file_name(id)), options, |file| file.write_all(&text))?;
    Ok(())
}

type Parse<T> = fn(&[u8]) -> Result<T, FileError>;

/// Reads the files of a directory: ours end in `.json`, those of HashiCorp's agent have no extension and are parsed by
/// `parse_consul`.
fn load<T>(dir: &Path, parse: Parse<T>, parse_consul: Parse<T>) -> Loaded<T> {
    let mut loaded = Loaded { items: Vec::new(), warnings: Vec::new(), sources: Sources::default() };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(problem) if problem.kind() == io::ErrorKind::NotFound => return loaded,
        Err(problem) => {
            loaded.warnings.push(format!("failed to read {}: {problem}", dir.display()));
            return loaded;
        }
    };
    let mut paths: Vec<_> = entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        let outcome = match path.extension() {
            Some(extension) if extension == "json" => read(&path).and_then(|text| parse(&text)),
            None if path.is_file() => read(&path).and_then(|text| parse_consul(&text)),
            _ => continue,
        };
        match outcome {
            Ok(item) => {
                loaded.items.push(item);
                loaded.sources.read.push(path);
            }
            Err(why) => {
                let bad = damaged_path(&path);
                loaded.warnings.push(format!(
                    "{} was not restored and is now {}: {why}",
                    path.display(),
                    bad.display()
                ));
                loaded.sources.damaged.push((path, why));
            }
        }
    }
    loaded
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let size = fs::metadata(path)?.len();
    if size > FILE_BYTES_MAX {
        return Err(FileError::TooLarge { size, limit: FILE_BYTES_MAX });
    }
    Ok(fs::read(path)?)
}

fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, FileError> {
    let format = serde_json::from_slice::<Stored<serde::de::IgnoredAny>>(text).map(|stored| stored.format);
    match format {
        Ok(format) if format > FORMAT => Err(FileError::NewerFormat { format, supported: FORMAT }),
        _ => Ok(serde_json::from_slice::<Stored<T>>(text)?.kept),
    }
}

/// Parses a service file in the format that only early versions of Quorate wrote.
fn parse_service(text: &[u8]) -> Result<StoredService, FileError> {
    let mut service = parse(text)?;
    agent_legacy::journal::upgrade_service(&mut service)?;
    Ok(serde_json::from_value(service)?)
}

#[cfg(test)]
mod tests {
    use agent_store::command::{CheckStatus, ServiceFields};

    use super::*;

    fn service(id: &str) -> StoredService {
        let fields = ServiceFields { id: id.to_owned(), name: "web".to_owned(), port: 80, ..ServiceFields::default() };
        StoredService { fields, ..StoredService::default() }
    }

    /// Returns a service in the format that early versions of Quorate wrote.
    fn early(id: &str) -> serde_json::Value {
        serde_json::json!({
            "id": id, "name": "web", "tags": [], "address": "", "tagged_addresses": {}, "meta": {}, "port": 80,
            "weights": [0, 0], "enable_tag_override": false,
        })
    }

    #[test]
    fn services_with_any_id_are_loaded_and_their_files_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = Files::new(dir.path());
        assert!(files.services().items.is_empty());
        let ids = ["a", "../../b/ü", &"x".repeat(5_000)];
        for id in ids {
            write(&files.services, id, &early(id)).expect("written");
        }
        write(&files.services, "a", &early("a")).expect("written again");
        let loaded = files.services();
        assert_eq!((loaded.items.len(), loaded.warnings.len()), (3, 0));
        assert!(ids.iter().all(|id| loaded.items.contains(&service(id))));
        loaded.sources.retire().expect("removed");
        assert!(files.services().items.is_empty());
        loaded.sources.retire().expect_err("they are gone already");
    }

    #[test]
    fn a_report_is_saved_until_it_is_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = Files::new(dir.path());
        let status = CheckStatus::Passing;
        let output = "ok".to_owned();
        let report = CheckReport { id: "a/b".to_owned(), status, output, expires_at: 1 };
        files.save_report(|| None).expect("nothing to write");
        assert!(files.reports().items.is_empty());
        files.save_report(|| Some(report.clone())).expect("written");
        assert_eq!(files.reports().items, [report]);
        files.remove_report("a/b").expect("removed");
        files.remove_report("a/b").expect("gone already");
        assert!(files.reports().items.is_empty());
    }

    #[test]
    fn a_damaged_file_is_renamed_with_a_warning() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = Files::new(dir.path());
        let check = |text: &str, why: &str| {
            write(&files.services, "a", &early("a")).expect("written");
            fs::write(dir.path().join("services/x.json"), text).expect("written");
            let loaded = files.services();
            assert_eq!(loaded.items.len(), 1, "{text}");
            assert!(loaded.warnings[0].contains(why), "{:?}", loaded.warnings);
            loaded.sources.retire().expect("renamed");
            assert!(dir.path().join("services/x.bad").exists());
            assert!(files.services().warnings.is_empty(), "read again");
        };
        check("", "EOF");
        check(r#"{"format":1,"kept":{"id":5}}"#, "invalid type");
        check(r#"{"format":2,"kept":{}}"#, "format 2 is not supported, this version reads up to 1");
        check("\u{0}\u{0}", "expected value");
    }
}
