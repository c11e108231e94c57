//! The URL of an HTTP check, parsed by the rules of Go's `net/url`, for which checks are written.
//!
//! The `url` crate follows browsers instead: it resolves dots in a path, parses the host `web.1` as an IP address, and
//! refuses zones of IPv6 addresses.

use std::fmt;

use shared_go::addr::host_port;
use shared_go::url::{EscapeError, unescape};

/// Bytes that need no escaping in a path, beside letters, digits and `-_.~`.
const PATH: &[u8] = b"$&+,/:;=@";
/// Further bytes that an escaped path may contain.
const ESCAPED_PATH: &[u8] = b"!'()*[]%";
/// Bytes that a host may contain, beside letters, digits, `-_.~` and non-ASCII characters.
const HOST: &[u8] = b"!$&'()*+,;=:[]<>\"";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Url {
    /// The scheme, in lower case.
    pub(super) scheme: String,
    /// `user:password`, escaped.
    user: Option<String>,
    /// The host, with its port if the URL has one.
    pub(super) host: String,
    /// The path, in escaped form.
    path: String,
    query: Option<String>,
}

/// Why a URL is invalid. The texts are Go's, without the URL itself.
#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error("net/url: invalid control character in URL")]
    ControlCharacter,
    #[error("missing protocol scheme")]
    MissingScheme,
    #[error("first path segment in URL cannot contain colon")]
    ColonInPath,
    #[error("missing ']' in host")]
    UnclosedBracket,
    #[error("invalid port {0:?} after host")]
    InvalidPort(String),
    #[error("invalid character {:?} in host name", .0.to_string())]
    InvalidHost(char),
    #[error(transparent)]
    InvalidEscape(#[from] EscapeError),
    #[error("invalid character or escape in the masked part: write it as %XX")]
    InMaskedPart,
}

impl UrlError {
    /// Returns the fault of an invalid URL in words that quote none of its secrets.
    pub(super) fn of_masked(masked: &str) -> Self {
        Url::parse(masked).err().unwrap_or(Self::InMaskedPart)
    }
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self, UrlError> {
        if text.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(UrlError::ControlCharacter);
        }
        let text = text.split_once('#').map_or(text, |(text, _)| text);
        let (scheme, rest) = scheme(text)?;
        let (rest, query) = match rest.split_once('?') {
            Some((rest, query)) => (rest, Some(query.to_owned())),
            None => (rest, None),
        };
        let first = rest.split('/').next().unwrap_or_default();
        if scheme.is_empty() && first.contains(':') {
            return Err(UrlError::ColonInPath);
        }
        let url = Self { scheme, query, ..Self::default() };
        let Some(rest) = rest.strip_prefix("//") else { return Ok(Self { path: escaped(rest)?, ..url }) };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (user, host) = match authority.rsplit_once('@') {
            Some((user, host)) => (Some(user.to_owned()), host),
            None => (None, authority),
        };
        if let Some(user) = &user {
            unescape(user)?;
        }
        Ok(Self { user, host: checked_host(host)?, path: escaped(path)?, ..url })
    }

    /// Resolves the `Location` of a redirect.
    pub(super) fn join(&self, to: Self) -> Self {
        if !to.scheme.is_empty() || !to.host.is_empty() {
            let scheme = if to.scheme.is_empty() { self.scheme.clone() } else { to.scheme };
            return Self { scheme, path: without_dots(&to.path), ..to };
        }
        let query = if to.path.is_empty() && to.query.is_none() { self.query.clone() } else { to.query };
        let path = match to.path.as_str() {
            "" => without_dots(&self.path),
            path if path.starts_with('/') => without_dots(path),
            path => without_dots(&format!("{}/{path}", self.path.rsplit_once('/').map_or("", |(folder, _)| folder))),
        };
        Self { path, query, ..self.clone() }
    }

    /// The request target: path and query.
    pub(super) fn target(&self) -> String {
        let path = if self.path.is_empty() { "/" } else { &self.path };
        self.query.as_ref().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"))
    }

    /// `host:port` to connect to.
    pub(super) fn address(&self) -> String {
        let port = if self.scheme == "https" { 443 } else { 80 };
        match self.host.rfind(':').filter(|at| !self.host[*at..].contains(']')) {
            Some(at) if at + 1 == self.host.len() => format!("{}{port}", self.host),
            Some(_) => self.host.clone(),
            None => host_port(&self.host, port),
        }
    }

    /// The value of the `Host` header. Without the zone of an IPv6 address, which has no meaning on other hosts.
    pub(super) fn host_header(&self) -> String {
        match (self.host.find('%'), self.host.find(']')) {
            (Some(from), Some(to)) if from < to => format!("{}{}", &self.host[..from], &self.host[to..]),
            _ => self.host.clone(),
        }
    }

    /// User and password, for basic authentication.
    pub(super) fn credentials(&self) -> Option<Vec<u8>> {
        let user = self.user.as_ref()?;
        let user = if user.contains(':') { user.clone() } else { format!("{user}:") };
        unescape(&user).ok()
    }

    pub(super) fn without_user(&self) -> Self {
        Self { user: None, ..self.clone() }
    }
}

