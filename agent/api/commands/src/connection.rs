//! The flags that select the agent for a command and configure the connection. Flags override environment variables.

use std::path::PathBuf;

use shared_client::{Request, Settings};
use shared_go::flags::{Flag, Kind, Parsed};

use super::Target;

const fn value(name: &'static str, help: &'static str) -> Flag {
    Flag::new(name, Kind::String, help).value("value")
}

const AGENT: &[Flag] = &[
    value(
        "ca-file",
        "File with trusted CA certificates in PEM format. Can also be set with the environment variable \
         CONSUL_CACERT.",
    ),
    value(
        "ca-path",
        "Directory of trusted CA certificates in PEM format. Can also be set with CONSUL_CAPATH.",
    ),
    value(
        "client-cert",
        "Client certificate in PEM format, for agents that verify their clients. Needs -client-key. Can also be set with \
         CONSUL_CLIENT_CERT.",
    ),
    value(
        "client-key",
        "Private key of the client certificate in PEM format. Can also be set with CONSUL_CLIENT_KEY.",
    ),
    Flag::new(
        "http-addr",
        Kind::String,
        "Host and port of the agent's HTTP API, optionally with http:// or https://. The default is 127.0.0.1:8500. Can \
         also be set with CONSUL_HTTP_ADDR; CONSUL_HTTP_SSL=true selects https.",
    )
    .value("address"),
    value(
        "tls-server-name",
        "Name that the agent's certificate must have, if it differs from the address. Can also be set with \
         CONSUL_TLS_SERVER_NAME.",
    ),
    value(
        "token",
        "Token to send with each request. Can also be set with CONSUL_HTTP_TOKEN.",
    ),
    value(
        "token-file",
        "File with the token. Overrides -token. Can also be set with CONSUL_HTTP_TOKEN_FILE.",
    ),
];

const SERVERS: &[Flag] = &[
    value("datacenter", "Datacenter to query. The default is that of the agent."),
    Flag::new(
        "stale",
        Kind::BoolValue,
        "Lets any server answer, not only the leader. This is faster, but the result may be slightly out of date. No effect \
         on writes.",
    ),
];

pub(super) fn flags(target: Target) -> Vec<&'static [Flag]> {
    match target {
        Target::Offline => vec![],
        Target::Agent => vec![AGENT],
        Target::Servers => vec![AGENT, SERVERS],
    }
}

/// Whether a word is a connection flag such as `-http-addr`. Such flags belong after a command, and do not start an
/// agent.
pub fn is_connection_flag(word: &str) -> bool {
    let name = word.strip_prefix('-').map(|name| name.strip_prefix('-').unwrap_or(name)).unwrap_or_default();
    AGENT.iter().any(|flag| flag.name == name.split('=').next().unwrap_or_default())
}

/// The settings of the environment, overridden by the flags.
pub(super) fn settings(flags: &Parsed) -> Result<Settings, shared_client::Error> {
    Ok(override_settings(Settings::from_environment()?, flags))
}

/// Overrides `settings` with the connection flags. As in Consul, an empty flag counts as unset.
fn override_settings(mut settings: Settings, flags: &Parsed) -> Settings {
    let text = |name: &str| flags.given_text(name).filter(|text| !text.is_empty()).map(str::to_owned);
    let path = |name: &str| text(name).map(PathBuf::from);
    if let Some(address) = text("http-addr") {
        settings.address = address;
    }
    // A token file named in the environment would otherwise take precedence over `-token`.
    if text("token").is_some() {
        settings.token_file = None;
    }
    settings.token = text("token").or(settings.token);
    settings.token_file = path("token-file").or(settings.token_file);
    settings.ca_file = path("ca-file").or(settings.ca_file);
    settings.ca_path = path("ca-path").or(settings.ca_path);
    settings.client_cert = path("client-cert").or(settings.client_cert);
    settings.client_key = path("client-key").or(settings.client_key);
    settings.tls_server_name = text("tls-server-name").or(settings.tls_server_name);
    settings
}

/// Adds the parameter of `-datacenter`.
pub(super) fn with_datacenter<'a>(request: Request<'a>, flags: &Parsed) -> Request<'a> {
    request.query_some("dc", Some(flags.text("datacenter")).filter(|dc| !dc.is_empty()))
}

/// Adds the parameters of `-datacenter` and `-stale`.
pub(super) fn scoped<'a>(request: Request<'a>, flags: &Parsed) -> Request<'a> {
    let request = with_datacenter(request, flags);
    if flags.is_on("stale") { request.query("stale", "") } else { request }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_override_the_environment() {
        let words: Vec<String> = ["-http-addr=b:2", "-token=", "-ca-file", "/ca"].map(str::to_owned).to_vec();
        let parsed = shared_go::flags::parse(&flags(Target::Agent), &words).expect("good flags");
        let environment = Settings { address: "a:1".into(), token: Some("t".into()), ..Settings::default() };
        let expected = Settings { address: "b:2".into(), ca_file: Some("/ca".into()), ..environment.clone() };
        assert_eq!(override_settings(environment, &parsed), expected);
    }
}
