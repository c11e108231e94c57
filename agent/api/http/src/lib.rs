//! The HTTP API: Consul's endpoints, parameters, headers, texts and JSON, and Quorate's event stream.
//!
//! The root creates a [`Context`] and calls [`serve`] for each listener. [`endpoints`] is the table of all endpoints,
//! and says how to add one. A handler turns an `ApiRequest` into a response or an `ErrorResponse`. All state comes from
//! the backend and from handles of other modules: nothing here knows Raft, SWIM or the tables of the store.

mod endpoints;
mod handler;
mod routing;
#[cfg(test)]
mod tests;
mod transport;

pub use self::endpoints::agent::event_access::may_read as may_read_event;
pub use self::endpoints::agent::metrics::{metrics_text, push_gauges, record_host_gauges};
pub use self::handler::access::header_token;
pub use self::handler::context::{Context, Control, ControlError};
pub use self::handler::memory_budget::MemoryBudget;
pub use self::routing::api::{Caller, Routes};
pub use self::routing::relay::handler as relay_handler;
pub use self::routing::router::Ui;
pub use self::transport::https::Https;
pub use self::transport::server::{serve, serve_unix};
pub use self::transport::unix_socket;