/// Formats the whole URL, with its secrets.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.scheme.is_empty() {
            write!(f, "{}:", self.scheme)?;
        }
        if !self.host.is_empty() || self.path.starts_with('/') && !self.scheme.is_empty() {
            f.write_str("//")?;
        }
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        write!(f, "{}{}", self.host, self.path)?;
        self.query.as_ref().map_or(Ok(()), |query| write!(f, "?{query}"))
    }
}

/// Splits off the scheme, in lower case.
fn scheme(text: &str) -> Result<(String, &str), UrlError> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    match text.split_once(':') {
        Some(("", _)) => Err(UrlError::MissingScheme),
        Some((scheme, rest))
            if scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(is_part) =>
        {
            Ok((scheme.to_ascii_lowercase(), rest))
        }
        _ => Ok((String::new(), text)),
    }
}

fn checked_host(host: &str) -> Result<String, UrlError> {
    let (name, port) = match host.rfind(']') {
        Some(end) if host.starts_with('[') => host.split_at(end + 1),
        _ if host.starts_with('[') => return Err(UrlError::UnclosedBracket),
        _ => host.split_at(host.rfind(':').unwrap_or(host.len())),
    };
    let is_port =
        port.is_empty() || port.strip_prefix(':').is_some_and(|port| port.bytes().all(|b| b.is_ascii_digit()));
    if !is_port {
        return Err(UrlError::InvalidPort(port.to_owned()));
    }
    let name = if name.starts_with('[') { name.replacen("%25", "%", 1) } else { name.to_owned() };
    let is_fine = |c: char| !c.is_ascii() || is_plain(c as u8) || HOST.contains(&(c as u8));
    let name_alone = if name.starts_with('[') { name.replacen('%', "", 1) } else { name.clone() };
    match name_alone.chars().find(|c| !is_fine(*c)) {
        Some(wrong) => Err(UrlError::InvalidHost(wrong)),
        None => Ok(shared_go::url::with_brackets(&format!("{name}{port}"))),
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte)
}

/// The path to be sent: as given if it is validly escaped, otherwise escaped here.
fn escaped(path: &str) -> Result<String, UrlError> {
    let plain = unescape(path)?;
    let is_valid = |byte: u8| is_plain(byte) || PATH.contains(&byte) || ESCAPED_PATH.contains(&byte);
    if path.bytes().all(is_valid) {
        return Ok(path.to_owned());
    }
    Ok(shared_go::url::path_bytes(&plain))
}

/// Resolves the segments `.` and `..` of a path, by RFC 3986, section 5.2.4.
fn without_dots(path: &str) -> String {
    let mut kept = Vec::new();
    for part in path.split('/') {
        match part {
            "." => {}
            ".." => drop(kept.pop()),
            part => kept.push(part),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        kept.push("");
    }
    format!("/{}", kept.join("/").trim_start_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed_as_go_parses_them() {
        let check = |text: &str, address: &str, target: &str| {
            let url = Url::parse(text).expect(text);
            assert_eq!((url.address().as_str(), url.target().as_str()), (address, target), "{text}");
        };
        check("http://web.1", "web.1:80", "/");
        check("HTTPS://h?x=1#f", "h:443", "/?x=1");
        check("http://h:/x?", "h:80", "/x?");
        check("http://h:8/a/../b//c?x=a b&y={}|^", "h:8", "/a/../b//c?x=a b&y={}|^");
        check("http://h/a b/%7Eu/ü|", "h:80", "/a%20b/~u/%C3%BC%7C");
        check("http://h/%7Eu/(a)*", "h:80", "/%7Eu/(a)*");
        check("http://:8/x", ":8", "/x");
        check("http://u:p@[::1%25lo]:8/x", "[::1%lo]:8", "/x");
        check("http://::1:8080/health", "[::1]:8080", "/health");
        check("http://[::1]/x", "[::1]:80", "/x");
        assert_eq!(Url::parse("http://[::1%25lo]:8/x").expect("a zone").host_header(), "[::1]:8");
    }

    #[test]
    fn invalid_urls_have_gos_errors() {
        let check = |text: &str, why: &str| assert_eq!(Url::parse(text).expect_err(text).to_string(), why, "{text}");
        check("http://h/a\tb", "net/url: invalid control character in URL");
        check("::bad", "missing protocol scheme");
        check("127.0.0.1:80/x", "first path segment in URL cannot contain colon");
        check("http://a b/", "invalid character \" \" in host name");
        check("http://h:http/", "invalid port \":http\" after host");
        check("http://[::1/", "missing ']' in host");
        check("http://h/%zz", "invalid URL escape \"%zz\"");
    }

    #[test]
    fn a_location_is_resolved_against_the_url() {
        let check = |location: &str, expected: &str| {
            let from = Url::parse("http://u:p@h:8/a/b?q").expect("a URL");
            assert_eq!(from.join(Url::parse(location).expect(location)).to_string(), expected, "{location}");
        };
        check("c", "http://u:p@h:8/a/c");
        check("?x", "http://u:p@h:8/a/b?x");
        check("../../c/./d/..", "http://u:p@h:8/c/");
        check("/c?x", "http://u:p@h:8/c?x");
        check("//i/c", "http://i/c");
        check("https://i/../c", "https://i/c");
    }
}
