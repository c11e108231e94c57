//! The ways in which consoles connect to a production cluster. All have a read-only token.

use std::net::TcpListener;
use std::sync::Arc;

use agent_launcher::{Host, Production};
use console_client::session::headless::Target;
use console_ui::messages::effect::Discover;
use shared_client::Settings;

use super::proxies;

const TUNNEL: &str = "127.0.0.1:18500";

/// Where a console runs, and what it connects to.
pub(super) struct ConsoleSetup {
    pub(super) name: &'static str,
    pub(super) host: Arc<Host>,
    pub(super) target: Target,
}

impl ConsoleSetup {
    pub(super) fn client(cluster: &Production) -> Self {
        Self::one_address("at a client", &cluster.lan.hosts[cluster.client()], Production::HTTP)
    }

    /// Connects through a load balancer that sends each request to the next server.
    pub(super) fn balancer(cluster: &Production) -> Self {
        let host = cluster.operator_host();
        let address = format!("{}:8500", host.address);
        proxies::balance(listen(host, &address), cluster.lan.hosts[..cluster.ids.len()].to_vec());
        Self::one_address("through a balancer", host, &address)
    }

    /// Connects through a local port that leads to the loopback of server 0.
    pub(super) fn tunnel(cluster: &Production) -> Self {
        let host = cluster.operator_host();
        proxies::tunnel(listen(host, TUNNEL), Arc::clone(&cluster.lan.hosts[0]));
        Self::one_address("through a tunnel", host, TUNNEL)
    }

    /// Connects with a client certificate to the HTTPS addresses of the first `count` servers.
    pub(super) fn servers(cluster: &Production, name: &'static str, count: usize, discover: Discover) -> Self {
        let [certificate, key] = cluster.identity("cli");
        let agents = cluster.lan.hosts[..count].iter().map(|server| Settings {
            ca_file: Some(cluster.ca_file()),
            client_cert: Some(certificate.clone()),
            client_key: Some(key.clone()),
            tls_server_name: Some(Production::SERVER_NAME.to_owned()),
            ..read_only(&format!("https://{}:8501", server.address))
        });
        Self { name, host: Arc::clone(cluster.operator_host()), target: Target::new(agents.collect(), discover) }
    }

    fn one_address(name: &'static str, host: &Arc<Host>, address: &str) -> Self {
        let target = Target::new(vec![read_only(address)], Discover::WithoutToken);
        Self { name, host: Arc::clone(host), target }
    }
}

fn listen(host: &Host, address: &str) -> TcpListener {
    host.within(|| TcpListener::bind(address)).expect("a free port")
}

fn read_only(address: &str) -> Settings {
    Settings { address: address.to_owned(), token: Some(Production::READ_ONLY_TOKEN.to_owned()), ..Settings::default() }
}
