//! The texts of `secure.hcl` and `transition.hcl`, which depend on the settings that a host has already.

use agent_config::{CERTIFICATES_DIR, Settings};
use shared_files::input::{SETTINGS_BYTES_MAX, read_text};

use super::{CA_FILE, CERT_FILE, KEY_FILE};
use crate::service_user;

const HTTPS_PORT: u64 = 8501;

pub(super) struct Configuration<'a> {
    pub(super) config_dir: &'a str,
    pub(super) existing: &'a Settings,
    /// The lines for the datacenter, the domain and the gossip key, as far as this file sets them.
    pub(super) cluster_lines: String,
    pub(super) is_server: bool,
    pub(super) auto_encrypt: bool,
}

impl Configuration<'_> {
    pub(super) fn text(&self) -> String {
        let cluster_lines = &self.cluster_lines;
        let certificates = format!("{}/{CERTIFICATES_DIR}", self.config_dir);
        // Only servers get HTTPS settings, because a client agent serves only its own host.
        let https = if self.is_server { self.https_lines() } else { String::new() };
        let pair = format!("cert_file = \"{certificates}/{CERT_FILE}\"\nkey_file  = \"{certificates}/{KEY_FILE}\"");
        let certificate = match (self.auto_encrypt, self.is_server) {
            (false, _) => pair,
            (true, true) => pair + "\nauto_encrypt { allow_tls = true }",
            (true, false) => "auto_encrypt { tls = true }".to_owned(),
        };
        format!(
            "# Secures this agent. Made by the command \"secure\"; a gossip key is a secret.
{cluster_lines}
ca_file   = \"{certificates}/{CA_FILE}\"
{certificate}

# A running cluster needs more steps: see the manual's page on security.
verify_incoming        = true
verify_outgoing        = true
verify_server_hostname = true
{https}
acl {{
  enabled                  = true
  default_policy           = \"deny\"
  enable_token_persistence = true
}}
"
        )
    }

    /// Returns a server's HTTPS settings. They let operators connect from other hosts, unless the user has configured
    /// addresses.
    fn https_lines(&self) -> String {
        let key = "addresses.https";
        let has_own_addresses = self.existing.value(key).is_some() && !self.existing.is_from_secure_init(key);
        let addresses = if has_own_addresses { "" } else { "addresses { https = \"0.0.0.0\" }\n" };
        format!("\nports     {{ https = {} }}\n{addresses}", https_port(self.existing))
    }
}

/// Returns the settings that turn off each protection that a host does not have yet. The manual removes them by their
/// comments.
pub(super) fn transition(existing: &Settings) -> String {
    // `secure.hcl` opens the HTTPS port to other hosts, and until the last round only certificates protect it.
    let mut text = "tls { https { verify_incoming = true } }   # until round 2\n".to_owned();
    for key in ["verify_incoming", "verify_outgoing", "verify_server_hostname"] {
        if existing.value(key) != Some(&true.into()) {
            text += &format!("{key:23} = false   # until round 2\n");
        }
    }
    if gossip_key(existing).is_none() {
        text += "encrypt_verify_outgoing = false   # until round 2\n";
        text += "encrypt_verify_incoming = false   # until round 3\n";
    }
    let enabled = existing.value("acl.enabled").and_then(serde_json::Value::as_bool);
    let has_acls = enabled.unwrap_or_else(|| existing.value("acl_datacenter").is_some());
    let policy = text_of(existing, "acl.default_policy").or_else(|| text_of(existing, "acl_default_policy"));
    if !has_acls || policy != Some("deny") {
        let off = if has_acls { "" } else { "  enabled        = false          # until round 3\n" };
        text += &format!("acl {{\n{off}  default_policy = \"allow\"\n}}\n");
    }
    text
}

pub(super) fn https_port(existing: &Settings) -> u64 {
    let configured = existing.value("ports.https").and_then(serde_json::Value::as_u64);
    configured.filter(|port| *port > 0).unwrap_or(HTTPS_PORT)
}

/// Returns the key with which a host encrypts gossip. An agent prefers its keyring to `encrypt`.
pub(super) fn gossip_key(existing: &Settings) -> Option<String> {
    let of_keyring = || {
        if existing.value("disable_keyring_file") == Some(&true.into()) {
            return None;
        }
        let data_dir = service_user::data_dir(existing)?;
        // The directory's owner reads the file, since it could have put a link there.
        let read = || read_text(&data_dir.join("serf/local.keyring"), SETTINGS_BYTES_MAX).ok();
        let keyring = service_user::run_as(service_user::of_data(&data_dir).as_ref(), read).ok()??;
        let keys: Vec<String> = serde_json::from_str(&keyring).ok()?;
        keys.into_iter().next()
    };
    of_keyring().or_else(|| text_of(existing, "encrypt").map(str::to_owned))
}

pub(super) fn text_of<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.value(key)?.as_str().filter(|text| !text.is_empty())
}
