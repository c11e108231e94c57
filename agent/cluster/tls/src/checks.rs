//! The TLS configuration of health checks with `enable_agent_tls_for_checks`.

use std::sync::Arc;

use rustls::ClientConfig;
use shared_x509::verifier::Verifier;

use super::LoadError;
use super::configs::Interface;

/// The TLS clients of health checks, with and without verification. Both present the certificate of the RPC port, and
/// have its versions and cipher suites.
pub(super) struct CheckClients {
    pub(super) verifying: Arc<ClientConfig>,
    pub(super) insecure: Arc<ClientConfig>,
}

impl CheckClients {
    /// Consul: the agent's CAs replace those of the system.
    pub(super) fn new(rpc: &Interface) -> Result<Self, LoadError> {
        let verifier =
            if rpc.cas.is_empty() { Verifier::system() } else { Verifier::with_roots(rpc.cas.iter().cloned()) };
        Ok(Self { verifying: rpc.client(verifier)?, insecure: rpc.client(Verifier::insecure())? })
    }
}
