//! The settings of the HTTP client: the agent's address, token and certificates.
//!
//! Read from Consul's environment variables, such as `CONSUL_HTTP_ADDR` and `CONSUL_HTTP_TOKEN`. Command-line flags
//! override them.

use std::fmt;
use std::path::{Path, PathBuf};

use shared_api::address::{self, ADDRESS_DEFAULT};
use shared_files::input::{SETTINGS_BYTES_MAX, ca_files, read_pem, read_text};
use shared_go::os::OpenError;
use shared_go::strconv::to_bool;
use shared_go::url;

use super::{Error, FileError, Recipients, ssh};

/// The settings of a [`super::Client`]. Files are read when the client is built. `Debug` shows no secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    /// The agent's address, in one of the forms of [`address`].
    pub address: String,
    /// Uses TLS even when the address has no scheme.
    pub is_tls: bool,
    pub is_verified: bool,
    pub token: Option<String>,
    /// A file with the token. Unless it is empty, it overrides `token`.
    pub token_file: Option<PathBuf>,
    /// User and password for a proxy in front of the agent.
    pub basic_auth: Option<(String, String)>,
    pub ca_file: Option<PathBuf>,
    /// A directory of certificates.
    pub ca_path: Option<PathBuf>,
    pub client_cert: Option<PathBuf>,
    pub client_key: Option<PathBuf>,
    /// The name in the agent's certificate, if it differs from the address.
    pub tls_server_name: Option<String>,
    /// The addresses that get the token and the password.
    pub recipients: Recipients,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, is_tls, is_verified, .. } = self;
        let mut settings = f.debug_struct("Settings");
        settings.field("address", address).field("is_tls", is_tls).field("is_verified", is_verified);
        settings.finish_non_exhaustive()
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            address: ADDRESS_DEFAULT.to_owned(),
            is_tls: false,
            is_verified: true,
            token: None,
            token_file: None,
            basic_auth: None,
            ca_file: None,
            ca_path: None,
            client_cert: None,
            client_key: None,
            tls_server_name: None,
            recipients: Recipients::default(),
        }
    }
}

