//! PURE: escapes and unescapes parts of a URL, and finds its host and port, as Go does; masks its secrets, of which Go
//! knows only the password.

use std::net::Ipv6Addr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};

/// Stands for a secret, as in the errors of Go's HTTP client.
const MASK: &str = "***";
const ESCAPED_IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_QUERY
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// A `%` that two hexadecimal digits do not follow.
#[derive(Debug, thiserror::Error)]
#[error("invalid URL escape {0:?}")]
pub struct EscapeError(String);

/// Splits `HOST[:PORT]`, and keeps brackets. Go: the last colon begins the port, also after an IPv6 address without
/// brackets, as Registrator and templates write it.
pub fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') || is_bare_ipv6(host) => (host, Some(port)),
        _ => (authority, None),
    }
}

/// Adds the brackets that other parsers demand around an IPv6 host. The URL may lack its scheme.
pub fn with_brackets(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let (user, place) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    let (host, _) = split_port(place);
    if !is_bare_ipv6(host) {
        return url.to_owned();
    }
    format!("{scheme}{user}[{host}]{}", &rest[user.len() + host.len()..])
}

/// The URL as it may be shown: without its login and the values of its parameters. The user is masked too, since many
/// APIs take their key in its place. The URL may be invalid, or lack its scheme.
pub fn masked(url: &str) -> String {
    let is_scheme = |text: &str| text.is_empty() || (text.ends_with(':') && !text.contains(['/', '?', '#', '@']));
    let start = url.split_once("//").filter(|(before, _)| is_scheme(before)).map_or(0, |(it, _)| it.len() + "//".len());
    let (scheme, rest) = url.split_at(start);
    let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (login, place) = authority.rsplit_once('@').map_or(("", authority), |(_, place)| ("***@", place));
    // A password with an unescaped `/`, `?` or `#` looks like an invalid port, and may end at any later `@`.
    let has_invalid_port = split_port(place).1.is_some_and(|port| port.parse::<u16>().is_err());
    let has_unclear_host = has_invalid_port || (place.matches(':').count() > 1 && !place.starts_with('['));
    if has_unclear_host && target.contains('@') {
        return format!("{scheme}{MASK}");
    }
    let (path, parameters) = target.split_at(target.find(['?', '#']).unwrap_or(target.len()));
    let without_value = |pair: &str| pair.split_once('=').map_or(pair.to_owned(), |(name, _)| format!("{name}={MASK}"));
    let parameters: Vec<String> = parameters.split('&').map(without_value).collect();
    format!("{scheme}{login}{place}{path}{}", parameters.join("&"))
}

fn is_bare_ipv6(host: &str) -> bool {
    host.parse::<Ipv6Addr>().is_ok()
}

/// Escapes a path. `/` and the other characters allowed in a path are kept.
pub fn path(text: &str) -> String {
    path_bytes(text.as_bytes())
}

/// As [`path`], for a path that need not be UTF-8.
pub fn path_bytes(bytes: &[u8]) -> String {
    percent_encode(bytes, ESCAPED_IN_PATH).to_string()
}

/// Escapes a name or value of the query string. A space becomes a plus.
pub fn query(text: &str) -> String {
    percent_encode(text.as_bytes(), ESCAPED_IN_QUERY).to_string().replace("%20", "+")
}

/// Decodes percent escapes. A plus stays. Go refuses an invalid escape, which browsers keep.
pub fn unescape(text: &str) -> Result<Vec<u8>, EscapeError> {
    let bytes = text.as_bytes();
    let is_valid = |escape: &[u8]| escape.len() == 3 && escape[1..].iter().all(u8::is_ascii_hexdigit);
    let mut escapes = text.match_indices('%').map(|(at, _)| &bytes[at..bytes.len().min(at + 3)]);
    match escapes.find(|escape| !is_valid(escape)) {
        Some(invalid) => Err(EscapeError(String::from_utf8_lossy(invalid).into_owned())),
        None => Ok(percent_decode(bytes).collect()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_last_colon_begins_the_port() {
        for (url, expected) in [
            ("http://::1:8500", "http://[::1]:8500"),
            ("::1:8500/a:b", "[::1]:8500/a:b"),
            ("https://u:p@fd00::1:2:8501?a=b@c", "https://u:p@[fd00::1:2]:8501?a=b@c"),
            ("http://:::8500", "http://[::]:8500"),
            ("http://fd00::2/", "http://[fd00::2]/"),
        ] {
            assert_eq!(super::with_brackets(url), expected);
        }
        for url in ["http://[::1]:8500", "[::1]", "u:p@h:1/::1", ":8500", "a:b:c", ""] {
            assert_eq!(super::with_brackets(url), url);
        }
    }

    #[test]
    fn a_masked_url_keeps_its_place_and_the_names_of_its_parameters() {
        for (url, expected) in [
            ("https://me:hush@h:1/up?token=hush&full&k=a=hush", "https://***@h:1/up?token=***&full&k=***"),
            ("http://hush@[::1]:1#key=hush", "http://***@[::1]:1#key=***"),
            ("me:hush@h/a//b", "***@h/a//b"),
            ("/login?next=http://me:hush@h/", "/login?next=***"),
            ("http://me:hush/hush@h/up", "http://***"),
        ] {
            assert_eq!(super::masked(url), expected);
            assert_eq!(super::masked(expected), expected);
        }
        for url in ["http://h:1/@me/a=b?full", "http://::1:8080/", "http://h:http/", "", "?", "//"] {
            assert_eq!(super::masked(url), url);
        }
    }

    #[test]
    fn no_character_in_a_password_or_a_value_unmasks_it() {
        for scheme in ["http://", "//", ""] {
            for odd in (' '..='~').chain(['\t', 'ü']) {
                let value = if odd == '&' { "%26".to_owned() } else { odd.to_string() };
                let url = format!("{scheme}me:hush{odd}hush@h:1/up?a=hush{value}hush&b=hush");
                assert!(!super::masked(&url).contains("hush"), "{url}");
            }
        }
    }

    #[test]
    fn names_are_escaped_as_go_escapes_them() {
        let text = "we ird/é?#%;a:b@c&d=e+f,g$h!i*j(k)l\"m<n>'";
        let expected = "we%20ird/%C3%A9%3F%23%25;a:b@c&d=e+f,g$h%21i%2Aj%28k%29l%22m%3Cn%3E%27";
        assert_eq!(super::path(text), expected);
        assert_eq!(super::query("a:b /é~*"), "a%3Ab+%2F%C3%A9~%2A");
        assert_eq!(super::query("%20+"), "%2520%2B");
    }

    #[test]
    fn an_invalid_escape_is_refused_with_gos_text() {
        assert_eq!(super::unescape("a+%2f%FF%25").expect("valid"), b"a+/\xff%");
        for (text, quoted) in [("100%", "%"), ("%41%4", "%4"), ("%zzz", "%zz"), ("%+1", "%+1"), ("%é", "%é")] {
            let error = super::unescape(text).expect_err(text);
            assert_eq!(error.to_string(), format!("invalid URL escape {quoted:?}"));
        }
    }
}
