//! Why certificates were not loaded, with Consul's text where it has one. An error names the file and never quotes it,
//! because it may be a secret.

use std::io;
use std::path::{Path, PathBuf};

use shared_go::os::{self, OpenError};
use shared_x509::identity::IdentityError;

/// Why certificates were not loaded. Those in use stay as they are.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("Error loading from {path}: {cause}")]
    Ca { path: PathBuf, cause: FileError },
    #[error("lstat {path}: {}", os::error_text(.cause))]
    CaDirectory { path: PathBuf, cause: io::Error },
    #[error("{0}: no file in this directory")]
    EmptyCaDirectory(PathBuf),
    #[error("Failed to load cert/key pair: {0}")]
    Identity(FileError),
    #[error("the certificate of auto_encrypt: {0}")]
    Issued(IdentityError),
    #[error("VerifyOutgoing set, and no CA certificate provided!")]
    OutgoingWithoutCa,
    #[error("VerifyIncoming set but no CA certificates were provided")]
    IncomingWithoutCa,
    #[error(
        "VerifyIncoming requires either a Cert and Key pair in the configuration file, or auto_encrypt/auto_config be \
         enabled"
    )]
    IncomingWithoutCertificate,
    #[error("HTTPS and encrypted DNS would lose their certificate: set cert_file and key_file")]
    ListenerWithoutCertificate,
    #[error("TLS settings: {0}")]
    Versions(rustls::Error),
    #[error("verify_server_hostname cannot check {0:?}, which is no DNS name: change datacenter or domain")]
    ServerName(String),
}

/// Why a file with certificates or a key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("{0}: not a file with certificates: give a regular file of at most 4 MiB, not a pipe or a directory")]
    SpecialOrTooLarge(PathBuf),
    #[error("{path}: no certificate in this file: {found}")]
    NoCertificate { path: PathBuf, found: Content },
    #[error("{path}: no private key in this file: {found}")]
    NoKey { path: PathBuf, found: Content },
    /// The certificate at this position in the file, counted from 1, is invalid.
    #[error("certificate {0} in this file is not valid X.509")]
    InvalidCertificate(usize),
    #[error("tls: private key does not match public key\n    {key} is not the key of {certificate}")]
    OtherKey { key: PathBuf, certificate: PathBuf },
    #[error("{path}: {cause}")]
    Unusable { path: PathBuf, cause: IdentityError },
}

/// The content of a file that lacks the expected PEM block.
#[derive(Debug, thiserror::Error)]
pub enum Content {
    #[error("it is empty")]
    Empty,
    #[error("its key is encrypted: remove the passphrase with openssl pkey")]
    EncryptedKey,
    #[error("it has a key of SSH, not one for TLS")]
    SshKey,
    #[error("it has a private key")]
    Key,
    #[error("it has a certificate")]
    Certificate,
    #[error("its PEM blocks are damaged or of another kind")]
    OtherPem,
    #[error("it is DER: convert it to PEM with openssl {command} -inform der -in {path}")]
    Der { command: &'static str, path: PathBuf },
    #[error("it is not PEM")]
    Text,
}

/// The PEM block that a file should have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Certificate,
    Key,
}

impl FileError {
    /// Finds out why the content of a file has no such block.
    pub(super) fn missing(path: &Path, content: &str, wanted: Wanted) -> Self {
        let has = |label: &str| content.contains(label);
        let command = if wanted == Wanted::Certificate { "x509" } else { "pkey" };
        let found = match content {
            "" => Content::Empty,
            _ if has("-----BEGIN ENCRYPTED PRIVATE KEY-----") || has("Proc-Type: 4,ENCRYPTED") => Content::EncryptedKey,
            _ if has("-----BEGIN OPENSSH PRIVATE KEY-----") => Content::SshKey,
            _ if wanted == Wanted::Certificate && has("PRIVATE KEY-----") => Content::Key,
            _ if wanted == Wanted::Key && has("-----BEGIN CERTIFICATE-----") => Content::Certificate,
            _ if has("-----BEGIN ") => Content::OtherPem,
            // A DER sequence begins with 0x30, and its long length with a byte that is malformed as text.
            _ if content.starts_with("0\u{fffd}") => Content::Der { command, path: path.to_owned() },
            _ => Content::Text,
        };
        match wanted {
            Wanted::Certificate => Self::NoCertificate { path: path.to_owned(), found },
            Wanted::Key => Self::NoKey { path: path.to_owned(), found },
        }
    }
}
