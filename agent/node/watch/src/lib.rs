//! Watches: read a part of the state again and again, and call a handler with each new value.
//!
//! `plan` turns the parameters of a watch into requests to the HTTP API, `value` turns a response into the value that
//! handlers get, and `progress` decides which values are new. The command `watch` uses only these three. In the agent,
//! `definition` reads the entries of the configuration, and [`Watches`] runs them: a task for each, which calls
//! `handler`.

pub mod definition;
mod error;
mod handler;
mod plan;
mod progress;
mod runner;
mod value;

pub use self::definition::Definition;
pub use self::error::{DefinitionError, DefinitionWarning, ParameterError, ResponseError};
pub use self::plan::{Plan, Request, Response, refuse_unknown};
pub use self::progress::Progress;
pub use self::runner::{Api, Watches};
