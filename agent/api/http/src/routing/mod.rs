//! Takes a request to its endpoint, to the web view, or to another server.

mod audit;
mod node_path;
pub(crate) mod relay;
pub(crate) mod router;
