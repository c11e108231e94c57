//! The ACL settings: the block `acl` and its names before Consul 1.4.
//!
//! `builder` calls [`read`]. The agent checks the policies with [`Acl::policies`], as late as Consul does.

use std::time::Duration;

use shared_acl::{AclTokens, DefaultPolicy, DownPolicy};
use shared_go::unmarshal::is_zero;

use super::values::Values;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acl {
    pub enabled: bool,
    /// Whether `enabled = false` is written: ACLs are off by the operator's choice, not because a setting is missing.
    pub is_declined: bool,
    /// The default policy as configured, not yet validated; see [`Self::policies`].
    pub default_policy: String,
    /// The down policy as configured, not yet validated; see [`Self::policies`].
    pub down_policy: String,
    /// How long a client caches what a token may do. The TTLs of policies and roles can shorten that time.
    pub token_ttl: Duration,
    pub policy_ttl: Duration,
    pub role_ttl: Duration,
    /// Whether listing keys needs the permission `list` on the whole prefix.
    pub enable_key_list_policy: bool,
    /// Whether tokens that are set through the API are saved in the data directory.
    pub enable_token_persistence: bool,
    pub enable_token_replication: bool,
    pub tokens: AclTokens,
}

/// An unknown value of `acl.default_policy` or `acl.down_policy`, with Consul's error text.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    #[error("Unsupported default ACL policy: {0}")]
    Default(String),
    #[error("Unsupported down ACL policy: {0}")]
    Down(String),
}

impl Acl {
    /// Parses the default policy, which applies when no ACL rule matches, and the down policy, which applies while no
    /// server answers.
    pub fn policies(&self) -> Result<(DefaultPolicy, DownPolicy), PolicyError> {
        let default = match self.default_policy.as_str() {
            "allow" => DefaultPolicy::Allow,
            "deny" => DefaultPolicy::Deny,
            other => return Err(PolicyError::Default(other.to_owned())),
        };
        let down = DownPolicy::ALL.into_iter().find(|policy| policy.name() == self.down_policy);
        let down = down.ok_or_else(|| PolicyError::Down(self.down_policy.clone()))?;
        Ok((default, down))
    }
}

/// Reads the settings. The new name of a key takes precedence over the old one.
pub(super) fn read(v: &mut Values<'_>) -> Acl {
    // As in Consul, the deprecated key `acl_datacenter` enables ACLs. An explicit `acl.enabled = false` wins here, as
    // in Consul 1.8.7; Consul 1.21 enables ACLs even then.
    let is_on_by_datacenter = v.text_if_set("acl_datacenter").is_some();
    let acl = Acl {
        enabled: v.bool_if_set("acl.enabled").unwrap_or(is_on_by_datacenter),
        is_declined: v.bool_if_set("acl.enabled") == Some(false),
        default_policy: text(v, "acl.default_policy", "acl_default_policy"),
        down_policy: text(v, "acl.down_policy", "acl_down_policy"),
        token_ttl: if v.is_set("acl.token_ttl") || !v.is_set("acl_ttl") {
            v.duration("acl.token_ttl")
        } else {
            v.duration("acl_ttl")
        },
        policy_ttl: v.duration("acl.policy_ttl"),
        role_ttl: v.duration("acl.role_ttl"),
        enable_key_list_policy: (v.bool_if_set("acl.enable_key_list_policy"))
            .unwrap_or_else(|| v.bool("acl_enable_key_list_policy")),
        enable_token_replication: v
            .bool_if_set("acl.enable_token_replication")
            .unwrap_or_else(|| v.bool("enable_acl_replication") || v.text_if_filled("acl_replication_token").is_some()),
        enable_token_persistence: v.bool("acl.enable_token_persistence"),
        tokens: AclTokens {
            master: (v.text_if_set("acl.tokens.initial_management"))
                .unwrap_or_else(|| text(v, "acl.tokens.master", "acl_master_token")),
            agent_master: (v.text_if_set("acl.tokens.agent_recovery"))
                .unwrap_or_else(|| text(v, "acl.tokens.agent_master", "acl_agent_master_token")),
            agent: text(v, "acl.tokens.agent", "acl_agent_token"),
            default: text(v, "acl.tokens.default", "acl_token"),
            config_file_service_registration: v.text("acl.tokens.config_file_service_registration"),
            dns: v.text_if_set("acl.tokens.dns").unwrap_or_default(),
            replication: text(v, "acl.tokens.replication", "acl_replication_token"),
        },
    };
    if !acl.enabled && !acl.is_declined {
        refuse_idle_protection(v, &acl);
    }
    acl
}

/// Refuses the first setting that promises a protection which only enabled ACLs give. The tokens that an agent sends
/// with its requests pass, since a client needs no more than those.
fn refuse_idle_protection(v: &mut Values<'_>, acl: &Acl) {
    let protections: [(bool, &[&str]); 6] = [
        (!matches!(&*acl.default_policy, "allow" | ""), &["acl.default_policy", "acl_default_policy"]),
        (acl.down_policy == "deny", &["acl.down_policy", "acl_down_policy"]),
        (acl.enable_key_list_policy, &["acl.enable_key_list_policy", "acl_enable_key_list_policy"]),
        (!acl.tokens.master.is_empty(), &["acl.tokens.initial_management", "acl.tokens.master", "acl_master_token"]),
        (
            !acl.tokens.agent_master.is_empty(),
            &["acl.tokens.agent_recovery", "acl.tokens.agent_master", "acl_agent_master_token"],
        ),
        (
            acl.enable_token_replication,
            &["acl.enable_token_replication", "enable_acl_replication", "acl_replication_token"],
        ),
    ];
    let mut names = protections.into_iter().filter(|(is_asked, _)| *is_asked).flat_map(|(_, names)| names);
    let Some(key) = names.find(|key| v.settings.value(key).is_some_and(|value| !is_zero(value))) else { return };
    let next = "add acl { enabled = true }, or acl { enabled = false } to run without ACLs";
    v.refuse_secret(key, format!("{key} is set, but ACLs are not enabled: {next}"));
}

fn text(v: &Values<'_>, key: &str, old: &str) -> String {
    v.text_if_set(key).or_else(|| v.text_if_set(old)).unwrap_or_else(|| v.default_text(key).to_owned())
}
