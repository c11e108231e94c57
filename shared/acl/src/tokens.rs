//! The tokens that an agent uses itself.

/// The secrets of the agent's configured tokens; empty when not set. `Debug` hides them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AclTokens {
    /// The first leader creates this token, which may do everything.
    pub master: String,
    /// Only this agent knows this token. It works without servers.
    pub agent_master: String,
    /// The token for the agent's own requests.
    pub agent: String,
    /// The token for requests that carry none.
    pub default: String,
    /// The token that registers services and checks from configuration files, unless they have their own.
    pub config_file_service_registration: String,
    pub dns: String,
    pub replication: String,
}

impl AclTokens {
    /// The token for the agent's own work.
    pub fn for_agent(&self) -> &str {
        if self.agent.is_empty() { &self.default } else { &self.agent }
    }

    pub fn for_dns(&self) -> &str {
        if self.dns.is_empty() { &self.default } else { &self.dns }
    }
}

impl std::fmt::Debug for AclTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AclTokens(hidden)")
    }
}
