//! Decides which addresses get the secrets of [`Settings`]: the token, the password of a proxy, and a login by ssh.
//!
//! An address gets them if the operator gave or accepted it, or over connections that each prove a name by TLS or
//! ssh. Settings carry that list into their copies, and [`super::Client`] applies it, so a copy for any other address
//! is anonymous.

use std::collections::BTreeMap;

use shared_api::address;

use super::Settings;

/// The trusted addresses, without node and datacenter. The default value trusts only the address of the [`Settings`]
/// that hold it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recipients(Option<BTreeMap<String, Trust>>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Trust {
    Operator,
    /// Every handshake demands a certificate with this name.
    Proof(String),
    /// Every connection proves the host: by a certificate of the operator's CA, or by a key that `ssh` knows.
    ProvenHost,
}

impl Settings {
    /// The settings for each address that the operator gave. Only these addresses are trusted.
    pub fn given(&self, addresses: impl IntoIterator<Item = String>) -> Vec<Self> {
        let addresses: Vec<String> = addresses.into_iter().collect();
        let trusted = addresses.iter().map(|address| (address::gateway(address).to_owned(), Trust::Operator));
        let settings = Self { recipients: Recipients(Some(trusted.collect())), ..self.clone() };
        addresses.into_iter().map(|address| settings.at(address)).collect()
    }

    /// A copy of the settings for another address, which gets the secrets only if it is trusted already.
    #[must_use]
    pub fn at(&self, address: impl Into<String>) -> Self {
        let mut settings = self.clone();
        settings.trusted();
        settings.address = address.into();
        settings
    }

    /// A copy of the settings for an address that the operator has accepted, and that therefore gets the secrets.
    #[must_use]
    pub fn accepted_at(&self, address: &str) -> Self {
        let mut settings = self.at(address);
        settings.accept(address);
        settings
    }

    /// Trusts an address that the operator has accepted, by a flag or by pressing a key while the address was shown.
    pub fn accept(&mut self, address: &str) {
        self.grant(address, Trust::Operator);
    }

    /// Trusts an address only on connections whose TLS certificate has this name.
    pub fn demand_proof(&mut self, address: &str, name: &str) {
        self.grant(address, Trust::Proof(name.to_owned()));
    }

    /// Trusts an address only if TLS or ssh proves its host.
    pub fn accept_if_proven(&mut self, address: &str) {
        self.grant(address, Trust::ProvenHost);
    }

    /// Whether a TLS handshake can prove a server's name. That needs a CA which the operator has named, since the
    /// host's public CAs sign for anybody.
    pub fn can_prove(&self) -> bool {
        let is_tcp = !address::is_ssh(&self.address) && self.unix_socket().is_none();
        let is_tls = self.is_tls || self.address.starts_with("https://");
        let has_own_ca = self.ca_file.is_some() || self.ca_path.is_some();
        is_tcp && is_tls && self.is_verified && has_own_ca
    }

    pub fn is_trusted(&self) -> bool {
        self.trust().is_some()
    }

    /// Whether a request would need trust: it has a token or a password, or logs in by ssh.
    pub fn has_secrets(&self) -> bool {
        let has_login = address::is_ssh(&self.address) || address::parts(&self.address).user.is_some();
        self.token.is_some() || self.token_file.is_some() || self.basic_auth.is_some() || has_login
    }

    pub fn withholds_secrets(&self) -> bool {
        self.has_secrets() && !self.is_trusted()
    }

    /// The settings with only those secrets that their address may get.
    #[must_use]
    pub fn as_sent(&self) -> Self {
        match self.trust() {
            Some(Trust::Operator | Trust::ProvenHost) => self.clone(),
            // A proven server gets the token but not the password, which is meant for a proxy.
            Some(Trust::Proof(_)) => Self { basic_auth: None, ..self.clone() },
            None => self.anonymous(),
        }
    }

    /// A copy of the settings without token and password, for requests that need no token and that an unknown token
    /// would fail.
    #[must_use]
    pub fn anonymous(&self) -> Self {
        Self { token: None, token_file: None, basic_auth: None, ..self.clone() }
    }

    /// The name that the agent's TLS certificate must have for this address to get the token. `None` if the address
    /// needs no such proof.
    pub(super) fn required_name(&self) -> Option<&str> {
        match self.trust()? {
            Trust::Proof(name) => Some(name),
            Trust::Operator | Trust::ProvenHost => None,
        }
    }

    pub(super) fn needs_proof_of_host(&self) -> bool {
        self.trust() == Some(&Trust::ProvenHost)
    }

