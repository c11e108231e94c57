//! Finds the forms of the web UI by following its links.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::support::Agent;
use crate::support::web::Visitor;
use crate::web::access_control::MASTER;

const START: &str = "/ui/dc1/";
/// How many pages of one shape are visited: enough for every node, since each offers other forms.
const PAGES_MAX: usize = 8;

/// Returns the path of a page below the datacenter, without its query and the names of objects.
pub(super) fn shape(path: &str) -> String {
    let parts: Vec<&str> = path.split('?').next().unwrap_or_default().split('/').collect();
    match parts[..] {
        ["kv", .., action] => format!("kv/*/{action}"),
        ["acls", _] | ["acls", _, "create"] | [_] | [] => parts.join("/"),
        ["acls", kind, _, ref action @ ..] => format!("acls/{kind}/*/{}", action.join("/")),
        [page, _, ref action @ ..] => format!("{page}/*/{}", action.join("/")),
    }
}

/// Returns the shapes of all pages with a form.
pub(super) fn forms(agent: &Agent) -> BTreeSet<String> {
    let visitor = Visitor::at(&agent.http()).with_token(MASTER);
    let mut visited: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut found = BTreeSet::new();
    let mut queue = VecDeque::from([START.to_owned()]);
    while let Some(url) = queue.pop_front() {
        let Some(path) = url.split('#').next().and_then(|url| url.strip_prefix(START)) else { continue };
        let is_variant = ["sort=", "filter=", "kind="].iter().any(|parameter| path.contains(parameter));
        let same_shape = visited.entry(shape(path)).or_default();
        if is_variant || same_shape.len() == PAGES_MAX || !same_shape.insert(path.to_owned()) {
            continue;
        }
        let page = visitor.open(&url);
        if page.document.first("form[method=post]").is_some() {
            found.insert(shape(page.url.trim_start_matches(START)));
        }
        queue.extend(page.links());
    }
    found
}
