//! Takes the place of `encrypted` in a build without DNS over TLS and HTTPS, and refuses their ports.

use std::net::SocketAddr;

use agent_config::Listen;
use agent_runtime::tasks::Tasks;
use agent_tls::Certificates;
use tokio::net::TcpListener;

use super::error::ConfigError;
use super::handle::Handle;
use super::responder::Context;

pub enum Encrypted {}

pub fn encrypted_addresses(listen: &Listen) -> Result<Vec<(Encrypted, SocketAddr)>, ConfigError> {
    let ports = [("ports.dns_tls", &listen.dns_tls), ("ports.dns_https", &listen.dns_https)];
    match ports.into_iter().find(|(_, addresses)| !addresses.is_empty()) {
        Some((key, _)) => Err(ConfigError::EncryptionDisabled { key }),
        None => Ok(Vec::new()),
    }
}

pub fn serve_encrypted(_: TcpListener, protocol: Encrypted, _: Certificates, _: Context, _: &Tasks) -> Handle {
    match protocol {}
}
