//! The agent's report about its protection: console and web view list what is open.

use agent_config::Config;
use agent_gossip::Gossip;
use agent_tls::Certificates;
use shared_events::{AgentEvent, Protection};

pub(super) fn event(config: &Config, certificates: &Certificates, lan: &Gossip) -> AgentEvent {
    AgentEvent::Protection(Protection {
        access_control: config.acl.enabled && config.acl.default_policy == "deny",
        gossip_key: lan.keyring().is_on() && config.encrypt_verify_incoming && config.encrypt_verify_outgoing,
        // Only servers accept calls.
        tls: certificates.always_encrypts() && (!config.server || certificates.demands_tls()),
    })
}
