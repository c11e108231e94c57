//! Why the configuration of DNS cannot be used. The agent does not start, or a reload keeps the old settings.

use agent_runtime::resolver::LookupError;

/// An unusable DNS configuration. The texts are Consul's, and so include their causes.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("Invalid recursor address: {0}")]
    Recursor(RecursorError),
    /// An encrypted port is configured in a build without the feature `encrypted-dns`.
    #[error("{key}: this build lacks encrypted DNS; remove the setting, or run the agent binary")]
    EncryptionDisabled { key: &'static str },
}

#[derive(Debug, thiserror::Error)]
pub enum RecursorError {
    #[error("missing port in address")]
    MissingPort,
    #[error("address {0}: too many colons in address")]
    TooManyColons(String),
    #[error("address tcp/{0}: unknown port")]
    UnknownPort(String),
    #[error("address {0}: invalid port")]
    InvalidPort(String),
    #[error("lookup {host}: {cause}")]
    Lookup { host: String, cause: LookupError },
}
