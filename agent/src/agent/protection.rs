//! The agent's report about its security settings, from which the console and the web UI list what is not protected.

use agent_config::Config;
use agent_gossip::Gossip;
use agent_tls::Certificates;
use agent_tls::settings::Tls;
use shared_events::{AgentEvent, Protection};

pub(super) fn event(config: &Config, certificates: &Certificates, lan: &Gossip) -> AgentEvent {
    AgentEvent::Protection(Protection {
        access_control: config.acl.enabled && config.acl.default_policy == "deny",
        gossip_key: lan.keyring().is_on() && config.encrypt_verify_incoming && config.encrypt_verify_outgoing,
        // Requiring TLS of incoming RPC matters only on a server, since only servers accept calls.
        tls: certificates.always_encrypts() && (!config.server || certificates.demands_tls()),
    })
}

/// Warns if a reload has turned off the verification of certificates. With `auto_reload_config`, an edited file is
/// enough for that.
pub(super) fn warn_of_lost_verification(before: &Tls, after: &Tls) {
    for ((key, was_on), (_, is_on)) in verification(before).into_iter().zip(verification(after)) {
        if was_on && !is_on {
            tracing::warn!(target: "agent.tls", key, "the reload has turned off the verification of certificates");
        }
    }
}

fn verification(tls: &Tls) -> [(&'static str, bool); 5] {
    [
        ("tls.internal_rpc.verify_incoming", tls.rpc.verify_incoming),
        ("tls.internal_rpc.verify_outgoing", tls.rpc.verify_outgoing),
        ("tls.internal_rpc.verify_server_hostname", tls.rpc.verify_server_hostname),
        ("tls.https.verify_incoming", tls.https.verify_incoming),
        ("tls.grpc.verify_incoming", tls.grpc.as_ref().is_some_and(|grpc| grpc.verify_incoming)),
    ]
}
