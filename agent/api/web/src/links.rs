//! Addresses of pages: Consul's where Consul has the page, since wikis and alerts link to them. Every part is escaped.

use agent_store::history::Selection;
use shared_api::kv_history::View;
use shared_go::url;

/// The most rows of a page.
pub(super) const ROWS: u32 = 100;

/// Makes the links of the pages of one datacenter.
#[derive(Clone, Debug)]
pub(super) struct Links {
    /// The path of the web UI, with a slash at both ends.
    pub(super) root: String,
    pub(super) datacenter: String,
    /// The address of the page that is being drawn, with its query.
    pub(super) here: String,
}

impl Links {
    pub(super) fn overview(&self) -> String {
        self.root.clone()
    }

    /// The page with this path below the datacenter. Each part is one segment, also if it has slashes.
    pub(super) fn page(&self, parts: &[&str]) -> String {
        let mut address = format!("{}{}", self.root, segment(&self.datacenter));
        for part in parts {
            address.push('/');
            address += &segment(part);
        }
        address
    }

    pub(super) fn node(&self, name: &str) -> String {
        self.page(&["nodes", name])
    }

    pub(super) fn service(&self, name: &str) -> String {
        self.page(&["services", name])
    }

    pub(super) fn session(&self, id: &str) -> String {
        self.page(&["sessions", id])
    }

    /// The page for signing in, which then returns to this one.
    pub(super) fn sign_in(&self) -> String {
        let page = self.page(&["sign-in"]);
        if self.here.starts_with(&page) { self.here.clone() } else { page + &query([("to", self.here.as_str())]) }
    }

    /// Whether an address is that of a page of this agent, and so no other site's.
    pub(super) fn is_own(&self, address: &str) -> bool {
        // Browsers read a backslash as a slash, and skip blanks and control characters.
        let is_plain = address.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
        is_plain && address.starts_with(&self.root) && !address.starts_with("//")
    }

    /// The page of a key with the action `edit` or `delete`. With any other action or none, a page of a folder.
    pub(super) fn key(&self, name: &str, action: Option<&str>) -> String {
        let is_key = matches!(action, Some("edit" | "delete"));
        let path = if is_key { name } else { name.strip_suffix('/').unwrap_or(name) };
        // Browsers and proxies remove such parts from a path, which would then name another key.
        let has_odd_part = path.split('/').any(|part| matches!(part, "" | "." | ".."));
        let mut parts = vec!["kv"];
        if !has_odd_part {
            parts.extend(path.split('/'));
        } else if !name.is_empty() {
            parts.push(path);
        }
        parts.push(action.unwrap_or_default());
        self.page(&parts)
    }

    /// The latest versions of a key, or writes below a prefix.
    pub(super) fn history(&self, keys: &Selection) -> String {
        self.page(&["history"]) + &query([selection(keys)])
    }

    pub(super) fn history_page(&self, keys: &Selection, view: View, offset: usize) -> String {
        let offset = if offset > 0 { offset.to_string() } else { String::new() };
        self.page(&["history"]) + &query([selection(keys), ("view", &view.to_string()), ("offset", &offset)])
    }

    pub(super) fn restore(&self, keys: &Selection, index: Option<u64>) -> String {
        match index {
            Some(index) => self.page(&["restore"]) + &query([selection(keys), ("to-index", &index.to_string())]),
            None => self.page(&["restore"]) + &query([selection(keys)]),
        }
    }

    pub(super) fn asset(&self, name: &str) -> String {
        format!("{}{}", self.root, super::assets::path(name))
    }
}

/// Returns the query parameter that selects keys. A path would not do, since it could not tell the key `a/` from the
/// folder.
fn selection(keys: &Selection) -> (&str, &str) {
    match keys {
        Selection::Key(key) => ("key", key),
        Selection::Prefix(prefix) => ("prefix", prefix),
    }
}

/// Escapes a text as one path segment. No link can lead to a name `.` or `..`, since browsers resolve those segments
/// even if they are escaped.
fn segment(text: &str) -> String {
    url::path(text).replace('/', "%2F")
}

