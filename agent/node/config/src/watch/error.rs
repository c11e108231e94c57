//! Why a watch is invalid, and why a response gives it no value. The texts are Consul's, and include their causes.

use serde_json::Value;

/// An invalid entry of `watches` in the configuration.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    #[error("Handler type '{0}' not recognized")]
    UnknownHandlerType(String),
    /// A parameter is invalid. `entry` is the watch with its secrets hidden.
    #[error("Failed to parse watch ({entry}): {cause}")]
    Parameter { entry: Box<Value>, cause: ParameterError },
    #[error("Only one watch handler allowed")]
    SeveralHandlers,
    #[error("Must define a watch handler")]
    NoHandler,
}

/// A part of a watch definition that does not keep Consul from starting, but has no effect in this agent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionWarning {
    #[error("{0:?} in http_handler_config has no effect: use path, method, header, timeout and tls_skip_verify")]
    UnknownHttpKey(String),
    #[error("the watch does not run, as its handler is empty: name a program in args")]
    EmptyHandler,
}

/// An invalid parameter of a watch or of its handler.
#[derive(Debug, thiserror::Error)]
pub enum ParameterError {
    #[error("Watch type must be specified")]
    NoType,
    #[error("Unsupported watch type: {0}")]
    UnsupportedType(String),
    /// The watch lacks the parameter that its type needs. Holds that parameter's name.
    #[error("Must specify a single {0} to watch")]
    NoSubject(&'static str),
    #[error("Cannot specify service and state")]
    ServiceAndState,
    #[error("Expecting {name} to be a {expected}")]
    WrongType { name: String, expected: &'static str },
    #[error("Index {index} of {name} expected to be string")]
    WrongItemType { name: String, index: usize },
    #[error("Invalid parameters: [{}]", .0.join(" "))]
    Unknown(Vec<String>),
    #[error("Failed to parse timeout: {0}")]
    Timeout(shared_go::duration::ParseError),
    #[error("Handler type 'http' requires 'http_handler_config' to be set")]
    NoHttpConfig,
    /// An error within `http_handler_config`.
    #[error("Failed to parse 'http_handler_config': {0}")]
    InHttpConfig(Box<Self>),
    #[error("expected a map")]
    ConfigNotMap,
    #[error("Requires 'path' to be set")]
    NoPath,
    #[error("'tls_skip_verify' expected type 'bool'")]
    SkipVerifyNotBool,
    #[error("'header' expected a map")]
    HeaderNotMap,
}

/// A response without a value. The watch pauses and sends its request again.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    #[error("Unexpected response code: {status} ({body})")]
    Status { status: u16, body: String },
    #[error("decode the response: {0}")]
    Decode(serde_json::Error),
    #[error("encode the value: {0}")]
    Encode(serde_json::Error),
}
