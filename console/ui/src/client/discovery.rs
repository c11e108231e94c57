//! Finds the HTTP addresses of servers that only the member list names.
//!
//! The list has no HTTP port, so the port of the agent in use is tried. An address of the list may be anybody's: it
//! gets the token only if the operator agreed to that.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use shared_client::{ADDRESS_DEFAULT, Client, Settings};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::agent_self::parse_identity;
use super::agent_session::REQUEST_TIMEOUT;
use super::request_error::classify;
use crate::clock;
use crate::connection::ConnectionError;
use crate::msg::{DiscoveredServer, ListedServer, Msg, RaftPort};

/// Servers asked at once.
const SERVERS_MAX: usize = 32;
/// A host that is in reach accepts or refuses within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks each server for its name, at the port of the agent with these settings.
pub async fn find(agent: &Settings, servers: Vec<ListedServer>, with_token: bool) -> Vec<DiscoveredServer> {
    let asked = servers.into_iter().take(SERVERS_MAX).map(|ListedServer { node, host }| async move {
        let address = at_host(&agent.address, &host);
        let error = ask(&settings_for(agent, &address, with_token), &node).await.err();
        DiscoveredServer { node, address, error }
    });
    join_all(asked).await
}

/// Connects to each Raft port and closes the connection without a byte, which no server logs.
pub(super) async fn probe(ports: Vec<RaftPort>) -> Msg {
    let tries = ports.into_iter().map(|RaftPort { id, address }| async move {
        (id, timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await.map(|result| result.map(drop)))
    });
    let (mut open, mut closed) = (Vec::new(), Vec::new());
    for (id, result) in join_all(tries).await {
        match result {
            Ok(Ok(())) => open.push(id),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => closed.push(id),
            _ => {}
        }
    }
    Msg::RaftPorts { at: clock::now(), open, closed }
}

/// The settings of an agent for an address from the member list.
pub(super) fn settings_for(agent: &Settings, address: &str, with_token: bool) -> Settings {
    let settings = Settings { address: address.to_owned(), ..agent.clone() };
    match with_token {
        true => settings,
        false => Settings { token: None, token_file: None, basic_auth: None, ..settings },
    }
}

async fn ask(settings: &Settings, node: &str) -> Result<(), ConnectionError> {
    let client = Client::new(settings).map_err(|error| classify(&error))?;
    let request = client.get("/v1/agent/self").within(REQUEST_TIMEOUT);
    let response: Value = request.json().await.map_err(|error| classify(&error))?;
    match parse_identity(&response) {
        Some(identity) if identity.node == node => Ok(()),
        Some(identity) => Err(ConnectionError::Other(format!("is the agent of {}", identity.node))),
        None => Err(ConnectionError::NotAnAgent("/v1/agent/self has no datacenter".to_owned())),
    }
}

/// Replaces the host of an agent's address, and keeps scheme and port. A Unix socket has neither.
pub(super) fn at_host(address: &str, host: &str) -> String {
    let address = if address.starts_with("unix://") { ADDRESS_DEFAULT } else { address };
    let (scheme, authority) = match address.split_once("://") {
        Some((scheme, authority)) => (format!("{scheme}://"), authority),
        None => (String::new(), address),
    };
    let authority = authority.trim_end_matches('/');
    let port = authority.rsplit_once(':').map(|(_, port)| port).filter(|port| port.parse::<u16>().is_ok());
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    match port {
        Some(port) => format!("{scheme}{host}:{port}"),
        None => format!("{scheme}{host}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_and_port_of_the_known_agent_are_kept() {
        for (address, host, expected) in [
            ("127.0.0.1:8500", "10.0.0.2", "10.0.0.2:8500"),
            ("https://consul.example:8501/", "10.0.0.2", "https://10.0.0.2:8501"),
            ("https://consul.example", "10.0.0.2", "https://10.0.0.2"),
            ("[::1]:8500", "fd00::2", "[fd00::2]:8500"),
            ("unix:///run/consul.sock", "10.0.0.2", "10.0.0.2:8500"),
            (":8500", "10.0.0.2", "10.0.0.2:8500"),
        ] {
            assert_eq!(at_host(address, host), expected);
        }
    }

    #[test]
    fn the_token_is_sent_only_if_the_operator_agreed() {
        let auth = Some(("user".to_owned(), "password".to_owned()));
        let agent = Settings { token: Some("secret".to_owned()), basic_auth: auth, ..Settings::default() };
        let settings = settings_for(&agent, "10.0.0.2:8500", false);
        assert_eq!((settings.token, settings.token_file, settings.basic_auth), (None, None, None));
        assert_eq!(settings_for(&agent, "10.0.0.2:8500", true).token.as_deref(), Some("secret"));
    }
}
