//! Connections: HTTP/1, HTTP/2, TLS, and the fast path with its coalescing of requests.
//!
//! Knows no endpoint: it passes each request to a [`service::Service`].

pub(crate) mod browser_headers;
mod close_delimited;
mod connection;
mod encoded_response;
mod fast_path;
pub(crate) mod host_header;
mod http2;
mod http2_stream;
mod http2_target;
mod http2_windows;
pub(crate) mod https;
mod linger;
mod request_body;
mod request_coalescing;
mod request_target;
pub(crate) mod response_body;
pub(crate) mod server;
pub(crate) mod service;
mod shared_stream;
pub mod unix_socket;
mod wire;