impl Settings {
    /// Reads the environment of the process.
    pub fn from_environment() -> Result<Self, Error> {
        Self::from_lookup(|name| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()))
    }

    /// Reads the variables from `lookup`. Empty ones are unset.
    fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let text = |name: &str| lookup(name).filter(|value| !value.is_empty());
        for name in ["CONSUL_NAMESPACE", "CONSUL_PARTITION"] {
            if let Some(value) = text(name).filter(|value| !value.eq_ignore_ascii_case("default")) {
                return Err(Error::EnterpriseVariable { name, value });
            }
        }
        // Consul ignores an invalid boolean, and so sends the token in the clear. A file from Windows leaves a `\r`.
        let switch = |name: &'static str| {
            text(name).map(|value| to_bool(value.trim()).ok_or(Error::InvalidSwitch { name, value })).transpose()
        };
        let path = |name: &str| text(name).map(PathBuf::from);
        let default = Self::default();
        Ok(Self {
            address: text("CONSUL_HTTP_ADDR").unwrap_or(default.address),
            is_tls: switch("CONSUL_HTTP_SSL")?.unwrap_or(default.is_tls),
            is_verified: switch("CONSUL_HTTP_SSL_VERIFY")?.unwrap_or(default.is_verified),
            token: text("CONSUL_HTTP_TOKEN"),
            token_file: path("CONSUL_HTTP_TOKEN_FILE"),
            basic_auth: text("CONSUL_HTTP_AUTH").map(|pair| match pair.split_once(':') {
                Some((user, password)) => (user.to_owned(), password.to_owned()),
                None => (pair, String::new()),
            }),
            ca_file: path("CONSUL_CACERT"),
            ca_path: path("CONSUL_CAPATH"),
            client_cert: path("CONSUL_CLIENT_CERT"),
            client_key: path("CONSUL_CLIENT_KEY"),
            tls_server_name: text("CONSUL_TLS_SERVER_NAME"),
            recipients: Recipients::default(),
        })
    }

    pub(super) fn ssh(&self) -> Result<Option<ssh::Destination>, Error> {
        if !address::is_ssh(&self.address) {
            return Ok(None);
        }
        let mut destination = ssh::Destination::parse(&self.address, self.is_tls)?;
        destination.needs_known_key = self.needs_proof_of_host();
        Ok(Some(destination))
    }

    /// The path of the agent's Unix socket, if the address is one.
    pub(super) fn unix_socket(&self) -> Option<&str> {
        address::gateway(&self.address).strip_prefix("unix://").filter(|path| !path.is_empty())
    }

    /// The scheme and the authority of requests, such as `http` and `127.0.0.1:8500`. The authority includes a proxy's
    /// path. For a Unix socket both are placeholders that only fill the request's header.
    pub(super) fn endpoint(&self) -> Result<(&'static str, String), Error> {
        if self.unix_socket().is_some() {
            return Ok(("http", "localhost".to_owned()));
        }
        if let Some(ssh) = self.ssh()? {
            return Ok((if ssh.is_tls { "https" } else { "http" }, format!("127.0.0.1:{}", ssh.port)));
        }
        let address = address::gateway(&self.address);
        let scheme = if self.is_tls { "https" } else { "http" };
        let (scheme, authority) = match address.split_once("://") {
            None => (scheme, address),
            Some(("http", authority)) => (scheme, authority),
            Some(("https", authority)) => ("https", authority),
            Some((other, _)) => return Err(Error::Scheme(other.to_owned())),
        };
        let authority = authority.trim_end_matches('/');
        if authority.contains('?') {
            return Err(Error::Settings("the address of an agent takes no other parameter than ?dc=NAME".to_owned()));
        }
        // An empty host is the local one, as in Go.
        let is_port = authority.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok());
        Ok((scheme, if is_port { format!("127.0.0.1{authority}") } else { url::with_brackets(authority) }))
    }

    /// The name that the agent's certificate must have, if that is not the host of the address. Consul:
    /// `tls_server_name` may have a port, which is removed.
    pub fn server_name(&self) -> Option<&str> {
        self.required_name().or(self.tls_server_name.as_deref().map(without_port))
    }

    /// The token to send: from the token file if that has one.
    pub fn effective_token(&self) -> Result<Option<String>, Error> {
        let Some(path) = &self.token_file else { return Ok(self.token.clone()) };
        let content = read_text(path, SETTINGS_BYTES_MAX).map_err(|e| FileError::Open(OpenError::new(path, e)));
        let content = content.map_err(|cause| Error::File { what: "Error loading token file: ", cause })?;
        let token = content.trim().to_owned();
        Ok(if token.is_empty() { self.token.clone() } else { Some(token) })
    }

    /// Consul's prefix for errors of the CA file or path.
    pub(super) fn ca_error_prefix(&self) -> &'static str {
        if self.ca_file.is_some() { "Error loading CA File: " } else { "Error loading CA Path: " }
    }

    /// The trusted certificates in PEM. Empty: use those of the host.
    pub(super) fn ca_certificates(&self) -> Result<Vec<(PathBuf, Vec<u8>)>, Error> {
        let fault = |cause| Error::File { what: self.ca_error_prefix(), cause };
        if let Some(path) = &self.ca_file {
            return Ok(vec![(path.clone(), read(path).map_err(fault)?)]);
        }
        let Some(directory) = &self.ca_path else { return Ok(Vec::new()) };
        let paths = ca_files(directory).map_err(|e| fault(OpenError::new(directory, e).into()))?;
        paths.into_iter().map(|path| Ok((path.clone(), read(&path).map_err(fault)?))).collect()
    }

    /// The client's certificate followed by its key, in PEM.
    pub(super) fn identity(&self) -> Result<Option<Vec<u8>>, Error> {
        match (&self.client_cert, &self.client_key) {
            (None, None) => Ok(None),
            (Some(cert), Some(key)) => {
                let fault = |cause| Error::File { what: "", cause };
                let mut pem = read(cert).map_err(fault)?;
                pem.push(b'\n');
                pem.extend(read(key).map_err(fault)?);
                Ok(Some(pem))
            }
            _ => Err(Error::IncompleteClientCertificate),
        }
    }
}

/// The host of `HOST` or `HOST:PORT`, without the brackets of IPv6.
pub fn without_port(name: &str) -> &str {
    let host = match name.rsplit_once(':') {
        Some((host, _)) if !host.contains(':') || host.ends_with(']') => host,
        _ => name,
    };
    host.trim_matches(['[', ']'])
}

fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let pem = read_pem(path, SETTINGS_BYTES_MAX).map_err(|e| OpenError::new(path, e))?;
    Ok(pem.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(pairs: &[(&str, &str)]) -> Settings {
        Settings::from_lookup(|name| pairs.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned())).unwrap()
    }

    #[test]
    fn only_the_default_namespace_and_partition_are_accepted() {
        for name in ["CONSUL_NAMESPACE", "CONSUL_PARTITION"] {
            assert_eq!(with(&[(name, "default")]), Settings::default());
            let refusal = Settings::from_lookup(|asked| (asked == name).then(|| "shop".to_owned())).unwrap_err();
            assert!(refusal.to_string().starts_with(name), "{refusal}");
        }
    }

    #[test]
    fn a_switch_is_obeyed_or_refused() {
        for value in ["true\r", " 1", "TRUE\r\n"] {
            assert!(with(&[("CONSUL_HTTP_SSL", value)]).is_tls, "{value:?}");
        }
        assert!(!with(&[("CONSUL_HTTP_SSL_VERIFY", "false\r")]).is_verified);
        for name in ["CONSUL_HTTP_SSL", "CONSUL_HTTP_SSL_VERIFY"] {
            for value in ["yes", "on", "tRUE", "\"true\"", "true # TLS", "\r"] {
                let refusal = Settings::from_lookup(|asked| (asked == name).then(|| value.to_owned())).unwrap_err();
                assert_eq!(refusal.to_string(), format!("{name} is {value:?}: set it to true or false"));
            }
        }
    }

    #[track_caller]
    fn check_endpoint(address: &str, is_tls: bool, expected: Result<(&'static str, &str), &str>) {
        let settings = Settings { address: address.to_owned(), is_tls, ..Settings::default() };
        let found = settings.endpoint().map_err(|e| e.to_string());
        let expected = expected.map(|(scheme, at)| (scheme, at.to_owned())).map_err(str::to_owned);
        assert_eq!(found, expected, "{address}");
    }

    #[test]
    fn variables_override_the_defaults() {
        assert_eq!(with(&[]), Settings::default());
        assert_eq!(with(&[("CONSUL_HTTP_ADDR", ""), ("CONSUL_HTTP_SSL", "")]), Settings::default());
        let settings = with(&[
            ("CONSUL_HTTP_ADDR", "a:1"),
            ("CONSUL_HTTP_TOKEN", "t"),
            ("CONSUL_HTTP_SSL", "true"),
            ("CONSUL_HTTP_SSL_VERIFY", "0"),
            ("CONSUL_HTTP_AUTH", "u:p:q"),
            ("CONSUL_CACERT", "/ca"),
        ]);
        let expected = Settings {
            address: "a:1".into(),
            token: Some("t".into()),
            is_tls: true,
            is_verified: false,
            basic_auth: Some(("u".into(), "p:q".into())),
            ca_file: Some("/ca".into()),
            ..Settings::default()
        };
        assert_eq!(settings, expected);
    }

    #[test]
    fn the_scheme_of_an_address_is_optional() {
        check_endpoint("h:1", false, Ok(("http", "h:1")));
        check_endpoint("h:1", true, Ok(("https", "h:1")));
        check_endpoint("http://h:1/", true, Ok(("https", "h:1")));
        check_endpoint("https://[::1]:2", false, Ok(("https", "[::1]:2")));
        check_endpoint("http://::1:8500", false, Ok(("http", "[::1]:8500")));
        check_endpoint("fd00::1:8500/p?dc=far", false, Ok(("http", "[fd00::1]:8500/p")));
        check_endpoint(":8500", false, Ok(("http", "127.0.0.1:8500")));
        check_endpoint("http://h:1/p/", false, Ok(("http", "h:1/p")));
        check_endpoint("h:1/p?dc=far", false, Ok(("http", "h:1/p")));
        check_endpoint("h:1?token=x", false, Err("the address of an agent takes no other parameter than ?dc=NAME"));
        check_endpoint("ssh://me@h/https", false, Ok(("https", "127.0.0.1:8501")));
        check_endpoint("ftp://h", false, Err("Unknown protocol scheme: ftp"));
        check_endpoint("unix:///run/x", true, Ok(("http", "localhost")));
        check_endpoint("unix://", false, Err("Unknown protocol scheme: unix"));
    }

    #[test]
    fn the_server_name_may_have_a_port() {
        for (given, host) in
            [("a.b", "a.b"), ("a.b:8501", "a.b"), ("::1", "::1"), ("[::1]:8501", "::1"), ("[::1]", "::1")]
        {
            assert_eq!(with(&[("CONSUL_TLS_SERVER_NAME", given)]).server_name(), Some(host));
        }
    }

    #[test]
    fn a_token_file_overrides_the_token_unless_it_is_empty() {
        let path = std::env::temp_dir().join(format!("token-{}", std::process::id()));
        let cases: [(&[u8], &str); 4] = [
            (b" secret\n", "secret"),
            (b"\n", "given"),
            (b"\xef\xbb\xbfedited\r\n", "edited"),
            (b"\xff\xfeo\0k\0\r\0\n\0", "ok"),
        ];
        for (content, expected) in cases {
            std::fs::write(&path, content).expect("a file");
            let token_file = Some(path.clone());
            let settings = Settings { token: Some("given".into()), token_file, ..Settings::default() };
            assert_eq!(settings.effective_token().expect("readable"), Some(expected.to_owned()));
        }
        std::fs::remove_file(&path).expect("the file");
        let missing = Settings { token_file: Some("/nope".into()), ..Settings::default() };
        let text = missing.effective_token().expect_err("no such file").to_string();
        assert_eq!(text, "Error loading token file: open /nope: no such file or directory");
    }
}
