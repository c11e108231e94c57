//! The proof by TLS that an address belongs to a server of this cluster, and so may get the token.
//!
//! It is the proof that agents ask for with `verify_server_hostname`: a certificate of the cluster's CA for
//! `server.DATACENTER.DOMAIN`. A certificate for the IP address is none, since every client has such a one.

use shared_api::address;
use shared_client::{Client, RequiredName, Settings};

use crate::{REQUEST_TIMEOUT, route};

/// The name that the servers of this agent's datacenter must prove. `None` if its settings allow no proof.
pub(crate) async fn server_name(agent: &Settings) -> Option<String> {
    let has_token = agent.token.is_some() || agent.token_file.is_some();
    if !has_token || !can_verify(agent) {
        return None;
    }
    let sample = route::sample(&Client::new(agent).ok()?, REQUEST_TIMEOUT).await.ok()?;
    let domain = sample.response["DebugConfig"]["DNSDomain"].as_str()?.trim_matches('.');
    Some(format!("server.{}.{domain}", sample.identity.datacenter))
}

/// Settings with the token, under which every handshake demands `name`. `None` if they would prove nothing.
pub(crate) fn settings(agent: &Settings, address: &str, name: &str) -> Option<Settings> {
    let required_name = Some(RequiredName { address: address::gateway(address).to_owned(), name: name.to_owned() });
    // The password is that of a proxy.
    let settings = Settings { required_name, basic_auth: None, ..agent.at(address) };
    can_verify(&settings).then_some(settings)
}

/// The CAs of the host sign for anybody, so the operator must have named the cluster's.
fn can_verify(settings: &Settings) -> bool {
    let is_tcp = !address::is_ssh(&settings.address) && !settings.address.starts_with("unix://");
    let is_tls = settings.is_tls || settings.address.starts_with("https://");
    let has_own_ca = settings.ca_file.is_some() || settings.ca_path.is_some();
    is_tcp && is_tls && settings.is_verified && has_own_ca
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_verified_tls_with_a_named_ca_proves_a_server() {
        let agent = Settings { ca_file: Some("ca.pem".into()), ..Settings::default() };
        let demanded =
            |agent: &Settings, address| settings(agent, address, "server.fra.consul")?.server_name().map(str::to_owned);
        let https = "https://10.0.0.2:8501";
        assert_eq!(demanded(&agent, https).as_deref(), Some("server.fra.consul"));
        let proving = settings(&agent, https, "server.fra.consul").expect("TLS with a CA");
        assert_eq!(proving.at(address::with_node(https, "n3")).server_name(), Some("server.fra.consul"));
        assert_eq!(proving.at("https://10.0.0.9:8501").server_name(), None, "a client keeps its own name");
        assert_eq!(demanded(&agent, "10.0.0.2:8500"), None);
        assert_eq!(demanded(&Settings::default(), https), None);
        assert_eq!(demanded(&Settings { is_verified: false, ..agent.clone() }, https), None);
        assert_eq!(demanded(&Settings { is_tls: true, ..agent }, "ssh://10.0.0.2"), None);
    }
}
