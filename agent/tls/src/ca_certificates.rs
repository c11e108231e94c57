//! The certificates of trusted CAs, read from `ca_file` or the directory `ca_path`.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::settings::TlsInterface;
use super::{LoadError, missing, read};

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
        all.extend(certificates(&file).map_err(|cause| {
            // Consul: the words before the colon.
            LoadError(format!("Error loading from {}: {cause}", file.display()))
        })?);
    }
    Ok(all)
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let content = read(file)?;
    let found: Vec<_> = CertificateDer::pem_slice_iter(&content).flatten().collect();
    if found.is_empty() {
        return Err(missing(file, &content, "certificate"));
    }
    let mut roots = RootCertStore::empty();
    for (at, certificate) in found.iter().enumerate() {
        if roots.add(certificate.clone()).is_err() {
            return Err(format!("certificate {} in this file is not valid X.509", at + 1));
        }
    }
    Ok(found)
}

/// The files of a directory and its subdirectories, in the order of their names.
fn list(directory: &Path) -> Result<Vec<PathBuf>, LoadError> {
    let failed = |error: std::io::Error| {
        let reason = shared_go::os::error_text(&error);
        LoadError(format!("lstat {}: {reason}", directory.display()))
    };
    let files = shared_client::ca_files(directory).map_err(failed)?;
    if files.is_empty() {
        return Err(LoadError(format!("{}: no file in this directory", directory.display())));
    }
    Ok(files)
}