    /// The first trust in an address stays, except [`Trust::ProvenHost`], which may never come to apply.
    fn grant(&mut self, address: &str, trust: Trust) {
        let granted = self.trusted().entry(address::gateway(address).to_owned()).or_insert(Trust::ProvenHost);
        if *granted == Trust::ProvenHost {
            *granted = trust;
        }
    }

    fn trust(&self) -> Option<&Trust> {
        let Some(trusted) = &self.recipients.0 else { return Some(&Trust::Operator) };
        match trusted.get(address::gateway(&self.address))? {
            Trust::Proof(_) if !self.can_prove() => None,
            Trust::ProvenHost if !self.can_prove() && !address::is_ssh(&self.address) => None,
            trust => Some(trust),
        }
    }

    /// The list of trusted addresses. The first call puts the current address into it, so that a later change of
    /// `address` does not change who is trusted.
    fn trusted(&mut self) -> &mut BTreeMap<String, Trust> {
        self.recipients.0.get_or_insert_with(|| [(address::gateway(&self.address).to_owned(), Trust::Operator)].into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Client, Error};

    const SERVER: &str = "https://10.0.0.2:8501";
    const NAME: &str = "server.fra.consul";

    fn secrets() -> Settings {
        let basic_auth = Some(("user".to_owned(), "password".to_owned()));
        Settings { token: Some("secret".to_owned()), basic_auth, ..Settings::default() }
    }

    /// Asserts which secrets are sent: `expected` is for the token and for the password, in this order.
    #[track_caller]
    fn check(settings: &Settings, expected: (bool, bool)) {
        let sent = settings.as_sent();
        assert_eq!((sent.token.is_some(), sent.basic_auth.is_some()), expected, "{}", settings.address);
    }

    #[test]
    fn only_given_and_accepted_addresses_get_the_secrets() {
        let mut agent = secrets().given(["a:8500".to_owned(), "b:8500".to_owned()]).remove(0);
        agent.accept("c:8500");
        for address in ["a:8500", "a:8500#srv-2", "a:8500?dc=far", "b:8500", "c:8500"] {
            check(&agent.at(address), (true, true));
        }
        for address in ["a:850", "a", "a:8500/path", "a:8500@d", "d:8500", address::ADDRESS_DEFAULT] {
            check(&agent.at(address), (false, false));
            check(&agent.at(address).at(address), (false, false));
            check(&Settings { address: address.to_owned(), ..agent.clone() }, (false, false));
        }
        check(&secrets(), (true, true));
        check(&secrets().at("d:8500"), (false, false));
    }

    #[test]
    fn only_verified_tls_with_a_named_ca_proves_a_server() {
        let with_ca = Settings { ca_file: Some("ca.pem".into()), ..secrets() };
        let proving = |mut agent: Settings, address| {
            agent.demand_proof(address, NAME);
            agent.at(address)
        };
        let server = proving(with_ca.clone(), SERVER);
        check(&server, (true, false));
        assert_eq!(server.at(address::with_node(SERVER, "n3")).server_name(), Some(NAME));
        let client = server.at("https://10.0.0.9:8501");
        check(&client, (false, false));
        assert_eq!(client.server_name(), None);
        check(&proving(with_ca.clone(), "10.0.0.2:8500"), (false, false));
        check(&proving(secrets(), SERVER), (false, false));
        check(&proving(Settings { is_verified: false, ..with_ca.clone() }, SERVER), (false, false));
        check(&proving(Settings { is_tls: true, ..with_ca }, "ssh://10.0.0.2"), (false, false));
    }

    #[test]
    fn a_host_is_proven_by_a_named_ca_or_by_a_key_that_ssh_knows() {
        const SSH: &str = "ssh://10.0.0.2";
        let with_ca = Settings { ca_file: Some("ca.pem".into()), ..secrets() };
        let needs_known_key = |agent: &Settings| agent.ssh().expect("an address").is_some_and(|it| it.needs_known_key);
        for (mut agent, address, is_sent) in [
            (with_ca.clone(), SERVER, true),
            (secrets(), SSH, true),
            (secrets(), SERVER, false),
            (with_ca.clone(), "10.0.0.2:8500", false),
            (Settings { is_verified: false, ..with_ca }, SERVER, false),
        ] {
            agent.accept_if_proven(address);
            check(&agent.at(address), (is_sent, is_sent));
            assert_eq!(needs_known_key(&agent.at(address)), address == SSH);
            agent.accept(address);
            agent.accept_if_proven(address);
            check(&agent.at(address), (true, true));
            assert!(!needs_known_key(&agent.at(address)));
        }
    }

    #[test]
    fn a_login_by_ssh_needs_trust_even_without_a_token() {
        let refused = Client::new(&Settings::default().at("ssh://10.0.0.2"));
        assert!(matches!(refused, Err(Error::LoginWithheld)), "{refused:?}");
    }
}
