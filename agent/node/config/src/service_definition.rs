//! A service as an agent registers it: its catalog fields and the checks that belong to it.
//!
//! Configuration files (`config`) and HTTP requests (`api`) are parsed into it; `local` registers it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_store::command::{Secret, ServiceFields};

use crate::check_definition::Check;

/// A service and its checks. The checks have their IDs and names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceDefinition {
    pub fields: ServiceFields,
    pub checks: Vec<Check>,
    /// The token that writes the service to the catalog and removes it from there. If empty, the agent's `default`
    /// token is used.
    pub token: Secret,
}

impl ServiceDefinition {
    /// Sets the token of the service, and of its checks without one.
    pub fn with_token(mut self, token: &Secret) -> Self {
        let checks = self.checks.iter_mut().filter(|check| check.token.is_empty());
        checks.for_each(|check| check.token.clone_from(token));
        self.token.clone_from(token);
        self
    }
}

/// An invalid DNS weight, with Consul's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WeightError {
    #[error("Passing must be greater than 0")]
    Passing,
    #[error("Warning must be greater or equal than 0")]
    Warning,
    #[error("DNS Weight must be between 0 and 65535")]
    TooLarge,
}

/// Validates DNS weights and returns them as (passing, warning).
pub fn validate_weights(passing: i64, warning: i64) -> Result<(u32, u32), WeightError> {
    match (passing, warning) {
        (..1, _) => Err(WeightError::Passing),
        (_, ..0) => Err(WeightError::Warning),
        (65_536.., _) | (_, 65_536..) => Err(WeightError::TooLarge),
        (passing, warning) => Ok((passing as u32, warning as u32)),
    }
}

/// Adds `lan_ipv4` and `wan_ipv4` (or `_ipv6`) to the tagged addresses of a service whose address is an IP.
/// Consul does the same; tags that are already set are kept.
pub fn with_ip_family_tags(
    mut tagged: BTreeMap<String, (String, u16)>,
    address: &str,
    port: u16,
) -> BTreeMap<String, (String, u16)> {
    if let Ok(ip) = address.parse::<IpAddr>() {
        let family = if ip.is_ipv4() { "ipv4" } else { "ipv6" };
        for pool in ["lan", "wan"] {
            tagged.entry(format!("{pool}_{family}")).or_insert_with(|| (address.to_owned(), port));
        }
    }
    tagged
}
/// Invalid named ports, with Consul's texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortsError {
    #[error("Cannot set both Port and Ports")]
    WithPort,
    #[error("Ports.Name cannot be empty")]
    NoName,
    #[error("Ports.Port must be greater than zero")]
    NoPort,
    #[error("Ports.Name {0:?} has to be unique")]
    Repeated(String),
    #[error("Only one port can be marked as default")]
    SeveralDefaults,
    #[error("One of the Ports must be marked as Default")]
    NoDefault,
}

pub fn validate_ports(service: &ServiceFields) -> Result<(), PortsError> {
    let ports = &service.options.ports;
    let mut names = std::collections::HashSet::new();
    let repeated = ports.iter().find(|it| !names.insert(it.name.to_lowercase()));
    Err(match ports.iter().filter(|it| it.default).count() {
        _ if ports.is_empty() => return Ok(()),
        _ if service.port != 0 => PortsError::WithPort,
        _ if ports.iter().any(|it| it.name.trim().is_empty()) => PortsError::NoName,
        _ if ports.iter().any(|it| it.port == 0) => PortsError::NoPort,
        _ if let Some(port) = repeated => PortsError::Repeated(port.name.clone()),
        0 => PortsError::NoDefault,
        1 => return Ok(()),
        _ => PortsError::SeveralDefaults,
    })
}
