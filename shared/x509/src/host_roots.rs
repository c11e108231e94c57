//! The CA certificates that this host trusts.
//!
//! Go: on Linux they come from one bundle and from directories. `SSL_CERT_FILE` replaces only the bundle, and
//! `SSL_CERT_DIR` only the directories.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;
use rustls_native_certs::load_certs_from_paths;

/// The bundles of the distributions. The first that exists is read.
const BUNDLES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/opt/etc/ssl/certs/ca-certificates.crt",
];
const DIRECTORIES: &[&str] = &["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Reads the host's CA certificates. Files that cannot be read are skipped.
pub fn load() -> Vec<CertificateDer<'static>> {
    if !cfg!(target_os = "linux") {
        return rustls_native_certs::load_native_certs().certs;
    }
    let host = Store {
        bundle: BUNDLES.iter().map(PathBuf::from).find(|path| path.is_file()),
        directories: DIRECTORIES.iter().map(PathBuf::from).collect(),
    };
    host.with_variables(|name| env::var_os(name)).read()
}

struct Store {
    bundle: Option<PathBuf>,
    directories: Vec<PathBuf>,
}

impl Store {
    /// Applies the environment. An empty variable counts as unset.
    fn with_variables(self, variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let filled = |name| variable(name).filter(|value| !value.is_empty());
        Self {
            bundle: filled("SSL_CERT_FILE").map(PathBuf::from).or(self.bundle),
            directories: filled("SSL_CERT_DIR").map_or(self.directories, |list| env::split_paths(&list).collect()),
        }
    }

    fn read(&self) -> Vec<CertificateDer<'static>> {
        let mut certificates = load_certs_from_paths(self.bundle.as_deref(), None).certs;
        for directory in &self.directories {
            certificates.extend(load_certs_from_paths(None, Some(directory)).certs);
        }
        certificates.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
        certificates.dedup();
        certificates
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn each_variable_replaces_only_its_half_of_the_store() {
        let root = tempfile::tempdir().unwrap();
        let places = ["host.pem", "host/ca.pem", "own.pem", "own/ca.crt"];
        let samples = ["ca.pem", "authority.pem", "foreign.pem", "rsa.pem"];
        for (place, sample) in places.iter().zip(samples) {
            let path = root.path().join(place);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates").join(sample), path).unwrap();
        }
        let check = |file: &str, directories: &[&str], expected: &[&str]| {
            let at = |name: &str| root.path().join(name);
            let variable = |name: &str| match name {
                "SSL_CERT_FILE" if file.is_empty() => Some(OsString::new()),
                "SSL_CERT_FILE" => Some(at(file).into()),
                _ => env::join_paths(directories.iter().map(|name| at(name))).ok(),
            };
            let host = Store { bundle: Some(at("host.pem")), directories: vec![at("host")] };
            let trusted = host.with_variables(variable).read();
            let is_trusted = |place: &&str| trusted.contains(&CertificateDer::from_pem_file(at(place)).unwrap());
            assert_eq!(Vec::from_iter(places.into_iter().filter(is_trusted)), expected, "{file} {directories:?}");
        };
        check("", &[], &["host.pem", "host/ca.pem"]);
        check("own.pem", &[], &["host/ca.pem", "own.pem"]);
        check("", &["absent", "own"], &["host.pem", "own/ca.crt"]);
        check("own.pem", &["own"], &["own.pem", "own/ca.crt"]);
    }
}
