//! Creates the web UI, if the configuration has one.

use agent_backend::Backend;
use agent_config::{Config, Listen};
use agent_gossip::Gossip;
use agent_http::Ui;
use agent_local::Local;
use agent_runtime::tasks::Tasks;
use agent_stream::Bus;

/// The port to assume if the configuration has no HTTP listener, in which case nobody sees the pages anyway.
const HTTP_PORT: u16 = 8500;

pub(super) fn open(
    config: &Config,
    backend: &Backend,
    lan: &Gossip,
    local: &Local,
    events: &Bus,
    edges: &Tasks,
) -> Option<Ui> {
    let https = if config.tls.has_https_certificate() { config.listen.https.clone() } else { Vec::new() };
    let (port, is_https) = linked_port(&Listen { https, ..config.listen.clone() });
    let context = agent_web::Context {
        backend: backend.clone(),
        lan: lan.clone(),
        local: local.clone(),
        events: events.clone(),
        tasks: edges.clone(),
        node_name: config.node_name.clone(),
        datacenter: config.datacenter.clone(),
        server: config.server,
        version: agent_config::VERSION.to_owned(),
        port,
        is_https,
        path: config.ui.content_path.clone(),
        block_endpoints: config.http.block_endpoints.clone(),
    };
    config.ui.enabled.then(|| Ui { path: config.ui.content_path.clone(), routes: agent_web::routes(context) })
}

/// Returns the port on which other hosts reach the web UI, and whether it uses TLS. A listener on loopback is chosen
/// only if there is no other.
fn linked_port(listen: &Listen) -> (u16, bool) {
    let http = listen.http.iter().map(|address| (address, false));
    let all: Vec<_> = http.chain(listen.https.iter().map(|address| (address, true))).collect();
    let reachable = all.iter().find(|(address, _)| !address.ip().is_loopback());
    reachable.or(all.first()).map_or((HTTP_PORT, false), |(address, is_https)| (address.port(), *is_https))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::agent::dev_config;

    #[test]
    fn pages_are_linked_on_a_port_that_others_reach() {
        for (http, https, expected) in [
            ("0.0.0.0:8500", "0.0.0.0:8501", (8500, false)),
            ("127.0.0.1:8500", "0.0.0.0:8501", (8501, true)),
            ("127.0.0.1:8500", "", (8500, false)),
            ("", "10.0.0.1:8501", (8501, true)),
            ("", "", (8500, false)),
        ] {
            let addresses = |text: &str| text.parse::<SocketAddr>().into_iter().collect::<Vec<_>>();
            let listen = Listen { http: addresses(http), https: addresses(https), ..dev_config().listen };
            assert_eq!(linked_port(&listen), expected, "{http} {https}");
        }
    }
}
