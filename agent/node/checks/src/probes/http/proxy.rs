//! The proxy of an HTTP check, chosen from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` by Go's rules.
//!
//! The matcher of hyper-util follows curl instead: it sends loopback to the proxy, its `*` leaves out IP addresses, and
//! it knows neither `*.example.com` nor ports.

use std::io;
use std::net::IpAddr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ipnet::IpNet;
use shared_go::os;
use shared_go::url::split_port;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::response::{ResponseError, read_head};
use super::url::Url;
use crate::probes::connect::{self, DialError};

#[derive(Default)]
pub(crate) struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// `NO_PROXY`, in lower case.
    exceptions: String,
}

pub(in crate::probes) struct Proxy(Url);

/// Why there is no connection to or through a proxy.
#[derive(Debug, thiserror::Error)]
pub(in crate::probes) enum ProxyError {
    #[error("proxyconnect tcp: unsupported proxy scheme {0:?}: use an http:// proxy, or add the host to NO_PROXY")]
    UnsupportedScheme(String),
    #[error("proxyconnect tcp: {0}")]
    Dial(DialError),
    #[error("proxyconnect tcp: {}", os::error_text(.0))]
    Write(io::Error),
    #[error(transparent)]
    Response(ResponseError),
    /// The reason phrase of a response to `CONNECT` other than 200.
    #[error("{0}")]
    Refused(String),
}

impl Proxies {
    /// Reads the variables with `lookup`. An empty one counts as missing, and upper case comes before lower case.
    pub(crate) fn new(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let filled = |name: &str| lookup(name).filter(|value| !value.is_empty());
        let variable = |name: &str| filled(name).or_else(|| filled(&name.to_lowercase()));
        let proxy = |name: &str| {
            let proxy = Proxy::parse(&variable(name)?);
            if proxy.is_none() {
                tracing::warn!(target: "agent", variable = name, "HTTP checks ignore a proxy that is no valid URL");
            }
            proxy
        };
        let exceptions = variable("NO_PROXY").unwrap_or_default().to_lowercase();
        Self { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), exceptions }
    }

    /// Returns the proxy for a request, or `None` if it goes directly to its host.
    pub(super) fn choose(&self, url: &Url) -> Option<&Proxy> {
        let proxy = if url.scheme == "https" { self.https.as_ref() } else { self.http.as_ref() }?;
        let address = url.address().to_lowercase();
        let (host, port) = host_and_port(&address);
        let is_loopback = host == "localhost" || ip(host).is_some_and(|ip| ip.is_loopback());
        let is_excepted = self.exceptions.split(',').any(|entry| covers(entry.trim(), host, port));
        (!is_loopback && !is_excepted).then_some(proxy)
    }
}

impl Proxy {
    /// Parses a URL, or `HOST[:PORT]`, which means `http://`.
    fn parse(text: &str) -> Option<Self> {
        let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
        url.ok().filter(|url| !url.host.is_empty()).map(Self)
    }

    /// The header line with the proxy's login, or nothing if it has none.
    pub(super) fn authorization(&self) -> String {
        let line = |login: Vec<u8>| format!("Proxy-Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        self.0.credentials().map(line).unwrap_or_default()
    }

    /// Connects to the proxy itself.
    pub(super) async fn open(&self) -> Result<TcpStream, ProxyError> {
        if self.0.scheme != "http" {
            return Err(ProxyError::UnsupportedScheme(self.0.scheme.clone()));
        }
        connect::open(&self.0.address()).await.map_err(ProxyError::Dial)
    }

    /// Opens a tunnel for TLS to `address`.
    pub(in crate::probes) async fn tunnel(&self, address: &str) -> Result<TcpStream, ProxyError> {
        let mut stream = self.open().await?;
        let login = self.authorization();
        let request =
            format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: Go-http-client/1.1\r\n{login}\r\n");
        stream.write_all(request.as_bytes()).await.map_err(ProxyError::Write)?;
        // The buffer takes no bytes of the tunnel, because in TLS the client speaks first.
        let mut stream = BufReader::new(stream);
        let head = read_head("CONNECT", &mut stream).await.map_err(ProxyError::Response)?;
        if head.code != 200 {
            let reason = head.status.split_once(' ').map_or("unknown status code", |(_, reason)| reason);
            return Err(ProxyError::Refused(reason.to_owned()));
        }
        Ok(stream.into_inner())
    }
}

/// Whether an entry of `NO_PROXY` covers a host and its port.
fn covers(entry: &str, host: &str, port: Option<&str>) -> bool {
    if entry == "*" {
        return true;
    }
    if let Ok(network) = entry.parse::<IpNet>() {
        return ip(host).is_some_and(|ip| network.contains(&ip));
    }
    let (name, only_port) = host_and_port(entry);
    let covers_port = only_port.is_none() || only_port == port;
    let covers_host = match ip(host) {
        Some(address) => ip(name) == Some(address),
        None => covers_name(name, host),
    };
    covers_host && covers_port
}

/// `example.com` covers that name and those below it; `.example.com` and `*.example.com` cover only those below.
fn covers_name(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.").or_else(|| name.strip_prefix('.')) {
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
    }
}

