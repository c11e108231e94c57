//! The tokens that an agent uses itself.

/// Secrets; empty when they are not set. `Debug` hides them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AclTokens {
    /// The first leader creates this token, which may do everything.
    pub master: String,
    /// Only this agent knows this token. It works without servers.
    pub agent_master: String,
    /// For the agent's own work.
    pub agent: String,
    /// For requests without a token.
    pub default: String,
    /// For the services and checks of configuration files that have none.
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