/// Filter, order and page of a list, from its address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ListAddress {
    pub(super) filter: String,
    /// The name of a column, with a `-` in front to reverse it.
    pub(super) sort: String,
    /// The page number, counted from 0. The URL counts from 1.
    pub(super) page: u32,
    /// The other query parameters, which links to the same list preserve.
    pub(super) others: Vec<(&'static str, String)>,
}

impl ListAddress {
    pub(super) fn new(query: &[(String, String)], others: &[&'static str]) -> Self {
        let get = |name: &str| query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let others = others.iter().filter_map(|name| Some((*name, get(name)?.to_owned())));
        Self {
            filter: get("filter").unwrap_or_default().to_owned(),
            sort: get("sort").unwrap_or_default().to_owned(),
            page: get("page").and_then(|page| page.parse::<u32>().ok()).map_or(0, |page| page.saturating_sub(1)),
            others: others.filter(|(_, value)| !value.is_empty()).collect(),
        }
    }

    /// Returns the query string for this list, with the same filter, in the order `sort` and at `page`.
    pub(super) fn with(&self, sort: &str, page: u32) -> String {
        let page = if page > 0 { (page + 1).to_string() } else { String::new() };
        let others = self.others.iter().map(|(name, value)| (*name, value.as_str()));
        let own = [("filter", self.filter.as_str()), ("sort", sort), ("page", page.as_str())];
        query(own.into_iter().chain(others))
    }

    pub(super) fn skip(&self) -> u32 {
        self.page.saturating_mul(ROWS)
    }
}

/// A query string without the empty parameters. A relative link that begins with `?` keeps the path.
pub(super) fn query<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let pairs = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    let pairs: Vec<_> = pairs.map(|(name, value)| format!("{name}={}", url::query(value))).collect();
    format!("?{}", pairs.join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn links() -> Links {
        Links { root: "/ui/".to_owned(), datacenter: "dc1".to_owned(), here: String::new() }
    }

    #[test]
    fn names_are_escaped_in_links() {
        let links = links();
        assert_eq!(links.node("a/b?c#d\"é"), "/ui/dc1/nodes/a%2Fb%3Fc%23d%22%C3%A9");
        assert_eq!(links.service("web"), "/ui/dc1/services/web");
        assert_eq!(links.key("", None), "/ui/dc1/kv/");
        assert_eq!(links.key("a b/", None), "/ui/dc1/kv/a%20b/");
        assert_eq!(links.key("a/b c", Some("edit")), "/ui/dc1/kv/a/b%20c/edit");
        assert_eq!(links.key("a/", Some("create")), "/ui/dc1/kv/a/create");
        assert_eq!(links.key("", Some("create")), "/ui/dc1/kv/create");
        assert_eq!(links.key("a/b/", Some("delete")), "/ui/dc1/kv/a%2Fb%2F/delete");
        assert_eq!(links.key("a/../b", Some("edit")), "/ui/dc1/kv/a%2F..%2Fb/edit");
        assert_eq!(links.key("a//", None), "/ui/dc1/kv/a%2F/");
    }

    #[test]
    fn no_address_of_another_site_is_an_own_one() {
        let links = Links { root: "/".to_owned(), ..links() };
        assert!(links.is_own("/dc1/kv/?filter=a%20b"));
        for address in ["", "http://a.test/", "//a.test", "/\\a.test", "/\t/a.test", "javascript:1"] {
            assert!(!links.is_own(address), "{address}");
        }
    }

    #[test]
    fn a_list_keeps_its_filter_in_its_links() {
        let pairs = |text: &[(&str, &str)]| -> Vec<(String, String)> {
            text.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let address =
            ListAddress::new(&pairs(&[("filter", "a b&c"), ("page", "3"), ("kind", "raft"), ("x", "y")]), &["kind"]);
        assert_eq!((address.page, address.skip()), (2, 200));
        assert_eq!(address.with("-status", 0), "?filter=a+b%26c&sort=-status&kind=raft");
        assert_eq!(address.with("", 2), "?filter=a+b%26c&page=3&kind=raft");
        assert_eq!(ListAddress::new(&pairs(&[("page", "0")]), &[]).page, 0);
        assert_eq!(ListAddress::new(&pairs(&[("page", "-7")]), &[]).page, 0);
    }
}
