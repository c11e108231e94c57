//! Every error of the HTTP API, with its status code and text. Consul's errors have Consul's texts.
//!
//! Handlers return an [`ErrorResponse`] with `?`. Only `routing` and `event_stream` reject some requests with status codes of their own.

use agent_backend::Throttled;
use agent_ca::NoMesh;
use agent_definitions::txn::BodyError;
use agent_gossip::ForceLeaveError;
use agent_local::RegistrationError;
use axum::http::StatusCode;
use shared_acl::Denial;
use shared_go::unmarshal::JsonError;

use super::relay_error::{Failure, Misdirected};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("method {0} not allowed")]
    MethodNotAllowed(String),
    /// A handler has refused the method itself, and names the methods that it allows.
    #[error("method {method} not allowed")]
    MethodNotAllowedHere { method: String, allowed: &'static str },
    #[error("Endpoint is blocked by agent configuration")]
    EndpointBlocked,
    #[error("Access is restricted")]
    WriteRestricted,
    #[error("This agent is {own:?} and {reason}. Nothing was done: send the request to the agent of {node:?}")]
    Misdirected { own: String, node: String, reason: Misdirected },
    #[error("relay the request to {node:?}: {failure}")]
    Relay { node: String, failure: Failure },
    #[error("Missing {0}")]
    Missing(&'static str),
    #[error("Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")]
    MissingPeer,
    #[error("Must specify only one of ?id or ?address")]
    AmbiguousPeer,
    #[error("Invalid index")]
    InvalidIndex,
    #[error("Invalid wait time")]
    InvalidWait,
    #[error("Invalid max_stale value {0:?}")]
    InvalidMaxStale(String),
    #[error("Invalid Cache-Control header.")]
    InvalidCacheControl,
    #[error("Cannot specify ?stale with ?consistent, conflicting semantics.")]
    StaleAndConsistent,
    #[error("Cannot specify ?cached with ?consistent, conflicting semantics.")]
    CachedAndConsistent,
    #[error("Invalid value for ?passing")]
    InvalidPassing,
    /// The request has parameters that exclude each other. The text lists all parameters of the request, sorted and
    /// encoded.
    #[error("Conflicting flags: {0}")]
    ConflictingFlags(String),
    /// Go's error for an invalid number.
    #[error(transparent)]
    InvalidNumber(shared_go::strconv::Error),
    #[error(
        "Request body({length} bytes) too large, max size: {limit} bytes. See https://www.consul.io/docs/agent/options.html#kv_max_value_size."
    )]
    ValueTooLarge { length: u64, limit: usize },
    #[error(
        "Request body too large, max size: {0} bytes. See https://www.consul.io/docs/agent/options.html#kv_max_value_size."
    )]
    BodyTooLarge(usize),
    #[error(
        "Request body({length} bytes) too large, max size: {limit} bytes. See https://www.consul.io/docs/agent/options.html#txn_max_req_len."
    )]
    TxnTooLarge { length: u64, limit: usize },
    #[error(
        "Request body too large, max size: {0} bytes. See https://www.consul.io/docs/agent/options.html#txn_max_req_len."
    )]
    TxnBodyTooLarge(usize),
    #[error(transparent)]
    TxnBody(#[from] BodyError),
    #[error("Could not receive the request body: {0}")]
    ReceiveBody(String),
    #[error("too many large requests and responses are in progress, try again later")]
    NoMemory,
    #[error("the request body arrives too slowly while the memory for uploads is full, try again later")]
    BodyStalled,
    /// The directory, and the reason why the snapshot was not written there.
    #[error("write the snapshot to a temporary file in {0}: {1}")]
    TemporaryFile(String, std::io::Error),
    #[error(transparent)]
    Restore(agent_snapshots::RestoreError),
    #[error("The key is not valid UTF-8")]
    KeyNotText,
    #[error("invalid path: an escaped \"..\" segment is path traversal")]
    PathTraversal,
    #[error("invalid key name: it has {0}. Rename the key, or set disable_kv_key_validation = true")]
    InvalidKey(&'static str),
    #[error("Unknown log level: {0}")]
    UnknownLogLevel(String),
    #[error("Network segments are not supported in this version of Consul")]
    SegmentsUnsupported,
    #[error("Cannot provide a segment with wan=true")]
    SegmentInWan,
    #[error("Must be a server to join WAN cluster")]
    NotInWanPool,
    #[error("Must be a server in the WAN pool to force-leave one of its members")]
    NoWanPool,
    /// An invalid registration or parameter, in Consul's words.
    #[error("{0}")]
    InvalidDefinition(String),
    #[error("Request body too large, max size: {0} bytes")]
    DefinitionTooLarge(usize),
    /// A missing ID. Consul 1.8.7 responds with status 500 here.
    #[error("{0}")]
    MissingId(&'static str),
    #[error(transparent)]
    Registration(#[from] RegistrationError),
    #[error("unknown service ID: {0}")]
    UnknownService(String),
    #[error("Unknown service ID {0:?}. Ensure that the service ID is passed, not the service name.")]
    UnknownServiceId(String),
    #[error("Unknown check ID {0:?}. Ensure that the check ID is passed, not the check name.")]
    UnknownCheckId(String),
    /// A status update for an unknown TTL check. Client libraries search the error for either of its two texts, and
    /// then register the check again.
    #[error("{} CheckID {id:?} does not have associated TTL", Self::UnknownCheckId(id.clone()))]
    UnknownTtlCheck { id: String },
    /// The path names a kind of agent token that does not exist.
    #[error("Token {0:?} is unknown")]
    UnknownToken(String),
    #[error("Coordinate support disabled")]
    CoordinatesDisabled,
    /// An invalid coordinate, in Consul's words.
    #[error("{0}")]
    InvalidCoordinate(&'static str),
    /// A body with invalid JSON or a wrong type.
    #[error("Request decode failed: {0}")]
    DecodeBody(String),
    /// An invalid request, in Consul's words.
    #[error("{0}")]
    BadRequest(String),
    /// The request conflicts with the current state. Nothing changed.
    #[error("{0}")]
    Conflict(String),
    /// The object does not have the index of `?cas=`. Nothing changed.
    #[error("{0}")]
    CasFailed(String),
    /// The servers cannot obey `?cas=`, for this reason. Nothing changed.
    #[error("{0}. Nothing was changed: compare the ModifyIndex yourself, and retry without ?cas=")]
    CasUnsupported(String),
    #[error("{path} is not forwarded to datacenter {datacenter:?}: ask an agent there, or name no datacenter")]
    NotForwarded { path: &'static str, datacenter: String },
    #[error("Failed to create boolean expression evaluator: {0}")]
    InvalidFilter(agent_filter::Error),
    /// A parameter asks for a feature of Consul Enterprise. Has the names of the parameter and of the feature.
    #[error("Invalid query parameter: {0:?} - {1} are a Consul Enterprise feature")]
    Enterprise(&'static str, &'static str),
    /// A write to a feature of Consul that is out of scope.
    #[error("{0} are not supported by this agent")]
    NotImplemented(&'static str),
    #[error("DNS is disabled on this agent")]
    DnsDisabled,
    #[error("{0} are not supported by this agent")]
    MeshFeature(&'static str),
    #[error("Connect.SidecarService is not supported: this agent has no service mesh")]
    Sidecar { service: String },
    #[error("ACL support disabled")]
    AclsDisabled,
    /// The token may not write a service or node. Has the kind and the name of that resource.
    #[error("Permission denied: Missing {0}:write on {1}: {cause}", cause = .2.cause())]
    MissingWrite(&'static str, String, Denial),
    /// ACLs have been bootstrapped already. Has the leader's text.
    #[error("Permission denied: {0}")]
    AclBootstrapped(String),
    #[error(transparent)]
    Mesh(#[from] NoMesh),
    #[error("cluster peering is not supported")]
    Peering,
    /// The prepared query does not exist. Has the whole text for the client.
    #[error("{0}")]
    QueryNotFound(String),
    #[error("Session id '{0}' not found")]
    UnknownSession(String),
    #[error("Intention not found")]
    IntentionNotFound,
    #[error("Config entry not found for {0:?} / {1:?}")]
    ConfigEntryNotFound(String, String),
    /// A request for something that does not exist or is invalid, which Consul's servers report with status 500.
    #[error("{0}")]
    RejectedByServer(String),
    #[error(transparent)]
    UserEvent(#[from] agent_user_events::Error),
    /// Errors of members that did not execute a keyring operation.
    #[error("{0}")]
    Keyring(String),
    #[error("autopilot config not initialized yet")]
    AutopilotNotInitialized,
    /// Why no address could be joined, in Consul's words.
    #[error("{0}")]
    Join(String),
    #[error("compress the response")]
    Compress,
    #[error("the agent is shutting down")]
    ShuttingDown,
    #[error("{0}")]
    Control(String),
    #[error("encode response: {0}")]
    Encode(#[from] serde_json::Error),
    #[error(transparent)]
    ForceLeave(#[from] ForceLeaveError),
    #[error(transparent)]
    Backend(#[from] agent_backend::Error),
}

impl From<Denial> for Error {
    fn from(denial: Denial) -> Self {
        Self::Backend(denial.into())
    }
}

impl From<JsonError> for Error {
    fn from(error: JsonError) -> Self {
        Self::DecodeBody(error.to_string())
    }
}

impl Error {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::MethodNotAllowed(_) | Self::MethodNotAllowedHere { .. } => StatusCode::METHOD_NOT_ALLOWED,
            Self::EndpointBlocked | Self::WriteRestricted | Self::MissingWrite(..) | Self::AclBootstrapped(_) => {
                StatusCode::FORBIDDEN
            }
            Self::Backend(error) | Self::Restore(agent_snapshots::RestoreError::Backend(error)) => {
                backend_status(error)
            }
            Self::UnknownService(_)
            | Self::UnknownToken(_)
            | Self::UnknownServiceId(_)
            | Self::UnknownCheckId(_)
            | Self::UnknownTtlCheck { .. }
            | Self::Registration(RegistrationError::UnknownService(_) | RegistrationError::UnknownServiceOfCheck(_))
            | Self::QueryNotFound(_)
            | Self::UnknownSession(_)
            | Self::IntentionNotFound
            | Self::ConfigEntryNotFound(..) => StatusCode::NOT_FOUND,
            Self::Conflict(_) | Self::CasFailed(_) => StatusCode::CONFLICT,
            Self::Misdirected { .. } => StatusCode::MISDIRECTED_REQUEST,
            Self::Relay { .. } => StatusCode::BAD_GATEWAY,
            Self::CoordinatesDisabled | Self::AclsDisabled => StatusCode::UNAUTHORIZED,
            Self::Missing(_)
            | Self::MissingPeer
            | Self::AmbiguousPeer
            | Self::InvalidIndex
            | Self::InvalidWait
            | Self::InvalidMaxStale(_)
            | Self::InvalidCacheControl
            | Self::StaleAndConsistent
            | Self::CachedAndConsistent
            | Self::InvalidPassing
            | Self::ConflictingFlags(_)
            | Self::ReceiveBody(_)
            | Self::DecodeBody(_)
            | Self::TxnBody(BodyError::Json(_) | BodyError::Value(_))
            | Self::InvalidDefinition(_)
            | Self::BadRequest(_)
            | Self::NotForwarded { .. }
            | Self::KeyNotText
            | Self::PathTraversal
            | Self::InvalidKey(_)
            | Self::Enterprise(..)
            | Self::SegmentInWan
            | Self::UnknownLogLevel(_) => StatusCode::BAD_REQUEST,
            Self::ValueTooLarge { .. }
            | Self::BodyTooLarge(_)
            | Self::DefinitionTooLarge(_)
            | Self::TxnTooLarge { .. }
            | Self::TxnBodyTooLarge(_)
            | Self::TxnBody(BodyError::TooManyOperations(_)) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UserEvent(error) if error.is_too_long() => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NotImplemented(_)
            | Self::MeshFeature(_)
            | Self::Peering
            | Self::DnsDisabled
            | Self::CasUnsupported(_) => StatusCode::NOT_IMPLEMENTED,
            Self::Sidecar { .. } => StatusCode::BAD_REQUEST,
            Self::ShuttingDown | Self::Registration(RegistrationError::ShuttingDown) => StatusCode::SERVICE_UNAVAILABLE,
            Self::NoMemory | Self::BodyStalled | Self::Registration(RegistrationError::QueueFull) => {
                StatusCode::TOO_MANY_REQUESTS
            }
            Self::InvalidNumber(_)
            | Self::MissingId(_)
            | Self::Registration(_)
            | Self::SegmentsUnsupported
            | Self::NotInWanPool
            | Self::NoWanPool
            | Self::AutopilotNotInitialized
            | Self::InvalidCoordinate(_)
            | Self::Join(_)
            | Self::UserEvent(_)
            | Self::InvalidFilter(_)
            | Self::Mesh(_)
            | Self::RejectedByServer(_)
            | Self::Keyring(_)
            | Self::Control(_)
            | Self::Encode(_)
            | Self::Compress
            | Self::ForceLeave(_)
            | Self::TemporaryFile(..)
            | Self::Restore(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// Counts a request that has waited for memory in vain.
    pub(crate) fn no_memory(_: agent_runtime::turns::Stalled) -> Self {
        metrics::counter!("quorate.http.refused_no_memory").increment(1);
        Self::NoMemory
    }

    /// Whether the token is unknown, or may not do this.
    pub(crate) fn is_refused_token(&self) -> bool {
        let Self::Backend(error) = self else { return false };
        matches!(error.origin(), agent_backend::Error::PermissionDenied(_) | agent_backend::Error::AclNotFound(_))
    }

    /// Whether no server has answered the request, or the question about its token.
    pub(crate) fn lacks_server(&self) -> bool {
        matches!(self, Self::Backend(error) if error.is_outage() || error.is_token_unresolved())
    }

    /// Whether the error indicates a problem, and so belongs in the log. `DnsDisabled` does not, because it is how the
    /// doctor learns that DNS is off. Nor does `ShuttingDown`, which may also end a blocking query whose client has
    /// disconnected. A program that uses check-and-set expects its refusals.
    pub(crate) fn is_logged(&self) -> bool {
        !matches!(self, Self::DnsDisabled | Self::ShuttingDown | Self::CasFailed(_) | Self::CasUnsupported(_))
    }

    /// The part of the service mesh that the request has asked for.
    pub(crate) fn mesh_feature(&self) -> Option<String> {
        match self {
            Self::MeshFeature(what) => Some((*what).to_owned()),
            Self::Sidecar { service } => Some(format!("a sidecar for {service:.128}")),
            _ => None,
        }
    }
}

fn backend_status(error: &agent_backend::Error) -> StatusCode {
    match error.origin() {
        agent_backend::Error::PermissionDenied(_) | agent_backend::Error::AclNotFound(_) => StatusCode::FORBIDDEN,
        agent_backend::Error::Throttled(Throttled::Elsewhere | Throttled::Signing) => StatusCode::TOO_MANY_REQUESTS,
        agent_backend::Error::Throttled(Throttled::Later) => StatusCode::SERVICE_UNAVAILABLE,
        _ if error.is_too_many_requests() => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// An error as the result of a handler.
#[derive(Debug)]
pub(crate) struct ErrorResponse {
    pub(crate) error: Error,
    /// Consul: errors of catalog queries have the `X-Consul-…` headers, with the values of an empty state.
    pub(crate) has_query_meta: bool,
}

impl ErrorResponse {
    pub(crate) fn with_query_meta(error: Error) -> Self {
        Self { error, has_query_meta: true }
    }
}

impl<E: Into<Error>> From<E> for ErrorResponse {
    fn from(error: E) -> Self {
        Self { error: error.into(), has_query_meta: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_and_status_codes_are_consuls() {
        let check = |error: Error, status: u16, text: &str| {
            assert_eq!(error.to_string(), text);
            assert_eq!(error.status().as_u16(), status, "{text}");
        };
        check(Error::Missing("node name"), 400, "Missing node name");
        check(Error::InvalidMaxStale("\"\n".into()), 400, r#"Invalid max_stale value "\"\n""#);
        check(
            Error::InvalidNumber(shared_go::strconv::parse_uint("x").expect_err("no number")),
            500,
            r#"strconv.ParseUint: parsing "x": invalid syntax"#,
        );
        check(agent_backend::Error::NoLeader.into(), 500, "No cluster leader");
        check(ForceLeaveError::UnknownNode("x".into()).into(), 500, "agent: No node found with name 'x'");
    }
}
