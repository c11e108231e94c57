//! The CA in the directory that `secure init` writes, and the certificates that it signs.
//!
//! Earlier releases wrote the same files, so nothing here may need a new one.

use std::path::Path;

use agent_tls::pki::{self, Pair, Request, Role, Validity};
use shared_files::input::{SETTINGS_BYTES_MAX, read_pem, read_text};
use shared_go::os::OpenError;
use shared_time::WallTime;

use crate::Output;

pub(super) const AUTHORITY: &str = "authority";
pub(super) const CLIENT: &str = "client";
pub(super) const OPERATOR: &str = "operator";
pub(super) const CA_KEY_FILE: &str = "ca-key.pem";
pub(super) const CLI_FILE: &str = "cli.pem";
pub(super) const CLI_KEY_FILE: &str = "cli-key.pem";
pub(super) const ENVIRONMENT_FILE: &str = "environment";
/// Begins the line of [`ENVIRONMENT_FILE`] that records the datacenter and the domain.
pub(super) const SERVER_NAME_LINE: &str = "export CONSUL_TLS_SERVER_NAME=server.";

/// Certificates begin this much earlier, since they are used at once on hosts whose clocks may be behind.
const CLOCK_SKEW_MICROS: i64 = 600_000_000;

pub(super) struct Authority {
    /// The first certificate is the signer's. Agents trust the others too, as during a rotation.
    pub(super) ca: Pair,
    pub(super) dc: String,
    pub(super) domain: String,
    pub(super) validity: Validity,
}

impl Authority {
    pub(super) fn read(directory: &Path, validity: Validity) -> Result<Self, Output> {
        let authority = directory.join(AUTHORITY);
        let certificate = pem(&authority.join(super::CA_FILE))?;
        let ca = Pair { certificate, key: pem(&authority.join(CA_KEY_FILE))? };
        let path = directory.join(OPERATOR).join(ENVIRONMENT_FILE);
        let environment =
            read_text(&path, SETTINGS_BYTES_MAX).map_err(|cause| incomplete(&OpenError::new(&path, cause)))?;
        let names = environment.lines().find_map(|line| line.strip_prefix(SERVER_NAME_LINE)?.trim().split_once('.'));
        let (dc, domain) = names.ok_or_else(|| {
            Output::failure(format!("{} lacks the line {SERVER_NAME_LINE}DATACENTER.DOMAIN", path.display()))
        })?;
        Ok(Self { ca, dc: dc.to_owned(), domain: domain.to_owned(), validity })
    }

    pub(super) fn sign(&self, role: Role) -> Result<Pair, Output> {
        let kind = match role {
            Role::Server => "server",
            Role::Client => "client",
            Role::Cli => "cli",
        };
        let name = format!("{kind}.{}.{}", self.dc, self.domain);
        let request = Request { role, name, dns_names: Vec::new(), addresses: Vec::new() };
        let now = self.validity.now;
        let validity = Validity { now: WallTime::from_micros(now.micros() - CLOCK_SKEW_MICROS), ..self.validity };
        let signed = match self.ca.valid_until() {
            Some(until) if until < now => Err(pki::Error::Expired),
            _ => pki::sign(self.ca.certificate.as_bytes(), self.ca.key.as_bytes(), &request, validity),
        };
        signed.map_err(|error| {
            let advice =
                if matches!(error, pki::Error::Expired) { "; see \"Rotate the CA\" in security.md" } else { "" };
            Output::failure(format!("Error signing a certificate: {error}{advice}"))
        })
    }

    /// Returns a warning if the CA expires before a certificate that it has signed.
    pub(super) fn expiry_warning(&self, signed: &Pair) -> Option<String> {
        (self.ca.valid_until() < signed.valid_until()).then(|| {
            format!(
                "the CA expires on {}, before its certificates: see \"Rotate the CA\" in security.md",
                expiry(&self.ca)
            )
        })
    }
}

/// The day on which a certificate expires, in UTC.
pub(super) fn expiry(pair: &Pair) -> String {
    let time = pair.valid_until().unwrap_or_default().to_string();
    time.split('T').next().unwrap_or_default().to_owned()
}

fn pem(path: &Path) -> Result<String, Output> {
    read_pem(path, SETTINGS_BYTES_MAX).map_err(|cause| incomplete(&OpenError::new(path, cause)))
}

pub(super) fn incomplete(reason: &dyn std::fmt::Display) -> Output {
    Output::failure(format!("Error reading the directory of \"secure init\", which must be complete: {reason}"))
}
