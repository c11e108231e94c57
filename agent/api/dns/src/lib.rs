//! The DNS interface on port 8600, with Consul's names, records and quirks.
//!
//! The agent binds [`Sockets`] and calls [`serve`]. A query passes [`request`] (parsing), [`lookup`] (what the name
//! asks for), [`catalog`] (one or two reads), [`answer`] (choice and order of the records) and [`wire`] (encoding);
//! [`responder`] runs these steps. Names outside the domain go to [`recursor`], whose messages are in [`upstream`].
//! [`server`] has the sockets; `encrypted` serves DNS over TLS and HTTPS. Nothing here knows Raft, gossip or where a
//! read is answered.

mod answer;
mod catalog;
mod connections;
mod counters;
mod domain;
mod dual_stack;
#[cfg(feature = "encrypted-dns")]
mod encrypted;
#[cfg(not(feature = "encrypted-dns"))]
mod encrypted_disabled;
mod error;
mod handle;
mod lookup;
mod record;
#[cfg(test)]
mod recursion_tests;
mod recursor;
mod request;
#[cfg(test)]
mod request_tests;
mod responder;
mod self_test;
mod server;
mod settings;
mod tally;
mod tcp;
#[cfg(test)]
mod tests;
mod upstream;
mod wire;

pub use counters::Counters;
#[cfg(feature = "encrypted-dns")]
pub use encrypted::{Encrypted, encrypted_addresses, serve_encrypted};
#[cfg(not(feature = "encrypted-dns"))]
pub use encrypted_disabled::{Encrypted, encrypted_addresses, serve_encrypted};
pub use error::{ConfigError, RecursorError};
pub use handle::Handle;
pub use recursor::recursors;
pub use responder::Context;
pub use server::{Sockets, serve};
