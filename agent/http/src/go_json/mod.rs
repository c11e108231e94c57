//! JSON as Go's `encoding/json` reads and writes it, with Consul's errors. Knows no endpoint.

pub(super) mod decode;
pub(super) mod error;
mod fields;
mod parser;

pub(super) use shared_go::json as encode;
