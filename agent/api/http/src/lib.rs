//! The HTTP API: Consul's endpoints, parameters, headers, texts and JSON, and Quorate's event stream.
//!
//! The agent creates an [`Api`] and calls [`serve`] for each listener. A request passes from `transport` through
//! `routing` to one of the `endpoints`, which turns an `ApiRequest` of `handler` into a response or an `ErrorResponse`.
//! All state comes from the backend and from handles of other modules: nothing here knows Raft, SWIM or the tables of
//! the store.

mod endpoints;
mod handler;
mod routing;
#[cfg(test)]
mod tests;
mod transport;

pub use self::endpoints::agent::event_access::{may_read as may_read_event, readable as readable_event};
pub use self::endpoints::agent::metrics::{metrics_text, push_gauges, record_host_gauges};
pub use self::endpoints::table::endpoints;
pub use self::handler::access::header_token;
pub use self::handler::context;
pub use self::handler::memory_budget::MemoryBudget;
pub use self::handler::response::OutcomeUnknown;
pub use self::routing::api::{Api, Caller, Routes};
pub use self::routing::relay::handler as relay_handler;
pub use self::routing::router::Ui;
pub use self::routing::service::{serve, serve_unix};
pub use self::transport::https::Https;
pub use self::transport::service::Limits;
pub use self::transport::unix_socket;
