//! The definitions of watches, for the configuration and for the command `watch`. `agent-watch` runs them.
//!
//! `definition` reads the entries of the configuration, `plan` turns the parameters of a watch into requests to the
//! HTTP API, and `value` turns a response into the value that handlers get.

mod definition;
mod error;
mod plan;
mod value;

pub use self::definition::{
    DEPRECATED_HANDLER, Definition, Handler, HttpHandler, Parsed, parse, parse_all, without_secrets,
};
pub use self::error::{DefinitionError, DefinitionWarning, ParameterError, ResponseError};
pub use self::plan::{Plan, Request, Response, refuse_unknown};