/// Splits `HOST[:PORT]`, and removes the host's brackets. An IPv6 address without them has no port.
fn host_and_port(text: &str) -> (&str, Option<&str>) {
    let (host, port) = if ip(text).is_some() { (text, None) } else { split_port(text) };
    (host.trim_matches(['[', ']']), port)
}

/// Parses an IP address, without its zone.
fn ip(host: &str) -> Option<IpAddr> {
    let address: IpAddr = host.split('%').next()?.parse().ok()?;
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let lookup = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let proxies = Proxies::new(lookup);
        proxies.choose(&Url::parse(url).expect(url)).map(|proxy| proxy.0.address())
    }

    #[test]
    fn each_scheme_has_its_own_variable() {
        let check = |variables: &[(&str, &str)], url: &str, expected: Option<&str>| {
            assert_eq!(chosen(variables, url).as_deref(), expected, "{variables:?} {url}");
        };
        check(&[], "http://web/", None);
        check(&[("HTTP_PROXY", "http://u:p@a:1/")], "http://web/", Some("a:1"));
        check(&[("HTTP_PROXY", "a:1"), ("ALL_PROXY", "a:1")], "https://web/", None);
        check(&[("HTTP_PROXY", "a:1"), ("https_proxy", "b")], "https://web/", Some("b:80"));
        check(&[("HTTP_PROXY", "a:1"), ("http_proxy", "b:2")], "http://web/", Some("a:1"));
        check(&[("HTTP_PROXY", ""), ("http_proxy", "b:2")], "http://web/", Some("b:2"));
        check(&[("HTTP_PROXY", "http://a b")], "http://web/", None);
    }

    #[test]
    fn loopback_and_the_entries_of_no_proxy_are_reached_directly() {
        for (no_proxy, host, is_direct) in [
            ("", "localhost:8", true),
            ("", "127.0.0.2", true),
            ("", "[::1]:8", true),
            ("", "[::ffff:127.0.0.1]", true),
            ("", "10.0.0.1", false),
            (",", "web.", false),
            ("*", "10.0.0.1", true),
            ("a, 10.0.0.0/8", "10.1.2.3:8", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.0.0.1:80", "10.0.0.1", true),
            ("10.0.0.1:80", "10.0.0.1:8", false),
            ("0.0.1", "10.0.0.1", false),
            ("fd00::1:8", "[fd00:0::1:8]", true),
            ("[fd00::1]:8", "[fd00::1]:8", true),
            ("Example.com", "example.COM", true),
            ("example.com", "web.example.com", true),
            ("example.com", "anexample.com", false),
            (".example.com", "example.com", false),
            ("*.example.com:8", "web.example.com:8", true),
        ] {
            let proxy = chosen(&[("HTTP_PROXY", "a:1"), ("NO_PROXY", no_proxy)], &format!("http://{host}/"));
            assert_eq!(proxy.is_none(), is_direct, "{host} with NO_PROXY={no_proxy}");
        }
    }
}
