//! DNS over TLS and HTTPS: accepts the connections. hickory-server reads their queries and asks [`handler`].

mod handler;
mod over_https;
mod over_tls;

use std::net::SocketAddr;

use agent_config::Listen;
use agent_runtime::sockets::without_redundant;
use agent_runtime::tasks::Tasks;
use agent_tls::{Certificates, Purpose};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::connections::{IDLE_TIMEOUT, serve_connections};
use super::error::ConfigError;
use super::handle::Handle;
use super::responder::Context;

/// A protocol of DNS over an encrypted connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encrypted {
    Tls,
    Https,
}

/// The configured addresses with their protocols. Only a build without these protocols returns an error.
pub fn encrypted_addresses(listen: &Listen) -> Result<Vec<(Encrypted, SocketAddr)>, ConfigError> {
    let of = |protocol, addresses| without_redundant(addresses).into_iter().map(move |address| (protocol, address));
    Ok(of(Encrypted::Tls, &listen.dns_tls).chain(of(Encrypted::Https, &listen.dns_https)).collect())
}

/// Starts the task that answers queries on encrypted connections; it ends with `tasks`.
pub fn serve_encrypted(
    listener: TcpListener,
    protocol: Encrypted,
    certificates: Certificates,
    context: Context,
    tasks: &Tasks,
) -> Handle {
    let handle = Handle::new(context);
    let (name, purpose) = match protocol {
        Encrypted::Tls => ("tls", Purpose::DnsTls),
        Encrypted::Https => ("https", Purpose::DnsHttps),
    };
    let address = listener.local_addr().map(|address| address.to_string()).unwrap_or_default();
    tracing::info!(target: "agent", address, network = name, "Started DNS server");
    let own = handle.clone();
    let token = tasks.token();
    tasks.spawn("dns encrypted", async move {
        let own = &own;
        let certificates = &certificates;
        let serve = |stream: TcpStream, client| async move {
            let counters = &own.responder.counters;
            // Without `TCP_NODELAY`, the end of the handshake would wait for the client's delayed acknowledgement.
            let _ = stream.set_nodelay(true);
            // The TLS settings are read for each connection, so that a reload applies to the next one.
            let accept = certificates.server(purpose).map(|config| TlsAcceptor::from(config).accept(stream));
            let accepted = match accept {
                Some(accept) => timeout(IDLE_TIMEOUT, accept).await.ok().and_then(Result::ok),
                None => None,
            };
            match (accepted, protocol) {
                (None, _) => counters.count(&counters.tls_failed, "quorate.dns.tls_failed"),
                (Some(stream), Encrypted::Tls) => over_tls::serve_connection(own, stream, client).await,
                (Some(stream), Encrypted::Https) => over_https::serve_connection(own, stream, client).await,
            }
        };
        serve_connections(&own.responder, listener, token, serve).await;
    });
    handle
}
