//! The certificates of trusted CAs, read from `ca_file` or the directory `ca_path`.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::error::{FileError, LoadError, Wanted};
use super::read;
use super::settings::TlsInterface;

/// The trusted certificates, and a text for each damaged one.
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) skipped: Vec<String>,
}

/// Reads the configured CA certificates. The result is empty if no CA is configured.
pub(super) fn load(from: &TlsInterface) -> Result<Loaded, LoadError> {
    let files = match (&from.ca_file, &from.ca_path) {
        (None, None) => Vec::new(),
        // Consul: a file overrides a directory.
        (Some(file), _) => vec![file.clone()],
        (None, Some(directory)) => list(directory)?,
    };
    let mut loaded = Loaded::default();
    for file in files {
        add(&file, &mut loaded).map_err(|cause| LoadError::Ca { path: file, cause })?;
    }
    Ok(loaded)
}

/// Adds the certificates of one file. Consul: one valid certificate in a file is enough.
fn add(file: &Path, loaded: &mut Loaded) -> Result<(), FileError> {
    let content = read(file)?;
    let found: Vec<_> = CertificateDer::pem_slice_iter(content.as_bytes()).flatten().collect();
    if found.is_empty() {
        return Err(FileError::missing(file, &content, Wanted::Certificate));
    }
    let mut roots = RootCertStore::empty();
    for (at, certificate) in found.into_iter().enumerate() {
        if roots.add(certificate.clone()).is_ok() {
            loaded.certificates.push(certificate);
        } else {
            loaded.skipped.push(format!("{}: {}", file.display(), FileError::InvalidCertificate(at + 1)));
        }
    }
    if roots.is_empty() { Err(FileError::InvalidCertificate(1)) } else { Ok(()) }
}

/// The files of a directory and its subdirectories, in the order of their names.
fn list(directory: &Path) -> Result<Vec<PathBuf>, LoadError> {
    let failed = |cause| LoadError::CaDirectory { path: directory.to_owned(), cause };
    let files = shared_files::input::ca_files(directory).map_err(failed)?;
    if files.is_empty() {
        return Err(LoadError::EmptyCaDirectory(directory.to_owned()));
    }
    Ok(files)
}
