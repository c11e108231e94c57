//! Why a provider found no addresses. Nothing has changed, and the next attempt to join asks the provider again.
//!
//! The log shows an error with its sources, after `Context::describe` has removed the secrets.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::str::FromStr;
use std::time::Duration;

use agent_runtime::resolver::QueryError;
use reqwest::{StatusCode, Url};
use shared_client::Failure;
use shared_x509::identity::IdentityError;

/// Why a provider found no addresses. In all variants, `advice` is the next step for the operator.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the provider {0} has no code")]
    UnknownProvider(&'static str),
    #[error("no complete answer within {0:?}")]
    Timeout(Duration),
    #[error(
        "provider={provider} needs {name}=…{}",
        .variable.map(|name| format!(" or the environment variable {name}")).unwrap_or_default()
    )]
    MissingArgument { provider: &'static str, name: &'static str, variable: Option<&'static str> },
    #[error("{name}")]
    InvalidDuration { name: &'static str, source: shared_go::duration::ParseError },
    #[error("{name} is {value:?}: set it, or its environment variable, to true or false")]
    InvalidSwitch { name: &'static str, value: String },
    #[error(transparent)]
    Http(#[from] HttpError),

    #[error("read {}", .path.display())]
    ReadFile { path: PathBuf, source: io::Error },
    /// A file has invalid contents. The source is the error of its format: its encoding, a list of addresses, a key or
    /// a kubeconfig.
    #[error("{}", .path.display())]
    InvalidFile { path: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },

    #[error("the answer to {call} has no {field}")]
    IncompleteResponse { call: &'static str, field: &'static str },
    #[error("this instance has no role: {advice}")]
    NoRole { advice: &'static str },
    #[error("{holder} has no credentials: {advice}")]
    NoCredentials { holder: &'static str, advice: &'static str },

    #[error("no AWS credentials found: {advice}")]
    AwsNoCredentials { advice: &'static str },
    #[error("access_key_id and secret_access_key must be set together")]
    AwsIncompleteKey,
    #[error("no region in the metadata of this {subject}: {advice}")]
    AwsNoRegion { subject: &'static str, advice: &'static str },
    #[error("AWS region not found: set -aws-region or AWS_REGION")]
    AwsNoLoginRegion,
    #[error("the answer to ec2 DescribeInstances")]
    AwsInvalidXml(#[source] roxmltree::Error),

    #[error("AZURE_ENVIRONMENT={name} is unknown: use {}", .known.join(" or "))]
    AzureUnknownCloud { name: String, known: Vec<&'static str> },
    #[error("secret_access_key needs tenant_id and client_id")]
    AzureIncompleteKey,
    #[error("azure networkInterfaces: the next page is on another host")]
    AzureForeignPage,

    #[error("zone_pattern")]
    GceZonePattern(#[source] regex_lite::Error),
    #[error("the answer to the request for a token has none")]
    GceNoToken,

    #[error("no kubeconfig file, and this is not a pod: set kubeconfig=…")]
    K8sNoConfig,
    #[error("KUBERNETES_SERVICE_PORT={0} is not a port")]
    K8sInvalidPort(String),
    #[error("{}", .kubeconfig.display())]
    K8sPlugin { kubeconfig: PathBuf, source: PluginError },

    #[error("query {service} over multicast DNS")]
    Mdns { service: String, source: mdns_sd::Error },

    #[error("OpenStack has no public compute service in the region {0}: check region")]
    OpenStackUnknownRegion(String),
    #[error("the metadata of this instance names no project: {advice}")]
    OpenStackNoProject { advice: &'static str },

    #[error("Equinix Metal, formerly Packet, has closed: replace provider=packet in retry_join")]
    PacketClosed,

    #[error("nameserver must be an IP address, or one with a port; a zone after % must name an interface")]
    SrvInvalidNameServer,
    #[error(transparent)]
    SrvLookup(QueryError),
    #[error("{0} has no SRV records: check service, proto and domain")]
    SrvNoRecords(String),

    #[error("{code} from cvm DescribeInstances{} ({message})", suffix(.advice))]
    TencentRefused { code: String, advice: &'static str, message: String },

    #[error("provider=triton needs an SSH agent: SSH_AUTH_SOCK is not set")]
    TritonNoSshAgent,
    #[error(transparent)]
    SshAgent(#[from] SshAgentError),

    #[error("vSphere has no tag category {0}")]
    VsphereUnknownCategory(String),
    #[error("the tag category {category} of vSphere has no tag {tag}")]
    VsphereUnknownTag { category: String, tag: String },
}

impl Error {
    pub(super) fn invalid_file(
        path: impl Into<PathBuf>,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self::InvalidFile { path: path.into(), source: Box::new(source) }
    }
}

/// Why a request to an API has no usable response. `call` names the operation; `advice` may be empty.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("tls-server-name is not a host name")]
    InvalidServerName,
    #[error("load client certificate")]
    ClientCertificate(#[from] IdentityError),
    #[error("set up the HTTP client")]
    Client(#[source] reqwest::Error),
    #[error("{call}: invalid URL")]
    InvalidUrl { call: &'static str, source: <Url as FromStr>::Err },
    #[error("{call}: the header {name} would have invalid characters: check the credentials")]
    InvalidHeader { call: &'static str, name: &'static str },
    #[error("{call} at {address}: {}{}", unreachable(.failure), suffix(.advice))]
    Unreachable { call: &'static str, address: String, failure: Box<Failure>, advice: &'static str },
    #[error("{call} at {address}: no answer within {limit:?}{}", suffix(.advice))]
    Timeout { call: &'static str, address: String, limit: Duration, advice: &'static str },
    /// The API responded with an error. `reason` is the explanation in its body, and may be empty.
    #[error("{} from {call}{}", .status.as_u16(), explanation(.advice, .reason))]
    Refused { call: &'static str, status: StatusCode, advice: &'static str, reason: String },
    #[error("the answer to {call} is longer than {bytes_max} bytes")]
    TooLong { call: &'static str, bytes_max: usize },
    #[error("the answer to {call} is not JSON")]
    InvalidJson { call: &'static str, source: serde_json::Error },
}

impl HttpError {
    /// The status code, if the API refused the request.
    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(status.as_u16()),
            _ => None,
        }
    }
}

/// Why the program of a kubeconfig's `exec` returned no credentials.
#[derive(Debug, thiserror::Error)]
pub(super) enum PluginError {
    #[error("run {command}")]
    Run { command: String, source: io::Error },
    #[error("{command} did not end within {limit:?}")]
    Timeout { command: String, limit: Duration },
    #[error("{command} failed with {exit}: run it by hand to see why")]
    Failed { command: String, exit: ExitStatus },
    #[error("the output of {command}")]
    InvalidOutput { command: String, source: serde_json::Error },
}

#[derive(Debug, thiserror::Error)]
pub(super) enum SshAgentError {
    #[error("the SSH agent at {socket}")]
    Io { socket: String, source: io::Error },
    #[error("the SSH agent at {socket} did not answer within {limit:?}")]
    Timeout { socket: String, limit: Duration },
    #[error("the SSH agent at {socket} lists no keys")]
    NoKeys { socket: String },
    #[error("the SSH agent at {socket} has no key {key_id}: add it with ssh-add")]
    UnknownKey { socket: String, key_id: String },
    #[error("the key {key_id} is not an RSA key, which Triton needs")]
    NotRsa { key_id: String },
    #[error("the SSH agent at {socket} did not sign with SHA-256")]
    NoSignature { socket: String },
}

fn suffix(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

fn explanation(advice: &str, reason: &str) -> String {
    match (advice, reason) {
        (text, "") | ("", text) => suffix(text),
        _ => format!(": {advice} ({reason})"),
    }
}

fn unreachable(failure: &Failure) -> String {
    match failure {
        Failure::NoSuchHost { .. } => format!("{failure}: check region and endpoint"),
        _ => failure.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The host name of a region that does not exist cannot be resolved, so the error should point at the region.
    #[test]
    fn unknown_host_hints_at_the_region() {
        let failure = Failure::NoSuchHost { host: "ec2.mars-1.example".to_owned() };
        assert_eq!(
            unreachable(&failure),
            "dial tcp: lookup ec2.mars-1.example: no such host: check region and endpoint"
        );
    }
}
