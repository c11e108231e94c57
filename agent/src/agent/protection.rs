//! The agent's report about its protection: console and web view list what is open.

use shared::event::{AgentEvent, Protection};

use crate::config::Config;
use crate::gossip::Gossip;
use crate::tls::Certificates;

pub(super) fn event(config: &Config, certificates: &Certificates, lan: &Gossip) -> AgentEvent {
    AgentEvent::Protection(Protection {
        access_control: config.acl.enabled && config.acl.default_policy == "deny",
        gossip_key: lan.seal().is_on() && config.encrypt_verify_incoming && config.encrypt_verify_outgoing,
        // Only servers accept calls.
        tls: certificates.always_encrypts() && (!config.server || certificates.demands_tls()),
    })
}
