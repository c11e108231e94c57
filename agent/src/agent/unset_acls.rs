//! Keeps a cluster with ACLs closed at an agent whose configuration lacks `acl.enabled`, as after the loss of a file.
//! `-dev` is exempt: it is open by choice, and starts without data.

use agent_backend::{AccessSettings, Backend};
use agent_config::Config;
use agent_gossip::Gossip;
use shared_events::consul_server::AclMode;

use super::error::StartError;

pub(super) fn mode(config: &Config) -> AclMode {
    let acl = &config.acl;
    if acl.is_declined {
        AclMode::Off
    } else if !acl.enabled {
        AclMode::Unset
    } else if acl.default_policy == "deny" {
        AclMode::Deny
    } else {
        AclMode::Allow
    }
}

/// Refuses to start a server whose state has ACLs.
pub(super) fn check(config: &Config, has_acls: bool) -> Result<(), StartError> {
    if has_acls && is_guarded(config) { Err(StartError::AclsUnset) } else { Ok(()) }
}

/// Lets the agent enforce ACLs as soon as it learns that its cluster has them.
pub(super) fn inherit(config: &Config, settings: AccessSettings, backend: &Backend, lan: &Gossip) {
    if is_guarded(config) {
        backend.inherit_acls(settings, lan.members());
    }
}

fn is_guarded(config: &Config) -> bool {
    mode(config) == AclMode::Unset && !config.dev
}
