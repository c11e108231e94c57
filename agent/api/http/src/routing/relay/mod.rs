//! Relays reads of `/v1/node/NAME/…` to that server over RPC, since its HTTP port is usually closed to other hosts.
//!
//! `client` sends them, and `server` serves them under the token that came with them. A body that is not complete at
//! once stays open on the server, and `client` reads it by long polls.

mod client;
mod protocol;
mod server;

pub(super) use self::client::send;
pub use self::server::handler;
