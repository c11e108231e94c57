//! The certificates of trusted CAs, read from `ca_file` or the directory `ca_path`.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::error::{FileError, LoadError, Wanted};
use super::read;
use super::settings::TlsInterface;

/// Returns no certificates if no CA is configured.
pub(super) fn load(from: &TlsInterface) -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let files = match (&from.ca_file, &from.ca_path) {
        (None, None) => return Ok(Vec::new()),
        // Consul: a file overrides a directory.
        (Some(file), _) => vec![file.clone()],
        (None, Some(directory)) => list(directory)?,
    };
    let mut all = Vec::new();
    for file in files {
        all.extend(certificates(&file).map_err(|cause| LoadError::Ca { path: file, cause })?);
    }
    Ok(all)
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let content = read(file)?;
    let found: Vec<_> = CertificateDer::pem_slice_iter(&content).flatten().collect();
    if found.is_empty() {
        return Err(FileError::missing(file, &content, Wanted::Certificate));
    }
    let mut roots = RootCertStore::empty();
    for (at, certificate) in found.iter().enumerate() {
        if roots.add(certificate.clone()).is_err() {
            return Err(FileError::InvalidCertificate(at + 1));
        }
    }
    Ok(found)
}

/// The files of a directory and its subdirectories, in the order of their names.
fn list(directory: &Path) -> Result<Vec<PathBuf>, LoadError> {
    let failed = |cause| LoadError::CaDirectory { path: directory.to_owned(), cause };
    let files = shared_client::ca_files(directory).map_err(failed)?;
    if files.is_empty() {
        return Err(LoadError::EmptyCaDirectory(directory.to_owned()));
    }
    Ok(files)
}
