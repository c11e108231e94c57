//! Decodes paths and query parameters as Go does, and notes which parameters a handler has read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The parameters that change how a request is answered, and not what it is about.
pub(crate) const OPTIONS: [&str; 9] =
    ["index", "hash", "wait", "token", "stale", "max_stale", "consistent", "cached", "pretty"];
/// The parameters that select a datacenter, namespace or partition. Client libraries add these and the [`OPTIONS`] to
/// requests for any endpoint.
const SCOPES: [&str; 4] = ["dc", "datacenter", "ns", "partition"];

/// Decoded query parameters in their original order.
#[derive(Debug, Default)]
pub(crate) struct Params {
    pairs: Vec<(String, String)>,
    unread: Option<Unread>,
}

/// The query parameters that no handler has read, as a bit for each of the first 64. It is shared so that it can be
/// inspected after the handler has consumed the request.
#[derive(Clone, Debug)]
pub(crate) struct Unread(Arc<AtomicU64>);

impl Unread {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.load(Relaxed) == 0
    }

    /// Returns the names of the unread parameters. `query` must be the query string that they were parsed from.
    pub(crate) fn names<'a>(&self, query: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let bits = self.0.load(Relaxed);
        let positions = split(query).zip(0..u64::BITS);
        positions.filter(move |(_, at)| bits & (1 << at) != 0).map(|((name, _), _)| name)
    }
}

/// The names and values of a query, not decoded.
pub(crate) fn split(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split(['&', ';']).filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn bits(pairs: &[(String, String)], is_wanted: impl Fn(&str) -> bool) -> u64 {
    pairs.iter().zip(0..u64::BITS).filter(|((name, _), _)| is_wanted(name)).fold(0, |all, (_, at)| all | (1 << at))
}

impl Params {
    /// Parses a query such as `a=1&b;c=%20`. None for an invalid escape.
    pub(crate) fn parse(query: &str) -> Option<Self> {
        let mut pairs = Vec::new();
        for (name, value) in split(query) {
            pairs.push((unescape(name)?, unescape(value)?));
        }
        let of_endpoint = bits(&pairs, |name| !OPTIONS.contains(&name) && !SCOPES.contains(&name));
        Some(Self { pairs, unread: (of_endpoint != 0).then(|| Unread(Arc::new(of_endpoint.into()))) })
    }

    /// Returns the shared record of the parameters that no handler has read. `None` if the request has only parameters
    /// that apply to any endpoint.
    pub(crate) fn unread(&self) -> Option<Unread> {
        self.unread.clone()
    }

    fn mark_read(&self, is_wanted: impl Fn(&str) -> bool) {
        if let Some(Unread(unread)) = &self.unread {
            unread.fetch_and(!bits(&self.pairs, is_wanted), Relaxed);
        }
    }

    /// Returns all parameters, without marking them as read.
    pub(crate) fn pairs(&self) -> &[(String, String)] {
        &self.pairs
    }

    /// Returns all parameters and marks them as read, for a handler that obeys or refuses each of them.
    pub(crate) fn read_pairs(&self) -> &[(String, String)] {
        self.mark_read(|_| true);
        &self.pairs
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// The first value of a parameter.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.pairs.iter().find(|(key, _)| key == name)?;
        self.mark_read(|key| key == name);
        Some(value)
    }

    /// The first value of a parameter, unless that is empty.
    pub(crate) fn non_empty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Returns the datacenter that the request names. As in Consul, `?datacenter=` takes precedence over `?dc=`.
    pub(crate) fn datacenter(&self) -> Option<&str> {
        self.non_empty("datacenter").or_else(|| self.non_empty("dc"))
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.mark_read(|key| key == name);
        self.pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Encodes the parameters like Go's `url.Values`, sorted by name.
    pub(crate) fn encode(&self) -> String {
        let mut pairs: Vec<_> = self.pairs.iter().collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        let pairs: Vec<_> =
            pairs.iter().map(|(k, v)| format!("{}={}", shared_go::url::query(k), shared_go::url::query(v))).collect();
        pairs.join("&")
    }
}

/// Decodes the percent escapes of a path. None for an invalid escape; an error with the bytes if they are not UTF-8.
pub(crate) fn unescape_path(path: &str) -> Option<Result<String, Vec<u8>>> {
    if !path.contains('%') {
        return Some(Ok(path.to_owned()));
    }
    let bytes = shared_go::url::unescape(path).ok()?;
    Some(String::from_utf8(bytes).map_err(std::string::FromUtf8Error::into_bytes))
}

pub(crate) fn parent_segments(path: &str) -> usize {
    path.split('/').filter(|segment| *segment == "..").count()
}

/// Decodes a query component. None for an invalid escape. Invalid UTF-8 becomes U+FFFD.
fn unescape(text: &str) -> Option<String> {
    let decoded = if text.contains('+') { unescape_path(&text.replace('+', " ")) } else { unescape_path(text) };
    Some(decoded?.unwrap_or_else(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn pairs(query: &str, expected: Option<&[(&str, &str)]>) {
        let expected = expected.map(|list| list.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect());
        assert_eq!(Params::parse(query).map(|params| params.pairs), expected, "{query}");
    }

    #[test]
    fn a_parameter_is_unread_until_it_is_asked_for() {
        let query = "tag=a&stale&&passing;tag=b&dc=fra&x=1";
        let params = Params::parse(query).expect("a query");
        let unread = params.unread().expect("parameters of an endpoint");
        assert_eq!(unread.names(query).collect::<Vec<_>>(), ["tag", "passing", "tag", "x"]);
        assert!(params.has("x") && params.get("tag").is_some());
        assert_eq!(unread.names(query).collect::<Vec<_>>(), ["passing"]);
        assert!(Params::parse("stale&dc=fra").expect("a query").unread().is_none());
    }

    #[test]
    fn query_is_parsed_as_by_go() {
        pairs("", Some(&[]));
        pairs("a=1&b;c=%20+x&&a=2", Some(&[("a", "1"), ("b", ""), ("c", "  x"), ("a", "2")]));
        pairs("a=%zz", None);
        pairs("a=%2", None);
        pairs("%ff=x=y", Some(&[("\u{fffd}", "x=y")]));
    }

    #[test]
    fn parameters_are_encoded_in_order_of_their_names() {
        let params = Params::parse("recurse&cas=1&token=a%20b&a=/é").expect("a query");
        assert_eq!(params.encode(), "a=%2F%C3%A9&cas=1&recurse=&token=a+b");
    }
}
